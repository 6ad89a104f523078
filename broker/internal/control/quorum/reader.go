package quorum

import (
	"context"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// CommittedLogReader reads the committed records of the metadata log in order. Every node, leader or not,
// uses a CommittedLogReader to build its metadata image. It is not safe for concurrent use.
type CommittedLogReader struct {
	node *Node
	next int64  // The offset after the last record that was read; -1 before the first.
	seen Status // What the last call of Next returned.
}

// NewCommittedLogReader returns a reader that begins with the newest snapshot.
func (n *Node) NewCommittedLogReader() *CommittedLogReader {
	return &CommittedLogReader{node: n, next: -1}
}

// Next waits until more records are committed or the leader changes, and passes the new records to
// the apply callback. If the records come from a snapshot, it first calls the reset callback,
// because a snapshot replaces all earlier state.
//
// In the returned Status, Committed is the offset after the last record that was read.
func (r *CommittedLogReader) Next(ctx context.Context, reset func(), apply func(batch.Batch) error) (Status, error) {
	for {
		st, err := r.node.WaitForStatus(ctx, func(st Status) bool {
			return st.Committed > r.next && st.Committed >= 0 || st.Leadership != r.seen.Leadership || st.LeaderID != r.seen.LeaderID
		})
		if err == nil && st.Committed > r.next {
			err = r.read(ctx, st.Committed, reset, apply)
		}
		if err != nil {
			return st, err
		}
		if r.next >= st.Committed { // Otherwise the log was replaced meanwhile, and st is out of date.
			st.Committed = r.next
			r.seen = st
			return st, nil
		}
	}
}

// read calls the apply callback for each unread batch before the given end offset. It returns early if a snapshot
// or a repair replaces the log.
func (r *CommittedLogReader) read(ctx context.Context, to int64, reset func(), apply func(batch.Batch) error) error {
	n := r.node
	if r.next < n.log.LocalStartOffset() { // Always true on the first read.
		if err := r.readSnapshot(ctx, reset, apply); err != nil || r.next >= to {
			return err
		}
	}
	emptied := n.emptied.Load()
	to = min(to, n.Status().Committed)
	for b, err := range n.batches(r.next, to, false) {
		if n.emptied.Load() != emptied {
			return nil // The records that have come since may not be committed.
		}
		if err != nil {
			return n.onReadFailed(ctx, r.next, true)
		}
		if err = ctx.Err(); err == nil {
			err = apply(b)
		}
		if err != nil {
			return err
		}
		r.next = b.NextOffset()
	}
	return nil
}

// readSnapshot passes the batches of the newest metadata snapshot to the apply callback. It skips
// the bootstrap snapshot of a new cluster, because the first leader also writes those records to
// the log.
func (r *CommittedLogReader) readSnapshot(ctx context.Context, reset func(), apply func(batch.Batch) error) error {
	n := r.node
	ids, err := listSnapshots(n.opts.FS, n.log.Dir())
	if err != nil {
		return err
	}
	reset()
	r.next = 0
	if len(ids) == 0 || ids[len(ids)-1] == bootstrapID {
		return nil
	}
	snap, err := readSnapshot(n.opts.FS, n.log.Dir(), ids[len(ids)-1])
	if err != nil {
		return err
	}
	for _, b := range snap.batches {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := apply(b); err != nil {
			return err
		}
	}
	r.next = snap.id.End
	return nil
}
