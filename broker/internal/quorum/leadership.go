package quorum

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/quorum/kraft"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// maxRecords and maxBytes bound one atomic append, as Kafka's controller does.
const (
	maxRecords = 10_000
	maxBytes   = 8 << 20
)

// errNotLeader says that another node leads, or none.
var errNotLeader = fmt.Errorf("%w: this node does not lead the metadata quorum", coordinator.ErrNotCoordinator)

// Leadership lets the leader of one epoch append to the metadata log.
type Leadership struct {
	node  *Node
	epoch int32
	begin int64 // The offset of its first record.
	// votersEnd is the offset after its last change of voters; 0 if there was none. Of the loop only.
	votersEnd int64
	watch     func() // Called when the commit moves; may be nil. Guarded by node.mu.
	// committed is the last high watermark of this leadership.
	committed atomic.Int64
}

// Epoch is the epoch of this leadership.
func (l *Leadership) Epoch() int32 { return l.epoch }

// From returns the log as the controller's shard takes it, if the shard knows already
// what the records below an offset say. It must be committed up to there.
func (l *Leadership) From(offset int64) coordinator.Log {
	return &shardLog{Leadership: l, from: offset}
}

// Resign ends the leadership. The voters elect the next leader, which may be this node
// again.
func (l *Leadership) Resign(ctx context.Context) error {
	return l.node.runOnLoop(ctx, func() { l.node.step(kraft.Resign{Epoch: l.epoch}, eventPayload{}) })
}

// write appends the batch that build makes for an offset, and returns the offset. The
// batch is neither synced nor committed then.
func (l *shardLog) write(build func(base int64) batch.Batch) (base int64, err error) {
	n := l.node
	derr := n.runOnLoop(context.Background(), func() {
		if n.leadership != l.Leadership {
			err = errNotLeader
			return
		}
		if l.seenEnd.Load() < l.votersEnd { // Records may contain their own offset.
			err = &coordinator.RefusedError{Err: errors.New("the voters changed while the controller made these records")}
			return
		}
		base = n.log.End().Offset
		err = n.appendOwn(build(base), nil)
	})
	if derr != nil {
		return 0, fmt.Errorf("%w: %w", coordinator.ErrNotCoordinator, derr)
	}
	return base, err
}

// appendOwn appends a batch of this leader. voters are those that the batch names, or nil. It runs on the
// loop.
func (n *Node) appendOwn(b batch.Batch, voters *metadata.Voters) error {
	// A full disk is found before anything is written. Any other failure is the end.
	if err := n.log.Reserve(len(b)); err != nil {
		return &coordinator.RefusedError{Err: err}
	}
	n.failed = n.log.AppendReplica(time.Now(), b)
	n.step(kraft.Appended{Batches: []kraft.Batch{{Base: b.BaseOffset(), Next: b.NextOffset(), Epoch: b.LeaderEpoch(), Voters: voters}}}, eventPayload{})
	return n.failed
}

// shardLog is the coordinator.Log of the controller's shard.
type shardLog struct {
	*Leadership

	from    int64        // Replay begins here.
	seenEnd atomic.Int64 // The last result of End.
}

var _ coordinator.Log = (*shardLog)(nil)

// Append implements coordinator.Log.
func (l *shardLog) Append(now time.Time, recs []coordinator.Record) (int64, error) {
	size := 0
	for _, r := range recs {
		size += len(r.Key) + len(r.Value)
	}
	if len(recs) > maxRecords || size > maxBytes {
		return 0, &coordinator.RefusedError{Err: fmt.Errorf(
			"%d metadata records of %d bytes are too many for one change; at most %d of %d bytes", len(recs), size, maxRecords, maxBytes)}
	}
	return l.write(func(base int64) batch.Batch {
		b := batch.NewBuilder(batch.Meta{
			BaseOffset: base, LeaderEpoch: l.epoch, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
		})
		for _, r := range recs {
			b.Append(now.UnixMilli(), r.Key, r.Value)
		}
		return b.Build()
	})
}

// End implements coordinator.Log.
func (l *shardLog) End() int64 {
	end := l.node.Status().End
	l.seenEnd.Store(end)
	return end
}

// Committed implements coordinator.Log. It stops rising when the leadership ends, because
// another leader's records may then replace those of the controller.
func (l *shardLog) Committed() int64 { return l.committed.Load() }

// Err implements coordinator.Log. A metadata log that fails ends the whole broker.
func (l *Leadership) Err() error { return nil }

// OnCommit implements coordinator.Log.
func (l *shardLog) OnCommit(f func()) {
	n := l.node
	n.mu.Lock()
	defer n.mu.Unlock()
	l.watch = f
}

// Replay implements coordinator.Log.
func (l *shardLog) Replay(ctx context.Context, f func(batch.Batch) error) error {
	log := l.node.log
	for b, err := range log.Batches(l.from, log.End().Offset) {
		if err == nil {
			err = ctx.Err()
		}
		if err == nil {
			err = f(b)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
