package fetchsession

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Kafka limits only the number of sessions. These limits bound their memory, and the share of one
// client. A client that gets no session loses no records: it lists all partitions in each request.
const (
	// entryBytes estimates the memory of a cached partition without the name of its topic.
	entryBytes = 320
	// maxClientBytes is enough for about 100,000 partitions. A follower gets twice as much.
	maxClientBytes = 32 << 20
	// maxCacheBytes applies to consumers and to followers separately, so that consumers cannot slow
	// replication down.
	maxCacheBytes = 256 << 20
)

// usageKey selects the sessions of one client, or those of all clients.
type usageKey struct {
	follower, all bool
	client        string
}

type usage struct{ sessions, bytes int }

func (s *FetchSession) clientKey() usageKey {
	return usageKey{follower: s.privileged, client: s.client}
}
func (s *FetchSession) totalKey() usageKey { return usageKey{follower: s.privileged, all: true} }

func (c *Cache) addUsage(s *FetchSession, sessions, bytes int) {
	for _, key := range []usageKey{s.clientKey(), s.totalKey()} {
		u := c.usage[key]
		if c.usage[key] = (usage{u.sessions + sessions, u.bytes + bytes}); u.sessions+sessions == 0 {
			delete(c.usage, key)
		}
	}
}

// hasMemoryFor reports whether the limits allow the bytes of s that are not charged yet.
func (c *Cache) hasMemoryFor(s *FetchSession) bool {
	growth, limit := s.bytes-s.charged, maxClientBytes
	if s.privileged {
		limit *= 2
	}
	return c.usage[s.clientKey()].bytes+growth <= limit && c.usage[s.totalKey()].bytes+growth <= min(maxCacheBytes, cmp.Or(c.cfg.MemoryBytes, maxCacheBytes))
}

// tryChargeGrowth charges the new partitions of a cached session, or returns false if they do not fit.
func (c *Cache) tryChargeGrowth(s *FetchSession) bool {
	if s.bytes <= s.charged {
		return true
	}
	if !c.hasMemoryFor(s) {
		return false
	}
	c.addUsage(s, 0, s.bytes-s.charged)
	s.charged = s.bytes
	return true
}

// evictUnused removes and returns the sessions that have been unused for EvictAfter.
func (c *Cache) evictUnused(now time.Time) (evicted []*FetchSession) {
	for _, id := range slices.Sorted(maps.Keys(c.sessions)) {
		if s := c.sessions[id]; now.Sub(s.used) > c.cfg.EvictAfter {
			c.remove(s)
			c.evictions++
			evicted = append(evicted, s)
		}
	}
	return evicted
}

// sessionOfGreedyClient returns the least recently used session of a consumer that has more than half
// of the slots. It returns nil if there is no such client, or if fresh belongs to it.
func (c *Cache) sessionOfGreedyClient(fresh *FetchSession) (oldest *FetchSession) {
	for _, s := range c.sessions {
		greedy := !s.privileged && s.client != fresh.client && c.usage[s.clientKey()].sessions > (c.cfg.Slots+1)/2
		if greedy && (oldest == nil || cmp.Or(s.used.Compare(oldest.used), cmp.Compare(s.id, oldest.id)) < 0) {
			oldest = s
		}
	}
	return oldest
}
