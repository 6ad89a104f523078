package segment

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Inspector reads all files of a segment from the disk, past the page cache, and changes nothing.
type Inspector struct {
	Size  int64 // The bytes of the data file to check.
	Rules Rules // For the batches without sums.
	// Sealed says that no batch is appended any more, so the indexes are complete.
	Sealed bool
	// Padded allows zeros at the end of the indexes, which a killed Apache Kafka leaves.
	Padded bool
	Pace   func(bytes int) error // See vfs.OpenUncached.
}

// Expect makes a segment that Open has returned compare its batches with the sums up to a mark. It is for an Inspector.
func (s *Segment) Expect(sealed Mark) { s.mu.summed = sealed }

// Inspection is what an Inspector has found.
type Inspection struct {
	CorruptRanges []CorruptRange // Apart from those that the segment knows. The To of a corrupt range at the end of the file may be Rules.End.
	End           int64          // Offset after the last valid batch.
	// Faults describe wrong offset and time indexes. They are not judged if there are corrupt ranges.
	Faults []error
}

// Inspect checks each batch, and compares the offset index and the time index with the batches. visit gets each
// valid batch and its position.
func (in Inspector) Inspect(s *Segment, visit func(b batch.Batch, pos int64) error) (Inspection, error) {
	check := indexCheck{base: s.BaseOffset(), newest: NoTimestamp, indexed: NoTimestamp}
	var offsetErr, timeErr error
	check.offsets, check.offsetFault, offsetErr = in.readIndex(&s.offsets)
	check.times, check.timeFault, timeErr = in.readIndex(&s.times)
	if err := cmp.Or(offsetErr, timeErr); err != nil {
		return Inspection{}, err
	}
	f, err := s.data().OpenUncached(in.Pace)
	if err != nil {
		return Inspection{}, err
	}
	defer func() { _ = f.Close() }() // It is only read.
	summed := s.summed()
	c := s.newScanner(f, s.origin(), max(in.Size, summed.Position))
	defer c.close()
	end := s.BaseOffset()
	c.known, c.visit = s.CorruptRanges(), func(b batch.Batch, pos int64) error {
		if pos >= in.Size { // It was appended after the indexes were read.
			return nil
		}
		end = b.NextOffset()
		check.compareOffsets(b, pos)
		check.compareTimes(b)
		return visit(b, pos)
	}
	marks := s.marksAround(s.BaseOffset(), summed.Position, summed)[1:]
	missed, err := c.compare(marks)
	if err == nil && s.NeedsAdoption() {
		var invalid error
		if invalid, err = c.survey(in.Size, in.Size, in.Rules); invalid != nil {
			c.corruptRanges = append(c.corruptRanges, newCorruptRange(c.at, c.at.SkipTo(in.Size, in.Rules.End), describe(invalid)))
		}
	}
	found := Inspection{CorruptRanges: c.corruptRanges, End: end}
	if err != nil || len(c.corruptRanges)+len(c.known) > 0 {
		return found, err
	}
	if !s.NeedsAdoption() && (missed || max(len(marks)-1, 0) < len(c.marks)) {
		found.Faults = append(found.Faults, fmt.Errorf("%s: the file is corrupt or incomplete", s.sums.file.Path()))
	}
	if in.Sealed {
		check.finish()
	}
	for i, fault := range []error{check.offsetFault, check.timeFault} {
		if fault != nil {
			found.Faults = append(found.Faults, fmt.Errorf("%s: %w", []*logfiles.File{s.offsets.file, s.times.file}[i].Path(), fault))
		}
	}
	return found, nil
}

// readFile returns the first n bytes of a file, or fewer if it is shorter or missing.
func (in Inspector) readFile(f *logfiles.File, n int64) ([]byte, error) {
	if n == 0 {
		return nil, nil
	}
	file, err := f.OpenUncached(in.Pace)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // It is only read.
	return io.ReadAll(io.NewSectionReader(file, 0, n))
}

