package records

import (
	"context"
	"fmt"

	"github.com/moldau-broker/moldau/internal/client/serde"
)

const (
	// decodeCostFactor is the work of decoding, for each byte of JSON, in units of Query.BudgetBytes.
	decodeCostFactor = 8
	// maxDecodedBytes ends a step, because a few bytes of a record can become much JSON.
	maxDecodedBytes = 16 << 20
)

var errTooLargeToDecode = fmt.Errorf("it is larger than %d MiB; download it, or export the topic", MaxSearchBytes>>20)

// Decoded is the result of decoding a key or a value.
type Decoded struct {
	serde.Decoded // Its JSON may be only the beginning.

	Size int // Of the whole JSON.
	Err  error
}

// IsDecoded reports whether the field was decoded without an error.
func (f KeyOrValue) IsDecoded() bool { return f.Decoded != nil && f.Decoded.Err == nil }

// Shown returns the JSON of a decoded field, and any other field as it is.
func (f KeyOrValue) Shown() KeyOrValue {
	if f.IsDecoded() {
		return KeyOrValue{Bytes: f.Decoded.JSON, Size: f.Decoded.Size}
	}
	return f
}

// Field returns the key or the value.
func (r *Record) Field(part serde.Part) *KeyOrValue {
	if part == serde.Key {
		return &r.Key
	}
	return &r.Value
}

func (r *Record) decodedSize() (size int) {
	for _, d := range []*Decoded{r.Key.Decoded, r.Value.Decoded} {
		if d != nil {
			size += d.Size
		}
	}
	return size
}

// decoderInput returns what the decoder needs, and whether the query wants this part of the record decoded.
func (s *Scanner) decoderInput(r *Record, part serde.Part) (in serde.Input, applies bool) {
	if s.query.Decoder == nil || !s.query.Filter.Format(part).decodes() {
		return in, false
	}
	in = serde.Input{Part: part, Bytes: r.Field(part).Bytes, Key: r.Key.Bytes}
	for i := range r.Headers {
		if h := &r.Headers[i]; string(h.Key.Bytes) == part.IDHeader() {
			in.IDHeader = h.Value.Bytes
		}
	}
	return in, s.query.Decoder.Applies(in)
}

// decode sets the field Decoded of a key or a value. The result is valid until the next call for this part.
func (s *Scanner) decode(ctx context.Context, r *Record, part serde.Part) {
	in, applies := s.decoderInput(r, part)
	if !applies {
		return
	}
	f, d := r.Field(part), &s.decoded[part]
	if f.Decoded = d; f.IsTruncated() {
		*d = Decoded{Err: errTooLargeToDecode}
		return
	}
	d.Decoded, d.Err = s.query.Decoder.Decode(ctx, d.JSON[:0], in)
	d.Size = len(d.JSON)
	s.spentBytes += decodeCostFactor * int64(d.Size)
}

// finishMatch decodes and truncates a record that goes on a page.
func (s *Scanner) finishMatch(ctx context.Context, r Record) Record {
	s.decode(ctx, &r, serde.Key)
	s.decode(ctx, &r, serde.Value)
	for _, f := range []*KeyOrValue{&r.Key, &r.Value} {
		if f.Decoded != nil {
			*f = f.Truncate(s.query.KeepBytes)
		}
	}
	return r
}
