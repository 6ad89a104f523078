package schema

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schemaid"
)

var errNotUTF8 = errors.New("not valid JSON: the text is not UTF-8")

// Decode appends a key or a value to dst as JSON without spaces, and the fields in the order of the schema.
// It returns dst and an error if the bytes cannot be read. A JSON payload is not checked against its schema.
//
// The JSON is meant for people and for filters by field. In Avro, dates, times and decimals are readable, and a
// union is its plain value; only if two branches look alike in JSON is it {"BRANCH": value}. Protobuf follows its
// standard JSON mapping, with the field names of the schema. [Schema.Encode] reads this form.
func (s *Schema) Decode(dst []byte, data schemaid.Data) ([]byte, error) {
	switch s.typ {
	case Avro:
		return s.avro.Decode(dst, data.Payload())
	case Protobuf:
		path, payload, err := data.ProtobufPayload()
		if err != nil {
			return dst, err
		}
		return s.protobuf.Decode(dst, path, payload)
	}
	return appendCompact(dst, data.Payload())
}

// MessageOf returns the full name of the Protobuf message that a key or a value holds. It is empty for the other
// languages, and if the schema has no such message.
func (s *Schema) MessageOf(data schemaid.Data) string {
	if s.typ != Protobuf {
		return ""
	}
	path, _, _ := data.ProtobufPayload() // After an error there is no path, and so no message.
	return s.protobuf.MessageName(path)
}

// Encode turns one JSON value into a payload. The error names the field that does not fit.
//
// message is the name of a Protobuf message, with or without its package, or empty for the first one. path is
// the encoded path to that message, and empty for the other languages. A key or a value is the id
// ([schemaid.ID.Append]), path and payload. With a header, the id and path go into the header.
func (s *Schema) Encode(text []byte, message string) (path, payload []byte, err error) {
	if !utf8.Valid(text) {
		return nil, nil, errNotUTF8
	}
	v, err := jsontree.Parse(string(text))
	if err != nil {
		return nil, nil, err
	}
	switch s.typ {
	case Avro:
		payload, err = s.avro.Encode(v, len(text))
	case Protobuf:
		var indexes []int
		if indexes, payload, err = s.protobuf.Encode(v, len(text), message); err == nil {
			path = schemaid.AppendPath(nil, indexes)
		}
	default:
		if err = s.json.Validate(v, len(text)); err == nil {
			payload, err = appendCompact(nil, text)
		}
	}
	return path, payload, err
}

// Example returns JSON with the fields of the schema, from which a person can begin to write a record. It is empty if
// it would be too long. message is as for Encode. The example may not meet the patterns and bounds of a JSON Schema.
func (s *Schema) Example(message string) string {
	switch s.typ {
	case Avro:
		return s.avro.Example()
	case Protobuf:
		return s.protobuf.Example(message)
	}
	return s.json.Example()
}

func appendCompact(dst, text []byte) ([]byte, error) {
	if !utf8.Valid(text) {
		return dst, errNotUTF8
	}
	out := bytes.NewBuffer(dst)
	if err := json.Compact(out, text); err != nil {
		return dst, fmt.Errorf("not valid JSON: %w", err)
	}
	return out.Bytes(), nil
}
