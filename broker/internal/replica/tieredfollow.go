package replica

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/remote/ledger"
)

// A follower never writes to the bucket, and never trusts a ledger to be confirmed. It asks its leader which segments
// may leave its disk, and where to begin if the leader no longer has the records that it needs.

// TieredQuestion is a ListOffsets request that a follower has for its leader.
type TieredQuestion struct {
	Partition           *Partition
	Leader, LeaderEpoch int32
	// Timestamp is LatestTiered, or else EarliestLocal or EarliestPending for a follower that must begin anew.
	Timestamp int64

	fetchOffset int64
}

// BeginsAnew reports whether the answer must go to StartFromBucket, and not to OnUploadedOffset.
func (q TieredQuestion) BeginsAnew() bool { return q.Timestamp != LatestTiered }

// noteMovedToBucket records that the leader has answered a fetch with OFFSET_MOVED_TO_TIERED_STORAGE.
func (p *Partition) noteMovedToBucket(f state.FetchRequest) {
	if b := p.bucket(); b != nil {
		b.mu.Lock()
		b.mu.moved = &f
		b.mu.Unlock()
		p.opt.Tiering.wake()
	}
}

// NextTieredQuestion returns what a follower must ask its leader. A question that begins anew is returned once for
// each refused fetch. The others are returned as long as a closed segment is not known to be uploaded.
func (p *Partition) NextTieredQuestion() (q TieredQuestion, ok bool) {
	v := p.view.Load()
	if v.Role != state.Follower || v.Leader < 0 || p.Err() != nil {
		return q, false
	}
	q = TieredQuestion{Partition: p, Leader: v.Leader, LeaderEpoch: v.LeaderEpoch, Timestamp: LatestTiered}
	if b := p.tiered.Load(); b != nil {
		b.mu.Lock()
		moved, starting := b.mu.moved, b.mu.starting
		b.mu.moved = nil
		b.mu.Unlock()
		if moved != nil && !starting && moved.CurrentEpoch == v.LeaderEpoch && moved.Offset == p.LogEndOffset() {
			q.Timestamp, q.fetchOffset = EarliestLocal, moved.Offset
			if p.opt.Tiering.skipUploaded.Load() && p.SizeBytes() == 0 {
				q.Timestamp = EarliestPending
			}
			return q, true
		}
	}
	return q, p.config.Load().Log.Tiered && p.log.SegmentCount() > 1 && p.log.UploadedEnd() < p.log.ActiveBaseOffset()
}

// OnUploadedOffset takes the leader's answer to LatestTiered.
func (q TieredQuestion) OnUploadedOffset(last int64) {
	q.Partition.setUploadedEnd(q.LeaderEpoch, last+1)
}

// bucketStart is where a follower begins, and what it would know if it had copied all earlier records.
type bucketStart struct {
	logStart, end int64
	epochs        []ledger.Epoch
	producers     []byte
}

// StartFromBucket empties a follower's log, and lets it begin at the end of the segment in the bucket that holds the
// offset before the leader's answer. It waits for the store. After an error, the next fetch brings the question again.
func (q TieredQuestion) StartFromBucket(ctx context.Context, now func() time.Time, answer int64) error {
	p, b := q.Partition, q.Partition.bucket()
	b.mu.Lock()
	busy := b.mu.starting
	b.mu.starting = true
	b.mu.Unlock()
	if busy {
		return nil
	}
	var start *bucketStart
	var err error
	p.opt.Tiering.chores.run(ctx, func() { start, err = b.findStart(ctx, answer) })
	if err == nil && start.end > q.fetchOffset {
		p.continueFromBucket(now(), q, start)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.starting = false
	return err
}

func (b *partitionBucket) findStart(ctx context.Context, offset int64) (*bucketStart, error) {
	l, err := b.folder.NewestLedger(ctx)
	if err != nil {
		return nil, err
	}
	start := &bucketStart{logStart: min(l.Start, offset), end: offset, epochs: l.Epochs, producers: producer.EncodeSnapshot(nil)}
	for e, err := range b.folder.Entries(ctx, l, max(offset-1, l.Start)) {
		if err != nil {
			return nil, err
		}
		if e.Base >= offset {
			break
		}
		aux, err := b.folder.Aux(ctx, e)
		if err != nil {
			return nil, err
		}
		start.end, start.producers = e.End, aux.Producers
		return start, nil
	}
	if offset > l.Start { // Without the producers of these records, this replica could accept a batch twice.
		return nil, fmt.Errorf("%s: %w", b.folder.Prefix, &ledger.MissingError{From: min(max(l.Start, l.End), offset-1), End: offset})
	}
	return start, nil // The records before the offset are deleted, and their producers with them.
}

func (p *Partition) continueFromBucket(now time.Time, q TieredQuestion, start *bucketStart) {
	p.owner.Lock()
	defer p.owner.Unlock()
	if p.owner.closed || p.Err() != nil {
		return
	}
	p.owner.bucketStart = start
	p.stepStateMachineLocked(now, state.BucketStartFound{CurrentEpoch: q.LeaderEpoch, From: q.fetchOffset, Offset: start.end})
	p.owner.bucketStart = nil
}

// resetToBucketStartLocked performs the truncation state.ToBucket.
func (p *Partition) resetToBucketStartLocked() error {
	s, was := p.owner.bucketStart, p.LogEndOffset()
	if err := p.log.ContinueFromBucket(max(s.logStart, p.LogStartOffset()), s.end, remote.EpochsForLog(s.epochs), s.producers); err != nil {
		return fmt.Errorf("begin at offset %d, after the records in the bucket: %w", s.end, err)
	}
	p.logger.LogAttrs(context.Background(), slog.LevelInfo, "replica skipped the records that are in the bucket",
		p.logAttrs(slog.Int64("from_offset", was), slog.Int64("to_offset", s.end))...)
	return nil
}
