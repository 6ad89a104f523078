// Package checkedread reads a partition as a read_committed consumer does, and notices if the log has lost or replaced records
// that were read before. Tables and `moldau export` use it, because both turn records into rows that they cannot take back.
//
// The caller stores a [position.End] with its rows. Each later fetch from that position is checked, and reports a [Fork] if
//
//   - the log has lost a batch below the position;
//   - a transaction that was open at the position was read as committed and is aborted now, or the reverse;
//   - the log has lost a record for which compaction had removed an older one with the same key, so that one may be current again.
//
// A Moldau leader reports each possible loss in its response, as a metadata.Truncation. Apache Kafka does not, and nothing records
// that a disk was rolled back. So each fetch also has the leader check the epoch of the last batch that was read (KIP-595).
//
// fork.go has the checks, and kafka.go builds the requests and decodes the responses. Package position has the state that the
// caller stores, and the rules that update it.
//
// The package starts no goroutine and retries no error. The caller finds the leaders and decides what to read next.
// Start reading at [Reader.Fetch].
package checkedread

import (
	"context"
	"errors"
	"fmt"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Values of maxBytes with a special meaning.
const (
	// Peek, as maxBytes, fetches only the first batch, and only if the leader can send it at once. The leader does not wait for
	// tiered storage, and does not verify the batch.
	Peek = 1
	// OneBatch, as maxBytes, fetches only the first batch. Unlike with Peek, the leader may wait for tiered storage, and verifies the batch.
	OneBatch = 2
)

const (
	scanBytes = 1 << 20
	// maxEmptyScans is how often a scan repeats a fetch that has returned no batch.
	maxEmptyScans = 40
)

// ErrNoRecords means that the leader has committed records at an offset, but does not send them.
var ErrNoRecords = errors.New("the leader gives no records; tiered storage may be slow or down")

// Leader names a partition and its leader.
type Leader struct {
	Partition, Broker int32
	Epoch             int32 // The leader rejects requests if it has another epoch. -1 matches any.
}

// Partition addresses a request: it names a topic, one of its partitions, and that partition's leader.
type Partition struct {
	Topic   string
	TopicID kafkaid.ID
	Leader
}

// Log sends requests to the leader of a partition. [Kafka] implements it for real brokers, and the simulation tests of tables have a fake.
type Log interface {
	// Fetch returns the leader's response. The only check for lost records is the leader's own, of [Request.LastEpoch].
	Fetch(context.Context, Partition, Request) (Response, error)
	// EpochEnd returns the leader's newest epoch that is not above the given one, and the end offset of that epoch
	// (KIP-279). Both are -1 if the leader cannot tell.
	EpochEnd(_ context.Context, _ Partition, epoch int32) (found int32, end int64, _ error)
}

// Request is a fetch from one partition.
type Request struct {
	Offset    int64
	LastEpoch int32 // The leader epoch of the batch before Offset. With -1, the leader does not check it.
	// MaxBytes limits the size of the response. The first batch is returned even if it is larger.
	MaxBytes      int32
	IsUncommitted bool // Read up to the high watermark, and not only up to the last stable offset.
}

// Reader reads one partition from one leader. All its requests carry the leader epoch, so they fail after a change of the
// leader and never mix the logs of two leaders. It is safe for concurrent use.
type Reader struct {
	Log Log
	Partition

	// IsMirror means that the partition is a copy of one in another cluster. If it loses records, it copies them again at the same offsets.
	IsMirror bool
}

// Fetch returns the batches from a position on. If the log has lost or replaced records read before that position, only [Response.Fork] is set.
func (r Reader) Fetch(ctx context.Context, from position.End, maxBytes int32) (Response, error) {
	resp, err := r.FetchByEpoch(ctx, from, maxBytes)
	if err != nil {
		return resp, err
	}
	if fork := resp.FindTruncated(from); fork != nil {
		// The log may only have forgotten an old epoch. An epoch that is newer than the leader's comes from a corrupt batch.
		isHarmless := fork.End >= from.Offset && resp.provesEpochs(from) && (r.Epoch < 0 || from.Epoch < r.Epoch)
		if !isHarmless && len(from.Sums) > 0 {
			isHarmless, err = r.isCopiedAgain(ctx, from, fork)
		}
		if isHarmless {
			resp, err = r.FetchAt(ctx, from.Offset, maxBytes)
		}
		if err != nil {
			return Response{}, err
		} else if !isHarmless {
			return Response{Fork: fork}, nil
		}
	}
	if fork, err := r.Check(ctx, from, &resp); err != nil || fork != nil {
		return Response{Fork: fork}, err
	}
	if resp.LacksEpochEnd {
		return Response{}, errors.New("the leader does not know the epoch of records that were read; it may have lost them")
	}
	return resp, nil
}

// FetchAt returns the batches from an offset on. It does not check whether the log still has the records that were read before.
func (r Reader) FetchAt(ctx context.Context, offset int64, maxBytes int32) (Response, error) {
	return r.FetchByEpoch(ctx, position.End{Offset: offset, Epoch: -1}, maxBytes)
}

// FetchByEpoch returns the batches from a position on. The only check for lost records is the leader's own, of from.Epoch (KIP-595).
func (r Reader) FetchByEpoch(ctx context.Context, from position.End, maxBytes int32) (Response, error) {
	return r.Log.Fetch(ctx, r.Partition, Request{Offset: from.Offset, LastEpoch: from.Epoch, MaxBytes: maxBytes})
}

// NewCompactedRange records that compaction has removed records of resp from the offset first on. After an error, the caller
// must not read past first, because it could not notice later if the log lost the newer records with the same keys.
func (r Reader) NewCompactedRange(ctx context.Context, first int64, resp *Response) (position.CompactedRange, error) {
	t := position.CompactedRange{First: first, HighWatermark: resp.HighWatermark, Epoch: r.Epoch}
	// Find the epoch that wrote the last offset below the high watermark. The current epoch will not do if it has no records yet,
	// because other replicas never learn of such an epoch.
	for t.Epoch > 0 {
		epoch, end, err := r.Log.EpochEnd(ctx, r.Partition, t.Epoch-1)
		if err != nil || epoch < 0 || epoch >= t.Epoch || end < t.HighWatermark {
			return t, err
		}
		if end > t.HighWatermark { // The high watermark may have been higher when the cleaner ran (KIP-207).
			return t, errors.New("compaction has removed records, and the high watermark of the new leader is too low to tell for which; " +
				"the partition needs min.insync.replicas")
		}
		t.Epoch = epoch
	}
	return t, nil
}

// ScanError means that [Reader.Scan] could not fetch the batch at Offset.
type ScanError struct {
	Offset int64
	Err    error
}

func (e *ScanError) Error() string { return fmt.Sprintf("at offset %d: %v", e.Offset, e.Err) }
func (e *ScanError) Unwrap() error { return e.Err }

// A Visitor receives each batch of [Reader.Scan], including transaction markers and aborted batches. It should ignore the
// batch's records below the offset first, because they lie before the start of the scan or below the log start offset.
type Visitor func(b client.FetchedBatch, first int64) error

// Scan calls visit for each batch that has offsets in [from, end), and returns the log start offset. If visit fails, Scan
// returns that error. If a fetch fails, it returns a [ScanError].
func (r Reader) Scan(ctx context.Context, from, end int64, visit Visitor) (start int64, _ error) {
	q := Request{Offset: from, LastEpoch: -1, MaxBytes: scanBytes}
	for empty := 0; q.Offset < end; {
		resp, err := r.Log.Fetch(ctx, r.Partition, q)
		switch start = max(start, resp.Start); {
		case err != nil:
		case resp.Fork != nil: // The log ends below the offset.
			return start, nil
		case resp.Start > q.Offset:
			q.Offset = resp.Start
		case len(resp.Batches) > 0:
			empty = 0
		case empty < maxEmptyScans:
			empty++
		case resp.HoldsBack(q.Offset):
			err = ErrNoRecords
		default:
			err = fmt.Errorf("its leader has committed only the offsets below %d; it may lack in-sync replicas, or wait for a transaction", resp.Stable)
		}
		if err != nil {
			return 0, &ScanError{q.Offset, err}
		}
		for _, b := range resp.Batches {
			if b.BaseOffset() >= end {
				return start, nil
			}
			if err := visit(b, q.Offset); err != nil {
				return 0, err
			}
			q.Offset = b.NextOffset()
		}
	}
	return start, nil
}
