package quorum

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// maxRecords and maxBytes limit the size of one atomic append to the metadata log. Kafka's
// controller has such limits too. The controller takes requests of up to 10,000 records, as Kafka does, and
// may add a record of its own for each topic, and a few for the cluster.
const (
	maxRecords = 25_000
	maxBytes   = 8 << 20
)

// errNotLeader means that this node is not the leader of the metadata quorum.
var errNotLeader = fmt.Errorf("%w: this node does not lead the metadata quorum", coordinator.ErrNotCoordinator)

// LeaderHandle is the handle through which this node appends to the metadata log while it is the
// leader. It is valid for one epoch.
type LeaderHandle struct {
	begunAt time.Time // When the first record of the epoch was appended.

	node  *Node
	epoch int32
	begin int64 // The offset of the epoch's first record.
	// votersEnd is the offset after this leader's last change to the voter set, or 0 if there
	// was none. Only the event loop accesses it.
	votersEnd int64
	watch     func() // Called when the high watermark advances; may be nil. Guarded by node.mu.
	// committed is the latest high watermark that this node reached as the leader of this epoch.
	committed   atomic.Int64
	predecessor kraft.LeaderContact
}

// Predecessor returns what this node knew of the previous leader when it was elected.
func (l *LeaderHandle) Predecessor() kraft.LeaderContact { return l.predecessor }

// Epoch returns the Raft epoch in which this node was elected leader.
func (l *LeaderHandle) Epoch() int32 { return l.epoch }

// NewControllerLog returns the metadata log as a coordinator.Log for the controller. Its Replay
// method starts at the given offset. All earlier records must be committed and already applied by
// the controller.
func (l *LeaderHandle) NewControllerLog(offset int64) coordinator.Log {
	return &controllerLog{LeaderHandle: l, from: offset}
}

// Resign makes this node step down as the quorum leader. The voters then elect the next leader, which
// may be this node again.
func (l *LeaderHandle) Resign(ctx context.Context) error {
	return l.node.runOnEventLoop(ctx, func() { l.node.stepStateMachine(kraft.ResignRequested{Epoch: l.epoch}, fetchResponsePayload{}) })
}

// write appends a batch to the metadata log and returns its base offset. The callback receives that
// offset and builds the batch. write does not wait until the batch is synced or committed.
func (l *controllerLog) write(build func(base int64) batch.Batch) (base int64, err error) {
	n := l.node
	derr := n.runOnEventLoop(context.Background(), func() {
		// Compare the handle and not the role: this node may have lost the leadership and won it again.
		if n.leadership != l.LeaderHandle {
			err = errNotLeader
			return
		}
		if l.seenEnd.Load() < l.votersEnd { // A voter change shifted the offsets, which records may embed. ErrLoading makes callers try again.
			err = &coordinator.AppendRejectedError{Err: fmt.Errorf("the voters changed while the controller made these records: %w", coordinator.ErrLoading)}
			return
		}
		base = n.log.EndOffset()
		err = n.appendAsLeader(build(base))
	})
	if derr != nil {
		return 0, fmt.Errorf("%w: %w", coordinator.ErrNotCoordinator, derr)
	}
	return base, err
}

// appendAsLeader appends a batch that this node created as the leader. It runs on the event loop.
func (n *Node) appendAsLeader(b batch.Batch) error {
	summary, err := kraft.SummarizeBatches([]batch.Batch{b})
	if err != nil {
		return err
	}
	err = n.log.AppendAsFollower(time.Now(), b)
	if n.isDiskFull(err) { // The log is unchanged.
		// While this node leads, no ISR can shrink, so each partition with a replica on this disk stands still.
		if len(n.state.Voters().Voters) > 1 {
			n.stepStateMachine(kraft.ResignRequested{Epoch: n.state.Epoch()}, fetchResponsePayload{})
			return fmt.Errorf("%w: %w", coordinator.ErrNotCoordinator, err) // The request is retried at the next controller.
		}
		return &coordinator.AppendRejectedError{Err: err}
	}
	n.failed = err
	n.stepStateMachine(kraft.BatchesAppended{Batches: summary}, fetchResponsePayload{})
	return n.failed
}

// controllerLog adapts the metadata log to the coordinator.Log interface that the controller uses.
type controllerLog struct {
	*LeaderHandle

	from    int64        // Replay begins here.
	seenEnd atomic.Int64 // The last result of LogEndOffset.
}

var _ coordinator.Log = (*controllerLog)(nil)

// Append implements coordinator.Log.
func (l *controllerLog) Append(now time.Time, recs []coordinator.Record) (int64, error) {
	size := 0
	for _, r := range recs {
		size += len(r.Key) + len(r.Value)
	}
	if len(recs) > maxRecords || size > maxBytes {
		return 0, &coordinator.AppendRejectedError{Err: fmt.Errorf(
			"%d metadata records of %d bytes are too many for one change; at most %d of %d bytes", len(recs), size, maxRecords, maxBytes)}
	}
	return l.write(func(base int64) batch.Batch {
		b := batch.NewBuilder(batch.HeaderFields{
			BaseOffset: base, LeaderEpoch: l.epoch, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
		})
		for _, r := range recs {
			b.Append(now.UnixMilli(), r.Key, r.Value)
		}
		return b.Build()
	})
}

// LogEndOffset implements coordinator.Log.
func (l *controllerLog) LogEndOffset() int64 {
	end := l.node.Status().End
	l.seenEnd.Store(end)
	return end
}

// CommittedOffset implements coordinator.Log. The offset stops advancing when this node loses
// leadership, because the new leader may overwrite this controller's uncommitted records.
func (l *controllerLog) CommittedOffset() int64 { return l.committed.Load() }

// Err implements coordinator.Log. It always returns nil, because a failure of the metadata log
// stops the whole broker.
func (l *LeaderHandle) Err() error { return nil }

// OnCommit implements coordinator.Log.
func (l *controllerLog) OnCommit(f func()) {
	n := l.node
	n.mu.Lock()
	defer n.mu.Unlock()
	l.watch = f
}

// Replay implements coordinator.Log.
func (l *controllerLog) Replay(ctx context.Context, f func(batch.Batch) error) error {
	n := l.node
	for b, err := range n.batches(l.from, n.log.EndOffset(), false) {
		if err != nil {
			return firstError(n.onReadFailed(ctx, l.from, true), err)
		}
		if err = ctx.Err(); err == nil {
			err = f(b)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
