package segment

import (
	"errors"
	"io/fs"
)

// RenameFilesToSuffix renames the segment's files so that they end with the given extra suffix, such as ".swap".
// The new suffix replaces any previous extra suffix. Rename starts with the data file, and ignores
// missing files.
func (s *Segment) RenameFilesToSuffix(suffix string) error {
	old := *s.suffix.Load()
	for _, kind := range []string{LogSuffix, IndexSuffix, TimeIndexSuffix, TxnIndexSuffix} {
		name := s.dir.Join(FileName(s.base, kind))
		if err := s.pool.fs.Rename(name+old, name+suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	s.SetFileNameSuffix(suffix)
	return nil
}

// PinAllFiles opens the segment's existing files and keeps them open until the caller calls release.
// This lets reads continue while the files are renamed.
func (s *Segment) PinAllFiles() (release func(), err error) {
	var held []*FileHandle
	release = func() {
		for _, h := range held {
			h.Unpin()
		}
	}
	for _, f := range s.dataAndIndexFiles() {
		h, err := f.Pin(false)
		switch {
		case err == nil:
			held = append(held, h)
		case !errors.Is(err, fs.ErrNotExist):
			release()
			return nil, err
		}
	}
	return release, nil
}

// IndexSizes returns the sizes of the offset index and the time index.
func (s *Segment) IndexSizes() (offsets, times int64) {
	return s.offsets.entryCount() * offsetEntryBytes, s.times.entryCount() * timeEntryBytes
}
