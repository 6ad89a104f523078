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
	dropped   []PartitionKey
}

// followerPartitionState holds the fetch state of one partition that the follower fetches from the
// leader.
type followerPartitionState struct {
	want    PartitionFetchParams
	told    bool // The partition is in the leader's copy of the session.
	changed bool // The partition is in FollowerFetchSession.changed.
}

// NewFollowerFetchSession returns a session that has no partitions yet.
func NewFollowerFetchSession() *FollowerFetchSession {
	return &FollowerFetchSession{parts: map[PartitionKey]*followerPartitionState{}}
}

// Len returns the number of fetched partitions.
func (f *FollowerFetchSession) Len() int { return len(f.parts) }

// SetPartition starts to fetch a partition, or changes its fetch parameters.
func (f *FollowerFetchSession) SetPartition(k PartitionKey, want PartitionFetchParams) {
	p := f.parts[k]
	if p == nil {
		p = &followerPartitionState{}
		f.parts[k] = p
		// The removal of this partition has not been sent to the leader yet, so cancel the
		// removal and send an update instead.
		if i := slices.Index(f.dropped, k); i >= 0 {
			f.dropped = slices.Delete(f.dropped, i, i+1)
			p.told = true
		}
	} else if p.want == want {
		return
	}
	p.want = want
	if !p.changed {
		p.changed = true
		f.changed = append(f.changed, k)
	}
}

// RemovePartition stops fetching a partition.
func (f *FollowerFetchSession) RemovePartition(k PartitionKey) {
	p, ok := f.parts[k]
	if !ok {
		return
	}
	delete(f.parts, k)
	if p.changed {
		f.changed = slices.DeleteFunc(f.changed, func(c PartitionKey) bool { return c == k })
	}
	if p.told {
		f.dropped = append(f.dropped, k)
	}
}

// NextRequest returns the next fetch request. Report the request's outcome with OnFetchSucceeded or
// OnFetchFailed before calling NextRequest again.
func (f *FollowerFetchSession) NextRequest() FetchRequest {
	out := FetchRequest{SessionID: f.id, Epoch: f.epoch, UsesIDs: true, Follower: true}
	if f.epoch == firstEpoch {
		for k, p := range f.parts {
			if !p.changed {
				p.changed = true
				f.changed = append(f.changed, k)
			}
		}
		slices.SortFunc(f.changed, PartitionKey.compare) // Sorted to keep simulation runs deterministic.
	} else {
		out.Forgotten = f.dropped
	}
	for _, k := range f.changed {
		p := f.parts[k]
		p.told, p.changed = true, false
		out.Parts = append(out.Parts, RequestedPartition{k, p.want})
	}
	f.changed, f.dropped = nil, nil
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
	f.id, f.epoch, f.dropped = id, firstEpoch, nil
	for _, p := range f.parts {
		p.told = false
	}
}

func (k PartitionKey) compare(o PartitionKey) int {
	return cmp.Or(cmp.Compare(k.Topic, o.Topic), bytes.Compare(k.TopicID[:], o.TopicID[:]), cmp.Compare(k.Partition, o.Partition))
}
