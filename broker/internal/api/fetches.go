package api

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/fetchsession"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// FetchSessions holds the fetch sessions of a broker (KIP-227) and watches their partitions for
// changes. Each session subscribes to a partition only once, when the partition joins the session.
// Later fetches reuse these subscriptions, which keeps them cheap even with ten thousand partitions.
// FetchSessions is safe for concurrent use.
type FetchSessions struct {
	// The partitions of a cached session are guarded by the lock that its id selects. So the fetches of different clients
	// seldom wait for each other. No lock is held while a partition is read or waited for.
	sessionLocks [256]sync.Mutex

	mu struct {
		sync.Mutex // Taken after a session's lock.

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
// session concurrently, so access to the session requires lock.
type fetchSessionContext struct {
	*fetchsession.FetchContext
	lock     *sync.Mutex
	listener *fetchSessionNotifier // The notifier that the session had when this fetch began.
}

func (f *FetchSessions) lockOfSession(id int32) *sync.Mutex { return &f.sessionLocks[uint8(id)] }

// beginFetch finds or creates the fetch session for a Fetch request.
func (f *FetchSessions) beginFetch(now time.Time, q fetchsession.FetchRequest, isolation replica.IsolationLevel) (poll fetchSessionContext, err error) {
	defer func() { f.unwatchClosedSessions(poll.FetchContext) }()
	if q.IsIncremental() {
		poll.lock = f.lockOfSession(q.SessionID)
	} else {
		poll.lock = new(sync.Mutex) // Nobody else knows a new session before this fetch has finished.
	}
	poll.lock.Lock()
	defer poll.lock.Unlock()
	if poll.FetchContext, err = f.beginInCache(now, q); err != nil {
		return fetchSessionContext{}, err
	}
	for _, e := range poll.Removed {
		unwatchPartition(e)
	}
	if l, ok := poll.Session.Tag.(*fetchSessionNotifier); ok && l.isolation == isolation {
		poll.listener = l
		return poll, nil
	}
	// The session is new, or its isolation level has changed. Read every partition again.
	for e := range poll.Session.Partitions() {
		unwatchPartition(e)
		poll.Session.MarkPartitionChanged(e)
	}
	poll.listener = &fetchSessionNotifier{replica.NewFetchWaiter(), isolation, make(chan struct{}, 1)}
	poll.Session.Tag = poll.listener
	return poll, nil
}

func (f *FetchSessions) beginInCache(now time.Time, q fetchsession.FetchRequest) (*fetchsession.FetchContext, error) {
	if !q.IsWithoutSession() {
		f.mu.Lock()
		defer f.mu.Unlock()
	}
	return f.mu.cache.BeginFetch(now, q)
}

// unwatchClosedSessions stops watching the partitions of sessions that have ended. The caller must hold no lock, because
// such a session may have the same lock as its own.
func (f *FetchSessions) unwatchClosedSessions(poll *fetchsession.FetchContext) {
	if poll == nil {
		return
	}
	for _, s := range poll.Closed {
		lock := f.lockOfSession(s.ID())
		lock.Lock()
		unwatchSession(s)
		lock.Unlock()
	}
	poll.Closed = nil
}

func unwatchSession(s *fetchsession.FetchSession) {
	for e := range s.Partitions() {
		unwatchPartition(e)
	}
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
func (f *FetchSessions) partitionsToRead(poll fetchSessionContext, name func(id kafkaid.ID) string) (asks []fetchsession.PartitionToRead, of int, ok bool) {
	poll.lock.Lock()
	defer poll.lock.Unlock()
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
	poll.lock.Lock()
	defer poll.lock.Unlock()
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
	defer f.unwatchClosedSessions(poll.FetchContext)
	poll.lock.Lock()
	defer poll.lock.Unlock()
	for i := range reads {
		r := &reads[i]
		r.included = poll.RecordReadResult(r.ask.CachedPartition, fetchsession.PartitionReadResult{
			Bytes: r.out.recordsSize(), HighWatermark: r.out.highWatermark, LogStart: r.out.logStart,
			Failed: r.out.code != 0, Diverging: r.out.diverging != nil, Preferred: r.out.preferred >= 0,
			ReadAgain: r.readAgain, ReadLater: r.readLater,
		})
	}
	id, cached, err := f.finishInCache(now, poll.FetchContext)
	if !cached { // Otherwise later fetches still need the notifications.
		unwatchSession(poll.Session)
	}
	return id, err
}

func (f *FetchSessions) finishInCache(now time.Time, poll *fetchsession.FetchContext) (id int32, cached bool, err error) {
	if poll.IsSessionless() {
		return fetchsession.NoSession, false, nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	id, err = poll.Finish(now, f.mu.rng)
	return id, poll.IsSessionCached(), err
}

// cancelFetch cleans up after a fetch whose client has disconnected.
func (f *FetchSessions) cancelFetch(poll fetchSessionContext) {
	poll.lock.Lock()
	defer poll.lock.Unlock()
	f.mu.Lock()
	cached := poll.IsSessionCached()
	f.mu.Unlock()
	if !cached {
		unwatchSession(poll.Session)
	}
}