// readIndex returns the entries that are in the file of an index.
func (in Inspector) readIndex(x *indexFile) (entries []byte, fault, err error) {
	x.mu.Lock()
	stored, exists := x.stored, x.exists
	x.mu.Unlock()
	entries, err = in.readFile(x.file, stored)
	switch n := int64(len(entries)); {
	case !exists && in.Sealed:
		return nil, errors.New("the file is missing"), err
	case n < stored || n%x.entrySize() != 0:
		return nil, fmt.Errorf("the file is cut off after %d bytes", n), err
	case in.Padded:
		n = int64(len(bytes.TrimRight(entries, "\x00")))
		entries = entries[:(n+x.entrySize()-1)/x.entrySize()*x.entrySize()]
	}
	return entries, nil, err
}

// ReadTxnIndex returns the entries of the transaction index. fault says why they cannot be trusted.
func (in Inspector) ReadTxnIndex(s *Segment) (entries []producer.AbortedTxn, fault, err error) {
	x := &s.txns
	x.sum.Lock()
	covered, sum := x.sum.entries*txnEntryBytes, x.sum.crc
	x.sum.Unlock()
	size := x.size.Load()
	raw, err := in.readFile(x.file, size)
	switch n := int64(len(raw)); {
	case n < max(size, covered) || n%txnEntryBytes != 0:
		return nil, fmt.Errorf("the file is cut off after %d bytes", n), err
	case crc32.Checksum(raw[:covered], castagnoli) != sum:
		return nil, errors.New("the file has changed since it was written"), err
	}
	for ; len(raw) > 0; raw = raw[txnEntryBytes:] {
		if raw[0]|raw[1] != 0 {
			return nil, fmt.Errorf("entry %d has an unknown version", len(entries)), err
		}
		entries = append(entries, producer.ParseAbortedTxn(raw))
	}
	return entries, nil, err
}

// indexCheck compares the entries of the indexes with the batches, in the order of the file. It allows what the
// versions of Apache Kafka write: an entry may name a later batch than the one that it leads to, and any offset of
// the batch with its timestamp.
type indexCheck struct {
	base                   int64
	offsets, times         []byte // The entries that are left.
	offsetFault, timeFault error

	named           int64 // A batch must end at this offset; 0 if one has.
	newest, indexed int64 // The newest timestamps so far, of the batches and of the entries.
}

func (c *indexCheck) compareOffsets(b batch.Batch, pos int64) {
	if c.offsetFault != nil {
		return
	}
	if len(c.offsets) > 0 {
		switch e := parseOffsetIndexEntry(c.offsets); {
		case int64(e.pos) > pos:
		case int64(e.pos) < pos || e.rel <= 0 || c.named > 0:
			c.offsetFault = fmt.Errorf("offset %d leads to the wrong position %d", c.base+int64(e.rel), e.pos)
			return
		default:
			c.named, c.offsets = c.base+int64(e.rel), c.offsets[offsetEntryBytes:]
		}
	}
	if c.named == b.LastOffset() {
		c.named = 0
	} else if c.named > 0 && c.named < b.LastOffset() {
		c.offsetFault = fmt.Errorf("offset %d is not the last of a batch at or after its position", c.named)
	}
}

func (c *indexCheck) compareTimes(b batch.Batch) {
	for c.timeFault == nil && len(c.times) > 0 {
		e := parseTimeIndexEntry(c.times)
		offset := c.base + int64(e.rel)
		if offset > b.LastOffset() {
			break
		}
		if offset < b.BaseOffset() || e.ts != b.MaxTimestamp() || e.ts < c.newest {
			c.timeFault = fmt.Errorf("%d is not the newest timestamp up to offset %d", e.ts, offset)
		}
		c.indexed, c.times = e.ts, c.times[timeEntryBytes:]
	}
	c.newest = max(c.newest, maxRecordTimestamp(b))
}

// finish runs after the last batch of a sealed segment.
func (c *indexCheck) finish() {
	leftOver := errors.New("an entry leads to no batch")
	if len(c.offsets) > 0 || c.named > 0 {
		c.offsetFault = cmp.Or(c.offsetFault, leftOver)
	}
	if len(c.times) > 0 {
		c.timeFault = cmp.Or(c.timeFault, leftOver)
	} else if c.indexed < c.newest { // Retention would delete the segment too early.
		c.timeFault = cmp.Or(c.timeFault, fmt.Errorf("it ends at the timestamp %d, the batches at %d", c.indexed, c.newest))
	}
}
