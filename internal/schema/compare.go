package schema

import (
	"fmt"

	"github.com/moldau-broker/moldau/internal/schema/internal/avro"
	"github.com/moldau-broker/moldau/internal/schema/internal/jsonschema"
	"github.com/moldau-broker/moldau/internal/schema/internal/protobuf"
	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// Direction says which of two schemas must read the data of the other.
type Direction int

// The directions of a comparison. The level FULL needs both.
const (
	Backward Direction = iota // The new schema reads data that the old one wrote.
	Forward                   // The old schema reads data that the new one writes.
)

// CompareOptions chooses the rules of [Compare].
type CompareOptions struct {
	Direction Direction
	// Lenient is compatibilityPolicy=LENIENT: a JSON schema may add a property to an open object.
	Lenient bool
}

// Problem is a reason why two schemas are not compatible.
type Problem struct {
	Kind    string // A constant for programs, such as READER_FIELD_MISSING_DEFAULT_VALUE.
	Path    string // Such as Order.items[].price. It is empty for the schema as a whole.
	Message string // A sentence that speaks of "the old schema" and "the new schema".
}

// String returns the path and the message.
func (p Problem) String() string {
	if p.Path == "" {
		return p.Message
	}
	return p.Path + ": " + p.Message
}

// Compare returns the reasons why the schema newer may not follow older, at most 100, or none if it may.
// Schemas of different types are not compatible. So are schemas whose comparison would take too long.
func Compare(older, newer *Schema, opts CompareOptions) []Problem {
	if older.typ != newer.typ {
		return []Problem{{Kind: "SCHEMA_TYPE_CHANGED", Message: fmt.Sprintf("the old schema is %s, and the new schema is %s", older.typ, newer.typ)}}
	}
	reader, writer, readerName, writerName := newer, older, "the new schema", "the old schema"
	if opts.Direction == Forward {
		reader, writer, readerName, writerName = writer, reader, writerName, readerName
	}
	var found walk.Findings
	switch newer.typ {
	case Avro:
		found = avro.Compare(reader.avro, writer.avro)
	case Protobuf:
		found = protobuf.Compare(reader.protobuf, writer.protobuf)
	default:
		found = jsonschema.Compare(reader.json, writer.json, opts.Lenient)
	}
	var problems []Problem
	found.Report(readerName, writerName, func(kind, path, message string) { problems = append(problems, Problem{kind, path, message}) })
	return problems
}
