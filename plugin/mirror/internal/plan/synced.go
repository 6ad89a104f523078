package plan

import (
	"slices"
	"time"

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
	if round != nil {
		if t := round.Topics[p.Topic]; t.SinceMs == p.SinceMs && int(p.Index) < len(t.Marks) && t.Marks[p.Index] >= 0 {
			newest = syncPoint{round.Began, t.Marks[p.Index]}
		}
	}
	for _, next := range []syncPoint{s.pending, newest} {
		if own := askedAt.Add(-p.SyncedAgo); own.Before(next.at) { // Use the earlier time, because only the leader's fetch shows that the logs match.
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

// SureLag returns an upper bound on how long ago a partition was caught up, or mirrorstate.Unknown, for `promote --source-is-lost`. t may be nil.
func (t *Topic) SureLag(now time.Time, p mirrorstate.Partition) time.Duration {
	if p.MayBeShort {
		return mirrorstate.Unknown
	}
	if t != nil { // Compaction may have removed an old record in favor of one that is not copied yet.
		if gaps := t.progress(p.Index).GapsBelow; gaps > 0 && p.Stable < max(gaps, p.ReplacementsEnd) {
			return mirrorstate.Unknown
		}
	}
	if t == nil || p.SyncedAgo < 0 || t.synced[p.Index].at.IsZero() {
		return p.SyncedAgo
	}
	return max(p.SyncedAgo, now.Sub(t.synced[p.Index].at))
}

// noteUnconfirmed handles the partitions whose high watermark is missing from r, a snapshot of the source. It takes the time at which
// each was last read from earlier, the previous snapshot, which may be nil.
func (r *Round) noteUnconfirmed(earlier *Round) {
	for name, t := range r.Topics {
		if earlier == nil || earlier.Topics[name].SinceMs != t.SinceMs || !slices.Contains(t.Marks, mirrorstate.Unknown) {
			continue
		}
		t.lastMarked = map[int32]time.Time{}
		for i, mark := range t.Marks {
			if mark == mirrorstate.Unknown {
				t.lastMarked[int32(i)] = earlier.markedAt(name, int32(i))
			}
		}
		r.Topics[name] = t
	}
}

// markedAt returns the start time of the latest snapshot, up to r, that has the source's high watermark of a partition, or the zero time.
func (r *Round) markedAt(topic string, index int32) time.Time {
	t := r.Topics[topic]
	if int(index) < len(t.Marks) && t.Marks[index] >= 0 {
		return r.Began
	}
	return t.lastMarked[index]
}

// CorrectLag raises the lag in a leader's report p to what r, the newest snapshot of the source, shows. If the partition's high
// watermark at the source has been unreadable for longer than grace, the lag in time counts from when it was last read.
func (r *Round) CorrectLag(now time.Time, grace time.Duration, p *mirrorstate.Partition) {
	t := r.Topics[p.Topic]
	if t.SinceMs != p.SinceMs || int(p.Index) >= len(t.Marks) {
		return
	}
	if p.Reason == "" && p.SourceEnd >= 0 && p.SourceEpoch == t.Epochs[p.Index] { // A throttled leader may know only an older end.
		p.SourceEnd = max(p.SourceEnd, t.Marks[p.Index])
	}
	switch at := r.markedAt(p.Topic, p.Index); {
	case at.IsZero():
		p.SyncedAgo = mirrorstate.Unknown
	case p.SyncedAgo >= 0 && now.Sub(at) > grace:
		p.SyncedAgo = max(p.SyncedAgo, now.Sub(at))
	}
}
