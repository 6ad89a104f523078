package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
)

// Offset is a committed offset, or the start offset of a share group.
type Offset struct {
	At       int64
	Metadata string
	// Only an offset of this cluster has one of these two, and not that of a share group.
	IsCopy   bool  // A mirror has committed it.
	CommitMs int64 // When anybody else has.
	// Epoch is the leader epoch in which the source's group has read, if it is above 0. sarama commits 0 for none, and
	// Apache Kafka stores it for the reset of a share group.
	Epoch int32
}

// NoOffset stands for the offset of a group that has none.
const NoOffset = -1

// Offsets has offsets by group and partition.
type Offsets map[string]map[client.TopicPartition]Offset

func (o Offsets) of(group string, p client.TopicPartition) Offset {
	if offset, has := o[group][p]; has {
		return offset
	}
	return Offset{At: NoOffset}
}

// Keep removes the offsets of the other partitions, and the groups that are left without any.
func (o Offsets) Keep(keep func(topic string, index int32) bool) {
	maps.DeleteFunc(o, func(_ string, offsets map[client.TopicPartition]Offset) bool {
		maps.DeleteFunc(offsets, func(p client.TopicPartition, _ Offset) bool { return !keep(p.Topic, p.Partition) })
		return len(offsets) == 0
	})
}

// Group says where a group has moved here. It is stored before each commit, so that holds after a crash, too.
type Group map[string]*GroupTopic

// GroupTopic has the positions of a group in one mirror.
type GroupTopic struct {
	SinceMs    int64               `json:"since_ms"`
	Partitions map[int32]*Position `json:"partitions"`
	IsShare    bool                `json:"is_share,omitempty"`
}

// IsShare reports whether it is a share group.
func (g Group) IsShare() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(g)), func(t *GroupTopic) bool { return t.IsShare })
}

// Position is the state of a group in one partition.
type Position struct {
	// Here is the offset that was last seen in this cluster. Sent has those that may have been committed over it since,
	// for a share group, whose offsets do not tell who has set them.
	Here int64   `json:"here"`
	Sent []int64 `json:"sent,omitempty"`
	// Moved is true if Here is the group's own. It stays until the source's offset rises above Source. A lower one may
	// be no commit, but a loss there. For that reason, Source is otherwise the highest offset that was seen.
	Moved  bool  `json:"moved,omitempty"`
	Source int64 `json:"source,omitempty"`
	// Seen is the source's offset at the last look.
	Seen int64 `json:"seen"`
	// IsDisputed is true if nothing shows that the group's own offset is newer than Seen. A later commit here does.
	IsDisputed bool  `json:"is_disputed,omitempty"`
	CommitMs   int64 `json:"commit_ms,omitempty"` // Of the group's own offset.
	// GivenUpMs is the time up to which the own offsets were replaced or deleted. A power cut can bring one back.
	GivenUpMs int64 `json:"given_up_ms,omitempty"`
	// Lowered is the highest offset that was lowered or deleted, for a share group. A power cut can bring it back, or a lower one.
	Lowered int64 `json:"lowered,omitempty"`
	// MayLackResults is true from a deletion of records that were written here, until a look finds the group no further than at the source.
	MayLackResults bool `json:"may_lack_results,omitempty"`

	metadata string
	// isSet says that this coordinator has committed the offset, and that the group has not gone on at the source since.
	// Otherwise a share group may have acknowledgements here, from a trial or from earlier times, that its start does not show.
	isSet       bool
	isSeen      bool      // By this coordinator.
	movedIn     int       // The round that has read Source. Earlier ones have older offsets.
	refusals    int       // Of commits in a row.
	committedAt time.Time // The beginning of the last round whose commit was answered.
}

// maxSent is how many commits in a row may have an unclear outcome.
const maxSent = 4

// Groups has the copied groups of one source. The owner only, one at a time.
type Groups struct {
	ByName map[string]Group
	// Changed has the groups that the caller must store before it commits.
	Changed map[string]bool

	retention time.Duration
}

// NewGroups returns Groups without any. retention is this cluster's offsets.retention.minutes.
func NewGroups(retention time.Duration) *Groups {
	return &Groups{map[string]Group{}, map[string]bool{}, retention}
}

func (g *Groups) position(group string, p client.TopicPartition, sinceMs int64) *Position {
	if t := g.ByName[group][p.Topic]; t != nil && t.SinceMs == sinceMs {
		return t.Partitions[p.Partition]
	}
	return nil
}

