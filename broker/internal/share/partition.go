package share

import (
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/share/inflight"
	"github.com/moldau-broker/moldau/logstore"
)

var errNotLeader error = kerr.NotLeaderForPartition

// sharePartition is the state of one group in one partition that this broker leads.
type sharePartition struct {
	group   *shareGroup
	id      PartitionID
	replica *replica.Partition
	watches [2]*replica.PartitionWatch // For both isolation levels, because the setting may change.
	// reading lets only one fetch at a time read the partition. Otherwise all fetches would read the
	// same batch headers, and only one would get the records.
	reading sync.Mutex

	// The group's mutex guards the following fields.
	window      *inflight.Window // Nil during loading and after eviction.
	evicted     error            // The reason for the eviction, which is final.
	leaderEpoch int32
	loadedFrom  stateIdentity
	needsCheck  bool // The last call to the coordinator failed, so the next fetch checks the stored state.
	// Only one write to the share coordinator runs at a time. Changes made during that write are
	// collected in nextWrite.
	runningWrite, nextWrite *pendingStateWrite
	lockTimer               *time.Timer
	lockTimerDue            time.Duration // Zero if the timer does not run.
	writingDeadLetters      bool
}

// addPartitionLocked adds a partition that this broker leads to the group. The caller must then load
// the partition's state from the share coordinator.
func (g *shareGroup) addPartitionLocked(id PartitionID, client FetchRequester) (*sharePartition, error) {
	r, err := client.FindReplica(id)
	if err != nil {
		return nil, err
	}
	p := &sharePartition{group: g, id: id, replica: r, leaderEpoch: r.LeaderAndISR().LeaderEpoch}
	p.watches = [...]*replica.PartitionWatch{r.Watch(g.logChanges, replica.Uncommitted, p), r.Watch(g.logChanges, replica.Committed, p)}
	g.mu.partitions[id] = p
	g.manager.metrics().partitions.Inc()
	p.evictUnlessLeaderLocked()
	return p, p.evicted
}

// evictUnlessLeaderLocked removes the partition from memory if this broker no longer leads it. It
// also does so if a leader epoch was skipped, because another broker may have been the leader in
// that epoch.
func (p *sharePartition) evictUnlessLeaderLocked() {
	switch view := p.replica.LeaderAndISR(); {
	case p.replica.Err() != nil:
		p.evictLocked(p.replica.Err())
	case view.CheckIsLeader() != nil || view.LeaderEpoch > p.leaderEpoch+1:
		p.evictLocked(errNotLeader)
	default:
		p.leaderEpoch = view.LeaderEpoch
	}
}

// evictIfUnusedLocked removes an idle partition from memory if its group has no share sessions. The
// next fetch reloads the state, and so sees any offset that an administrator has set in the
// meantime.
func (p *sharePartition) evictIfUnusedLocked() {
	if len(p.group.mu.sessions) == 0 && p.window != nil && p.window.IsIdle() {
		p.evictLocked(errNotLeader)
	}
}

// evictLocked drops the partition, and fails the requests that wait for it. The next fetch loads the
// partition again.
func (p *sharePartition) evictLocked(reason error) {
	if p.evicted != nil {
		return
	}
	g := p.group
	p.window, p.evicted = nil, reason
	delete(g.mu.partitions, p.id)
	g.manager.metrics().partitions.Dec()
	for _, w := range p.watches {
		w.Stop()
	}
	if p.lockTimer != nil {
		p.lockTimer.Stop()
	}
	if p.nextWrite != nil {
		p.nextWrite.finish(reason)
		p.nextWrite = nil
	}
	p.wakeAllFetchesLocked()
	g.signalIfUnusedLocked()
}

// onDeliveryStateChangedLocked runs after the partition's delivery state was loaded or written. It
// schedules lock expiry, wakes a waiting fetch, starts writing dead letters, and drops the
// partition if it is unused.
func (p *sharePartition) onDeliveryStateChangedLocked() {
	p.scheduleLockExpiryLocked()
	p.wakeNextFetchLocked()
	if !p.writingDeadLetters && len(p.window.PendingDeadLetters()) > 0 {
		p.writingDeadLetters = true
		p.group.manager.goroutines.Go(p.writePendingDeadLetters)
	}
	p.evictIfUnusedLocked()
}

// scheduleLockExpiryLocked sets the timer for the record lock that expires first. If the timer is
// already set to an earlier time, it stays unchanged, because one needless wakeup is cheaper than
// resetting the timer for each acknowledgement.
func (p *sharePartition) scheduleLockExpiryLocked() {
	due, ok := p.window.NextLockExpiry()
	if !ok || p.lockTimerDue != 0 && p.lockTimerDue <= due {
		return
	}
	if p.lockTimer != nil {
		p.lockTimer.Stop()
	}
	p.lockTimer, p.lockTimerDue = time.AfterFunc(due-p.group.manager.now(), p.releaseExpiredLocks), due
}

func (p *sharePartition) releaseExpiredLocks() {
	g := p.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if p.window == nil {
		return
	}
	if p.window.ReleaseExpiredLocks(g.manager.now(), g.settings().DeliveryPolicy) {
		g.manager.metrics().lockTimeouts.Inc()
		p.queueStateWriteLocked()
		g.startStateWritesLocked(p)
	}
	p.lockTimerDue = 0
	p.scheduleLockExpiryLocked()
	p.evictIfUnusedLocked() // Retention may have removed the last locked records.
}

