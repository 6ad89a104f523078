package plan

import (
	"maps"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
)

// Commit is a group offset from the source, to be committed here. The group coordinator accepts it only if the group's local offset
// is still If, and was committed at the time IfCommitMs, which is 0 for a copy. So a late request cannot replace a client's newer commit.
type Commit struct {
	client.TopicPartition
	Offset

	If, IfCommitMs int64
	SinceMs        int64 // Identifies the mirror for which the offset was read.
	IsShare        bool

	position *Position
	began    time.Time
	// isFirst is true if the mirror tries to set this start offset of a share group for the first time. If the attempt is rejected,
	// the mirror then knows that it has never set that offset.
	isFirst bool
}

// Due returns, by group, the local commits that copy the group offsets of round, a snapshot of the source. limit returns the highest
// offset to commit in a partition, or a negative value to skip the partition.
func (g *Groups) Due(round *Round, limit func(client.TopicPartition) int64) map[string][]Commit {
	due := map[string][]Commit{}
	for name, offsets := range round.Offsets {
		for p, source := range offsets {
			at, want := g.position(name, p, round.Topics[p.Topic].SinceMs), Offset{At: min(source.At, limit(p)), Metadata: source.Metadata}
			switch {
			case at == nil || !at.isSeen || at.Moved || want.At < 0:
			// Do not set a share group's start offset again: it never expires, and setting it discards the local acknowledgements.
			case want.At == at.Here && round.Share[name] && at.isSet:
				at.refusals = 0
			// An unchanged offset is committed again only after a quarter of the retention time, to keep it from expiring.
			case want.At == at.Here && !round.Share[name] && want.Metadata == at.metadata && round.Began.Sub(at.committedAt) < g.retention/4:
				at.refusals = 0
			default:
				isFirst := round.Share[name] && !slices.Contains(at.Sent, want.At)
				if isFirst {
					at.Sent, g.Changed[name] = append(at.Sent[max(len(at.Sent)+1-maxSent, 0):], want.At), true
				}
				due[name] = append(due[name], Commit{p, want, at.Here, at.commitMs, round.Topics[p.Topic].SinceMs, round.Share[name], at, round.Began, isFirst})
			}
		}
	}
	return due
}

// Unplaced returns commits of the log start offset for each partition in which a group has no local offset, although it reads the topic
// at the source. Without an offset, its consumers would begin at the log end after a failover. topics must be sorted, and local has the
// local offsets.
func (g *Groups) Unplaced(w World, local Offsets, reports Reports, topics []string) map[string][]Commit {
	due := map[string][]Commit{}
	for name, group := range g.ByName {
		for topic, t := range group {
			if _, isChosen := slices.BinarySearch(topics, topic); !isChosen {
				continue
			}
			hasMoved := slices.ContainsFunc(slices.Collect(maps.Values(t.Partitions)), func(at *Position) bool { return at.Moved })
			for _, report := range w.Reported(reports, topic) {
				p, at := client.TopicPartition{Topic: topic, Partition: report.Index}, t.Partitions[report.Index]
				if at == nil && !hasMoved { // The group may have committed in this partition at the source after the last poll.
					at = &Position{Here: NoOffset}
				}
				if _, has := local[name][p]; !has && at != nil && at.Here == NoOffset && !at.Moved {
					due[name] = append(due[name], Commit{TopicPartition: p, At: max(report.Start, 0), If: NoOffset, SinceMs: report.SinceMs, IsShare: group.IsShare(), position: at})
				}
			}
		}
	}
	return due
}

// Refused lists the groups for which the group coordinator has rejected a commit in due, which must be a result of Groups.Unplaced.
// Groups.Behind would miss some of them, because it sees only the partitions in which Groups already tracks an offset.
func Refused(due map[string][]Commit) (names []string) {
	for name, commits := range due {
		if slices.ContainsFunc(commits, func(c Commit) bool { return c.position.refusals > 0 }) {
			names = append(names, name)
		}
	}
	return names
}

// ShareStarts returns commits that set the start offsets of share groups to their copied values again. That discards what their consumers
// have acknowledged here during a test. local has the present start offsets. topics must be sorted.
func (g *Groups) ShareStarts(w World, local Offsets, topics []string) map[string][]Commit {
	due := map[string][]Commit{}
	g.each(func(name string, p client.TopicPartition, at *Position) {
		_, isChosen := slices.BinarySearch(topics, p.Topic)
		if here, has := local[name][p]; isChosen && has && here.At == at.Here && !at.Moved && g.ByName[name].IsShare() {
			due[name] = append(due[name], Commit{TopicPartition: p, Offset: here, If: at.Here, SinceMs: w.Local[p.Topic].Link.SinceMs, IsShare: true, position: at})
		}
	})
	return due
}

// OnCommitted records that a commit has succeeded.
func (g *Groups) OnCommitted(group string, c Commit) {
	at := c.position
	if at.Here != c.At || at.Sent != nil {
		g.Changed[group] = true
	}
	at.Here, at.metadata, at.commitMs, at.Sent, at.isSet, at.refusals, at.committedAt = c.At, c.Metadata, 0, nil, true, 0, c.began
}

// OnRefused records that the group coordinator has rejected a commit, because the group has local members or its local offset has changed.
func (g *Groups) OnRefused(group string, c Commit) {
	at := c.position
	if at.committedAt = c.began; c.At != at.Here || g.ByName[group].IsShare() && !at.isSet {
		at.refusals++
	}
	if c.isFirst {
		at.Sent, g.Changed[group] = slices.DeleteFunc(at.Sent, func(o int64) bool { return o == c.At }), true
	}
}