// Observe takes a new round, and the offsets that its groups had here before the source was asked for theirs.
// local has an empty map for a group that was read and has none.
func (g *Groups) Observe(round *Round, local Offsets) {
	for name, offsets := range round.Offsets {
		hasGoneOn, hasChanged := g.changesAtSource(round, name)
		for p, source := range offsets {
			here, sinceMs := local.of(name, p), round.Topics[p.Topic].SinceMs
			at := g.position(name, p, sinceMs)
			if at == nil {
				at = g.add(name, p, sinceMs, here.At)
				g.ByName[name][p.Topic].IsShare = round.Share[name]
			}
			if at.Moved && hasGoneOn[p.Topic] { // A group reads all partitions of a topic in one cluster, so its work here was a trial.
				at.Source = NoOffset
			}
			at.isSet = at.isSet && !hasGoneOn[p.Topic]
			if at.observe(round, p.Topic, here, source.At, hasChanged, round.Share[name]) {
				g.Changed[name] = true
			}
		}
	}
	if round.Incomplete != nil {
		return
	}
	// The source's offsets of a moved group expire. Its commits and its deletion here must still end a dispute.
	g.each(func(name string, p client.TopicPartition, at *Position) {
		if _, has := round.offset(name, p); at.Moved && !has && local[name] != nil {
			if at.observe(round, p.Topic, local.of(name, p), at.Seen, false, round.Share[name]) {
				g.Changed[name] = true
			}
		}
	})
}

// changesAtSource returns the topics in which an offset of a group has risen since the last look, and whether any has changed.
func (g *Groups) changesAtSource(round *Round, name string) (risen map[string]bool, hasChanged bool) {
	for p, source := range round.Offsets[name] {
		t := g.ByName[name][p.Topic]
		if t == nil || t.SinceMs != round.Topics[p.Topic].SinceMs {
			continue
		}
		at := t.Partitions[p.Partition]
		hasChanged = hasChanged || at == nil || source.At != at.Seen
		if at != nil && source.At > max(at.Seen, at.Source) {
			if risen == nil {
				risen = map[string]bool{}
			}
			risen[p.Topic] = true
		}
	}
	return risen, hasChanged
}

func (g *Groups) add(name string, p client.TopicPartition, sinceMs, here int64) *Position {
	if g.ByName[name] == nil {
		g.ByName[name] = Group{}
	}
	t := g.ByName[name][p.Topic]
	if t == nil || t.SinceMs != sinceMs {
		t = &GroupTopic{SinceMs: sinceMs, Partitions: map[int32]*Position{}}
		g.ByName[name][p.Topic] = t
	}
	t.Partitions[p.Partition], g.Changed[name] = &Position{Here: here, Seen: NoOffset}, true
	return t.Partitions[p.Partition]
}

// observe reports whether the stored position has become wrong. hasGroupChanged is about all its offsets at the source.
func (at *Position) observe(round *Round, topic string, here Offset, source int64, hasGroupChanged, isShare bool) (changed bool) {
	was := *at
	if here.At == NoOffset && at.Here != NoOffset { // It may have had commits that no look has seen.
		at.GivenUpMs = max(at.GivenUpMs, round.Began.UnixMilli())
	}
	if isShare && here.At < at.Here {
		at.Lowered = max(at.Lowered, at.Here)
	}
	t := round.Topics[topic]
	changed = at.observeOwner(here, source, hasGroupChanged, round.Number, cmp.Or(t.OwnSinceMs, t.SinceMs))

	if at.Moved && (!was.Moved || at.Here != was.Here) && was.mayHaveHad(here, isShare) {
		changed, at.IsDisputed = true, true
	}
	if at.MayLackResults && (!at.Moved || at.Here <= at.Seen) {
		changed, at.MayLackResults = true, false
	}
	return changed || at.Lowered != was.Lowered
}

// mayHaveHad reports whether an offset that looks like new work may be an old one, which a power cut has brought back.
func (at *Position) mayHaveHad(here Offset, isShare bool) bool {
	switch {
	case !isShare:
		return here.CommitMs < at.CommitMs && (!at.Moved || here.At > at.Here)
	case at.isSeen:
		return !at.Moved && here.At <= at.Lowered
	}
	return !at.Moved || at.IsDisputed || here.At <= at.Lowered
}

