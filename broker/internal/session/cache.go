package session

import (
	"cmp"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// Errors for the whole response.
var (
	// ErrNotFound means that the session does not exist. Kafka's
	// FETCH_SESSION_ID_NOT_FOUND. The client starts a new session.
	ErrNotFound = errors.New("fetch session is not known: it was evicted, closed, or is another broker's")
	// ErrEpoch means that the request does not follow the last one of its session.
	// Kafka's INVALID_FETCH_SESSION_EPOCH. The session does not change.
	ErrEpoch = errors.New("fetch session epoch is not the expected one")
	// ErrTopicID means that the session was started with topic names and the request has
	// topic ids, or the reverse. Kafka's FETCH_SESSION_TOPIC_ID_ERROR.
	ErrTopicID = errors.New("fetch session was begun with topic names and continued with topic ids, or the reverse")
)

const (
	// NoSession is the session id of requests and responses without a session.
	NoSession int32 = 0
	// firstEpoch is the epoch of a request that asks for a new session.
	firstEpoch int32 = 0
	// FinalEpoch is the epoch of a request that closes its session and wants no new one.
	FinalEpoch int32 = -1
)

// nextEpoch returns the epoch of the next request. After the largest epoch comes 1.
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
	// EvictAfter is how long a session must be unused before any new session may replace
	// it, and how old it must be before a larger one may. Default 2 min, which Kafka has
	// as a constant.
	EvictAfter time.Duration
}

// Cache has the sessions of one broker. The caller must make one call at a time.
type Cache struct {
	cfg       Config
	sessions  map[int32]*Session
	evictions int64
}

// NewCache returns an empty cache.
func NewCache(cfg Config) *Cache {
	if cfg.Slots == 0 {
		cfg.Slots = 1000
	}
	if cfg.EvictAfter == 0 {
		cfg.EvictAfter = 2 * time.Minute
	}
	return &Cache{cfg: cfg, sessions: map[int32]*Session{}}
}

// Stats has the numbers of Kafka's FetchSessionCache metrics.
type Stats struct {
	Sessions   int
	Partitions int
	Evictions  int64
}

// Stats returns the current numbers.
func (c *Cache) Stats() Stats {
	st := Stats{Sessions: len(c.sessions), Evictions: c.evictions}
	for _, s := range c.sessions {
		st.Partitions += s.size
	}
	return st
}

// Begin finds the session of a fetch request, and adds, changes and removes partitions as
// the request says. An error is for the whole response.
func (c *Cache) Begin(now time.Time, f Fetch) (*Poll, error) {
	if f.Epoch == firstEpoch || f.Epoch == FinalEpoch {
		return c.beginFull(f), nil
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
	p := &Poll{cache: c, Session: s, epoch: nextEpoch(f.Epoch), kind: incremental}
	p.Removed = s.update(f.Parts, f.Forgotten)
	if len(s.entries) == 0 {
		c.remove(s)
		p.Closed = append(p.Closed, s)
		p.Session, p.kind = newSession(f), sessionless
		return p, nil
	}
	s.touch(now)
	s.epoch = p.epoch
	return p, nil
}

// beginFull starts a fetch that names all its partitions. It closes the old session of
// the client.
func (c *Cache) beginFull(f Fetch) *Poll {
	p := &Poll{cache: c, Session: newSession(f), kind: full}
	if s, ok := c.sessions[f.SessionID]; ok {
		c.remove(s)
		p.Closed = append(p.Closed, s)
	}
	if f.Epoch == FinalEpoch {
		p.kind = sessionless
	}
	return p
}

func (c *Cache) remove(s *Session) { delete(c.sessions, s.id) }

// admit stores a new session if there is a free slot, or if another session can be
// evicted.
func (c *Cache) admit(now time.Time, rng *rand.Rand, s *Session) (evicted *Session, ok bool) {
	if len(c.sessions) >= c.cfg.Slots {
		evicted = c.evictionCandidate(now, s)
		if evicted == nil {
			return nil, false
		}
		c.remove(evicted)
		c.evictions++
	}
	for s.id == NoSession || c.sessions[s.id] != nil {
		s.id = 1 + rng.Int32N(math.MaxInt32-1)
	}
	s.epoch = nextEpoch(firstEpoch)
	s.created = now
	s.touch(now)
	c.sessions[s.id] = s
	return evicted, true
}

// evictionCandidate returns the session that a new one may replace, or nil. A session that was not
// used for EvictAfter comes first. Otherwise it is the least valuable session, if the new
// one is more valuable: followers are worth more than clients, then larger sessions more
// than smaller ones. A client cannot replace a session that is younger than EvictAfter, a
// follower can replace that of a client.
func (c *Cache) evictionCandidate(now time.Time, fresh *Session) *Session {
	all := make([]*Session, 0, len(c.sessions))
	for _, s := range c.sessions {
		all = append(all, s)
	}
	if len(all) == 0 {
		return nil
	}
	oldest := slices.MinFunc(all, func(a, b *Session) int {
		return cmp.Or(a.used.Compare(b.used), cmp.Compare(a.id, b.id))
	})
	if now.Sub(oldest.used) > c.cfg.EvictAfter {
		return oldest
	}
	all = slices.DeleteFunc(all, func(s *Session) bool {
		recent := s.used.Sub(s.created) <= c.cfg.EvictAfter
		return recent && (s.privileged || !fresh.privileged)
	})
	if len(all) == 0 {
		return nil
	}
	least := slices.MinFunc(all, func(a, b *Session) int { return cmp.Or(compareWorth(a, b), cmp.Compare(a.id, b.id)) })
	fresh.size = len(fresh.entries)
	if compareWorth(fresh, least) <= 0 {
		return nil
	}
	return least
}

func compareWorth(a, b *Session) int {
	if a.privileged != b.privileged {
		if a.privileged {
			return 1
		}
		return -1
	}
	return cmp.Compare(a.size, b.size)
}
