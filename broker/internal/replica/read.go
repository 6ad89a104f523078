package replica

import (
	"errors"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// ReadRequest asks for the records of one partition.
type ReadRequest struct {
	Offset int64
	// CurrentEpoch is the leader epoch that the reader knows. LastFetchedEpoch is the leader epoch of
	// the reader's last record. Each is -1 if the request does not include it.
	CurrentEpoch, LastFetchedEpoch int32
	// MaxBytes limits the total size of the returned records. If MinOne is set, the first batch is
	// returned whole even if it exceeds the limit.
	MaxBytes int
	MinOne   bool
	// MinBytes is how many bytes the reader still waits for. If the result has fewer, ReadResult.Backlog is set.
	MinBytes int
	// Check makes the log verify the batches before returning them (see logstore.ReadRequest.Check). It is for
	// consumers that store the records permanently.
	Check bool
	// FindFillers requests ReadResult.HasFillers, which costs a read of each batch header in a compacted log.
	FindFillers bool

	Isolation IsolationLevel
	// AnyReplica lets a follower serve the read (Fetch version 11 and later).
	AnyReplica bool
	// Follower is set if another replica fetches.
	Follower *FollowerFetchInfo
	// Repair is set if another replica fetches records to replace a corrupt range. Isolation is then ignored.
	Repair bool
	// Rebuild is set if a follower is copying the whole log again. Only the leader serves such a read, and
	// does not record it as replication progress.
	Rebuild bool
	// IsOwn is set if the reader is a plug-in of this node. A plug-in works for all log directories, so
	// consuming the result must not block on a disk that hangs.
	IsOwn bool
}

// RepairReplicaID is the replica id in Fetch requests that repair or rebuild a replica. A rebuild sends a
// current leader epoch, and a repair does not. Apache Kafka uses this id to copy a log between two
// directories, so its leaders and followers both serve such a request up to the log end offset.
const RepairReplicaID = -3

// FollowerFetchInfo describes the follower that fetches.
type FollowerFetchInfo struct {
	ID          int32
	BrokerEpoch int64 // -1 if the request has none.
	LogStart    int64
	// HighWatermark is the follower's high watermark (KIP-1166, Fetch version 18 and later). It is 0 or
	// negative if the request has none.
	HighWatermark int64
	// Again is set when a delayed fetch request reads the partition again after waiting. Such
	// a read does not count as a new fetch by the follower.
	Again bool
}

// ReadResult is the result of reading a partition. Span is the byte range of the records in the log
// file. The caller must release the Span.
type ReadResult struct {
	Span logstore.BatchSpan
	// The partition's offsets, captured just before the read.
	HighWatermark, Stable, LogStart, End int64
	// Aborted lists the aborted transactions that a read_committed consumer must skip. It is nil for
	// other readers. As in Kafka, it is also nil if no records are returned because the first batch
	// exceeds the size limit.
	Aborted []producer.AbortedTxn
	// Diverging is set if the reader's log has diverged from this log, and gives the epoch and
	// offset of the divergence. The result then has no records.
	Diverging *state.EpochEndOffset
	// Epochs lists the leader epochs that the follower lacks. It is set only if a follower gets records.
	Epochs []logstore.EpochEntry
	// Horizon tells a follower how far the log has been compacted. It is set only if the follower gets records
	// from the compacted range.
	Horizon compact.Horizon
	// WriteAge tells a follower that catches up how long ago the records were written; see logstore.View.WriteAge.
	WriteAge time.Duration
	// HasFillers is set if the log is compacted and Span contains a filler: an empty batch that a mirror wrote
	// to cover a gap in the source's offsets.
	HasFillers bool
	// HasReadableRecords is set if the log has readable records at the fetch offset, even if the size limit kept
	// them out of the result.
	HasReadableRecords bool
	// Backlog describes the remaining local records. It is set if Span has fewer than ReadRequest.MinBytes.
	Backlog Backlog
	// FromBucket is set if the offset is only in tiered storage. Loading is set if those records are still
	// being downloaded, so the result is empty.
	FromBucket, Loading bool
	// OutOfSync is set if the reader is a follower that is not in the ISR.
	OutOfSync bool
	// IsRecorded is set with OutOfSync if the leader has already recorded this fetch's offset and broker
	// epoch. The follower can then join the ISR without another fetch.
	IsRecorded bool
}

// Backlog describes the readable records from an offset on, regardless of the size limits of a read.
type Backlog struct {
	// SpansSegments is set if the records begin in an older segment than the one in which they end. A read returns the
	// batches of one segment, so waiting would not make its result larger.
	SpansSegments bool
	// Bytes is the size of the records, unless SpansSegments is set.
	Bytes int64
}

// Read returns records for a consumer or a follower. It never waits for new records or for tiered storage.
//
// A follower's fetch offset also acknowledges all earlier records, so a read by a follower can advance the
// high watermark and expand the ISR.
//
// Errors: *OfflineError, *LeaderEpochMismatchError, *NotLeaderError, *UnknownReplicaError,
// *StaleBrokerEpochError, *FollowerBehindError, *logstore.DamagedError, logdir.ErrStalled,
// *MovedToBucketError, *remote.UnavailableError, and *OffsetError if the offset is below the log start or above the log end.
//
// A consumer's offset between the high watermark and the log end is valid, and returns no records.
// The reason is that a new leader's high watermark can be out of date. OFFSET_OUT_OF_RANGE would then
// make the consumer reset a correct position.
func (p *Partition) Read(now time.Time, q ReadRequest) (ReadResult, error) {
	if p.Dir().MayStall() {
		return p.readOrGiveUp(now, q)
	}
	return p.read(now, q)
}

// read retries the read if the log changed underneath it, or if the read found corruption that has since been
// handled.
func (p *Partition) read(now time.Time, q ReadRequest) (ReadResult, error) {
	for {
		if r, err := p.readWithoutRetry(now, q); !errors.Is(err, logstore.ErrStale) {
			p.handleDamage(now, err)
			p.traffic.countFailure(FailedFetches, err)
			return r, err
		}
	}
}

func (p *Partition) readWithoutRetry(now time.Time, q ReadRequest) (ReadResult, error) {
	if q.Repair {
		return p.readForRepair(q)
	}
	if q.Rebuild {
		q.Isolation, q.AnyReplica, q.FindFillers = LogEnd, false, false
	}
	if err := p.checkReadable(q.CurrentEpoch, q.AnyReplica && q.Follower == nil); err != nil {
		return ReadResult{}, err
	}
	if q.Follower != nil {
		if err := p.view.Load().CheckFollowerMayFetch(q.Follower.ID, q.CurrentEpoch >= 0); err != nil {
			return ReadResult{}, err
		}
	}
	if v := p.view.Load(); v.Condition.IsUnverified {
		return ReadResult{}, v.CheckIsLeader()
	} else if v.Role != state.Leader {
		if err := p.checkNoDamage(); err != nil {
			return ReadResult{}, err
		}
	}
	isCopy := q.Follower != nil || q.Rebuild
	var horizon compact.Horizon
	if isCopy {
		horizon = p.log.Horizon()
	}
	// Capture the offsets before the read, so that records appended during the read do not
	// make a follower appear to lag.
	log := p.log.View()
	defer log.Release()
	r := ReadResult{
		HighWatermark: log.Offset(logstore.ToHighWatermark), Stable: log.Offset(logstore.ToLastStable),
		LogStart: p.LogStartOffset(), End: log.Offset(logstore.ToEnd),
	}
	if v := p.view.Load(); v.Role == state.Follower && q.Offset > r.End && (!v.InSync || q.Offset <= p.leaderHighWatermark.Load()) {
		// The offset may be valid on the leader. Do not return OFFSET_OUT_OF_RANGE, because some clients would
		// reset their position and then skip or repeat records.
		return ReadResult{}, &FollowerBehindError{Offset: q.Offset, End: r.End}
	}
	if r.Diverging = p.divergenceOfEmptyFollower(&q, r.LogStart); r.Diverging != nil {
		return r, nil
	}
	if q.LastFetchedEpoch >= 0 {
		if !isCopy {
			if err := p.tiered.RequireEpoch(q.LastFetchedEpoch); err != nil {
				return ReadResult{}, err
			}
		}
		d, ok := state.CheckLogDivergence(p.log, q.LastFetchedEpoch, q.Offset, r.LogStart)
		if q.Follower != nil {
			if err := p.checkEpochsAreKnown(q.LastFetchedEpoch, q.Offset, d); err != nil {
				return ReadResult{}, err
			}
		}
		if !ok {
			return ReadResult{}, &OffsetError{Want: q.Offset, Start: r.LogStart, End: r.End}
		}
		d, err := p.divergenceInGap(&q, d)
		if err != nil {
			return ReadResult{}, p.HandleLogError(err)
		}
		if d != nil {
			// This fetch must not count as progress: the follower has other records below its offset.
			r.Diverging = d
			return r, nil
		}
	}
	upTo := q.Isolation.limit()
	r.OutOfSync = q.Follower != nil && !slices.Contains(p.view.Load().ISR, q.Follower.ID)
	span, aborted, err := p.readLogFor(log, &q, r.OutOfSync)
	r.Loading = errors.Is(err, ErrLoading)
	r.FromBucket = aborted != nil || r.Loading
	if moved, ok := errors.AsType[*MovedToBucketError](err); ok {
		moved.LogStart, moved.HighWatermark = r.LogStart, r.HighWatermark
	}
	if err != nil && !r.FromBucket {
		return ReadResult{}, p.HandleLogError(err)
	}
	if r.Span = span; isCopy && span.Len() > 0 {
		r.Epochs, r.Horizon = p.log.EpochsAfter(q.LastFetchedEpoch, q.Offset), p.horizonAfterRead(q.Offset, horizon)
		if !r.FromBucket && (r.OutOfSync || q.Rebuild) {
			r.WriteAge = log.WriteAge(q.Offset, now)
		}
		if q.Rebuild {
			p.lastCopyReadMs.Store(now.UnixMilli())
		}
	}
	r.HasReadableRecords = q.Offset < log.Offset(upTo)
	if r.FromBucket {
		if q.Isolation == Committed {
			r.Aborted = aborted
		}
		return r, nil
	}
	if r.HasReadableRecords && span.Len() < q.MinBytes {
		// Ignore an error, which only makes the fetch wait longer. A later read that reaches the problem
		// reports it.
		if n, err := log.BytesInSegment(q.Offset, upTo); err == nil {
			r.Backlog = Backlog{SpansSegments: n < 0, Bytes: max(n, 0)}
		}
	}
	r.HasFillers = q.FindFillers && p.log.MayBeCompacted() && hasFillers(log, span)
	tooLong := q.MaxBytes > 0 && span.Len() == 0 && r.HasReadableRecords // If the first batch does not fit, Kafka lists no aborted transactions.
	if q.Isolation == Committed && !tooLong {
		if r.Aborted, err = p.abortedTxns(log, q.Offset, span, upTo); err != nil {
			span.Release()
			return ReadResult{}, err
		}
	}
	// Record the follower's progress last, because a failed fetch must not bring the follower into the ISR.
	if q.Follower != nil && !q.Follower.Again {
		if err := p.recordFollowerFetch(now, q, r.End); err != nil {
			span.Release()
			return ReadResult{}, err
		}
	}
	r.IsRecorded = r.OutOfSync && p.hasRecordedFetch(&q)
	return r, nil
}

// hasFillers reports whether span contains a mirror's filler batch. It also returns true if the headers cannot
// be read.
func hasFillers(log logstore.View, span logstore.BatchSpan) (found bool) {
	err := log.ForEachBatchHeaderInSpan(span, func(h batch.Batch) bool {
		found = h.IsMirrorFiller()
		return !found
	})
	return found || err != nil
}

func (p *Partition) hasRecordedFetch(q *ReadRequest) bool {
	p.owner.Lock()
	defer p.owner.Unlock()
	return p.owner.state.HasRecordedFetch(q.Follower.ID, q.Follower.BrokerEpoch, q.Offset)
}

// divergenceOfEmptyFollower returns the offset at which a follower with an empty log must restart, or nil if
// the follower may continue. An empty log has no leader epoch, so the usual divergence check does not apply.
// See state.ReplicaStateMachine.EmptyFollowerDiverges.
func (p *Partition) divergenceOfEmptyFollower(q *ReadRequest, logStart int64) *state.EpochEndOffset {
	f := q.Follower
	if f == nil || f.Again || q.LastFetchedEpoch >= 0 || f.LogStart != q.Offset || q.Offset <= logStart {
		return nil
	}
	p.owner.Lock()
	defer p.owner.Unlock()
	var epochStart int64
	for _, e := range p.log.Epochs() {
		if e.Start < q.Offset {
			epochStart = e.Start
		}
	}
	end, diverges := p.owner.state.EmptyFollowerDiverges(f.ID, f.BrokerEpoch, q.Offset, epochStart)
	if !diverges {
		return nil
	}
	return &state.EpochEndOffset{Epoch: p.view.Load().LeaderEpoch, End: max(end, logStart)}
}

// readLogFor reads the records. A consumer's read can be served from tiered storage, but a follower gets only
// records from the local disk.
func (p *Partition) readLogFor(log logstore.View, q *ReadRequest, outOfSync bool) (logstore.BatchSpan, []producer.AbortedTxn, error) {
	read := logstore.ReadRequest{From: q.Offset, UpTo: q.Isolation.limit(), MaxBytes: q.MaxBytes, MinOne: q.MinOne, Check: q.Check}
	if q.Follower == nil && !q.Rebuild {
		return p.tiered.Read(log, read)
	}
	// Verify older records here, because a follower that is catching up has no way to report that they are
	// corrupt.
	read.Check = outOfSync || q.Rebuild
	span, err := log.Read(read)
	if _, inBucket := p.tiered.BucketEndFor(err); inBucket {
		err = &MovedToBucketError{Offset: q.Offset}
	}
	return span, nil, err
}

// PreferredReadReplica returns a follower that is closer to the consumer than the leader is (KIP-392). ok is
// false if the consumer should stay with this replica. isNear runs under the partition's lock, and must not
// block.
func (p *Partition) PreferredReadReplica(offset int64, isNear func(id int32) bool) (id int32, ok bool) {
	// Most consumers need no redirect. Check that first without the lock, so that they do not contend with
	// producers.
	if v := p.view.Load(); v.Role != state.Leader || isNear(v.Leader) || !slices.ContainsFunc(v.ISR, isNear) || !p.lockOwnerOrGiveUp() {
		return -1, false
	}
	defer p.owner.Unlock()
	return p.owner.state.PreferredReadReplica(offset, isNear)
}

// checkReadable returns an error if this replica may not serve a read in the given leader
// epoch.
func (p *Partition) checkReadable(epoch int32, anyReplica bool) error {
	if err := p.Err(); err != nil {
		return err
	}
	v := p.view.Load()
	if err := v.CheckLeaderEpoch(epoch); err != nil {
		return err
	}
	if anyReplica && v.Role == state.Follower {
		return nil
	}
	return v.CheckIsLeader()
}

// abortedTxns returns the aborted transactions that a read_committed consumer must skip in the
// fetched records. span may be empty, which happens if no batch fitted within the fetch size limit.
func (p *Partition) abortedTxns(log logstore.View, from int64, span logstore.BatchSpan, upTo logstore.ReadLimit) (found []producer.AbortedTxn, err error) {
	if span.Len() == 0 && from < log.Offset(upTo) {
		found, err = log.AbortedTxnsForOversizedBatch(from, upTo)
	} else {
		found, err = log.AbortedTxnsInSpan(span)
	}
	if err != nil {
		return nil, p.HandleLogError(err)
	}
	if found == nil {
		found = []producer.AbortedTxn{}
	}
	return found, nil
}

// recordFollowerFetch reports a follower's fetch offset to the replication state.
func (p *Partition) recordFollowerFetch(now time.Time, q ReadRequest, leaderEnd int64) error {
	p.owner.Lock()
	defer p.owner.Unlock()
	if err := p.view.Load().CheckLeaderEpoch(q.CurrentEpoch); err != nil {
		return err // The leader epoch changed during the read.
	}
	return p.stepStateMachineLocked(now, state.FollowerFetchServed{
		Replica: q.Follower.ID, BrokerEpoch: q.Follower.BrokerEpoch,
		Offset: q.Offset, LogStart: q.Follower.LogStart, LeaderEnd: leaderEnd,
		HasEpoch: q.CurrentEpoch >= 0,
	}).Err
}