// observeOwner finds out whose offset it is, the group's or the mirror's.
func (at *Position) observeOwner(here Offset, source int64, hasGroupChanged bool, round int, sinceMs int64) (changed bool) {
	if !at.Moved {
		at.Source = max(at.Source, source)
	}
	if here.CommitMs == 0 {
		at.GivenUpMs = max(at.GivenUpMs, at.CommitMs)
	}
	wasSeen, isOwn, isEarlier := at.isSeen, here.CommitMs > max(sinceMs, at.GivenUpMs), here.CommitMs < at.CommitMs
	hasChangedThere := hasGroupChanged || source != at.Seen
	// A power cut brings an earlier commit back, and Relink forgets Here.
	hasCommitted := here.CommitMs > at.CommitMs || here.CommitMs == at.CommitMs && here.At > at.Here && at.Here != NoOffset
	at.isSeen, at.metadata, at.Seen, at.CommitMs = true, here.Metadata, source, here.CommitMs
	// The order of two commits between the same two looks is unknown.
	isDisputed := hasChangedThere || at.IsDisputed && !hasCommitted
	changed, at.IsDisputed = at.Moved && (hasChangedThere || isDisputed != at.IsDisputed), isDisputed && at.Moved
	switch {
	case here.At == NoOffset && at.Moved: // Somebody has deleted the group here, to undo a trial.
		changed, at.Moved = true, false
	case here.IsCopy, here.CommitMs > 0 && !isOwn && (!at.Moved || isEarlier), slices.Contains(at.Sent, here.At): // An offset from before the mirror gives way, too.
		changed, at.Moved = at.Moved, false
	case here.At == at.Here && (at.Moved && !hasCommitted || !at.Moved && !isOwn):
		return changed
	case !at.Moved && !isOwn && (here.At == NoOffset || !wasSeen && here.At < slices.Min(append(at.Sent, at.Here))):
		changed = true // The offset has expired, or a power cut or a restore has taken the last commits.
	default:
		// While a moved group works, a new coordinator comes to the same result from the stored position.
		if changed = changed || !at.Moved || at.Source < source; !at.Moved {
			at.Source, at.IsDisputed = source, hasChangedThere
		}
		at.Moved, at.Source, at.movedIn, at.refusals = true, max(at.Source, source), round, 0
	}
	at.Here, at.Sent = here.At, nil
	return changed
}

// Commit is an offset to commit here, if the group still has the offset If.
type Commit struct {
	client.TopicPartition
	Offset

	If       int64
	position *Position
	began    time.Time
	isFirst  bool // It has added its offset to Position.Sent. Otherwise an earlier try may have succeeded.
}

// Due returns the commits of a round by group. limit returns the highest offset for a partition, or a negative one to
// leave it out.
func (g *Groups) Due(round *Round, limit func(client.TopicPartition) int64) map[string][]Commit {
	due := map[string][]Commit{}
	for name, offsets := range round.Offsets {
		for p, source := range offsets {
			at, want := g.position(name, p, round.Topics[p.Topic].SinceMs), Offset{At: min(source.At, limit(p)), Metadata: source.Metadata}
			switch {
			case at == nil || !at.isSeen || want.At < 0:
			case at.Moved && (round.Number <= at.movedIn || source.At <= at.Source):
			// A start offset never expires. To set it again would delete what the group has acknowledged here since.
			case want.At == at.Here && round.Share[name] && at.isSet:
				at.refusals = 0
			// An offset that does not change is committed again now and then. It would otherwise expire, perhaps during a disaster.
			case want.At == at.Here && !round.Share[name] && !at.Moved && want.Metadata == at.metadata && round.Began.Sub(at.committedAt) < g.retention/4:
				at.refusals = 0
			default:
				isFirst := round.Share[name] && !slices.Contains(at.Sent, want.At)
				if isFirst {
					at.Sent, g.Changed[name] = append(at.Sent[max(len(at.Sent)+1-maxSent, 0):], want.At), true
					if want.At < at.Here {
						at.Lowered = max(at.Lowered, at.Here)
					}
				}
				due[name] = append(due[name], Commit{p, want, at.Here, at, round.Began, isFirst})
			}
		}
	}
	return due
}

// Recall takes the offsets that some groups really have here, when no round can come. A power cut may have taken the last
// commits.
func (g *Groups) Recall(local Offsets, unread map[string]error) {
	g.each(func(name string, p client.TopicPartition, at *Position) {
		switch here, has := local[name][p]; {
		case unread[name] != nil:
		case !has: // Also if somebody has deleted the group here, to undo a trial.
			at.Here, at.Moved = NoOffset, false
		case here.IsCopy || slices.Contains(at.Sent, here.At): // A crash may have followed the commit that ended a trial.
			at.Here, at.Moved = here.At, false
		} // Any other offset is the group's own. The old value of Here makes each commit fail.
	})
}

