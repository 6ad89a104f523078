package plan

import (
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/config"
)

// A source leader that is cut off from its cluster still answers fetches, so a local leader can underestimate its lag. The coordinator
// therefore measures the lag against the high watermarks that it reads itself (see Round), which the source's other replicas confirm.

// A syncPoint says that every record that the source had at the time at is committed in the local log, below the offset end.
type syncPoint struct {
	at  time.Time
	end int64
}

// syncState has the last syncPoint that a partition has reached, and the next one to reach. pending stays fixed until it is reached,
// because a lagging partition never reaches the newest high watermark.
type syncState struct {
	syncPoint

	pending syncPoint
}

// advance returns the state updated from the report p of the partition's leader. round is the newest snapshot of the source, or nil.
func (s syncState) advance(round *Round, askedAt time.Time, p mirrorstate.Partition) syncState {
	var newest syncPoint
	if at := (client.TopicPartition{Topic: p.Topic, Partition: p.Index}); round != nil && round.Topics[p.Topic].SinceMs == p.SinceMs && round.Mark(at) >= 0 {
		newest = syncPoint{round.Began, round.Mark(at)}
	}
	for _, next := range []syncPoint{s.pending, newest} {
		// The leader reports when its own fetch last showed the log to be caught up. If that is earlier than the poll, use it,
		// because only a fetch proves that the two logs match.
		if own := askedAt.Add(-p.SyncedAgo); own.Before(next.at) {
			next.at = own
		}
		if p.SyncedAgo >= 0 && next.end <= p.Committed && next.at.After(s.at) {
			s.syncPoint = next
		}
	}
	if !newest.at.IsZero() && (s.pending.end <= p.Committed || newest.end <= s.pending.end) {
		s.pending = newest
	}
	return s
}

// NoteSynced updates the time at which a partition was last caught up, and reports whether the topic must be stored. The source may
// remove uncopied tombstones delete.retention.ms after that time. source has the source's topic settings, or is nil.
func (t *Topic) NoteSynced(link config.MirrorLink, source map[string]string, newest *Round, askedAt time.Time, p mirrorstate.Partition) bool {
	if t.synced == nil {
		t.synced = map[int32]syncState{}
	}
	next := t.synced[p.Index].advance(newest, askedAt, p)
	if t.synced[p.Index] = next; next.at.IsZero() {
		return false
	}
	stored := t.progress(p.Index).SyncedAt
	cleanup, retention := cleanupOf(source)
	// To save writes, store the time only when it has advanced by an eighth of delete.retention.ms.
	isDue := link.Adopted && stored.IsZero() ||
		cleanup != mirrorstate.NotCompacted && next.at.Sub(time.UnixMilli(max(stored.UnixMilli(), link.SinceMs))) > retention/8
	if isDue {
		progress := t.change(p.Index)
		progress.SyncedAt, progress.SyncedEnd = next.at, next.end
	}
	return isDue
}

// confirmedSyncTime returns when a partition last had all records below a high watermark that the source's replicas had confirmed. It
// returns the zero time if that is unknown.
func (w World) confirmedSyncTime(name string, index int32) (at time.Time) {
	t := w.Topics[name]
	if t == nil || t.SinceMs != w.Local[name].Link.SinceMs {
		return at
	}
	// A new coordinator has measured nothing yet. Use the time of the last copied group offsets, which have waited for this topic.
	if at = t.synced[index].at; at.IsZero() && t.CoveredMs == t.SinceMs && !t.IsPassedOver {
		return w.Spec.LastRound
	}
	return at
}

// lagSince returns the time lag in a leader's report p, raised to the time since confirmedAt. It is mirrorstate.Unknown if either is unknown.
func lagSince(now, confirmedAt time.Time, p mirrorstate.Partition) time.Duration {
	if p.SyncedAgo < 0 || confirmedAt.IsZero() {
		return mirrorstate.Unknown
	}
	return max(p.SyncedAgo, now.Sub(confirmedAt))
}

// SureLag returns an upper bound on how long ago a partition was caught up, or mirrorstate.Unknown, for `promote --source-is-lost`.
func (w World) SureLag(now time.Time, p mirrorstate.Partition) time.Duration {
	// Compaction may have removed an old record in favor of one that is not copied yet.
	if gaps := w.progress(p.Topic, p.Index).GapsBelow; p.MayBeShort || gaps > 0 && p.Stable < max(gaps, p.ReplacementsEnd) {
		return mirrorstate.Unknown
	}
	return lagSince(now, w.confirmedSyncTime(p.Topic, p.Index), p)
}

// Confirmed is a copy of what the coordinator has confirmed at the source. It never changes, so any goroutine may read it.
type Confirmed struct {
	Round // A copy of the newest snapshot of the source, with only the fields Began and Topics.

	syncedAt map[string][]time.Time // By topic and partition, when the mirror was last known to be caught up.
}

// Confirmed returns what is known from newest, the latest snapshot of the source, which may be nil.
func (w World) Confirmed(newest *Round) *Confirmed {
	c := &Confirmed{syncedAt: map[string][]time.Time{}}
	if newest != nil {
		c.Began, c.Topics = newest.Began, map[string]RoundTopic{}
		for name, t := range newest.Topics {
			t.Epochs = slices.Clone(t.Epochs) // The coordinator changes them after an election at the source.
			c.Topics[name] = t
		}
	}
	for _, name := range w.Mirrors() {
		for i := range w.Local[name].Partitions {
			c.syncedAt[name] = append(c.syncedAt[name], w.confirmedSyncTime(name, i))
		}
	}
	return c
}

// CorrectLag corrects the lag in a local leader's report p. The leader may be fetching from a source broker that has been replaced,
// and would then report too little lag.
//
// So the report is trusted only if a poll within the last maxAge has confirmed that broker's leader epoch. Otherwise the lag in
// offsets becomes unknown, and the lag in time counts from when the partition was last known to be caught up.
func (c *Confirmed) CorrectLag(now time.Time, maxAge time.Duration, p *mirrorstate.Partition) {
	t, mark := c.Topics[p.Topic], c.Mark(client.TopicPartition{Topic: p.Topic, Partition: p.Index})
	if t.SinceMs == p.SinceMs && mark >= 0 && p.SourceEnd >= 0 && p.SourceEpoch == t.Epochs[p.Index] && now.Sub(c.Began) <= maxAge {
		p.SourceEnd = max(p.SourceEnd, mark) // The poll may have seen a newer end than a leader whose fetches are throttled.
		return
	}
	if p.Reason == "" { // Any other state already tells the operator that the lag is outdated.
		p.SourceEnd = mirrorstate.Unknown
	}
	p.SyncedAgo = lagSince(now, valueOr(c.syncedAt[p.Topic], p.Index, time.Time{}), *p)
}
