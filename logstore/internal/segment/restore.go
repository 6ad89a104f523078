package segment

import (
	"errors"
	"io"
	"io/fs"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
)

// MarkForRewrite records that the files are faulty in a way that writing them again from their batches will mend. It
// reports whether that is news.
func (s *Segment) MarkForRewrite() bool { return !s.checks.rewrite.Swap(true) }

// NeedsRewrite reports whether MarkForRewrite was called.
func (s *Segment) NeedsRewrite() bool { return s.checks.rewrite.Load() }

// isShort reports whether a file is missing or has fewer than size bytes.
func isShort(f *logfiles.File, size int64) (bool, error) {
	info, err := f.Stat()
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	return err == nil && info.Size() < size, err
}

// RestoreFiles makes the segment usable again after its files were cut or deleted behind its back, and returns the
// paths of these files. The lost bytes of the data file and of the transaction index become zeros, which every
// check notices. Only the goroutine that writes the log may call it.
func (s *Segment) RestoreFiles() (paths []string, err error) {
	restore := func(f *logfiles.File, exists bool, size int64, do func() error) {
		short := false
		if exists && err == nil {
			short, err = isShort(f, size)
		}
		if short {
			paths, err = append(paths, f.Path()), do()
		}
	}
	restore(s.data(), true, s.Size(), func() error { return s.data().Restore(s.Size()) })
	restore(s.txns.file, s.HasAbortedTxns(), s.txns.size.Load(), func() error { return s.txns.file.Restore(s.txns.size.Load()) })
	for _, x := range []*indexFile{&s.offsets, &s.times} {
		restore(x.file, x.exists, x.stored, func() error {
			x.file.Close()
			x.mu.Lock()
			x.exists = false
			x.mu.Unlock()
			return errors.Join(x.truncate(0), x.flush()) // Zeros would be the timestamp of an expired segment.
		})
	}
	return paths, err
}

// AppendHole appends a hole to a segment that a repair is writing. fill writes its h.SizeBytes bytes.
func (s *Segment) AppendHole(h Hole, fill func(io.Writer) error) error {
	f, err := s.data().Pin(false)
	if err != nil {
		return err
	}
	defer f.Unpin()
	h.Position = s.Size()
	if err := fill(io.NewOffsetWriter(f, h.Position)); err != nil {
		return err
	}
	s.size.Add(h.SizeBytes)
	s.setHoles(append(s.Holes(), h))
	return nil
}

// endHolesAt shortens the holes after a truncation to the given offset.
func (s *Segment) endHolesAt(offset int64) {
	s.checks.Lock()
	defer s.checks.Unlock()
	holes := slices.Clone(s.Holes())
	for i, h := range holes {
		if h.To > offset {
			holes[i].From, holes[i].To = min(h.From, offset), offset
		}
		if h.From >= offset {
			s.MarkForRewrite() // Only its bytes are left.
		}
	}
	s.setHoles(holes)
}
