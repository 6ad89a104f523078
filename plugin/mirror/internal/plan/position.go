package plan

import (
	"cmp"
	"slices"
	"time"
)

// This file decides whose offset a group has in one partition: its own, or a copy.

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
	// MayBeTrial is true if the group has changed any offset at the source after a look had seen any of its own here.
	// It counts only with Moved.
	MayBeTrial bool `json:"may_be_trial,omitempty"`
	// IsUnproven is true if nothing shows that the group's own offset has begun at the source's last one: the group had no present copy
	// then, or a copy has replaced earlier work of a consumer that may still run. It lasts until the offset is deleted here.
	IsUnproven bool `json:"is_unproven,omitempty"`
	// GivenUpMs is the time up to which the own offsets were replaced or deleted. A power cut can bring one back.
	GivenUpMs int64 `json:"given_up_ms,omitempty"`
	// Lowered is the highest offset that was lowered or deleted. A power cut can bring it back, or a lower one.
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

// observe reports whether the stored position has become wrong. hasGroupChanged is about all its offsets at the source.
func (at *Position) observe(round *Round, topic string, here Offset, source int64, hasGroupChanged, isShare bool) (changed bool) {
	was := *at
	if here.At == NoOffset && at.Here != NoOffset { // It may have had commits that no look has seen.
		at.GivenUpMs = max(at.GivenUpMs, round.Began.UnixMilli())
	}
	if here.At < at.Here {
		at.Lowered = max(at.Lowered, at.Here)
	}
	t := round.Topics[topic]
	changed = at.observeOwner(here, source, hasGroupChanged, round.Number, cmp.Or(t.OwnSinceMs, t.SinceMs))

	if at.Moved && (!was.Moved || at.Here != was.Here) && was.mayHaveHad(here, isShare) {
		changed, at.IsDisputed = true, true
	}
	// An offset from before the mirror becomes the group's own if a member commits it again.
	if at.MayLackResults && (here.IsCopy || at.Here <= at.Seen) {
		changed, at.MayLackResults = true, false
	}
	if at.Moved != was.Moved && (was.Moved || was.Here != source || at.IsDisputed) {
		at.IsUnproven = true
	}
	at.IsUnproven = at.IsUnproven && here.At != NoOffset
	return changed || at.Lowered != was.Lowered || at.IsUnproven != was.IsUnproven
}

func (at *Position) isRaisedTo(here Offset) bool {
	return here.IsCopy && !at.Moved && at.Here < here.At && here.At <= at.Lowered && at.Lowered > 0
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
	isIdle := at.MayBeTrial && (here.At == at.Here || at.Here == NoOffset) // Java's consumer repeats its commit every five seconds.
	at.isSeen, at.metadata, at.Seen, at.CommitMs = true, here.Metadata, source, here.CommitMs
	// The order of two commits between the same two looks is unknown.
	isDisputed := hasChangedThere || at.IsDisputed && (!hasCommitted || isIdle)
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
