// Package checkpoint reads and writes the small files of a data directory: offset checkpoints, leader
// epochs, partition.metadata, meta.properties and the clean shutdown file. The files have the same
// formats as in Kafka.
//
// Each kind of file has Encode and Decode functions for its content, and Read and Write functions
// that access the disk. The Write functions replace the file durably. If a file is corrupt, the error
// is a *CorruptFileError. If a newer release wrote the file, the error is an *UnknownVersionError.
// Begin with offsets.go.
//
// Package logstore decides when the files are written and how to handle a corrupt file. Producer
// snapshots are in logstore/producer.
package checkpoint

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// CorruptFileError describes a corrupt file.
type CorruptFileError struct {
	Path   string // Empty if the data was not read from a file.
	Line   int    // 1-based; 0 if the error concerns no single line.
	Text   string // Content of the corrupt line.
	Reason string
}

func (e *CorruptFileError) Error() string {
	var b strings.Builder
	b.WriteString("damaged file")
	if e.Path != "" {
		b.WriteString(" " + e.Path)
	}
	if e.Line > 0 {
		fmt.Fprintf(&b, ", line %d %q", e.Line, truncateForErrorMessage(e.Text))
	}
	b.WriteString(": " + e.Reason)
	return b.String()
}

// truncateForErrorMessage truncates a long line for use in an error message.
func truncateForErrorMessage(text string) string {
	const maxBytes = 80
	if len(text) <= maxBytes {
		return text
	}
	return text[:maxBytes] + "..."
}

// UnknownVersionError means that a file has an unknown version.
type UnknownVersionError struct {
	Path    string // Empty if the data was not read from a file.
	Version int
	Max     int // Newest known version.
}

func (e *UnknownVersionError) Error() string {
	path := e.Path
	if path == "" {
		path = "file"
	}
	return fmt.Sprintf("%s has version %d, the newest known here is %d: it was written by a newer release, use that one", path, e.Version, e.Max)
}

// addPathToError adds the file's path to an error returned by a Decode function.
func addPathToError(path string, err error) error {
	if e, ok := errors.AsType[*CorruptFileError](err); ok {
		e.Path = path
	}
	if e, ok := errors.AsType[*UnknownVersionError](err); ok {
		e.Path = path
	}
	return err
}

// readAndDecodeFile decodes a file. If it does not exist, the error wraps fs.ErrNotExist.
func readAndDecodeFile[T any](fsys vfs.FS, path string, decode func([]byte) (T, error)) (T, error) {
	data, err := vfs.ReadFile(fsys, path)
	if err != nil {
		var none T
		return none, err
	}
	v, err := decode(data)
	return v, addPathToError(path, err)
}

// decodeFileIfExists reads and decodes a file. If the file is missing, it returns the zero value and no
// error.
func decodeFileIfExists[T any](fsys vfs.FS, path string, decode func([]byte) (T, error)) (T, error) {
	v, err := readAndDecodeFile(fsys, path, decode)
	if errors.Is(err, fs.ErrNotExist) {
		return v, nil
	}
	return v, err
}

// appendEntries returns the content of a checkpoint: version 0, the number of entries, and one
// line per entry.
func appendEntries[T any](b []byte, entries []T, line func([]byte, T) []byte) []byte {
	b = append(append(b, "0\n"...), strconv.Itoa(len(entries))...)
	b = append(b, '\n')
	for _, e := range entries {
		b = append(line(b, e), '\n')
	}
	return b
}

// decodeEntries decodes the format written by appendEntries. It calls parse with the fields of each
// entry. parse returns "" if the fields are valid, and otherwise the reason why they are invalid. As
// in Kafka, a file has no entries if it is empty or contains only the version.
func decodeEntries(data []byte, fields int, parse func([]string) (reason string)) error {
	const version = 0
	lines := splitLines(data)
	if len(lines) == 0 {
		return nil
	}
	v, err := strconv.ParseInt(lines[0], 10, 32)
	if err != nil || v < version {
		return &CorruptFileError{Line: 1, Text: lines[0], Reason: "the version is not a number from 0 on"}
	}
	if v != version {
		return &UnknownVersionError{Version: int(v), Max: version}
	}
	if len(lines) == 1 {
		return nil
	}
	count, err := strconv.ParseInt(lines[1], 10, 32)
	if err != nil || count < 0 {
		return &CorruptFileError{Line: 2, Text: lines[1], Reason: "the count of entries is not a number from 0 on"}
	}
	for i, line := range lines[2:] {
		f := strings.Fields(line)
		if len(f) != fields || strings.IndexAny(line, " \t") == 0 {
			return &CorruptFileError{Line: i + 3, Text: line, Reason: fmt.Sprintf("%d fields, want %d", len(f), fields)}
		}
		if reason := parse(f); reason != "" {
			return &CorruptFileError{Line: i + 3, Text: line, Reason: reason}
		}
	}
	if got := len(lines) - 2; int64(got) != count {
		return &CorruptFileError{Reason: fmt.Sprintf("%d entries, the second line says %d", got, count)}
	}
	return nil
}

// splitLines splits text at LF or CRLF. The last line does not need a line ending.
func splitLines(data []byte) []string {
	list := slices.Collect(strings.Lines(string(data)))
	for i, line := range list {
		list[i] = strings.TrimSuffix(strings.TrimSuffix(line, "\n"), "\r")
	}
	return list
}
