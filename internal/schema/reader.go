package schema

import (
	"bytes"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsonschema"
	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schema/internal/protobuf"
	"github.com/moldau-broker/moldau/internal/schema/typed"
	"github.com/moldau-broker/moldau/internal/schemaid"
)

// Reader turns the keys or values of one schema into typed values. It works within the same budgets as
// [Schema.Decode]. One goroutine at a time may use it.
type Reader struct {
	schema    *Schema
	protobuf  *protobuf.Reader
	typ       *typed.Type // Of Avro and JSON Schema.
	err       error       // Why there is no typ.
	typeBytes int
}

// NewReader returns a reader.
func (s *Schema) NewReader() *Reader {
	r := &Reader{schema: s}
	switch s.typ {
	case Avro:
		r.typ, r.err = s.avro.Type()
	case Protobuf:
		r.protobuf = s.protobuf.NewReader()
	default:
		r.typ, r.err = s.json.Type()
	}
	r.typeBytes = r.typ.Size()
	return r
}

// Size returns an estimate of the reader's memory without its schema, in bytes. It grows with each Protobuf message
// that the reader meets.
func (r *Reader) Size() int {
	if r.protobuf != nil {
		return r.protobuf.Size()
	}
	return r.typeBytes
}

// Read replaces the content of v with a key or a value, and returns its type. Records of one type mostly get the
// same pointer, so it can be the key of a cache. A Protobuf schema has a type for each message. After an error, v
// has no meaning. Of a JSON payload, only the kinds of values are checked against the schema.
func (r *Reader) Read(v *typed.Values, data schemaid.Data) (*typed.Type, error) {
	switch v.Reset(); {
	case r.err != nil:
		return nil, r.err
	case r.schema.typ == Avro:
		return r.typ, r.schema.avro.Read(v, r.typ, data.Payload())
	case r.schema.typ == Protobuf:
		path, payload, err := data.ProtobufPayload()
		if err != nil {
			return nil, err
		}
		return r.protobuf.Read(v, path, payload)
	}
	text := data.Payload()
	if !utf8.Valid(text) {
		return nil, errNotUTF8
	}
	tree, err := jsontree.Parse(string(text))
	if err != nil {
		return nil, err
	}
	if hasLoneSurrogate(text) {
		v.NoteLoss(0, typed.InvalidText)
	}
	return r.typ, jsonschema.Read(v, r.typ, tree, len(text))
}

// hasLoneSurrogate reports whether valid JSON has an escape such as \ud800, which UTF-8 cannot hold.
func hasLoneSurrogate(text []byte) bool {
	const escapeBytes = len(`\u0000`)
	escaped := func(b []byte) rune {
		if !bytes.HasPrefix(b, []byte(`\u`)) {
			return 0
		}
		n, _ := strconv.ParseUint(string(b[2:escapeBytes]), 16, 16) // These are four digits.
		return rune(n)
	}
	for i := bytes.IndexByte(text, '\\'); i >= 0; i = bytes.IndexByte(text, '\\') {
		switch r := escaped(text[i:]); {
		case !utf16.IsSurrogate(r):
			text = text[i+2:]
		case utf16.DecodeRune(r, escaped(text[i+escapeBytes:])) == utf8.RuneError:
			return true
		default:
			text = text[i+2*escapeBytes:]
		}
	}
	return false
}
