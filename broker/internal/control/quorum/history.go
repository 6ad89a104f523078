package quorum

import (
	"context"
	"fmt"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// The voters can begin a second metadata log with the same cluster id if they all start on empty disks. Raft compares
// only offsets and epochs, which both logs use. So a node that still has the first log would truncate it, or continue it
// with the records of the second. This file keeps the first log.

// findCommittedOffset returns an offset below which the log is known to be committed, or 0. A controller appends records
// only after the first batch of its epoch is committed.
func findCommittedOffset(log *logstore.Log, summary kraft.LogSummary) int64 {
	end := summary.End
	for i := len(summary.Epochs) - 1; i >= 0 && summary.Epochs[i].Start >= summary.Newest.End; i-- {
		e := summary.Epochs[i]
		if e.Start > 0 && e.Start == summary.Start && e.Epoch == summary.Oldest.Epoch {
			break // The epoch has begun before the log does.
		}
		for b, err := range log.Batches(e.Start, end) {
			if err != nil {
				return 0 // The reader that applies the records reports this.
			}
			if !b.IsControl() {
				return e.Start + 1
			}
		}
		end = e.Start
	}
	return 0
}

// compareLogs checks the leader's answer to a fetch, until one check has succeeded since the last break in the fetches.
// The answer says up to where the two logs have the same epoch. In one history they have the same batch there.
// conflict says that they do not. After an error nothing is known.
func (n *Node) compareLogs(ctx context.Context, c *peer.Client, leader int32, req *kraft.FetchRequest, answer *kraft.FetchResponse) (conflict, err error) {
	if n.hasComparedLogs.Load() || answer.Err != nil || answer.Snapshot != nil {
		return nil, nil
	}
	same := kraft.EpochEndOffset{Epoch: req.LastEpoch, End: req.Offset}
	if d := answer.Diverging; d != nil {
		_, end := n.log.EndOffsetForEpoch(d.Epoch)
		same = kraft.EpochEndOffset{Epoch: d.Epoch, End: min(d.End, end)}
	}
	own, epochBefore := n.readHeaderBefore(same.End)
	if own == nil || own.LeaderEpoch() != same.Epoch {
		n.hasComparedLogs.Store(answer.Diverging == nil) // The next records are this leader's.
		return nil, nil
	}
	resp, in, err := n.roundTrip(ctx, c, n.wire.EncodeRequest(&kraft.FetchRequest{
		Replica: kraft.ReplicaKey{ID: -1}, Epoch: req.Epoch, Offset: own.BaseOffset(), LastEpoch: epochBefore, HighWatermark: -1,
	}))
	r, ok := resp.(*kraft.FetchResponse)
	switch {
	case !ok:
		return nil, err
	case r.Err != nil:
		return nil, r.Err
	case len(in.records) > 0 && batch.Batch(in.records).CRC() != own.CRC():
		return fmt.Errorf("leader %d of the metadata quorum has other records than this node at offset %d of epoch %d: "+
			"the logs cannot belong to the same quorum", leader, own.BaseOffset(), own.LeaderEpoch()), nil
	}
	n.hasComparedLogs.Store(true)
	return nil, nil
}

// readHeaderBefore returns the header of the batch that has the offset end-1, and the epoch of the batch before that one.
// header is nil if either is unknown.
func (n *Node) readHeaderBefore(end int64) (header batch.Batch, epochBefore int32) {
	start := n.log.LocalStartOffset()
	if b := n.readHeaderAt(end - 1); b != nil && (b.BaseOffset() > start || start == 0) {
		return b, max(n.log.EpochForOffset(b.BaseOffset()-1), 0)
	}
	return nil, 0
}
