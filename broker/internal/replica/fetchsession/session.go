package fetchsession

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// FetchRequest holds the fields of a Fetch request that fetch sessions need.
type FetchRequest struct {
	SessionID int32 // NoSession before version 7.
	Epoch     int32 // FinalEpoch before version 7.
	// UsesIDs is true if the request identifies topics by id (version 13 and later) instead of by
	// name.
	UsesIDs bool
	// Follower is set if the request comes from a follower replica, not from a consumer.
	Follower bool
	// Client identifies the user and the machine of the request, for the limits in limits.go.
	Client    string
	Parts     []RequestedPartition
	Forgotten []PartitionKey
}

// IsIncremental reports whether the request continues a session.
func (f FetchRequest) IsIncremental() bool { return f.Epoch != firstEpoch && f.Epoch != FinalEpoch }

// IsWithoutSession reports whether the request neither continues nor closes a session. Cache.BeginFetch then does not
// touch the cache, and may run concurrently with other calls.
func (f FetchRequest) IsWithoutSession() bool { return !f.IsIncremental() && f.SessionID == NoSession }

// PartitionKey identifies a partition. It uses the topic id if FetchRequest.UsesIDs is set, and otherwise the
// topic name.
type PartitionKey struct {
	Topic     string
	TopicID   kafkaid.ID
	Partition int32
}

// RequestedPartition is a partition listed in a Fetch request, with its fetch parameters.
type RequestedPartition struct {
	PartitionKey
	PartitionFetchParams
}

// PartitionFetchParams has the fetch parameters of a partition.
type PartitionFetchParams struct {
	Offset   int64
	LogStart int64 // The follower's log start offset; -1 for consumers.
	// HighWatermark is the follower's, or -1. Only the leader's side of a session has it.
	HighWatermark int64
	MaxBytes      int32
	CurrentEpoch  int32 // -1 if the request has none.
	LastEpoch     int32 // -1 if the request has none.
}

// CachedPartition is the state that a fetch session keeps for one partition between requests.
type CachedPartition struct {
	PartitionKey
	// Tag is for use by the Fetch handler. The handler stores here its subscription to changes of
	// this partition.
	Tag any

	name string // The topic name that ResolveTopicNames found.
	want PartitionFetchParams
	// The offsets sent in the last response; -1 before the first response or after an error.
	highWatermark, logStart int64
	turn                    uint64 // Position in the serving order; lower values are read first.
	ready                   bool
	listed                  bool // True if the entry is in FetchSession.listed.
	later                   bool // See later.go.
}

// FetchSession is the set of partitions that one client fetches.
type FetchSession struct {
	// Tag is for use by the Fetch handler. The handler stores here the object that signals changes in
	// the session's partitions.
	Tag any

	id         int32
	epoch      int32 // Expected in the next request.
	privileged bool
	client     string
	bytes      int // The estimated memory of the entries.
	charged    int // The largest value of bytes in the cache, because maps do not shrink.
	usesIDs    bool
	created    time.Time
	used       time.Time
	size       int // Number of entries at the last use.
	entries    map[PartitionKey]*CachedPartition
	turns      uint64
	listed     []*CachedPartition // All ready entries and some that are no longer ready, unordered.
	laterAt    time.Time          // See later.go; zero if no entry waits for it.
}

func newFetchSession(f FetchRequest) *FetchSession {
	s := &FetchSession{
		privileged: f.Follower, usesIDs: f.UsesIDs, client: f.Client,
		entries: make(map[PartitionKey]*CachedPartition, len(f.Parts)),
	}
	s.updatePartitions(f.Parts, nil)
	return s
}

// ID is the session's id; NoSession if it has no slot in the cache.
func (s *FetchSession) ID() int32 { return s.id }

// Len returns the number of partitions.
func (s *FetchSession) Len() int { return len(s.entries) }

// Partitions returns all partitions of the session, unordered.
func (s *FetchSession) Partitions() iter.Seq[*CachedPartition] {
	return func(yield func(*CachedPartition) bool) {
		for _, e := range s.entries {
			if !yield(e) {
				return
			}
		}
	}
}

// normalizePartitionKey normalizes k for map lookups: it clears the topic name if the session uses topic ids,
// and otherwise clears the topic id.
func (s *FetchSession) normalizePartitionKey(k PartitionKey) PartitionKey {
	if s.usesIDs {
		k.Topic = ""
	} else {
		k.TopicID = kafkaid.ID{}
	}
	return k
}

// updatePartitions adds or updates the given partitions in the session. It also removes the
// request's forgotten partitions (those that the client no longer fetches) and returns them.
func (s *FetchSession) updatePartitions(parts []RequestedPartition, forgotten []PartitionKey) (removed []*CachedPartition) {
	for _, p := range parts {
		e := s.entries[s.normalizePartitionKey(p.PartitionKey)]
		if e == nil {
			e = &CachedPartition{PartitionKey: p.PartitionKey, highWatermark: -1, logStart: -1}
			s.bytes += entryBytes + len(e.Topic)
			s.movePartitionToEnd(e)
			s.entries[s.normalizePartitionKey(p.PartitionKey)] = e
		}
		e.want = p.PartitionFetchParams
		s.MarkPartitionChanged(e)
	}
	for _, k := range forgotten {
		if e := s.entries[s.normalizePartitionKey(k)]; e != nil {
			delete(s.entries, s.normalizePartitionKey(k))
			s.bytes -= entryBytes + len(e.Topic)
			e.ready = false
			removed = append(removed, e)
		}
	}
	return removed
}

// ResolveTopicNames looks up the names of the topics that the client identified by ID. The session
// remembers each name, even after the topic is deleted. As in Kafka, the client then gets the error
// for a missing topic instead of the error for an unknown topic ID.
func (s *FetchSession) ResolveTopicNames(name func(id kafkaid.ID) string) {
	if !s.usesIDs {
		return
	}
	for _, e := range s.listed {
		if e.name == "" {
			e.name = name(e.TopicID)
		}
	}
}

// MarkPartitionChanged records that a partition may have changed, so that the next fetch reads it. It
// does nothing if the partition was removed from the session.
func (s *FetchSession) MarkPartitionChanged(e *CachedPartition) {
	if s.entries[s.normalizePartitionKey(e.PartitionKey)] != e {
		return
	}
	e.ready = true
	if !e.listed {
		e.listed = true
		s.listed = append(s.listed, e)
	}
}

func (s *FetchSession) movePartitionToEnd(e *CachedPartition) {
	s.turns++
	e.turn = s.turns
}

func (s *FetchSession) markUsed(now time.Time) {
	s.used = now
	s.size = len(s.entries)
}

// orderedPartitionsToRead returns the partitions that need to be read, in the order in which they are served.
func (s *FetchSession) orderedPartitionsToRead() []*CachedPartition {
	s.listed = slices.DeleteFunc(s.listed, func(e *CachedPartition) bool {
		e.listed = e.ready
		return !e.ready
	})
	slices.SortFunc(s.listed, func(a, b *CachedPartition) int { return cmp.Compare(a.turn, b.turn) })
	return slices.Clone(s.listed)
}
