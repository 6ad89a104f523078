package textfile

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"github.com/moldau-broker/moldau/internal/units"
)

// MaxBytes is the limit for a file of settings, secrets or certificates. Even the truststore of an operating system is much smaller.
const MaxBytes = 4 << 20

// A TooLargeError says that a file or a body is longer than its limit.
type TooLargeError struct {
	Name       string
	LimitBytes int
}

func (e *TooLargeError) Error() string {
	return fmt.Sprintf("%s is larger than %s, the limit for this kind of input; check that it is the right one",
		e.Name, units.FormatBytes(e.LimitBytes))
}

// ReadFile is [Read] with the limit [MaxBytes].
func ReadFile(path string) ([]byte, error) { return Read(path, MaxBytes) }

// Read returns the text of a file of at most limitBytes. The file may be a pipe or a device. Each line of the result
// ends in LF, also if it had CRLF or CR, so that no parser needs to know those.
// Beside the errors of package os, it returns a [*TooLargeError] or an [*EncodingError]. Each names the file.
func Read(path string, limitBytes int) ([]byte, error) {
	data, err := ReadBinary(path, limitBytes)
	if err != nil {
		return nil, err
	}
	return decodeFile(data, path)
}

// ReadAll is [Read] for standard input or the body of a request. The name is for messages.
func ReadAll(r io.Reader, name string, limitBytes int) ([]byte, error) {
	data, err := ReadAllBinary(r, name, limitBytes)
	if err != nil {
		return nil, err
	}
	return decodeFile(data, name)
}

func decodeFile(data []byte, name string) ([]byte, error) {
	text, err := Decode(data, name)
	if err != nil || bytes.IndexByte(text, '\r') < 0 {
		return text, err
	}
	return bytes.ReplaceAll(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), []byte("\r"), []byte("\n")), nil
}

// ReadBinary is [Read] without the decoding, for files such as key stores.
func ReadBinary(path string, limitBytes int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	var sizeBytes int64
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
		sizeBytes = info.Size()
	}
	return readLimited(f, path, sizeBytes, limitBytes)
}

// ReadAllBinary is [ReadAll] without the decoding.
func ReadAllBinary(r io.Reader, name string, limitBytes int) ([]byte, error) {
	return readLimited(r, name, 0, limitBytes)
}

// readLimited reads to the end. sizeBytes is the expected size, or 0.
func readLimited(r io.Reader, name string, sizeBytes int64, limitBytes int) ([]byte, error) {
	if sizeBytes <= int64(limitBytes) {
		data := bytes.NewBuffer(make([]byte, 0, sizeBytes+bytes.MinRead))
		if _, err := data.ReadFrom(io.LimitReader(r, int64(limitBytes)+1)); err != nil {
			return nil, err
		}
		if data.Len() <= limitBytes {
			return data.Bytes(), nil
		}
	}
	return nil, &TooLargeError{Name: name, LimitBytes: limitBytes}
}
