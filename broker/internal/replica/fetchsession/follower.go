package fetchsession

import (
	"bytes"
	"cmp"
	"slices"
)

// FollowerFetchSession is the client side of a fetch session. It remembers which partitions and parameters
// it has sent to the leader, so that each request contains only changes. It is not safe for
// concurrent use.
type FollowerFetchSession struct {
	id, epoch int32
	parts     map[PartitionKey]*followerPartitionState
	changed   []PartitionKey // Partitions for the next request, in the order of the changes.
	removed   int            // The number of parts that are removed.
}

// followerPartitionState holds the fetch state of one partition that the follower fetches from the
// leader.
type followerPartitionState struct {
	want    PartitionFetchParams
	told    bool // The partition is in the leader's copy of the session.
	changed bool // The partition is in FollowerFetchSession.changed.
	removed bool // The next request drops the partition. It stays until then, so that no list must be searched.
}

// NewFollowerFetchSession returns a session that has no partitions yet.
func NewFollowerFetchSession() *FollowerFetchSession {
	return &FollowerFetchSession{parts: map[PartitionKey]*followerPartitionState{}}
}

// Len returns the number of fetched partitions.
func (f *FollowerFetchSession) Len() int { return len(f.parts) - f.removed }

// SetPartition starts to fetch a partition, or changes its fetch parameters.
func (f *FollowerFetchSession) SetPartition(k PartitionKey, want PartitionFetchParams) {
	p := f.parts[k]
	switch {
	case p == nil:
		p = &followerPartitionState{}
		f.parts[k] = p
	case p.removed: // The leader has not heard of the removal, so it gets an update instead.
		p.removed = false
		f.removed--
	case p.want == want:
		return
	}
	p.want = want
	f.markChanged(k, p)
}

// RemovePartition stops fetching a partition.
func (f *FollowerFetchSession) RemovePartition(k PartitionKey) {
	if p := f.parts[k]; p != nil && !p.removed {
		p.removed = true
		f.removed++
		f.markChanged(k, p)
	}
	if f.removed > 0 && f.Len() == 0 && f.epoch == firstEpoch { // No request may follow, and the leader has nothing to forget.
		f.parts, f.changed, f.removed = map[PartitionKey]*followerPartitionState{}, nil, 0
	}
}

func (f *FollowerFetchSession) markChanged(k PartitionKey, p *followerPartitionState) {
	if !p.changed {
		p.changed = true
		f.changed = append(f.changed, k)
	}
}

// NextRequest returns the next fetch request. Report the request's outcome with OnFetchSucceeded or
// OnFetchFailed before calling NextRequest again.
func (f *FollowerFetchSession) NextRequest() FetchRequest {
	out := FetchRequest{SessionID: f.id, Epoch: f.epoch, UsesIDs: true, Follower: true}
	if f.epoch == firstEpoch {
		f.changed = slices.Grow(f.changed, len(f.parts)-len(f.changed))
		for k, p := range f.parts {
			f.markChanged(k, p)
		}
		slices.SortFunc(f.changed, PartitionKey.compare) // Sorted to keep simulation runs deterministic.
	}
	out.Parts = slices.Grow(out.Parts, len(f.changed)-f.removed)
	for _, k := range f.changed {
		p := f.parts[k]
		if !p.removed {
			p.told, p.changed = true, false
			out.Parts = append(out.Parts, RequestedPartition{k, p.want})
			continue
		}
		if delete(f.parts, k); p.told {
			out.Forgotten = append(out.Forgotten, k)
		}
	}
	f.changed, f.removed = nil, 0
	return out
}

// OnFetchSucceeded records the session id of a successful response. NoSession means that the leader
// had no free session slot; each request then lists all partitions.
func (f *FollowerFetchSession) OnFetchSucceeded(id int32) {
	if id == NoSession {
		f.reset(NoSession)
		return
	}
	f.id, f.epoch = id, nextEpoch(f.epoch)
}

// OnFetchFailed records that the leader rejected the last request or may not have received it. The
// next request starts a new session, which makes the leader close the old session.
func (f *FollowerFetchSession) OnFetchFailed() { f.reset(f.id) }

func (f *FollowerFetchSession) reset(id int32) {
	f.id, f.epoch = id, firstEpoch
	for _, p := range f.parts {
		p.told = false
	}
}

func (k PartitionKey) compare(o PartitionKey) int {
	return cmp.Or(cmp.Compare(k.Topic, o.Topic), bytes.Compare(k.TopicID[:], o.TopicID[:]), cmp.Compare(k.Partition, o.Partition))
}
