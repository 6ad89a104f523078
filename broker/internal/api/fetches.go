package api

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/fetchsession"
)

// FetchSessions holds the fetch sessions of a broker (KIP-227) and watches their partitions for
// changes. Each session subscribes to a partition only once, when the partition joins the session.
// Later fetches reuse these subscriptions, which keeps them cheap even with ten thousand partitions.
// FetchSessions is safe for concurrent use.
type FetchSessions struct {
	mu struct {
		sync.Mutex // Never held while a partition is read or waited for.

		cache *fetchsession.Cache
		rng   *rand.Rand
	}
}

// NewFetchSessions returns an empty cache of sessions. rng creates the session ids.
func NewFetchSessions(cfg fetchsession.Config, rng *rand.Rand) *FetchSessions {
	f := &FetchSessions{}
	f.mu.cache = fetchsession.NewCache(cfg)
	f.mu.rng = rng
	return f
}

// Stats returns statistics of the session cache, for metrics.
func (f *FetchSessions) Stats() fetchsession.CacheStats {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.cache.Stats()
}

// fetchSessionNotifier wakes a waiting Fetch request when a partition in its fetch session changes. It
// is stored in the session's Tag field.
type fetchSessionNotifier struct {
	waiter    *replica.FetchWaiter
	isolation replica.IsolationLevel
	passed    chan struct{} // Lets an older fetch of the session pass a wake-up on to the newer fetch.
}

// watchedPartition holds a partition of a fetch session and the subscription to its changes. It is
// stored in fetchsession.CachedPartition.Tag.
type watchedPartition struct {
	partition *replica.Partition
	watch     *replica.PartitionWatch
}

// fetchSessionContext is the session state of one Fetch request. Another connection may use the same
// session concurrently, so access to the session requires FetchSessions.mu.
type fetchSessionContext struct {
	*fetchsession.FetchContext
	listener *fetchSessionNotifier // The notifier that the session had when this fetch began.
}

// beginFetch finds or creates the fetch session for a Fetch request.
func (f *FetchSessions) beginFetch(now time.Time, q fetchsession.FetchRequest, isolation replica.IsolationLevel) (fetchSessionContext, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	poll, err := f.mu.cache.BeginFetch(now, q)
	if err != nil {
		return fetchSessionContext{}, err
	}
	for _, e := range poll.Removed {
		unwatchPartition(e)
	}
	f.unwatchClosedSessionsLocked(poll)
	if l, ok := poll.Session.Tag.(*fetchSessionNotifier); ok && l.isolation == isolation {
		return fetchSessionContext{poll, l}, nil
	}
	// The session is new, or its isolation level has changed. Read every partition again.
	for e := range poll.Session.Partitions() {
		unwatchPartition(e)
		poll.Session.MarkPartitionChanged(e)
	}
	l := &fetchSessionNotifier{replica.NewFetchWaiter(), isolation, make(chan struct{}, 1)}
	poll.Session.Tag = l
	return fetchSessionContext{poll, l}, nil
}

// unwatchClosedSessionsLocked stops watching the partitions of sessions that have ended.
func (f *FetchSessions) unwatchClosedSessionsLocked(poll *fetchsession.FetchContext) {
	for _, s := range poll.Closed {
		for e := range s.Partitions() {
			unwatchPartition(e)
		}
	}
	poll.Closed = nil
}

func unwatchPartition(e *fetchsession.CachedPartition) {
	if w, ok := e.Tag.(*watchedPartition); ok {
		w.watch.Stop()
		e.Tag = nil
	}
}

// partitionsToRead returns the partitions that this fetch must read, including those that have
// changed since the last call. The second result is the total number of partitions in the fetch
// session. The callback converts topic ids to names.
//
// ok is false if a newer Fetch request is now using the same session. In that case, partitionsToRead
// wakes the newer request.
func (f *FetchSessions) partitionsToRead(poll fetchSessionContext, name func(id [16]byte) string) (asks []fetchsession.PartitionToRead, of int, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, w := range poll.listener.waiter.DrainChangedPartitions(nil) {
		poll.Session.MarkPartitionChanged(w.Tag.(*fetchsession.CachedPartition))
	}
	if poll.HasNewerRequest() {
		select {
		case poll.listener.passed <- struct{}{}:
		default:
		}
		return nil, 0, false
	}
	poll.Session.ResolveTopicNames(name)
	return poll.PartitionsToRead(), poll.Session.Len(), true
}

// watchPartitions subscribes the session to changes of the given partitions. Call it before reading
// them, so that no change is missed.
func (f *FetchSessions) watchPartitions(poll fetchSessionContext, reads []partitionFetchState) {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := poll.listener
	if poll.Session.Tag != any(l) {
		return // A later fetch has changed the isolation level of the session.
	}
	for i := range reads {
		e, p := reads[i].ask.CachedPartition, reads[i].partition
		if w, ok := e.Tag.(*watchedPartition); ok {
			if w.partition == p {
				continue
			}
			unwatchPartition(e)
		}
		if p != nil {
			e.Tag = &watchedPartition{p, p.Watch(l.waiter, l.isolation, e)}
		}
	}
}

// finishFetch updates the fetch session after the partitions were read. It marks the partitions
// that the response must include, and returns the session id for the response.
func (f *FetchSessions) finishFetch(now time.Time, poll fetchSessionContext, reads []partitionFetchState) (id int32, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range reads {
		r := &reads[i]
		r.included = poll.RecordReadResult(r.ask.CachedPartition, fetchsession.PartitionReadResult{
			Bytes: r.out.recordsSize(), HighWatermark: r.out.highWatermark, LogStart: r.out.logStart,
			Failed: r.out.code != 0, Diverging: r.out.diverging != nil, Preferred: r.out.preferred >= 0, ReadAgain: r.readAgain,
		})
	}
	id, err = poll.Finish(now, f.mu.rng)
	f.unwatchClosedSessionsLocked(poll.FetchContext)
	f.unwatchPartitionsIfSessionlessLocked(poll.FetchContext)
	return id, err
}

// cancelFetch cleans up after a fetch whose client has disconnected.
func (f *FetchSessions) cancelFetch(poll fetchSessionContext) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unwatchPartitionsIfSessionlessLocked(poll.FetchContext)
}

// unwatchPartitionsIfSessionlessLocked stops the change notifications for the partitions of a fetch. It does
// nothing if the fetch has a cached session, because later fetches still need the notifications.
func (f *FetchSessions) unwatchPartitionsIfSessionlessLocked(poll *fetchsession.FetchContext) {
	if poll.IsSessionCached() {
		return
	}
	for e := range poll.Session.Partitions() {
		unwatchPartition(e)
	}
}
