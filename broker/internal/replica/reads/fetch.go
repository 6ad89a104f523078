// Package reads serves the records and offsets of a replica to consumers, followers and jobs. Begin with Fetch.
//
// A read takes no lock of the replica. It uses the log and the published state.LeaderAndISR, which has the role and the
// condition. Only the fetch of a follower calls methods that lock, because it acknowledges records.
package reads

import (
	"errors"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Request asks for the records of one partition.
type Request struct {
	Offset int64
	// CurrentEpoch is the leader epoch that the reader knows. LastFetchedEpoch is the leader epoch of
	// the reader's last record. Each is -1 if the request does not include it.
	CurrentEpoch, LastFetchedEpoch int32
	// MaxBytes limits the total size of the returned records. If MinOne is set, the first batch is
	// returned whole even if it exceeds the limit.
	MaxBytes int
	MinOne   bool
	// MinBytes is how many bytes the reader still waits for. If the result has fewer, Result.Backlog is set.
	MinBytes int
	// FindFillers requests Result.HasFillers, which costs a read of each batch header in a compacted log.
	FindFillers bool

	Isolation replica.IsolationLevel
	// AnyReplica lets a follower serve the read (Fetch version 11 and later).
	AnyReplica bool
	// Follower is set if another replica fetches.
	Follower *Follower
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

// Follower describes the follower that fetches.
type Follower struct {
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

// Result is the result of reading a partition. Span is the byte range of the records in the log
// file. The caller must release the Span.
type Result struct {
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
	// Source describes the log to a replica that repairs its own. It is also set beside an error.
	Source *repair.SourceState
	// WriteAge tells a follower that catches up how long ago the records were written; see logstore.View.WriteAge.
	WriteAge time.Duration
	// HasFillers is set if the log is compacted and Span contains a filler: an empty batch that a mirror wrote
	// to cover a gap in the source's offsets.
	HasFillers bool
	// HasReadableRecords is set if the log has readable records at the fetch offset, even if the size limit kept
	// them out of the result.
	HasReadableRecords bool
	// Backlog describes the remaining local records. It is set if Span has fewer than Request.MinBytes.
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

// Fetch returns records for a consumer or a follower. It never waits for new records or for tiered storage.
//
// A follower's fetch offset also acknowledges all earlier records, so a read by a follower can advance the
// high watermark and expand the ISR.
//
// Errors: *OfflineError, *LeaderEpochMismatchError, *NotLeaderError, *UnknownReplicaError,
// *StaleBrokerEpochError, *FollowerBehindError, *logstore.CorruptRangeError, logdir.ErrStalled,
// *MovedToBucketError, *remote.UnavailableError, and *OffsetError if the offset is below the log start or above the log end.
//
// A consumer's offset between the high watermark and the log end is valid, and returns no records.
// The reason is that a new leader's high watermark can be out of date. OFFSET_OUT_OF_RANGE would then
// make the consumer reset a correct position.
func Fetch(p *replica.Partition, now time.Time, q Request) (Result, error) {
	if p.Dir().MayStall() {
		return readOrGiveUp(p, now, q)
	}
	return read(p, now, q)
}

// read retries the read if the log changed underneath it, or if the read found corruption that has since been
// handled.
func read(p *replica.Partition, now time.Time, q Request) (Result, error) {
	for {
		if r, err := readWithoutRetry(p, now, q); !errors.Is(err, logstore.ErrStale) {
			p.HandleReadError(now, err)
			p.Traffic().CountFailure(replica.FailedFetches, err)
			return r, err
		}
	}
}

func readWithoutRetry(p *replica.Partition, now time.Time, q Request) (Result, error) {
	if q.Repair {
		return readForRepair(p, q)
	}
	if q.Rebuild {
		q.Isolation, q.AnyReplica, q.FindFillers = replica.LogEnd, false, false
	}
	if err := checkReadable(p, q.CurrentEpoch, q.AnyReplica && q.Follower == nil); err != nil {
		return Result{}, err
	}
	if q.Follower != nil {
		if err := p.LeaderAndISR().CheckFollowerMayFetch(q.Follower.ID, q.CurrentEpoch >= 0); err != nil {
			return Result{}, err
		}
	}
	if v := p.LeaderAndISR(); v.Condition.IsUnverified {
		return Result{}, v.CheckIsLeader()
	} else if v.Role != state.Leader {
		if err := p.CheckNotCorrupt(); err != nil {
			return Result{}, err
		}
	}
	isCopy := q.Follower != nil || q.Rebuild
	var horizon compact.Horizon
	if isCopy {
		horizon = p.Log().Horizon()
	}
	// Capture the offsets before the read, so that records appended during the read do not
	// make a follower appear to lag.
	log := p.Log().View()
	defer log.Release()
	r := Result{
		HighWatermark: log.Offset(logstore.ToHighWatermark), Stable: log.Offset(logstore.ToLastStable),
		LogStart: p.Log().StartOffset(), End: log.Offset(logstore.ToEnd),
	}
	if v := p.LeaderAndISR(); v.Role == state.Follower && q.Offset > r.End && (!v.InSync || q.Offset <= p.LeaderHighWatermark()) {
		// The offset may be valid on the leader. Do not return OFFSET_OUT_OF_RANGE, because some clients would
		// reset their position and then skip or repeat records.
		return Result{}, &replica.FollowerBehindError{Offset: q.Offset, End: r.End}
	}
	if r.Diverging = divergenceOfEmptyFollower(p, &q, r.LogStart); r.Diverging != nil {
		return r, nil
	}
	if q.LastFetchedEpoch >= 0 {
		if !isCopy {
			if err := p.Tiered().RequireEpoch(q.LastFetchedEpoch); err != nil {
				return Result{}, err
			}
		}
		d, ok := state.CheckLogDivergence(p.Log(), q.LastFetchedEpoch, q.Offset, r.LogStart)
		if q.Follower != nil {
			if err := checkEpochsAreKnown(p, q.LastFetchedEpoch, q.Offset, d); err != nil {
				return Result{}, err
			}
		}
		if !ok {
			return Result{}, &replica.OffsetError{Want: q.Offset, Start: r.LogStart, End: r.End}
		}
		d, err := divergenceInGap(p, &q, d)
		if err != nil {
			return Result{}, p.HandleLogError(err)
		}
		if d != nil {
			// This fetch must not count as progress: the follower has other records below its offset.
			r.Diverging = d
			return r, nil
		}
	}
	upTo := limitOf(q.Isolation)
	r.OutOfSync = q.Follower != nil && !slices.Contains(p.LeaderAndISR().ISR, q.Follower.ID)
	span, aborted, err := readLogFor(p, log, &q)
	r.Loading = errors.Is(err, replica.ErrLoading)
	r.FromBucket = aborted != nil || r.Loading
	if moved, ok := errors.AsType[*replica.MovedToBucketError](err); ok {
		moved.LogStart, moved.HighWatermark, moved.Horizon = r.LogStart, r.HighWatermark, horizonAfterRead(p, q.Offset, horizon)
	}
	if err != nil && !r.FromBucket {
		return Result{}, p.HandleLogError(err)
	}
	if r.Span = span; isCopy && span.Len() > 0 {
		r.Epochs, r.Horizon = p.Log().EpochsAfter(q.LastFetchedEpoch, q.Offset), horizonAfterRead(p, q.Offset, horizon)
		if !r.FromBucket && (r.OutOfSync || q.Rebuild) {
			r.WriteAge = log.WriteAge(q.Offset, now)
		}
		if q.Rebuild {
			p.Deletions().KeepForRebuild(now)
		}
	}
	r.HasReadableRecords = q.Offset < log.Offset(upTo)
	if r.FromBucket {
		if q.Isolation == replica.Committed {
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
	r.HasFillers = q.FindFillers && p.Log().MayBeCompacted() && hasFillers(log, span)
	tooLong := q.MaxBytes > 0 && span.Len() == 0 && r.HasReadableRecords // If the first batch does not fit, Kafka lists no aborted transactions.
	if q.Isolation == replica.Committed && !tooLong {
		if r.Aborted, err = abortedTxns(p, log, q.Offset, span, upTo); err != nil {
			span.Release()
			return Result{}, err
		}
	}
	// Record the follower's progress last, because a failed fetch must not bring the follower into the ISR.
	if q.Follower != nil && !q.Follower.Again {
		if err := recordFollowerFetch(p, now, q, r.End); err != nil {
			span.Release()
			return Result{}, err
		}
	}
	r.IsRecorded = r.OutOfSync && p.HasRecordedFetch(q.Follower.ID, q.Follower.BrokerEpoch, q.Offset)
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

// divergenceOfEmptyFollower returns the offset at which a follower with an empty log must restart, or nil if
// the follower may continue. An empty log has no leader epoch, so the usual divergence check does not apply.
func divergenceOfEmptyFollower(p *replica.Partition, q *Request, logStart int64) *state.EpochEndOffset {
	f := q.Follower
	if f == nil || f.Again || q.LastFetchedEpoch >= 0 || f.LogStart != q.Offset || q.Offset <= logStart {
		return nil
	}
	d, diverges := p.EmptyFollowerDiverges(f.ID, f.BrokerEpoch, q.Offset)
	if !diverges {
		return nil
	}
	return &state.EpochEndOffset{Epoch: d.Epoch, End: max(d.End, logStart)}
}

// recordFollowerFetch reports a follower's fetch offset to the replication state.
func recordFollowerFetch(p *replica.Partition, now time.Time, q Request, leaderEnd int64) error {
	return p.OnFollowerFetch(now, q.CurrentEpoch, state.FollowerFetchServed{
		Replica: q.Follower.ID, BrokerEpoch: q.Follower.BrokerEpoch,
		Offset: q.Offset, LogStart: q.Follower.LogStart, LeaderEnd: leaderEnd,
		HasEpoch: q.CurrentEpoch >= 0,
	})
}

// readLogFor reads the records. A consumer's read can be served from tiered storage, but a follower gets only
// records from the local disk.
func readLogFor(p *replica.Partition, log logstore.View, q *Request) (logstore.BatchSpan, []producer.AbortedTxn, error) {
	read := logstore.ReadRequest{From: q.Offset, UpTo: limitOf(q.Isolation), MaxBytes: q.MaxBytes, MinOne: q.MinOne}
	if q.Follower == nil && !q.Rebuild {
		return p.Tiered().Read(log, read)
	}
	span, err := log.Read(read)
	if _, inBucket := p.Tiered().BucketEndFor(err); inBucket {
		err = &replica.MovedToBucketError{Offset: q.Offset}
	}
	return span, nil, err
}

// checkReadable returns an error if this replica may not serve a read in the given leader
// epoch.
func checkReadable(p *replica.Partition, epoch int32, anyReplica bool) error {
	if err := p.Err(); err != nil {
		return err
	}
	v := p.LeaderAndISR()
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
func abortedTxns(p *replica.Partition, log logstore.View, from int64, span logstore.BatchSpan, upTo logstore.ReadLimit) (found []producer.AbortedTxn, err error) {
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

// readOrGiveUp does not wait for a disk that hangs, because a fetch request covers all directories.
func readOrGiveUp(p *replica.Partition, now time.Time, q Request) (Result, error) {
	if q.Follower != nil {
		q.Follower = new(*q.Follower)
	}
	var r Result
	var err error
	fetch := func() {
		// A follower gets all disks' records over one connection, which would hang with a read by the kernel.
		if r, err = read(p, now, q); err == nil && (q.Follower != nil || q.IsOwn) {
			if err = r.Span.Load(); err != nil {
				r.Span.Release()
				r = Result{}
			}
		}
	}
	if stalled := p.Dir().Await(fetch, func() { r.Span.Release() }); stalled != nil {
		return Result{}, stalled
	}
	return r, err
}
