package session

import (
	"cmp"
	"iter"
	"slices"
	"time"
)

// Fetch is the session part of a fetch request.
type Fetch struct {
	SessionID int32 // NoSession before version 7.
	Epoch     int32 // FinalEpoch before version 7.
	// UsesIDs is set if the request has topic ids (version 13 and later), not names.
	UsesIDs bool
	// Follower is set if the request comes from a follower replica, not from a consumer.
	Follower  bool
	Parts     []Part
	Forgotten []Key
}

// Key identifies a partition. It uses the topic id if Fetch.UsesIDs is set, and otherwise the
// topic name.
type Key struct {
	Topic     string
	TopicID   [16]byte
	Partition int32
}

// Part is one partition of a request.
type Part struct {
	Key
	Want
}

// Want has the fetch parameters of a partition.
type Want struct {
	Offset       int64
	LogStart     int64 // The follower's log start offset; -1 for consumers.
	MaxBytes     int32
	CurrentEpoch int32 // -1 if the request has none.
	LastEpoch    int32 // -1 if the request has none.
}

// Entry is a partition in a session.
type Entry struct {
	Key
	// Tag holds arbitrary data of the caller, which uses it for its subscription to the
	// partition's changes.
	Tag any

	name string // The topic name that Resolve found.
	want Want
	// The offsets sent in the last response; -1 before the first response or after an error.
	highWatermark, logStart int64
	turn                    uint64 // Position in the serving order; lower values are read first.
	ready                   bool
	listed                  bool // True if the entry is in Session.listed.
}

// Session is the set of partitions that one client fetches.
type Session struct {
	// Tag holds arbitrary data of the caller, which uses it to wait for changes in the
	// session's partitions.
	Tag any

	id         int32
	epoch      int32 // Expected in the next request.
	privileged bool
	usesIDs    bool
	created    time.Time
	used       time.Time
	size       int // Number of entries at the last use.
	entries    map[Key]*Entry
	turns      uint64
	listed     []*Entry // All ready entries and some that are no longer ready, unordered.
}

func newSession(f Fetch) *Session {
	s := &Session{
		privileged: f.Follower, usesIDs: f.UsesIDs,
		entries: make(map[Key]*Entry, len(f.Parts)),
	}
	s.update(f.Parts, nil)
	return s
}

// ID is the session's id; NoSession if it has no slot in the cache.
func (s *Session) ID() int32 { return s.id }

// Len returns the number of partitions.
func (s *Session) Len() int { return len(s.entries) }

// Entries returns all partitions of the session, unordered.
func (s *Session) Entries() iter.Seq[*Entry] {
	return func(yield func(*Entry) bool) {
		for _, e := range s.entries {
			if !yield(e) {
				return
			}
		}
	}
}

// normalizeKey normalizes k for map lookups: it clears the topic name if the session uses topic ids,
// and otherwise clears the topic id.
func (s *Session) normalizeKey(k Key) Key {
	if s.usesIDs {
		k.Topic = ""
	} else {
		k.TopicID = [16]byte{}
	}
	return k
}

// update adds or updates the given partitions in the session. It removes the partitions listed
// in forgotten and returns their entries.
func (s *Session) update(parts []Part, forgotten []Key) (removed []*Entry) {
	for _, p := range parts {
		e := s.entries[s.normalizeKey(p.Key)]
		if e == nil {
			e = &Entry{Key: p.Key, highWatermark: -1, logStart: -1}
			s.moveToEnd(e)
			s.entries[s.normalizeKey(p.Key)] = e
		}
		e.want = p.Want
		s.Ready(e)
	}
	for _, k := range forgotten {
		if e := s.entries[s.normalizeKey(k)]; e != nil {
			delete(s.entries, s.normalizeKey(k))
			e.ready = false
			removed = append(removed, e)
		}
	}
	return removed
}

// Resolve finds the names of topics that the client gave by id. A session keeps a name
// even if the topic is deleted. So, as in Kafka, the client gets an error for a deleted
// topic, not for an unknown id.
func (s *Session) Resolve(name func(id [16]byte) string) {
	if !s.usesIDs {
		return
	}
	for _, e := range s.listed {
		if e.name == "" {
			e.name = name(e.TopicID)
		}
	}
}

// Ready marks a partition to be read at the next poll, because it may have changed. It
// does nothing if the partition has left the session.
func (s *Session) Ready(e *Entry) {
	if s.entries[s.normalizeKey(e.Key)] != e {
		return
	}
	e.ready = true
	if !e.listed {
		e.listed = true
		s.listed = append(s.listed, e)
	}
}

func (s *Session) moveToEnd(e *Entry) {
	s.turns++
	e.turn = s.turns
}

func (s *Session) touch(now time.Time) {
	s.used = now
	s.size = len(s.entries)
}

// readyEntriesInOrder returns the partitions that need to be read, in the order in which they are served.
func (s *Session) readyEntriesInOrder() []*Entry {
	s.listed = slices.DeleteFunc(s.listed, func(e *Entry) bool {
		e.listed = e.ready
		return !e.ready
	})
	slices.SortFunc(s.listed, func(a, b *Entry) int { return cmp.Compare(a.turn, b.turn) })
	return slices.Clone(s.listed)
}
