package share

import (
	"context"
	"errors"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/share/inflight"
	"github.com/moldau-broker/moldau/logstore"
)

// maxUnknownPartitions limits the number of unknown partitions in a share session. A partition is
// unknown if it does not exist or if the client may not read it. Unknown partitions above the limit
// get an error in one response, and are removed from the session.
const maxUnknownPartitions = 256

// FetchRequester represents the client that sent a ShareFetch request. A fetch uses it to check the
// client's permissions, to find replicas and to wait for records.
type FetchRequester interface {
	// CheckPartitionAccess returns an error unless the partition exists and the client may read it.
	CheckPartitionAccess(PartitionID) error
	// FindReplica returns this broker's replica of a partition. Call it only after
	// CheckPartitionAccess has succeeded.
	FindReplica(PartitionID) (*replica.Partition, error)
	// WaitForRecords blocks until wakeup is signaled. It returns true if the response must be sent now, and an
	// error if the client has disconnected.
	WaitForRecords(wakeup <-chan struct{}) (mustRespond bool, err error)
}

// FetchRequest asks for records from the partitions of a session.
type FetchRequest struct {
	Client FetchRequester
	// Acks are the acknowledgements that came with the request. Fetch handles them in the same way as
	// MemberSession.Acknowledge.
	Acks []PartitionAcks
	// Added lists the partitions to add to the session, and Forgotten lists the partitions to remove.
	Added, Forgotten   []PartitionID
	Demand             inflight.AcquireRequest
	MinBytes, MaxBytes int
	MaxWait            time.Duration
}

// FetchResult is the result for one partition. The caller must release Records.
type FetchResult struct {
	PartitionID
	Err        error
	Records    logstore.BatchSpan
	Deliveries []inflight.AcquiredRange
}

// activeFetch holds the state of one ShareFetch request while it is served.
type activeFetch struct {
	FetchRequest
	session *MemberSession
	sources []partitionFetchState
	wakeup  chan struct{}

	// wokenBy is the partition that has woken this fetch since the fetch last tried to acquire
	// records. The group's mutex guards this field and the following ones.
	wokenBy *sharePartition
	// mayDecline is set if this fetch might not take the available records when it is woken. That can
	// happen because of MinBytes or after an error. A partition that wakes such a fetch must also
	// wake the next waiting fetch.
	mayDecline bool
}

// partitionFetchState is the state of one partition in a fetch.
type partitionFetchState struct {
	FetchResult
	inSession           *sessionPartition
	partition           *sharePartition
	hasRoom, hasRecords bool
	hasWokenFetch       bool // The partition woke this fetch, and must wake the next fetch when this one ends.
	wasLoading          bool // The state of the partition was not loaded when the fetch began.
}

// Fetch acquires records for the member, and waits if there are too few. It returns only the
// partitions that the response must list.
//
// As in Kafka, Fetch acquires records while the request's acknowledgements are still being stored. If
// it stored them first, the member would immediately acquire the records that it has just released,
// and would use up their delivery attempts.
func (s *MemberSession) Fetch(ctx context.Context, req FetchRequest) ([]FetchResult, error) {
	waitUntilStored := s.applyAcksAsync(req.Acks)
	f := &activeFetch{FetchRequest: req, session: s, wakeup: make(chan struct{}, 1), mayDecline: req.MinBytes > 1}
	f.Demand.Member = s.member
	f.selectPartitionsToFetch()
	var err error
	if req.Demand.MaxRecords > 0 && req.MaxBytes > 0 && f.loadPartitionsAndQueueFetch() {
		for last := req.MaxWait <= 0; err == nil && !f.tryAcquireRecords(last) && !last; {
			last, err = req.Client.WaitForRecords(f.wakeup)
		}
	}
	f.leaveWaitQueue()
	waitUntilStored(ctx)
	return f.collectResults(), err
}

