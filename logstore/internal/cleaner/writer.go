package cleaner

import (
	"errors"
	"math"
	"time"

	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// maxCleanedBytes is the largest size of a compacted segment, because indexes store positions
// in 31 bits.
const maxCleanedBytes = math.MaxInt32

// cleanBufferBytes is the size of the write buffer for compacted segments.
const cleanBufferBytes = 1 << 20

// segmentWriter writes the batches that survive compaction to new segment files with the suffix
// .cleaned.
type segmentWriter struct {
	dir                *segment.Dir
	indexIntervalBytes int64
	now                time.Time

	made []*segment.Segment // The new segments; the last one is being written.
	buf  []byte
	next int64 // Base offset of the next segment.
}

// writeBatch writes the part of a batch that survived compaction.
func (w *segmentWriter) writeBatch(r compact.CompactedBatch) error {
	if len(w.made) == 0 {
		if err := w.startSegment(); err != nil {
			return err
		}
	}
	if r.Batch == nil {
		return nil
	}
	cur := w.made[len(w.made)-1]
	size := cur.Size() + int64(len(w.buf))
	if size > 0 && (size+int64(len(r.Batch)) > maxCleanedBytes || r.Batch.LastOffset()-cur.BaseOffset() > segment.MaxRelativeOffset) {
		if r.Batch.LastOffset()-w.next > segment.MaxRelativeOffset {
			w.next = r.Batch.BaseOffset()
		}
		if err := errors.Join(w.flush(), w.startSegment()); err != nil {
			return err
		}
		cur = w.made[len(w.made)-1]
	}
	w.buf = append(w.buf, r.Batch...)
	w.next = r.Batch.NextOffset()
	if r.Aborted != nil {
		if err := cur.AddAbortedTxn(*r.Aborted); err != nil {
			return err
		}
	}
	sizeBytes := int64(len(w.buf))
	if sizeBytes < cleanBufferBytes {
		return nil
	}
	if err := w.flush(); err != nil {
		return err
	}
	return cur.WriteBackEnd(sizeBytes) // One large sync at the end would delay the commits of all logs on this disk.
}

func (w *segmentWriter) startSegment() error {
	seg := segment.New(w.dir, w.next, logfiles.CleanedSuffix, w.indexIntervalBytes, w.now)
	w.made = append(w.made, seg)
	return seg.CreateDataFile(0)
}

func (w *segmentWriter) flush() error {
	if len(w.buf) == 0 {
		return nil
	}
	err := w.made[len(w.made)-1].WriteBatches(w.buf)
	w.buf = w.buf[:0]
	return err
}

// finish completes the .cleaned files and syncs them and their directory. Call it before these files
// replace the source segments.
//
// filled is the base offset of the last non-empty source segment. If compaction removed all batches
// from that offset on, finish adds an empty segment at that offset. The reason is that crash recovery
// removes only the source segments within the offset range of the new segments. A source segment that
// remained could bring deleted values back.
func (w *segmentWriter) finish(filled int64) error {
	if len(w.made) == 0 { // The source segments had no batches.
		if err := w.startSegment(); err != nil {
			return err
		}
	}
	if err := w.flush(); err != nil {
		return err
	}
	if filled >= w.next && filled > w.made[len(w.made)-1].BaseOffset() {
		w.next = filled
		if err := w.startSegment(); err != nil {
			return err
		}
	}
	for _, seg := range w.made {
		if err := seg.FinalizeIndexes(); err != nil {
			return err
		}
		if err := seg.Sync(true); err != nil {
			return err
		}
		if err := seg.CheckOutput(w.now); err != nil {
			return err
		}
	}
	return w.dir.Sync()
}

// deleteFiles deletes the files that were written.
func (w *segmentWriter) deleteFiles() error {
	var errs []error
	for _, seg := range w.made {
		errs = append(errs, seg.Files().Delete())
	}
	w.made = nil
	return errors.Join(errs...)
}
