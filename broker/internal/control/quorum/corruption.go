package quorum

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"log/slog"
	"syscall"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// This file handles corruption that a running node finds.
//
// The node has the content of all records that it has applied. So it replaces those by a new snapshot, and needs
// no other node, no election and no pause. Only if later records are corrupt does it drop its log and copy it again.

var errWrongHeader = errors.New("the batch has a wrong offset or leader epoch")

// isCorruption tells errors of the stored bytes from those of the process, such as too many open files.
func isCorruption(err error) bool {
	_, system := errors.AsType[*fs.PathError](err)
	return err != nil && (!system || errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EIO))
}

// batches is like logstore.Log.Batches, but also checks the offsets, which no checksum covers. With epochs, it
// checks those, too. Only a reader that sends the batches to another node depends on them.
func (n *Node) batches(from, to int64, epochs bool) iter.Seq2[batch.Batch, error] {
	return func(yield func(batch.Batch, error) bool) {
		next := from
		for b, err := range n.log.Batches(from, to) {
			// A tool may ask for an offset within a batch.
			if err == nil && (b.BaseOffset() > next || b.BaseOffset() < next && next > from || epochs && b.LeaderEpoch() != n.log.EpochForOffset(next)) {
				err = fmt.Errorf("offset %d: %w", next, errWrongHeader)
			}
			if err != nil {
				yield(nil, err)
				return
			}
			if next = b.NextOffset(); !yield(b, nil) {
				return
			}
		}
		if next < to {
			yield(nil, fmt.Errorf("the record at offset %d is missing", next))
		}
	}
}

// onReadFailed reads from an offset on once more, and acts if the log is corrupt there. The first read may have
// met a truncation. unapplied says that the metadata of this node does not have those records yet. If the result is
// nil, the caller may go on with the log as it is now.
func (n *Node) onReadFailed(ctx context.Context, from int64, unapplied bool) (err error) {
	loopErr := n.runOnEventLoop(ctx, func() {
		if from < n.log.LocalStartOffset() || from >= n.state.LogEndOffset() {
			return
		}
		for b, readErr := range n.batches(from, n.state.LogEndOffset(), !unapplied) {
			if err = readErr; err == nil {
				from = b.NextOffset()
			}
		}
		switch {
		case !isCorruption(err):
		case unapplied || from >= n.state.HighWatermark():
			n.dropLog(err)
			err = n.failed
		default: // If the record is not applied yet, its reader comes here, too.
			n.noteCorruption(err)
		}
	})
	return firstError(loopErr, err)
}

// dropLog runs on the event loop.
func (n *Node) dropLog(reason error) {
	if n.failed != nil {
		return
	}
	eff := n.state.Step(time.Now(), n.rand, kraft.RecordsCorrupt{})
	if eff.Unrepairable {
		n.failed = fmt.Errorf("%w, and no other voter has a copy; restore the data directory from a backup, "+
			"or see what can be saved with `moldau repair-metadata` and the node's --config", reason)
		return
	}
	n.opts.Logger.Error("the metadata log is corrupt, copying it from the other controllers; check the disk", slog.String("dir", n.log.Dir()), slog.Any("reason", reason),
		runbook.MetadataCorrupt.Attr())
	if n.failed = KeepCorruptLog(n.opts.FS, n.log.Dir(), n.opts.Quorum.Replica.DirectoryID); n.failed == nil {
		n.failed = n.applyEffects(eff, fetchResponsePayload{})
		n.emptied.Add(1)
	}
	if n.repairing = n.state.ElectionState().LacksRecords(); !n.repairing { // An observer only has to fetch.
		n.activity.Repairs.Add(1)
	}
}

// noteCorruption asks for a call of Repair. Any goroutine may call it.
func (n *Node) noteCorruption(reason error) {
	if n.corrupt.Swap(true) {
		return
	}
	n.opts.Logger.Error("the metadata log is corrupt, replacing it by a snapshot; check the disk", slog.String("dir", n.log.Dir()), slog.Any("reason", reason),
		runbook.MetadataCorrupt.Attr())
	select {
	case n.corruptionFound <- struct{}{}:
	default:
	}
}

// NeedsRepair reports whether the files are known to be corrupt.
func (n *Node) NeedsRepair() bool { return n.corrupt.Load() }

// CorruptionFound gets a value when NeedsRepair becomes true. It is meant for one goroutine.
func (n *Node) CorruptionFound() <-chan struct{} { return n.corruptionFound }

// Repair replaces all snapshots, and the records before an offset, by one new snapshot. The arguments are those of
// TakeSnapshot. A corrupt segment stays until all its records are applied, so call Repair again with newer
// metadata as long as NeedsRepair is true. Only one goroutine may call Repair and TakeSnapshot.
func (n *Node) Repair(ctx context.Context, offset int64, now time.Time, records iter.Seq[[]byte]) error {
	c, ok, err := n.planSnapshot(ctx, offset, records)
	if err != nil || !ok {
		return err
	}
	if !n.keptForRepair {
		n.keptForRepair = true
		if err := KeepCorruptLog(n.opts.FS, n.log.Dir(), n.opts.Quorum.Replica.DirectoryID); err != nil {
			n.opts.Logger.Warn("the corrupt metadata log was not preserved", slog.Any("err", errors.Unwrap(err)))
		}
	}
	if n.checkSnapshotFile(c.id) != nil {
		c.lastTimestampMs = now.UnixMilli() // The last record may be corrupt.
		if err := writeSnapshot(n.opts.FS, n.log.Dir(), c.id, c.encode(now.UnixMilli())); err != nil {
			return err
		}
	}
	loopErr := n.runOnEventLoop(ctx, func() {
		if err = n.enforceRetention(now, true); err == nil {
			err = n.log.DeleteSegmentsBelowStart(now)
		}
		if err == nil && n.checkFiles(n.state.Log()) == nil {
			n.corrupt.Store(false)
			n.keptForRepair = false
			n.activity.Repairs.Add(1)
			n.opts.Logger.Info("metadata log repaired", slog.String("dir", n.log.Dir()), slog.Int64("snapshot_offset", offset))
		}
	})
	return firstError(loopErr, err)
}
