package fetchsession

import (
	"cmp"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// Errors that apply to the whole fetch response, not to a single partition.
var (
	// ErrNotFound means that the session does not exist. Kafka's
	// FETCH_SESSION_ID_NOT_FOUND. The client starts a new session.
	ErrNotFound = errors.New("fetch session is not known: it was evicted, closed, or is another broker's")
	// ErrEpoch means that the request does not have the next expected session epoch. Kafka's
	// INVALID_FETCH_SESSION_EPOCH. The session does not change.
	ErrEpoch = errors.New("fetch session epoch is not the expected one")
	// ErrTopicID means that the session was started with topic names and the request has
	// topic ids, or the reverse. Kafka's FETCH_SESSION_TOPIC_ID_ERROR.
	ErrTopicID = errors.New("fetch session was begun with topic names and continued with topic ids, or the reverse")
)

const (
	// NoSession is the session id of requests and responses without a session.
	NoSession int32 = 0
	// firstEpoch is the session epoch that a client sends to ask for a new fetch session.
	firstEpoch int32 = 0
	// FinalEpoch is the session epoch that a client sends to close its fetch session without starting
	// a new one.
	FinalEpoch int32 = -1
)

// nextEpoch returns the session epoch that follows e. The largest epoch wraps around to 1.
func nextEpoch(e int32) int32 {
	switch {
	case e < 0:
		return FinalEpoch
	case e == math.MaxInt32:
		return 1
	}
	return e + 1
}

// Config sets the limits of a Cache.
type Config struct {
	// Slots is the maximum number of sessions. Default 1000; negative allows none.
	// Kafka's max.incremental.fetch.session.cache.slots.
	Slots int
	// EvictAfter controls session eviction. A session that has been unused for this long may
	// be replaced by any new session. A session that was created this long ago may be replaced
	// by a session with more partitions. Default 2 min, which is a constant in Kafka.
	EvictAfter time.Duration
	// MemoryBytes lowers the memory for the sessions of consumers, and for those of followers, on a small node. 0 does not.
	MemoryBytes int
}

// Cache holds the fetch sessions of one broker. It is not safe for concurrent use.
//
// The cache uses the partitions of a session only in the BeginFetch and Finish of that session's own requests. So the
// caller may guard each session with a lock of its own, and hold the cache's lock only for those two and IsSessionCached.
type Cache struct {
	cfg       Config
	sessions  map[int32]*FetchSession
	evictions int64
	usage     map[usageKey]usage
}

// NewCache returns an empty cache.
func NewCache(cfg Config) *Cache {
	if cfg.Slots == 0 {
		cfg.Slots = 1000
	}
	if cfg.EvictAfter == 0 {
		cfg.EvictAfter = 2 * time.Minute
	}
	return &Cache{cfg: cfg, sessions: map[int32]*FetchSession{}, usage: map[usageKey]usage{}}
}

// CacheStats holds the values of Kafka's FetchSessionCache metrics.
type CacheStats struct {
	Sessions   int
	Partitions int
	Evictions  int64
}

// Stats returns the current counts of sessions, partitions and evictions.
func (c *Cache) Stats() CacheStats {
	st := CacheStats{Sessions: len(c.sessions), Evictions: c.evictions}
	for _, s := range c.sessions {
		st.Partitions += s.size
	}
	return st
}

// BeginFetch looks up the session of a fetch request, and adds, updates and removes partitions as
// the request specifies. A returned error applies to the whole fetch, not to a single
// partition.
func (c *Cache) BeginFetch(now time.Time, f FetchRequest) (*FetchContext, error) {
	if !f.IsIncremental() {
		return c.beginFullFetch(now, f), nil
	}
	s, ok := c.sessions[f.SessionID]
	switch {
	case !ok:
		return nil, ErrNotFound
	case s.epoch != f.Epoch:
		return nil, ErrEpoch
	case s.usesIDs != f.UsesIDs:
		return nil, ErrTopicID
	}
	p := &FetchContext{cache: c, began: now, Session: s, epoch: nextEpoch(f.Epoch), kind: incremental}
	p.Removed = s.updatePartitions(f.Parts, f.Forgotten)
	// A session that outgrows its limit ends. The client's next request then lists all partitions.
	if len(s.entries) == 0 || !c.tryChargeGrowth(s) {
		c.remove(s)
		p.Closed = append(p.Closed, s)
		p.Session, p.kind = newFetchSession(f), sessionless
		return p, nil
	}
	s.markUsed(now)
	s.markLaterPartitionsIfDue(now)
	s.epoch = p.epoch
	return p, nil
}

// beginFullFetch starts a full (not incremental) fetch and closes the client's previous session.
func (c *Cache) beginFullFetch(now time.Time, f FetchRequest) *FetchContext {
	p := &FetchContext{cache: c, began: now, Session: newFetchSession(f), kind: full}
	if !f.IsWithoutSession() {
		if s, ok := c.sessions[f.SessionID]; ok {
			c.remove(s)
			p.Closed = append(p.Closed, s)
		}
	}
	if f.Epoch == FinalEpoch {
		p.kind = sessionless
	}
	return p
}

func (c *Cache) remove(s *FetchSession) {
	delete(c.sessions, s.id)
	c.addUsage(s, -1, -s.charged)
}

// tryAddSession stores a new session if there is a free slot, or if another session can be
// evicted.
func (c *Cache) tryAddSession(now time.Time, rng *rand.Rand, s *FetchSession) (evicted []*FetchSession, ok bool) {
	if !c.hasMemoryFor(s) {
		evicted = c.evictUnused(now)
	}
	if !c.hasMemoryFor(s) {
		return evicted, false
	}
	if len(c.sessions) >= c.cfg.Slots {
		old := cmp.Or(c.evictionCandidate(now, s), c.sessionOfGreedyClient(s))
		if old == nil {
			return evicted, false
		}
		c.remove(old)
		c.evictions++
		evicted = append(evicted, old)
	}
	s.charged = s.bytes
	c.addUsage(s, 1, s.charged)
	for s.id == NoSession || c.sessions[s.id] != nil {
		s.id = 1 + rng.Int32N(math.MaxInt32-1)
	}
	s.epoch = nextEpoch(firstEpoch)
	s.created = now
	s.markUsed(now)
	c.sessions[s.id] = s
	return evicted, true
}

// evictionCandidate returns the session that the new session (fresh) may replace, or nil.
//
// It prefers a session that has been unused for EvictAfter. Otherwise it picks the session with the
// lowest priority, if fresh has a higher priority. Followers have a higher priority than consumers.
// Among sessions of the same kind, more partitions mean a higher priority. A session that is younger
// than EvictAfter is protected, except that a follower may replace a consumer's session of any age.
func (c *Cache) evictionCandidate(now time.Time, fresh *FetchSession) *FetchSession {
	all := make([]*FetchSession, 0, len(c.sessions))
	for _, s := range c.sessions {
		all = append(all, s)
	}
	if len(all) == 0 {
		return nil
	}
	oldest := slices.MinFunc(all, func(a, b *FetchSession) int {
		return cmp.Or(a.used.Compare(b.used), cmp.Compare(a.id, b.id))
	})
	if now.Sub(oldest.used) > c.cfg.EvictAfter {
		return oldest
	}
	all = slices.DeleteFunc(all, func(s *FetchSession) bool {
		recent := s.used.Sub(s.created) <= c.cfg.EvictAfter
		return recent && (s.privileged || !fresh.privileged)
	})
	if len(all) == 0 {
		return nil
	}
	least := slices.MinFunc(all, func(a, b *FetchSession) int { return cmp.Or(compareSessionPriority(a, b), cmp.Compare(a.id, b.id)) })
	fresh.size = len(fresh.entries)
	if compareSessionPriority(fresh, least) <= 0 {
		return nil
	}
	return least
}

func compareSessionPriority(a, b *FetchSession) int {
	if a.privileged != b.privileged {
		if a.privileged {
			return 1
		}
		return -1
	}
	return cmp.Compare(a.size, b.size)
}
