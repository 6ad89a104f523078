package segment

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
)

// RepairSuffix is appended to the names of a segment that a repair is writing. It ends like the name of a deleted
// file, so that the next start of Moldau or of Apache Kafka removes it.
const RepairSuffix = ".repair" + DeletedSuffix

// MarkForRewrite records that the files are faulty in a way that writing them again from their batches will mend. It
// reports whether that is news.
func (s *Segment) MarkForRewrite() bool { return !s.checks.rewrite.Swap(true) }

// NeedsRewrite reports whether MarkForRewrite was called.
func (s *Segment) NeedsRewrite() bool { return s.checks.rewrite.Load() }

// isShort reports whether a file is missing or has fewer than size bytes.
func (f *PooledFile) isShort(size int64) (bool, error) {
	info, err := f.seg.pool.fs.Stat(f.path())
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	return err == nil && info.Size() < size, err
}

// RestoreFiles makes the segment usable again after its files were cut or deleted behind its back, and returns the
// paths of these files. The lost bytes of the data file and of the transaction index become zeros, which every
// check notices. Only the goroutine that writes the log may call it.
func (s *Segment) RestoreFiles() (paths []string, err error) {
	restore := func(f *PooledFile, exists bool, size int64, do func() error) {
		short := false
		if exists && err == nil {
			short, err = f.isShort(size)
		}
		if short {
			paths, err = append(paths, f.path()), do()
		}
	}
	restore(&s.data, true, s.Size(), func() error { return s.data.extend(s.Size()) })
	restore(&s.txns.file, s.HasAbortedTxns(), s.txns.size.Load(), func() error { return s.txns.file.extend(s.txns.size.Load()) })
	for _, x := range []*indexFile{&s.offsets, &s.times} {
		restore(&x.file, x.exists, x.stored, func() error {
			x.file.Close()
			x.mu.Lock()
			x.exists = false
			x.mu.Unlock()
			return errors.Join(x.truncate(0), x.flush()) // Zeros would be the timestamp of an expired segment.
		})
	}
	return paths, err
}

// extend creates the file if it is missing, and gives it the size.
func (f *PooledFile) extend(size int64) (err error) {
	_, missing := f.seg.pool.fs.Stat(f.path())
	old, closed := f.Pin(false)
	if closed == nil {
		defer old.Unpin()
	}
	file, err := f.seg.pool.fs.OpenFile(f.path(), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	defer f.Close()
	if missing != nil && closed == nil { // A deleted file keeps its bytes while it is open.
		if _, err := io.Copy(io.NewOffsetWriter(file, 0), io.NewSectionReader(old, 0, size)); err != nil {
			return err
		}
	}
	return errors.Join(file.Truncate(size), file.Sync())
}

// CopyHole writes the bytes of a hole to w. Bytes that cannot be read become zeros.
func (s *Segment) CopyHole(w io.Writer, h Hole) error {
	f, err := s.data.Pin(false)
	if err != nil {
		return err
	}
	defer f.Unpin()
	buf := make([]byte, min(h.SizeBytes, searchWindowBytes))
	for done := int64(0); done < h.SizeBytes; done += int64(len(buf)) {
		part := buf[:min(int64(len(buf)), h.SizeBytes-done)]
		n, _ := f.ReadAt(part, h.Position+done)
		clear(part[n:])
		if _, err := w.Write(part); err != nil {
			return err
		}
	}
	return nil
}

// AppendHole appends a hole to a segment that a repair is writing. fill writes its h.SizeBytes bytes.
func (s *Segment) AppendHole(h Hole, fill func(io.Writer) error) error {
	f, err := s.data.Pin(false)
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

// Replace gives the files of s, which a repair has written, the names of the files of old. Readers of old then find
// no file, unless they have it open.
func (s *Segment) Replace(old *Segment) error {
	old.SetFileNameSuffix(DeletedSuffix + DeletedSuffix)
	old.CloseFiles() // This also waits for a reader that is opening a file by its old name.
	if !s.HasAbortedTxns() {
		if err := s.pool.fs.Remove(s.dir.Join(FileName(s.base, TxnIndexSuffix))); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return s.RenameFilesToSuffix("")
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
