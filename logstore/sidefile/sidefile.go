// Package sidefile is the format of the small files that Moldau keeps beside those of Kafka.
//
// A start draws conclusions about records from these files, so a changed byte must never pass for a statement. The first line
// has a CRC-32C of the file's name and of the content that follows:
//
//	crc32c 5e0c1a7f
//
// A file with another first line counts as missing. The owner of each file says what its absence means, and replaces the file
// as a whole. docs/internals/format/checkpoints.md describes the contents.
package sidefile

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// ErrCorrupt means that a file does not match its checksum. It wraps fs.ErrNotExist, so that a caller cannot forget the case.
var ErrCorrupt error = corruptError{}

type corruptError struct{}

func (corruptError) Error() string { return "the file does not match its checksum" }
func (corruptError) Unwrap() error { return fs.ErrNotExist }

// Read returns the content of a file. If the file is corrupt, the error wraps ErrCorrupt.
func Read(fsys vfs.FS, path string) ([]byte, error) {
	file, err := vfs.ReadFile(fsys, path)
	if err != nil {
		return nil, err
	}
	_, content, _ := bytes.Cut(file, []byte("\n"))
	if !bytes.HasPrefix(file, firstLine(path, content)) {
		return nil, fmt.Errorf("%s: %w", path, ErrCorrupt)
	}
	return content, nil
}

// Write durably replaces a file. After a crash, the file has the old or the new content.
func Write(fsys vfs.FS, path string, content []byte) error {
	return vfs.WriteFileAtomic(fsys, path, append(firstLine(path, content), content...))
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// firstLine leaves the directory out, because directories are renamed and copied.
func firstLine(path string, content []byte) []byte {
	sum := crc32.Checksum([]byte(filepath.Base(path)+"\n"), castagnoli)
	return fmt.Appendf(nil, "crc32c %08x\n", crc32.Update(sum, castagnoli, content))
}