// selectPartitionsToFetch fills f.sources with the partitions to read. It applies the request's added and
// forgotten partitions to the session, and checks the client's access to each partition.
func (f *activeFetch) selectPartitionsToFetch() {
	s, g := f.session, f.session.group
	g.mu.Lock()
	s.updatePartitionsLocked(f.Added, f.Forgotten)
	if s.isOpenLocked() {
		s.replaceActiveFetchLocked(f)
	}
	f.sources = make([]partitionFetchState, len(s.order))
	for i := range f.sources {
		p := s.order[(s.cursor+i)%len(s.order)]
		f.sources[i] = partitionFetchState{PartitionID: p.id, inSession: p, partition: p.lastUsed}
	}
	g.mu.Unlock()

	var unknown []PartitionID
	for i := range f.sources {
		src := &f.sources[i]
		if src.Err = f.Client.CheckPartitionAccess(src.PartitionID); src.Err != nil {
			unknown = append(unknown, src.PartitionID)
			if src.partition != nil && errors.Is(src.Err, kerr.UnknownTopicID) {
				src.Err = kerr.UnknownTopicOrPartition // As in Kafka, if the session has used the topic before.
			}
		}
	}
	if len(unknown) > maxUnknownPartitions {
		g.mu.Lock()
		s.updatePartitionsLocked(nil, unknown[maxUnknownPartitions:])
		s.partitions = maps.Collect(maps.All(s.partitions)) // Copy the map to free memory, because Go maps do not shrink.
		g.mu.Unlock()
	}
}

// loadPartitionsAndQueueFetch looks up the share partitions of the fetch, and starts loading those that are
// not in memory. It adds the fetch to the group's queue, and reports whether at least one partition
// has no error.
func (f *activeFetch) loadPartitionsAndQueueFetch() (usable bool) {
	g := f.session.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if f.session.fetch != f {
		return false
	}
	var added []*sharePartition
	for i := range f.sources {
		src := &f.sources[i]
		if src.Err == nil && (src.partition == nil || src.partition.evicted != nil) {
			src.partition = g.mu.partitions[src.PartitionID]
		}
		if src.Err == nil && src.partition == nil {
			if src.partition, src.Err = g.addPartitionLocked(src.PartitionID, f.Client); src.Err == nil {
				added = append(added, src.partition)
			}
		}
		if p := src.partition; src.Err == nil && p.window != nil && (src.inSession.lastUsed == nil || p.needsCheck) {
			// The fetch does not wait for the check, so that a slow coordinator delays no records.
			p.queueStateWriteLocked()
			g.startStateWritesLocked(p)
		}
		src.inSession.lastUsed = src.partition
		src.wasLoading = src.Err == nil && src.partition.window == nil
		usable, f.mayDecline = usable || src.Err == nil, f.mayDecline || src.Err != nil
	}
	g.startStateLoadLocked(added)
	g.mu.fetches = append(g.mu.fetches, f)
	return usable
}

// refreshRecordAvailability updates f.sources with the errors of the partitions and with whether they
// have records available. It reports whether the fetch must end even if it gets no records.
func (f *activeFetch) refreshRecordAvailability() (mustEnd bool) {
	g, settings := f.session.group, f.session.group.settings()
	g.mu.Lock()
	defer g.mu.Unlock()
	for i := range f.sources {
		src := &f.sources[i]
		if src.Err == nil {
			src.Err = src.partition.evicted
			src.hasWokenFetch = src.hasWokenFetch || src.partition == f.wokenBy
			src.hasRoom, src.hasRecords = src.partition.checkCapacityAndRecordsLocked(settings)
			// The only error that ends the fetch at once is errNotLeader. After any other error the
			// fetch keeps waiting, so that the client does not retry in a tight loop.
			mustEnd = mustEnd || errors.Is(src.Err, errNotLeader) || src.hasRoom && f.MinBytes <= 0
		}
		f.mayDecline = f.mayDecline || src.Err != nil
	}
	f.wokenBy = nil
	return mustEnd || f.session.fetch != f
}

