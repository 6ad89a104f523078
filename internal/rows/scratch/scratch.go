// Package scratch adds checksums to the temporary files of tables and exports. Rows read from such a file may replace their only other
// copy. The files are never synced, so if the kernel fails to write one back, the only sign is that a later read returns wrong bytes.
package scratch

import (
	"errors"
	"hash/crc32"
	"io"
	"os"
)

// blockBytes is the size of the block that one checksum covers. ReadAt reads and verifies whole blocks.
const blockBytes = 16 << 10

// ErrChanged means that the disk has returned other bytes than were written.
var ErrChanged = errors.New("a temporary file does not have the bytes that were written; check its disk")

// Disk is the storage of a [File]: a temporary file that is empty at first.
type Disk interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
}

// CreateTemp returns a Disk in the system's temporary directory. The file's name begins with prefix.
func CreateTemp(prefix string) (Disk, error) {
	f, err := os.CreateTemp("", prefix)
	if err != nil {
		return nil, err
	}
	if os.Remove(f.Name()) == nil { // Then even kill -9 leaves no file. Windows refuses that.
		return f, nil
	}
	return removedOnClose{f}, nil
}

type removedOnClose struct{ *os.File }

func (f removedOnClose) Close() error { return errors.Join(f.File.Close(), os.Remove(f.Name())) }

// File appends to a [Disk], and keeps checksums in memory. Reads may run concurrently with each other, but not with a write.
type File struct {
	disk Disk
	size int64
	sums []uint32 // By block. The last block may be short.
}

// New returns an empty file.
func New(disk Disk) *File { return &File{disk: disk} }

// Write appends all of p, or nothing.
func (f *File) Write(p []byte) (int, error) {
	if _, err := f.disk.WriteAt(p, f.size); err != nil {
		return 0, err
	}
	for rest := p; len(rest) > 0; {
		used := int(f.size % blockBytes)
		if used == 0 {
			f.sums = append(f.sums, 0)
		}
		n, sum := min(len(rest), blockBytes-used), &f.sums[len(f.sums)-1]
		*sum, f.size, rest = crc32.Update(*sum, crc32.IEEETable, rest[:n]), f.size+int64(n), rest[n:]
	}
	return len(p), nil
}

// ReadAt implements io.ReaderAt. It returns [ErrChanged] instead of a wrong byte.
func (f *File) ReadAt(p []byte, offset int64) (n int, _ error) {
	buffer := make([]byte, blockBytes)
	for at := offset; n < len(p); at = offset + int64(n) {
		if at < 0 || at >= f.size {
			return n, io.EOF
		}
		start := at - at%blockBytes
		block := buffer[:min(blockBytes, f.size-start)]
		got, err := f.disk.ReadAt(block, start)
		if err != nil && !errors.Is(err, io.EOF) {
			return n, err
		}
		if got < len(block) || crc32.ChecksumIEEE(block) != f.sums[start/blockBytes] {
			return n, ErrChanged
		}
		n += copy(p[n:], block[at-start:])
	}
	return n, nil
}

// Close closes the Disk.
func (f *File) Close() error { return f.disk.Close() }