// checkCapacityAndRecordsLocked reports whether a fetch could acquire a record now. hasRoom is true if
// the limit on in-flight records allows another record. hasRecords is true if, in addition, the log
// has a record to deliver. The method first skips the offsets that retention has deleted.
func (p *sharePartition) checkCapacityAndRecordsLocked(s *groupSettings) (hasRoom, hasRecords bool) {
	if p.window == nil {
		return false, false
	}
	p.window.ArchiveDeletedOffsets(p.replica.Log().StartOffset())
	next, ok := p.window.NextAcquirableOffset(s.DeliveryPolicy)
	if s.isolation == replica.Committed {
		return ok, ok && next < reads.LastStableOffset(p.replica)
	}
	return ok, ok && next < p.replica.Log().HighWatermark()
}

// wakeNextFetchLocked wakes the fetch that has waited longest, if the partition has records. That
// fetch calls this method again when it ends, so that the next fetch can take any remaining
// records.
func (p *sharePartition) wakeNextFetchLocked() {
	if _, hasRecords := p.checkCapacityAndRecordsLocked(p.group.settings()); !hasRecords {
		return
	}
	for _, f := range p.group.mu.fetches {
		if (f.wokenBy == nil || f.wokenBy == p) && f.session.hasPartitionLocked(p.id) {
			f.wokenBy = p
			notifyWithoutBlocking(f.wakeup)
			if !f.mayDecline {
				return
			}
		}
	}
}

func (p *sharePartition) wakeAllFetchesLocked() {
	for _, f := range p.group.mu.fetches {
		if f.session.hasPartitionLocked(p.id) {
			notifyWithoutBlocking(f.wakeup)
		}
	}
}

// offsetsToRead returns the offsets that are next to be delivered. The range may be empty.
func (p *sharePartition) offsetsToRead(s *groupSettings, maxRecords int64) inflight.OffsetRange {
	p.group.mu.Lock()
	defer p.group.mu.Unlock()
	if _, hasRecords := p.checkCapacityAndRecordsLocked(s); !hasRecords {
		return inflight.OffsetRange{}
	}
	return p.window.OffsetsToRead(s.DeliveryPolicy, maxRecords)
}

// acquireRecords locks records for a fetch, and returns them with the batches that contain them.
func (p *sharePartition) acquireRecords(f *activeFetch, demand inflight.AcquireRequest, read reads.BatchRequest) ([]inflight.AcquiredRange, logstore.BatchSpan, error) {
	p.reading.Lock()
	defer p.reading.Unlock()
	settings := p.group.settings()
	wanted := p.offsetsToRead(settings, demand.MaxRecords)
	if wanted.Len() == 0 {
		return nil, logstore.BatchSpan{}, nil
	}
	read.Offset, read.OffsetCount, read.Isolation = wanted.First, wanted.Len(), settings.isolation
	span, headers, err := reads.Batches(p.replica, read)
	if errors.Is(err, replica.ErrLoading) {
		err = nil // The load wakes the fetch.
	}
	if len(headers) == 0 {
		return nil, logstore.BatchSpan{}, err
	}
	// librdkafka does not acknowledge an answer without records, so each offset of a filler would become a dead letter.
	gap := inflight.OffsetRange{First: wanted.First, End: headers[len(headers)-1].End}
	if headers = slices.DeleteFunc(headers, func(h reads.BatchInfo) bool { return h.IsFiller }); len(headers) > 0 {
		gap.End = headers[0].Base
	}
	batches := make([]inflight.LogBatch, len(headers))
	for i, h := range headers {
		batches[i] = inflight.LogBatch{First: h.Base, End: h.End, Aborted: h.Aborted}
	}

	var deliveries []inflight.AcquiredRange
	p.group.mu.Lock()
	if p.evictUnlessLeaderLocked(); p.window != nil && f.session.fetch == f {
		if p.window.ArchiveCompactedOffsets(gap); len(batches) > 0 {
			deliveries = p.window.Acquire(p.group.manager.now(), settings.DeliveryPolicy, demand, batches)
		}
		p.scheduleLockExpiryLocked()
	}
	p.group.mu.Unlock()

	if len(deliveries) == 0 {
		span.Release()
		notifyWithoutBlocking(f.wakeup) // The batches may have been aborted, and other records may follow them.
		return nil, logstore.BatchSpan{}, nil
	}
	first := headers[inflight.BatchIndexForOffset(batches, deliveries[0].First)]
	last := headers[inflight.BatchIndexForOffset(batches, deliveries[len(deliveries)-1].End-1)]
	span.ShrinkToByteRange(first.Position, last.Position+last.SizeBytes)
	p.replica.Traffic().CountFetch(span.Len(), false)
	return deliveries, span, nil
}

// logWarning logs a problem of the partition, at a limited rate.
func (p *sharePartition) logWarning(message string, err error) {
	if m := p.group.manager; m.lifetime.Err() == nil {
		m.warnings.Warn(m.lifetime, message, slog.String("group", p.group.id),
			slog.String("topic", p.replica.Topic()), slog.Int("partition", int(p.id.Partition)), slog.Any("err", err))
	}
}