// tryAcquireRecords makes one attempt to acquire records, and reports whether the fetch is complete.
func (f *activeFetch) tryAcquireRecords(ignoreMinBytes bool) (complete bool) {
	complete = f.refreshRecordAvailability()
	if !complete && !ignoreMinBytes && f.MinBytes > 1 && !f.hasMinBytes() {
		return false
	}
	demand, bytesLeft, partitionBytes := f.Demand, f.MaxBytes, f.maxBytesPerPartition()
	for i := 0; i < len(f.sources) && demand.MaxRecords > 0 && bytesLeft > 0; i++ {
		src := &f.sources[i]
		if !src.hasRecords {
			continue
		}
		read := reads.BatchRequest{MaxBytes: min(bytesLeft, partitionBytes), MinOne: bytesLeft == f.MaxBytes}
		// The client may have lost its permission while it waited.
		if src.Err = f.Client.CheckPartitionAccess(src.PartitionID); src.Err == nil {
			src.Deliveries, src.Records, src.Err = src.partition.acquireRecords(f, demand, read)
		}
		if _, deleted := errors.AsType[*replica.OffsetError](src.Err); deleted || errors.Is(src.Err, syscall.EMFILE) && !read.MinOne {
			// Either retention has just deleted the records, or the process ran out of file
			// descriptors while this response holds files open. Respond now without an error. The
			// next fetch can continue.
			src.Err, complete = nil, true
		}
		for _, d := range src.Deliveries {
			demand.MaxRecords -= d.Len()
		}
		bytesLeft -= src.Records.Len()
		complete = complete || src.Err != nil || len(src.Deliveries) > 0
		if src.wasLoading && len(src.Deliveries) > 0 && f.MaxBytes-bytesLeft >= f.MinBytes {
			// This partition was just loaded and the response has enough bytes, so skip the remaining
			// partitions. Kafka does the same, because it loads partitions one at a time, and
			// librdkafka's tests rely on that. As a result, a new group needs one extra fetch.
			break
		}
	}
	f.session.group.manager.metrics().acquired.Add(float64(f.Demand.MaxRecords - demand.MaxRecords))
	return complete
}

// maxBytesPerPartition divides the size limit of the fetch evenly among the partitions from which the member may
// acquire records, as Kafka does.
func (f *activeFetch) maxBytesPerPartition() int {
	n := 0
	for i := range f.sources {
		if f.sources[i].hasRoom {
			n++
		}
	}
	return max(1, f.MaxBytes/max(1, n))
}

// hasMinBytes estimates whether the fetched partitions together have at least MinBytes of records
// to deliver.
func (f *activeFetch) hasMinBytes() bool {
	settings, missing := f.session.group.settings(), int64(f.MinBytes)
	for i := 0; i < len(f.sources) && missing > 0; i++ {
		if src := &f.sources[i]; src.hasRecords {
			if next := src.partition.offsetsToRead(settings, 1); next.Len() > 0 {
				missing -= reads.EstimateReadableBytes(src.partition.replica, next.First, settings.isolation)
			}
		}
	}
	return missing <= 0
}

// leaveWaitQueue removes the fetch from the group's queue. Each partition that woke this fetch now wakes
// the next waiting fetch.
func (f *activeFetch) leaveWaitQueue() {
	s, g := f.session, f.session.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if s.fetch == f {
		s.fetch = nil
	}
	if i := slices.Index(g.mu.fetches, f); i >= 0 {
		g.mu.fetches = slices.Delete(g.mu.fetches, i, i+1)
	}
	if f.wokenBy != nil {
		f.wokenBy.wakeNextFetchLocked()
	}
	for i := range f.sources {
		if src := &f.sources[i]; src.hasWokenFetch {
			src.partition.wakeNextFetchLocked()
		}
	}
}

// collectResults returns the partitions that the response must list.
func (f *activeFetch) collectResults() (results []FetchResult) {
	s, g := f.session, f.session.group
	g.mu.Lock()
	defer g.mu.Unlock()
	began := s.cursor
	for i := range f.sources {
		src := &f.sources[i]
		if len(src.Deliveries) > 0 && src.partition.evicted != nil {
			// The partition was evicted from memory, so the member has lost its record locks. Do not
			// return the records, because another leader may already have delivered them.
			src.Records.Release()
			src.FetchResult = FetchResult{PartitionID: src.PartitionID, Err: src.partition.evicted}
		}
		if len(src.Deliveries) > 0 {
			s.cursor = (began + i + 1) % len(f.sources)
		}
		if src.Err != nil || len(src.Deliveries) > 0 || src.inSession.mustList && src.hasRoom {
			results = append(results, src.FetchResult)
			src.inSession.mustList = src.Err != nil
		}
	}
	return results
}
