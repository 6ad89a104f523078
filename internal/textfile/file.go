package textfile

import (
	"fmt"
	"io"
	"os"

	"github.com/moldau-broker/moldau/internal/units"
)

// A TooLargeError says that a file or a body is longer than its limit.
type TooLargeError struct {
	Name       string
	LimitBytes int
}

func (e *TooLargeError) Error() string {
	return fmt.Sprintf("%s is larger than %s, the limit for this kind of input; check that it is the right one, or split it",
		e.Name, units.FormatBytes(e.LimitBytes))
}

// Read returns the text of a file of at most limitBytes. The file may be a pipe or a device.
// Beside the errors of package os, it returns a [*TooLargeError] or an [*EncodingError]. Each names the file.
func Read(path string, limitBytes int) ([]byte, error) {
	data, err := ReadBinary(path, limitBytes)
	if err != nil {
		return nil, err
	}
	return Decode(data, path)
}

// ReadAll is [Read] for standard input or the body of a request. The name is for messages.
func ReadAll(r io.Reader, name string, limitBytes int) ([]byte, error) {
	data, err := readLimited(r, name, limitBytes)
	if err != nil {
		return nil, err
	}
	return Decode(data, name)
}

// ReadBinary is [Read] without the decoding, for files such as key stores.
func ReadBinary(path string, limitBytes int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return readLimited(f, path, limitBytes)
}

func readLimited(r io.Reader, name string, limitBytes int) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, int64(limitBytes)+1))
	if err != nil {
		return nil, err
	}
	if len(data) > limitBytes {
		return nil, &TooLargeError{Name: name, LimitBytes: limitBytes}
	}
	return data, nil
}
