// Package schema parses, prints and compares Avro, Protobuf and JSON schemas as Confluent's Schema Registry
// does, and turns the records that they describe into JSON and back, or into typed values for a table.
//
// The package is pure: it reads no file and fetches no URL. Other schemas come in only through a [Resolver].
// Every function ends within bounded time and memory for any input, and returns an error at a limit.
//
// Begin with [Parse]. The packages below internal hold the three languages, and schemaid finds the id in a
// record. The tests hold the answers that were recorded from Confluent's registry 8.3.1.
package schema

import (
	"cmp"
	"fmt"

	"github.com/moldau-broker/moldau/internal/schema/internal/avro"
	"github.com/moldau-broker/moldau/internal/schema/internal/jsonschema"
	"github.com/moldau-broker/moldau/internal/schema/internal/protobuf"
)

// Type is a schema language, as the field schemaType names it. The empty Type means Avro.
type Type string

// The schema languages.
const (
	Avro     Type = "AVRO"
	Protobuf Type = "PROTOBUF"
	JSON     Type = "JSON"
)

// Reference names another schema that a schema uses.
type Reference struct {
	// Name is the full name of an Avro type, the path of a Protobuf import, or the URL of a JSON Schema's $ref.
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int    `json:"version"`
}

// Source is a schema as a client sends it, or as a registry stores it.
type Source struct {
	Type Type
	// Text is the schema. For Protobuf it may also be a FileDescriptorProto in Base64.
	Text       string
	References []Reference
}

// Resolver returns the schema that a reference names. It is called once for each pair of subject and version,
// also for the references of the schemas that it returns. So a caller that knows contexts returns references
// whose subjects are qualified. Its error is returned wrapped. It may be nil if there are no references.
type Resolver func(Reference) (Source, error)

// Schema is a parsed schema with everything that it refers to. It is immutable; any goroutine may use it.
type Schema struct {
	typ        Type
	text       string
	references digest // Of the references, and of the version for which each name stands. Zero without references.
	textBytes  int    // Of the schema and all that it refers to.

	// The field of the type is set.
	avro     *avro.Schema
	protobuf *protobuf.Schema
	json     *jsonschema.Schema
}

// Parse parses a new schema, and refuses what Confluent refuses, such as a default of the wrong type. The
// schemas that it refers to are read as by [ParseStored].
func Parse(src Source, resolve Resolver) (*Schema, error) { return parse(src, resolve, true) }

// ParseStored parses a schema that a registry has accepted before. It tolerates what older registries did.
func ParseStored(src Source, resolve Resolver) (*Schema, error) { return parse(src, resolve, false) }

func parse(src Source, resolve Resolver, strict bool) (*Schema, error) {
	s := &Schema{typ: cmp.Or(src.Type, Avro)}
	if s.typ != Avro && s.typ != Protobuf && s.typ != JSON {
		return nil, fmt.Errorf("the schema type %.40q is not AVRO, PROTOBUF or JSON", s.typ)
	}
	loaded, err := load(src, resolve)
	if err != nil {
		return nil, err
	}
	switch s.typ {
	case Avro:
		p := avro.NewParser()
		if err = loaded.each(func(text string, _ []string) error { return p.AddReference(text) }); err == nil {
			s.avro, err = p.Parse(src.Text, strict)
		}
	case Protobuf:
		p := protobuf.NewParser()
		if err = loaded.each(p.AddReference); err == nil {
			s.protobuf, err = p.Parse(src.Text, strict)
		}
	default:
		p := jsonschema.NewParser()
		if err = loaded.each(p.AddReference); err == nil {
			s.json, err = p.Parse(src.Text, strict)
		}
	}
	if err != nil {
		return nil, err
	}
	if len(src.References) > 0 {
		s.references = digestOf(fmt.Sprintf("%#v %#v", SortReferences(src.References), SortReferences(loaded.counted)))
	}
	s.text = s.print(false)
	referencedBytes := loaded.textBytes - len(src.Text)
	s.textBytes = referencedBytes + len(s.text)
	// Printing can make a text longer. What is stored must stay readable.
	if strict && referencedBytes+max(len(s.text), len(s.Normalized())) > maxTextBytes {
		return nil, errTooLarge
	}
	return s, nil
}

func (s *Schema) print(normalize bool) string {
	switch s.typ {
	case Avro:
		return s.avro.Text(normalize)
	case Protobuf:
		return s.protobuf.Text(normalize)
	}
	return s.json.Text(normalize)
}

// Type returns the language. It is never empty.
func (s *Schema) Type() Type { return s.typ }

// Text returns the text that a registry stores.
func (s *Schema) Text() string { return s.text }

// Normalized returns the text that a registry stores under normalize=true.
func (s *Schema) Normalized() string { return s.print(true) }

// Format returns the text for the parameter format of the API. "resolved" writes the references of an Avro
// schema inline. "serialized" writes a Protobuf schema as a FileDescriptorProto in Base64. Any other format, and
// a format of another language, gives [Schema.Text].
func (s *Schema) Format(format string) string {
	switch {
	case s.typ == Avro && format == "resolved":
		return s.avro.Resolved()
	case s.typ == Protobuf && format == "serialized":
		return s.protobuf.Serialized()
	}
	return s.text
}

// Size estimates the bytes of memory that the schema holds, for the bound of a cache. A list of zeros in
// JSON takes 45 bytes for each byte of its text.
func (s *Schema) Size() int { return 2000 + 48*s.textBytes }

// Messages returns the full names of the messages of a Protobuf schema, and nothing for the other languages.
func (s *Schema) Messages() []string {
	if s.typ != Protobuf {
		return nil
	}
	return s.protobuf.Messages()
}

// Name returns the full name of the Avro type, of the first Protobuf message, or the title of the JSON schema,
// as RecordNameStrategy uses it. It is empty if there is none.
func (s *Schema) Name() string {
	switch s.typ {
	case Avro:
		return s.avro.Name()
	case JSON:
		return s.json.Title()
	}
	if names := s.Messages(); len(names) > 0 {
		return names[0]
	}
	return ""
}
