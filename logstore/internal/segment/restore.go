package segment

import (
	"errors"
	"io/fs"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
)

// MarkForRewrite records that the files are faulty in a way that building them again from the batches will mend. It
// reports whether that is news.
func (s *Segment) MarkForRewrite() bool { return !s.checks.rewrite.Swap(true) }

// NeedsRewrite reports whether MarkForRewrite was called, or the indexes lack the batches of corrupt ranges that are refilled. Reindex ends that.
func (s *Segment) NeedsRewrite() bool {
	return s.checks.rewrite.Load() || s.checks.lacksEntries.Load() && len(s.CorruptRanges()) == 0
}

// RestoreSums writes the sums file again, from the batches of a segment that needs no adoption. It
// returns the corrupt ranges that were not known. Only the goroutine that writes the log may call it.
func (s *Segment) RestoreSums() ([]CorruptRange, error) {
	version, end := s.Version(), s.summed()
	f, err := s.data().Pin(false)
	if err != nil {
		return nil, err
	}
	defer f.Unpin()
	c := s.newScanner(f, s.origin(), end.Position)
	defer c.close()
	c.known = s.CorruptRanges()
	if _, err := c.compare(s.marksAround(s.BaseOffset(), end.Position, end)[1:]); err != nil {
		return nil, err
	}
	return s.RecordCorruptRanges(c.corruptRanges, version), s.replaceSums(c.marks)
}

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
	s.sums.turn.Lock()
	defer s.sums.turn.Unlock()
	for _, x := range []*indexFile{&s.offsets, &s.times, &s.sums.indexFile} {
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
