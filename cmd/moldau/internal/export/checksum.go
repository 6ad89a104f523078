package export

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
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

// checkFiles verifies the checksums of the Parquet files that earlier runs of this export uploaded. The caller must have checked their sizes.
func (e *exporter) checkFiles(ctx context.Context) error {
	if len(e.state.Files) > 1 {
		e.Warn(fmt.Sprintf("reading the %d files that are there, to compare their checksums", len(e.state.Files)))
	}
	for _, f := range e.state.Files {
		if err := e.place.download(ctx, f, io.Discard); err != nil {
			return err
		}
	}
	return nil
}

// download copies an uploaded Parquet file to w. It fails if the checksum has changed.
func (p *place) download(ctx context.Context, f File, w io.Writer) error {
	const partBytes = 4 << 20 // Each part may be a request to a bucket.
	sum := crc32.NewIEEE()
	for at := int64(0); at < f.Bytes; at += partBytes {
		data, err := p.get(ctx, func() ([]byte, error) { return p.store.Get(ctx, f.Name, at, min(partBytes, f.Bytes-at)) })
		if err == nil {
			_, err = io.MultiWriter(sum, w).Write(data)
		}
		if err != nil {
			return fmt.Errorf("checking %s: %w", f.Name, err)
		}
	}
	if sum.Sum32() != f.CRC32 {
		return errChangedFile(f)
	}
	return nil
}

func errChangedFile(f File) error {
	return fmt.Errorf("the export's file %s is missing or has changed; put it back, or export to another place, and keep this one if the topic no longer has all its records", f.Name)
}
