package snapshots

import (
	"cmp"
	"errors"
	"io/fs"
	"syscall"

	"github.com/moldau-broker/moldau/logstore/internal/logerr"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/verify"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Replay builds the indexes of segments again from their batches, in ascending order. The caller holds the log's lock, or is loading the log.
//
// A corrupt range may have had transaction markers, so the producer state behind it proves nothing, and a replay never guesses.
// It writes no snapshot of such a state, and derives no transaction index from it. If the old index does not match its seal,
// the segment gets a segment.TxnUncertainty. So does the active segment while the log's own state is uncertain. Reads of
// aborted transactions fail there, until a refill or a salvage has removed the range, and the log has replayed these segments.
type Replay struct {
	// Visit gets each batch. It may be nil.
	Visit func(batch.Batch)

	files *Files
	segs  []*segment.Segment
	start int64 // The log start offset. Corrupt ranges below it do not count.

	state         *producer.StateManager // Nil before the first segment.
	next          int                    // The index of the segment at whose beginning the state is.
	uncertainFrom int64                  // See segment.TxnUncertainty.From.
}

// NewReplay returns a replay for the segments of a log that begins at the offset start.
func (f *Files) NewReplay(segs []*segment.Segment, start int64) *Replay {
	return &Replay{files: f, segs: segs, start: start}
}

// State returns the producer state behind the last replayed segment, or nil if that is uncertain.
func (r *Replay) State() *producer.StateManager {
	if r.uncertainFrom != NoUncertainty {
		return nil
	}
	return r.state
}

// Reindex replays the i-th segment, whose batches are verified. known describes the entries that its transaction index should begin with.
// The caller must then call segment.Segment.StoreIndexes.
func (r *Replay) Reindex(i int, known segment.TxnSeal) error {
	if err := r.moveTo(i); err != nil {
		return err
	}
	seg := r.segs[i]
	ranges, hasLaterAborts := verify.RangesOf(r.segs[i:i+1], r.start), false
	firstOpen := firstOpenOffset(r.state, seg.BaseOffset())
	var aborts []producer.AbortedTxn
	err := seg.Reindex(func(b batch.Batch) error {
		if len(ranges) > 0 && ranges[0].From <= b.BaseOffset() && r.uncertainFrom == NoUncertainty {
			r.uncertainFrom = firstOpenOffset(r.state, ranges[0].From)
		}
		if r.Visit != nil {
			r.Visit(b)
		}
		marker, _ := producer.ParseTxnMarker(b) // As an append does, it keeps a marker that it cannot parse.
		isAbort := marker != nil && marker.Abort
		if txn := r.state.ApplyBatch(b, marker); txn != nil && isAbort {
			aborts = append(aborts, txn.ToAbortedTxn())
		}
		hasLaterAborts = hasLaterAborts || isAbort && b.BaseOffset() >= known.End
		return nil
	})
	if err != nil {
		return err
	}
	if r.next = i + 1; len(ranges) > 0 && r.uncertainFrom == NoUncertainty {
		r.uncertainFrom = firstOpenOffset(r.state, ranges[0].From)
	}
	if r.uncertainFrom == NoUncertainty {
		return storeTxnIndex(seg, aborts)
	}
	sealed, ok, err := seg.ReadSealedTxns(known)
	if err != nil && !errors.Is(err, syscall.EIO) { // A refill also repairs a bad sector of the index.
		return cmp.Or(logerr.IfUnreadable(err), err)
	}
	if ok && !hasLaterAborts && (len(ranges) == 0 || ranges[len(ranges)-1].To <= known.End) {
		return storeTxnIndex(seg, sealed)
	}
	seg.SetTxnUncertainty(&segment.TxnUncertainty{From: min(r.uncertainFrom, firstOpen), Known: known, IsUnverified: true})
	return nil
}

// moveTo brings the state to the beginning of segs[i], and makes sure that there is a snapshot of it. It prefers an old snapshot to
// the state so far, which knows only what compaction and corruption has left.
func (r *Replay) moveTo(i int) error {
	base := r.segs[i].BaseOffset()
	err := fs.ErrNotExist
	if r.files.Has(base) {
		_, err = r.files.Read(base) // No snapshot is derived across a corrupt range, so one that exists is right.
	}
	hasSnapshot := err == nil
	if IsLost(err) {
		err = nil
	}
	if err == nil && (hasSnapshot || r.state == nil || r.next != i) {
		before := segment.List{Segments: r.segs[:i], Start: min(r.start, base)}
		if i > 0 {
			before.End = segment.LogPosition{Offset: base, Segment: r.segs[i-1].BaseOffset(), Position: r.segs[i-1].Size()}
		}
		r.state, r.uncertainFrom, err = r.files.Rebuild(before, base)
	}
	switch {
	case err != nil:
		return err
	case hasSnapshot:
		r.files.QueueSync(base)
	case i > 0 && r.uncertainFrom == NoUncertainty:
		r.state.SetAppliedEndOffset(base)
		return r.files.Add(base, r.state.EncodeSnapshot())
	}
	return nil
}

func storeTxnIndex(seg *segment.Segment, aborts []producer.AbortedTxn) error {
	err := seg.StoreTxnIndex(aborts, true)
	if vfs.IsNoSpace(err) { // A broker must be able to start on a full disk.
		err = seg.StoreTxnIndex(aborts, false)
	}
	if err == nil {
		seg.SetTxnUncertainty(nil)
	}
	return err
}
