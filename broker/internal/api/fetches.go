package api

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/session"
)

// Fetches holds the fetch sessions of a broker (KIP-227) and watches their partitions for
// changes. Each session has one replica.Waiter, which is registered with a partition only
// once, when the partition joins the session. Later fetches therefore register nothing, even
// for ten thousand partitions. Fetches is safe for concurrent use.
type Fetches struct {
	mu struct {
		sync.Mutex // Never held while a partition is read or waited for.

		cache *session.Cache
		rng   *rand.Rand
	}
}

// NewFetches returns an empty cache of sessions. rng creates the session ids.
func NewFetches(cfg session.Config, rng *rand.Rand) *Fetches {
	f := &Fetches{}
	f.mu.cache = session.NewCache(cfg)
	f.mu.rng = rng
	return f
}

// Stats returns statistics of the session cache, for metrics.
func (f *Fetches) Stats() session.Stats {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.cache.Stats()
}

// sessionNotifier wakes the waiting fetch of a session when a partition changes. It is stored in the
// session's Tag field.
type sessionNotifier struct {
	waiter    *replica.Waiter
	isolation replica.Isolation
	passed    chan struct{} // Lets an older fetch of the session pass a wake-up on to the newer fetch.
}

// watchedPartition holds the partition of a session entry and the subscription to its changes.
// It is stored in the entry's Tag field.
type watchedPartition struct {
	partition *replica.Partition
	watch     *replica.Watch
}

// sessionPoll is the session state of one Fetch request. Another connection may use the same
// session concurrently, so access to the session requires Fetches.mu.
type sessionPoll struct {
	*session.Poll
	listener *sessionNotifier // The session's listener when the fetch began.
}

// begin finds the session of a fetch.
func (f *Fetches) begin(now time.Time, q session.Fetch, isolation replica.Isolation) (sessionPoll, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	poll, err := f.mu.cache.Begin(now, q)
	if err != nil {
		return sessionPoll{}, err
	}
	for _, e := range poll.Removed {
		unwatch(e)
	}
	f.unwatchClosedSessionsLocked(poll)
	if l, ok := poll.Session.Tag.(*sessionNotifier); ok && l.isolation == isolation {
		return sessionPoll{poll, l}, nil
	}
	// The session is new, or its isolation level has changed. Read every partition again.
	for e := range poll.Session.Entries() {
		unwatch(e)
		poll.Session.Ready(e)
	}
	l := &sessionNotifier{replica.NewWaiter(), isolation, make(chan struct{}, 1)}
	poll.Session.Tag = l
	return sessionPoll{poll, l}, nil
}

// unwatchClosedSessionsLocked stops watching the partitions of sessions that have ended.
func (f *Fetches) unwatchClosedSessionsLocked(poll *session.Poll) {
	for _, s := range poll.Closed {
		for e := range s.Entries() {
			unwatch(e)
		}
	}
	poll.Closed = nil
}

func unwatch(e *session.Entry) {
	if w, ok := e.Tag.(*watchedPartition); ok {
		w.watch.Stop()
		e.Tag = nil
	}
}

// partitionsToRead returns the partitions to read, including those that have changed since the
// last call, and the number of partitions in the session. name resolves a topic id to its
// name. If a newer fetch of the session is running on another connection, partitionsToRead
// wakes that fetch and ok is false.
func (f *Fetches) partitionsToRead(poll sessionPoll, name func(id [16]byte) string) (asks []session.Ask, of int, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, w := range poll.listener.waiter.Take(nil) {
		poll.Session.Ready(w.Tag.(*session.Entry))
	}
	if poll.Overtaken() {
		select {
		case poll.listener.passed <- struct{}{}:
		default:
		}
		return nil, 0, false
	}
	poll.Session.Resolve(name)
	return poll.Asks(), poll.Session.Len(), true
}

// watch subscribes the session to changes of the given partitions. Call it before reading
// them, so that no change is missed.
func (f *Fetches) watch(poll sessionPoll, reads []partitionRead) {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := poll.listener
	if poll.Session.Tag != any(l) {
		return // A later fetch has changed the isolation level of the session.
	}
	for i := range reads {
		e, p := reads[i].ask.Entry, reads[i].partition
		if w, ok := e.Tag.(*watchedPartition); ok {
			if w.partition == p {
				continue
			}
			unwatch(e)
		}
		if p != nil {
			e.Tag = &watchedPartition{p, p.Watch(l.waiter, l.isolation, e)}
		}
	}
}

// endPoll completes a fetch in its session. It marks the entries of reads that the response
// must include, and returns the session id for the response.
func (f *Fetches) endPoll(now time.Time, poll sessionPoll, reads []partitionRead) (id int32, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range reads {
		r := &reads[i]
		r.included = poll.Include(r.ask.Entry, session.Result{
			Bytes: r.out.size(), HighWatermark: r.out.highWatermark, LogStart: r.out.logStart,
			Failed: r.out.code != 0, Diverging: r.out.diverging != nil, Preferred: r.out.preferred >= 0, More: r.more,
		})
	}
	id, err = poll.Done(now, f.mu.rng)
	f.unwatchClosedSessionsLocked(poll.Poll)
	f.unwatchIfSessionlessLocked(poll.Poll)
	return id, err
}

// abandon cleans up after a fetch whose client has disconnected.
func (f *Fetches) abandon(poll sessionPoll) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unwatchIfSessionlessLocked(poll.Poll)
}

// unwatchIfSessionlessLocked stops watching the partitions of a fetch, unless the fetch has a session that
// stays in the cache.
func (f *Fetches) unwatchIfSessionlessLocked(poll *session.Poll) {
	if poll.Kept() {
		return
	}
	for e := range poll.Session.Entries() {
		unwatch(e)
	}
}
