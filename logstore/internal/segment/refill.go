package segment

import (
	"errors"
	"io"
	"iter"
	"slices"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// ErrMismatch means that the batches for a corrupt range are not those that were lost there.
var ErrMismatch = errors.New("the batches do not match the recorded checksum of the corrupt range")

// Collect writes the batches for a corrupt range to w. It returns ErrMismatch unless they are exactly the lost ones. Each element of
// batches has stored batches in ascending order, of which the last may be cut off. Batches that end before the corrupt range are skipped.
//
// Where batches has a gap, Collect takes the range's own batches that have a valid checksum. Alone they were not proven, but the
// sum of the whole range judges them.
func (s *Segment) Collect(h CorruptRange, w io.Writer, batches iter.Seq2[[]byte, error]) error {
	c := collector{s: s, w: w, at: h.start(), end: h.end()}
	if !h.Unreadable {
		if f, err := s.data().Pin(false); err == nil { // The file may be gone.
			defer f.Unpin()
			c.own = newReadAheadReader(f, h.Position, c.end.Position)
			defer c.own.close()
		}
	}
	for rest, err := range batches {
		if err != nil {
			return err
		}
		for len(rest) > 0 && !c.isDone() {
			b, after, err := batch.ParseStoredHeader(rest)
			if errors.Is(err, io.ErrUnexpectedEOF) {
				break
			}
			if err != nil || b.CheckCRC() != nil {
				return ErrMismatch
			}
			if b.NextOffset() > c.at.Offset {
				c.takeOwnBefore(b)
				c.take(rest[:len(rest)-len(after)], b.NextOffset())
			}
			rest = after
		}
		if c.isDone() {
			break
		}
	}
	if c.takeOwnBefore(nil); c.err == nil && !c.at.matches(c.end) {
		return ErrMismatch
	}
	return c.err
}

// collector is the state of Collect.
type collector struct {
	s       *Segment
	own     *readAheadReader // Nil if the range cannot be read.
	w       io.Writer
	at, end Mark
	err     error // Of w.
}

func (c *collector) isDone() bool { return c.err != nil || c.at.Position >= c.end.Position }

func (c *collector) take(stored []byte, nextOffset int64) {
	if !c.isDone() {
		c.at = c.at.after(stored, len(stored), nextOffset)
		_, c.err = c.w.Write(stored)
	}
}

// takeOwnBefore takes the file's valid batches from the present place on, as far as they come before next, which may be nil.
func (c *collector) takeOwnBefore(next batch.Batch) {
	for c.own != nil && !c.isDone() && (next == nil || c.at.Offset < next.BaseOffset()) {
		b, why, err := c.s.readValidBatch(c.own, c.at.Position, c.end.Position)
		// With the same checksum, it is that batch with a wrong offset.
		if why != nil || err != nil || next != nil && (b.NextOffset() > next.BaseOffset() || b.CRC() == next.CRC()) {
			return
		}
		nextOffset := b.NextOffset()
		stored, err := c.own.bytesAt(c.at.Position, int64(b.Size()))
		if err != nil {
			return
		}
		c.take(stored, nextOffset)
	}
}

// Refill durably writes the bytes that Collect has accepted to their place, and removes them from the
// corrupt ranges. Only the goroutine that writes the log may call it.
func (s *Segment) Refill(h CorruptRange, collected io.Reader) error {
	if paths, err := s.RestoreFiles(); err != nil { // The open file may be a deleted one.
		return err
	} else if len(paths) > 0 {
		s.MarkForRewrite()
	}
	f, err := s.data().Pin(false)
	if err != nil {
		return err
	}
	defer f.Unpin()
	if _, err := io.CopyN(io.NewOffsetWriter(f, h.Position), collected, h.SizeBytes); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	left, err := s.Reread(h) // Another program may have emptied the collected file.
	if err != nil {
		return err
	}
	if s.ReplaceCorruptRange(h, left); len(left) > 0 {
		return &CorruptBatchError{s.DataFilePath(), left[0].Position, left[0].Reason}
	}
	return nil
}

// WriteBack durably writes a range of the data file again, as the page cache has it. Only the goroutine that writes the log may call it.
func (s *Segment) WriteBack(h CorruptRange) error {
	f, err := s.data().Pin(false)
	if err != nil {
		return err
	}
	defer f.Unpin()
	if _, err := io.Copy(io.NewOffsetWriter(f, h.Position), io.NewSectionReader(f, h.Position, h.SizeBytes)); err != nil {
		return err
	}
	return f.Sync()
}

// Chunks returns the single chunks of a corrupt range.
func (s *Segment) Chunks(h CorruptRange) (chunks []CorruptRange) {
	from := h.start()
	for _, m := range append(s.marksAround(h.From, h.end().Position, s.summed()), h.end()) {
		if from.isBefore(m) && !h.end().isBefore(m) {
			chunk := newCorruptRange(from, m, h.Reason)
			chunk.Unreadable = h.Unreadable
			chunks, from = append(chunks, chunk), m
		}
	}
	return chunks
}

// ReplaceCorruptRange takes a part of a known corrupt range whose bytes have come back. The corrupt ranges in left, which may be none, lie within that part and ascend.
func (s *Segment) ReplaceCorruptRange(part CorruptRange, left []CorruptRange) {
	s.checks.Lock()
	defer s.checks.Unlock()
	i := slices.IndexFunc(s.CorruptRanges(), part.IsWithin)
	if i < 0 {
		return
	}
	h := s.CorruptRanges()[i]
	rest := func(from, to Mark) []CorruptRange {
		if from == to {
			return nil
		}
		r := newCorruptRange(from, to, h.Reason)
		r.Unreadable = h.Unreadable
		return []CorruptRange{r}
	}
	s.setCorruptRanges(slices.Replace(slices.Clone(s.CorruptRanges()), i, i+1, slices.Concat(rest(h.start(), part.start()), left, rest(part.end(), h.end()))...))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.version++
}
