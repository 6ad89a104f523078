package export

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/moldau-broker/moldau/internal/rows/scratch"
)

// checksumField begins the last JSON field of a stored [State], a CRC of all bytes before it. The CRC is needed because one
// wrong digit in a stored offset would make a resumed export lose or duplicate rows.
const checksumField = `,"crc32":`

func endOfState(before []byte) []byte {
	return fmt.Appendf(nil, "%s%d}\n", checksumField, crc32.ChecksumIEEE(before))
}

func encodeState(s *State) ([]byte, error) {
	text, err := json.Marshal(s)
	text = bytes.TrimSuffix(text, []byte("}"))
	return append(text, endOfState(text)...), err
}

func decodeState(text []byte) (s *State, ok bool) {
	if i := bytes.LastIndex(text, []byte(checksumField)); i < 0 || !bytes.Equal(text[i:], endOfState(text[:i])) {
		return nil, false
	}
	s = new(State)
	return s, json.Unmarshal(text, s) == nil && s.isValid()
}

// checksumOf returns the CRC of a file, and also writes the file's bytes to each of copies. It reads up to 4 MiB at a time,
// because each read may be a request to a bucket.
func checksumOf(file io.ReaderAt, size int64, copies ...io.Writer) (uint32, error) {
	sum := crc32.NewIEEE()
	_, err := io.CopyBuffer(io.MultiWriter(append(copies, sum)...), io.NewSectionReader(file, 0, size), make([]byte, min(max(size, 1), 4<<20)))
	return sum.Sum32(), err
}

// checkFiles verifies the checksums of the Parquet files that earlier runs of this export uploaded. The caller must have checked their sizes.
func (e *exporter) checkFiles(ctx context.Context) error {
	if len(e.state.Files) > 1 {
		e.Warn(fmt.Sprintf("reading the %d files that are there, to compare their checksums", len(e.state.Files)))
	}
	for _, f := range e.state.Files {
		if sum, err := checksumOf(e.place.file(ctx, f), f.Bytes); err != nil {
			return fmt.Errorf("checking %s: %w", f.Name, err)
		} else if sum != f.CRC32 {
			return errChangedFile(f)
		}
	}
	return nil
}

// download copies an uploaded Parquet file to a temporary file, which the caller must close. It fails if the checksum has changed.
func (e *exporter) download(ctx context.Context, f File) (*scratch.File, error) {
	file, err := newTempFile()
	if err != nil {
		return nil, err
	}
	if sum, err := checksumOf(e.place.file(ctx, f), f.Bytes, file); err != nil || sum != f.CRC32 {
		_ = file.Close() // Its bytes are no longer needed.
		return nil, cmp.Or(err, errChangedFile(f))
	}
	return file, nil
}

func errChangedFile(f File) error {
	return fmt.Errorf("the export's file %s is missing or has changed; put it back, or export to another place, and keep this one if the topic no longer has all its records", f.Name)
}