// Undone lists the groups of a round that no longer have, in the sorted topics, the offsets that were last seen or committed
// here, sorted. A later commit of the group itself does not count.
func (g *Groups) Undone(round *Round, local Offsets, topics []string) (names []string) {
	for name, offsets := range round.Offsets {
		for p := range offsets {
			at := g.position(name, p, round.Topics[p.Topic].SinceMs)
			if _, isChosen := slices.BinarySearch(topics, p.Topic); !isChosen || at == nil || at.Here == NoOffset {
				continue
			}
			here, has := local[name][p]
			hasGoneOn := here.CommitMs > max(at.CommitMs, at.GivenUpMs) || round.Share[name] && at.Moved && here.At > at.Here
			if !has || here.At != at.Here && !hasGoneOn {
				names = append(names, name)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// BeyondEnd names the groups whose offsets lie after the end of a partition of the sorted topics, sorted. A power cut may
// have taken the records below them.
func (w World) BeyondEnd(local Offsets, reports Reports, topics []string) (ahead []string) {
	for group, offsets := range local {
		for p, o := range offsets {
			_, isChosen := slices.BinarySearch(topics, p.Topic)
			if end := reports.Of(p.Topic, p.Partition, w.Local[p.Topic].Link.SinceMs).End; isChosen && end >= 0 && o.At > end {
				ahead = append(ahead, fmt.Sprintf("%v (group %s)", p, group))
			}
		}
	}
	return slices.Sorted(slices.Values(ahead))
}

// Unplaced returns commits of the log start where a copied group has no offset in a partition of a topic that it reads,
// among the sorted topics. local is as for Recall. Without an offset, a consumer would begin at the end. The round has only the links of those topics, and the kinds of the groups.
func (g *Groups) Unplaced(w World, local Offsets, reports Reports, topics []string) (*Round, map[string][]Commit) {
	round, due := w.linksOf(topics), map[string][]Commit{}
	for name, group := range g.ByName {
		for topic, t := range group {
			_, isChosen := round.Topics[topic]
			hasMoved := slices.ContainsFunc(slices.Collect(maps.Values(t.Partitions)), func(at *Position) bool { return at.Moved })
			for i := range w.Local[topic].Partitions {
				p, at := client.TopicPartition{Topic: topic, Partition: i}, t.Partitions[i]
				if at == nil && !hasMoved { // Its first commit there may have come after the last look.
					at = &Position{Here: NoOffset}
				}
				if _, has := local[name][p]; isChosen && !has && at != nil && at.Here == NoOffset && !at.Moved {
					round.Share[name] = group.IsShare()
					due[name] = append(due[name], Commit{p, Offset{At: max(reports.Of(topic, i, round.Topics[topic].SinceMs).Start, 0)}, NoOffset, at, time.Time{}, false})
				}
			}
		}
	}
	return round, due
}

// ShareStarts returns commits that set the copied starts of share groups again, among the sorted topics. That deletes what
// a trial has acknowledged behind them. local has the present starts. The round is as for Unplaced.
func (g *Groups) ShareStarts(w World, local Offsets, topics []string) (*Round, map[string][]Commit) {
	round, due := w.linksOf(topics), map[string][]Commit{}
	g.each(func(name string, p client.TopicPartition, at *Position) {
		_, isChosen := round.Topics[p.Topic]
		if here, has := local[name][p]; isChosen && has && here.At == at.Here && !at.Moved && g.ByName[name].IsShare() {
			round.Share[name], due[name] = true, append(due[name], Commit{p, here, at.Here, at, time.Time{}, false})
		}
	})
	return round, due
}

func (w World) linksOf(topics []string) *Round {
	round := &Round{Topics: map[string]RoundTopic{}, Share: map[string]bool{}}
	for _, name := range topics {
		round.Topics[name] = RoundTopic{SinceMs: w.Local[name].Link.SinceMs}
	}
	return round
}

// Relink keeps the groups that have moved here when a mirror gets a new link, because its source was restored.
func (g *Groups) Relink(topic string, sinceMs int64) {
	for name, group := range g.ByName {
		if t := group[topic]; t != nil {
			t.SinceMs, g.Changed[name] = sinceMs, true
			for _, at := range t.Partitions {
				if at.Moved { // The next round then takes the restored offset as the one that the group has left behind.
					at.Here, at.Source = NoOffset, NoOffset
				}
			}
		}
	}
}

// Mark returns the high watermark of a partition, or mirrorstate.Unknown.
func (r *Round) Mark(p client.TopicPartition) int64 {
	if marks := r.Topics[p.Topic].Marks; int(p.Partition) < len(marks) {
		return marks[p.Partition]
	}
	return -1
}

// offset may be called on a nil round.
func (r *Round) offset(group string, p client.TopicPartition) (o Offset, has bool) {
	if r != nil {
		o, has = r.Offsets[group][p]
	}
	return o, has
}

// OnCommitted says that a commit has succeeded.
func (g *Groups) OnCommitted(group string, c Commit) {
	at := c.position
	if at.Moved {
		g.Changed[group] = true
	}
	at.GivenUpMs, at.isSet = max(at.GivenUpMs, at.CommitMs), true
	at.Here, at.metadata, at.Sent, at.Moved, at.refusals, at.committedAt = c.At, c.Metadata, nil, false, 0, c.began
}

// OnRefused says that a commit has certainly not happened, because the group has members or another offset. newest is
// the newest round.
func (g *Groups) OnRefused(group string, c Commit, newest *Round) {
	at := c.position
	if at.committedAt = c.began; c.At != at.Here || g.ByName[group].IsShare() && !at.isSet {
		at.refusals++
	}
	if c.isFirst || at.Moved {
		at.Sent, g.Changed[group] = slices.DeleteFunc(at.Sent, func(o int64) bool { return c.isFirst && o == c.At }), true
	}
	if source, has := newest.offset(group, c.TopicPartition); at.Moved && has { // It must not go back when its members restart.
		at.Source, at.movedIn = max(at.Source, source.At), newest.Number
	}
}

// Drop forgets the positions in topics that are no mirrors any more. If listed is not nil, it also forgets the groups
// that are not in it.
func (g *Groups) Drop(w World, listed map[string]bool) {
	maps.DeleteFunc(g.ByName, func(name string, group Group) bool {
		before := len(group)
		maps.DeleteFunc(group, func(topic string, t *GroupTopic) bool {
			return !w.IsMirror(topic) || w.Local[topic].Link.SinceMs != t.SinceMs || listed != nil && !listed[name]
		})
		if len(group) < before {
			g.Changed[name] = true
		}
		return len(group) == 0
	})
}

// DropDeleted forgets the positions of a group that is not chosen any more, where it has lost the offsets that it had here.
func (g *Groups) DropDeleted(name string, local Offsets) {
	for topic, t := range g.ByName[name] {
		maps.DeleteFunc(t.Partitions, func(index int32, _ *Position) bool {
			isDeleted := local.of(name, client.TopicPartition{Topic: topic, Partition: index}).At == NoOffset
			if isDeleted {
				g.Changed[name] = true
			}
			return isDeleted
		})
	}
}

// Forget drops the positions in a topic.
func (g *Groups) Forget(topic string) {
	maps.DeleteFunc(g.ByName, func(name string, group Group) bool {
		if group[topic] != nil {
			delete(group, topic)
			g.Changed[name] = true
		}
		return len(group) == 0
	})
}

// Moved lists the groups that have offsets of their own here, sorted.
func (g *Groups) Moved() (names []string) {
	g.each(func(name string, _ client.TopicPartition, at *Position) {
		if at.Moved {
			names = append(names, name)
		}
	})
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// HasMoved reports whether a group has an offset of its own in a partition.
func (g *Groups) HasMoved(group string, p client.TopicPartition) bool {
	t := g.ByName[group][p.Topic]
	return t != nil && t.Partitions[p.Partition] != nil && t.Partitions[p.Partition].Moved
}

// HasCopy reports whether a group has an offset here, and that is not its own.
func (g *Groups) HasCopy(group string, p client.TopicPartition, offset int64) bool {
	t := g.ByName[group][p.Topic]
	return t != nil && t.Partitions[p.Partition] != nil && !t.Partitions[p.Partition].Moved && t.Partitions[p.Partition].Here == offset
}

// Disputed lists the groups whose own offsets in some topics do not continue the source's: they are lower, may be
// older, or may lack their results. Nil means all topics. Both lists are sorted.
func (g *Groups) Disputed(topics []string) (names []string) {
	g.each(func(name string, p client.TopicPartition, at *Position) {
		if _, found := slices.BinarySearch(topics, p.Topic); at.Moved && (at.Here < at.Seen || (at.IsDisputed || at.MayLackResults) && at.Here > at.Seen) && (found || topics == nil) {
			names = append(names, name)
		}
	})
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// DisputedWriters is Disputed for a promotion of some topics. It adds the groups of other mirrors, which may write to them, unless
// the newest round lacks these, and they have all their results. They may be no longer chosen, and no commit would end their dispute.
// newest may be nil.
func (g *Groups) DisputedWriters(newest *Round, topics []string) []string {
	own := g.Disputed(topics)
	g.each(func(name string, _ client.TopicPartition, at *Position) {
		if at.MayLackResults && at.Moved && at.Here > at.Seen {
			own = append(own, name)
		}
	})
	return slices.DeleteFunc(g.Disputed(nil), func(name string) bool {
		return !slices.Contains(own, name) && newest != nil && newest.Offsets[name] == nil
	})
}

// OnDiscarded is for a deletion of records that were written here. A group that is further here than at the source may have
// written them, also since the last look. No later commit brings them back.
func (g *Groups) OnDiscarded() {
	g.each(func(name string, _ client.TopicPartition, at *Position) {
		if !at.MayLackResults {
			at.MayLackResults, g.Changed[name] = true, true
		}
	})
}

// Unconfirmed lists the groups whose own offsets the source has reached later, although last, the last round that has ended, is
// not that far. What they have written there may not be here. last may be nil. Both lists are sorted.
func (g *Groups) Unconfirmed(last *Round, topics []string) (names []string) {
	g.each(func(name string, p client.TopicPartition, at *Position) {
		ended, has := last.offset(name, p)
		if _, found := slices.BinarySearch(topics, p.Topic); found && at.Moved && at.IsDisputed && at.Here == at.Seen && (!has || ended.At < at.Here) {
			names = append(names, name)
		}
	})
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// Behind lists the groups that keep an old copy of an offset in some topics, because they have members here. Their last commits
// were refused that many times. Nil means all topics. Both lists are sorted.
func (g *Groups) Behind(topics []string, times int) (names []string) {
	g.each(func(name string, p client.TopicPartition, at *Position) {
		if _, found := slices.BinarySearch(topics, p.Topic); !at.Moved && at.refusals >= times && (found || topics == nil) {
			names = append(names, name)
		}
	})
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// Orphans lists the groups that have an offset which the source lacks, and which is a copy or older than the mirror, sorted.
// The start of a share group may always be one.
func (r *Round) Orphans(local Offsets) (names []string) {
	for name, offsets := range local {
		for p, here := range offsets {
			t, isMirror := r.Topics[p.Topic]
			if _, has := r.Offsets[name][p]; here.CommitMs <= t.SinceMs && isMirror && !has {
				names = append(names, name)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// A Need says from where on the groups with copied offsets need the records of a partition.
type Need struct {
	Offset     int64 // The lowest that the mirror has given to a group, if HasOffset is true.
	HasOffset  bool
	IsUnplaced bool // A group waits for its first offset.

	groups int
}

// With adds a group that has an offset, or NoOffset.
func (n Need) With(offset int64) Need {
	if n.groups++; offset == NoOffset {
		n.IsUnplaced = true
	} else if !n.HasOffset || offset < n.Offset {
		n.Offset, n.HasOffset = offset, true
	}
	return n
}

// From returns the first offset that a group may read.
func (n Need) From() int64 {
	if n.IsUnplaced {
		return 0
	}
	return n.Offset
}

// anyPartitionOf is the key in Needs that counts the groups of a topic.
func anyPartitionOf(topic string) client.TopicPartition {
	return client.TopicPartition{Topic: topic, Partition: -1}
}

// Needs lacks the partitions that no such group reads.
func (g *Groups) Needs() map[client.TopicPartition]Need {
	needs := map[client.TopicPartition]Need{}
	for _, group := range g.ByName {
		for topic, t := range group {
			isRead := false
			for index, at := range t.Partitions {
				if p := (client.TopicPartition{Topic: topic, Partition: index}); !at.Moved {
					needs[p], isRead = needs[p].With(at.Here), true
				}
			}
			if isRead {
				needs[anyPartitionOf(topic)] = needs[anyPartitionOf(topic)].With(NoOffset)
			}
		}
	}
	return needs
}

func (g *Groups) each(visit func(group string, p client.TopicPartition, at *Position)) {
	for name, group := range g.ByName {
		for topic, t := range group {
			for index, at := range t.Partitions {
				visit(name, client.TopicPartition{Topic: topic, Partition: index}, at)
			}
		}
	}
}
