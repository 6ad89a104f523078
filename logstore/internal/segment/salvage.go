package segment

import (
	"errors"
	"io"
	"syscall"
)

// pageBytes is the least that a bad sector takes from a reader.
const pageBytes = 4096

// ReadError means that Salvage could not read its source. Its other errors are those of the writer.
type ReadError struct{ Err error }

func (e *ReadError) Error() string { return e.Err.Error() }
func (e *ReadError) Unwrap() error { return e.Err }

// Salvage writes size bytes of the data file to w, for a caller that will delete the original. Bad pages, and bytes behind the end of
// the file, become zeros; isWhole is false then. A page is bad only if its read fails with EIO before and after a call of probe,
// which must fail while the whole disk is away.
func (s *Segment) Salvage(w io.Writer, position, size int64, probe func() error) (isWhole bool, _ error) {
	f, err := s.data().Pin(false)
	if err != nil {
		return false, &ReadError{err}
	}
	defer f.Unpin()
	isWhole = true
	buf := make([]byte, min(size, searchWindowBytes))
	for end := position + size; position < end; {
		part := buf[:min(int64(len(buf)), end-position)]
		n, err := f.ReadAt(part, position)
		if errors.Is(err, syscall.EIO) { // Go on where the read has ended, because each try at a bad sector can take seconds.
			good := n
			part = part[:min(len(part), good+pageBytes-int((position+int64(good))%pageBytes))]
			n, err = readPage(f, part[good:], position+int64(good), probe)
			n += good
		}
		if err := ignoreEOF(err); err != nil {
			return false, &ReadError{err}
		}
		clear(part[n:])
		if _, err := w.Write(part); err != nil {
			return false, err
		}
		position, isWhole = position+int64(len(part)), isWhole && n == len(part)
	}
	return isWhole, nil
}

// readPage returns no bytes and no error for a bad page.
func readPage(f io.ReaderAt, page []byte, position int64, probe func() error) (int, error) {
	for range 2 {
		if n, err := f.ReadAt(page, position); !errors.Is(err, syscall.EIO) {
			return n, err
		}
		if err := probe(); err != nil {
			return 0, err
		}
	}
	return 0, nil
}
