package verify

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// SegmentReport is what an inspection has found.
type SegmentReport struct {
	// CorruptRanges are the corrupt parts of the data file. In the newest segment, the To of a corrupt range at
	// the end of the file is math.MaxInt64. A missing end is no corrupt range: compare End with the next segment.
	CorruptRanges []segment.CorruptRange
	// Faults describe wrong indexes; each begins with its path. They are compared only with intact batches.
	Faults    []error
	End       int64 // Offset after the last valid batch.
	SizeBytes int64 // Of the data file.
}

// InspectFiles is Inspect for a segment in the directory of a closed log. next is the base offset of the next segment, or -1
// for the newest one. The batches up to the mark "sealed" must match their sums.
func InspectFiles(fsys vfs.FS, dir string, base, next int64, sealed segment.Mark, compacted bool, visit func(batch.Batch, int64) error) (SegmentReport, error) {
	var sizes segment.FileSizes
	for suffix, size := range map[string]*int64{
		logfiles.LogSuffix: &sizes.Log, logfiles.IndexSuffix: &sizes.Index, logfiles.TimeIndexSuffix: &sizes.TimeIndex, logfiles.TxnIndexSuffix: &sizes.TxnIndex,
		logfiles.SumsSuffix: &sizes.Sums,
	} {
		switch info, err := fsys.Stat(filepath.Join(dir, logfiles.FileName(base, suffix))); {
		case err == nil:
			*size = info.Size()
		case errors.Is(err, fs.ErrNotExist) && suffix != logfiles.LogSuffix:
			*size = -1
		default:
			return SegmentReport{}, err
		}
	}
	seg := segment.Open(segment.NewDir(logfiles.NewPool(fsys, 0), dir), base, "", 0, sizes, time.Time{})
	seg.Expect(sealed)
	in := segment.Inspector{Size: sizes.Log, Rules: segment.RulesUpTo(math.MaxInt64), Sealed: next >= 0, Padded: next < 0}
	if in.Sealed {
		in.Rules.End = next
	}
	return Inspect(seg, in, compacted, visit)
}

// Inspect checks the batches and the three indexes of a segment. compacted says that the log may have been compacted. visit gets
// each valid batch, and must not keep it. The error is that of visit or of a read.
func Inspect(seg *segment.Segment, in segment.Inspector, compacted bool, visit func(batch.Batch, int64) error) (SegmentReport, error) {
	entries, fault, err := in.ReadTxnIndex(seg)
	if err != nil {
		return SegmentReport{}, err
	}
	aborts := abortCheck{entries: entries, open: map[int64]int64{}, ended: map[int64]int64{}}
	if !compacted { // Compaction may have removed the transactions of a snapshot.
		aborts.readOpenTxns(seg)
	}
	found, err := in.Inspect(seg, func(b batch.Batch, pos int64) error {
		aborts.compare(b)
		return visit(b, pos)
	})
	if len(aborts.entries) > 0 && (in.Sealed || aborts.entries[0].Last < found.End) {
		aborts.fault = cmp.Or(aborts.fault, fmt.Errorf("offset %d is no abort marker of its producer", aborts.entries[0].Last))
	}
	if len(found.CorruptRanges) == 0 && len(seg.CorruptRanges()) == 0 && seg.TxnUncertainty() == nil {
		fault = cmp.Or(fault, aborts.fault)
	}
	if fault != nil {
		found.Faults = append(found.Faults, fmt.Errorf("%s: %w", seg.Files().File(logfiles.TxnIndex).Path(), fault))
	}
	return SegmentReport{found.CorruptRanges, found.Faults, found.End, in.Size}, err
}

// abortCheck compares a transaction index with the batches of its segment.
type abortCheck struct {
	entries []producer.AbortedTxn // Those that are left.
	// open and ended hold, by producer id, the lowest known offset of the open transaction, and the last marker.
	open, ended map[int64]int64
	fault       error
}

// readOpenTxns learns from a producer snapshot which transactions have begun in earlier segments.
func (c *abortCheck) readOpenTxns(seg *segment.Segment) {
	raw, _ := seg.Dir().ReadFile(logfiles.FileName(seg.BaseOffset(), logfiles.SnapshotSuffix)) // Without the snapshot, less is checked.
	producers, _ := producer.DecodeSnapshot(raw)
	for _, e := range producers {
		if e.TxnFirst >= 0 {
			c.open[e.ProducerID] = e.TxnFirst
		}
	}
}

func (c *abortCheck) compare(b batch.Batch) {
	if !b.IsTransactional() || c.fault != nil {
		return
	}
	id, offset := b.ProducerID(), b.BaseOffset()
	first, isOpen := c.open[id]
	if !b.IsControl() {
		if !isOpen {
			c.open[id] = offset
		}
		return
	}
	before, hasEnded := c.ended[id]
	delete(c.open, id)
	c.ended[id] = offset
	m, _ := producer.ParseTxnMarker(b) // Nil if compaction has emptied it.
	if len(c.entries) == 0 || c.entries[0].Last != offset || c.entries[0].ProducerID != id {
		if m != nil && m.Abort && isOpen {
			c.fault = fmt.Errorf("it lacks the transaction that offset %d aborts", offset)
		}
		return
	}
	e := c.entries[0]
	if c.entries = c.entries[1:]; m != nil && !m.Abort || isOpen && e.First > first || hasEnded && e.First <= before || e.LastStable > offset+1 {
		c.fault = fmt.Errorf("the transaction from offset %d to %d does not fit the batches", e.First, e.Last)
	}
}
