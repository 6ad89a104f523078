package quorum

import (
	"context"
	"fmt"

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
	st, err := r.node.WaitForStatus(ctx, func(st Status) bool {
		return st.Committed > r.next && st.Committed >= 0 || st.Leadership != r.seen.Leadership || st.LeaderID != r.seen.LeaderID
	})
	if err != nil {
		return st, err
	}
	if st.Committed > r.next {
		if err := r.read(ctx, st.Committed, reset, apply); err != nil {
			return st, err
		}
	}
	st.Committed = r.next
	r.seen = st
	return st, nil
}

// read calls the apply callback for each unread batch before the given end offset.
func (r *CommittedLogReader) read(ctx context.Context, to int64, reset func(), apply func(batch.Batch) error) error {
	log := r.node.log
	for r.next < to {
		if r.next < log.StartOffset() { // Always true on the first read.
			if err := r.readSnapshot(ctx, reset, apply); err != nil {
				return err
			}
		}
		from := r.next
		for b, err := range log.Batches(from, to) {
			if err != nil && log.StartOffset() > r.next {
				break // A snapshot has replaced these records in the meantime.
			}
			if err == nil {
				err = ctx.Err()
			}
			if err == nil {
				err = apply(b)
			}
			if err != nil {
				return err
			}
			r.next = b.NextOffset()
		}
		if r.next == from && log.StartOffset() <= from && from < to {
			return fmt.Errorf("the committed record at offset %d is missing", from)
		}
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
