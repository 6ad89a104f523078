// Package columns turns the records of a topic into the rows of a table. It does no I/O.
//
// A [Converter] adds each record to a [Batch], which holds rows column by column, as Parquet does. The table's [Schema] defines
// the columns. It is the union of the registry schemas of all records that the table has seen. These rules hold:
//
//   - Each record becomes exactly one row. If its value cannot be decoded, the row has the reason and the undecoded value.
//   - If the columns cannot hold some data of the record, the row keeps the undecoded value too.
//   - The table's schema only grows. A column keeps its id and its name, and its type changes only as Iceberg allows. So every
//     old row fits every later schema ([Batch.Widen]).
//   - The fields of a registry schema go to the same columns in every later schema of the table.
//   - A row depends only on the record, its registry schema and the table's schema. So all brokers make the same row.
//
// Start reading at [Converter.Append]. union.go chooses the column for each field of a record, and plan.go writes the values into the columns.
package columns

import (
	"fmt"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/schema/typed"
)

// Mode says how the values of a topic's records become columns. It is the topic's setting moldau.table.
type Mode string

// The modes.
const (
	ModeSchema Mode = "schema" // A value has the id of a schema, whose fields are the columns.
	ModeRaw    Mode = "raw"    // The column value has the bytes.
	ModeText   Mode = "text"   // The column value has a string. A value that is not UTF-8 is an error.
)

// ParseMode returns the mode of that name.
func ParseMode(text string) (Mode, error) {
	if m := Mode(text); m == ModeSchema || m == ModeRaw || m == ModeText {
		return m, nil
	}
	return "", fmt.Errorf("%.40q is not schema, raw or text", text)
}

// Field is a column of a table, or a field nested in a column. All fields are optional, except for the keys of maps.
type Field struct {
	ID               int32 // Iceberg's field id.
	Name             string
	Kind             typed.Kind
	Precision, Scale int      // Of a Decimal.
	IsJSON           bool     // Of a String. Plain strings get another column, because a query could not tell them from JSON.
	Fields           []*Field // Those of a Struct; "element" of a List; "key" and "value" of a Map.
	Sources          []string // The keys and aliases of the fields of schemas whose values go here, the newest last.

	// The Parquet columns of this field are Schema.leaves[first:end].
	first, end int
	// definition is the Parquet definition level of a value that is not null. repetition is the number of lists and maps around the field.
	definition, repetition uint8
}

// TypeName returns the field's type in readable form, such as list<string>. For a primitive type it returns Iceberg's name.
func (f *Field) TypeName() string {
	if f.Kind == typed.Decimal {
		return fmt.Sprintf("decimal(%d, %d)", f.Precision, f.Scale)
	}
	if len(f.Fields) == 0 {
		return f.Kind.String()
	}
	var parts []string
	for _, part := range f.Fields {
		if f.Kind == typed.Struct {
			parts = append(parts, part.Name+": "+part.TypeName())
		} else {
			parts = append(parts, part.TypeName())
		}
	}
	return f.Kind.String() + "<" + strings.Join(parts, ", ") + ">"
}

// innermost follows list elements and map values down to the first field that is neither a list nor a map. That may be f itself.
func (f *Field) innermost() *Field {
	for f.Kind == typed.List || f.Kind == typed.Map {
		f = f.Fields[len(f.Fields)-1]
	}
	return f
}

// Leaf is a field of a primitive type, with no fields nested in it. Parquet calls it a column.
type Leaf struct {
	*Field

	Path                         []string // As in Parquet, with "list" and "key_value".
	MaxRepetition, MaxDefinition uint8
}

// Schema lists the columns of a table. It is immutable and safe for concurrent use. Only this package can build a valid Schema.
type Schema struct {
	ID     int32    // Iceberg's schema-id. It is 0 at first, and each wider schema has the next one.
	Fields []*Field // The last one is _kafka.

	leaves []Leaf
	lastID int32
}

// The Iceberg field ids of some fields of _kafka, the struct column with each record's metadata. They are the same in all tables.
const (
	PartitionID int32 = 2
	OffsetID    int32 = 3
	TimestampID int32 = 4
	ErrorID     int32 = 11
	RawID       int32 = 12
)

// The positions of the Parquet columns within the struct _kafka. These columns come last in every schema, and kafkaLeaves is their count.
const (
	partitionLeaf = iota
	offsetLeaf
	timestampLeaf
	keyLeaf
	headerKeyLeaf
	headerValueLeaf
	schemaIDLeaf
	errorLeaf
	rawLeaf
	kafkaLeaves
)

func newKafkaField() *Field {
	header := &Field{ID: 7, Name: "element", Kind: typed.Struct, Fields: []*Field{{ID: 8, Name: "key", Kind: typed.String}, {ID: 9, Name: "value", Kind: typed.Binary}}}
	return &Field{ID: 1, Name: "_kafka", Kind: typed.Struct, Fields: []*Field{
		{ID: PartitionID, Name: "partition", Kind: typed.Int},
		{ID: OffsetID, Name: "offset", Kind: typed.Long},
		{ID: TimestampID, Name: "timestamp", Kind: typed.TimestampTZ},
		{ID: 5, Name: "key", Kind: typed.Binary},
		{ID: 6, Name: "headers", Kind: typed.List, Fields: []*Field{header}},
		{ID: 10, Name: "schema_id", Kind: typed.String}, // It is a number or a guid.
		{ID: ErrorID, Name: "error", Kind: typed.String},
		{ID: RawID, Name: "raw", Kind: typed.Binary},
	}}
}

// NewSchema returns the first schema of a table.
func NewSchema(mode Mode) *Schema {
	s := newSchema(0, []*Field{newKafkaField()})
	if t := mode.valueType(); t != nil {
		s = newSchema(0, unite(s, t).Fields)
	}
	return s
}

// valueType returns the type that all record values have in this mode. It returns nil for ModeSchema, in which the registry gives the type.
func (m Mode) valueType() *typed.Type {
	switch m {
	case ModeRaw:
		return &typed.Type{Kind: typed.Binary}
	case ModeText:
		return &typed.Type{Kind: typed.String}
	}
	return nil
}

// newSchema takes ownership of the fields, and sets their Parquet column indexes and their definition and repetition levels.
func newSchema(id int32, fields []*Field) *Schema {
	s := &Schema{ID: id, Fields: fields}
	for _, f := range fields {
		s.place(f, nil, 1, 0)
	}
	return s
}

func (s *Schema) place(f *Field, path []string, definition, repetition uint8) {
	f.first, f.definition, f.repetition = len(s.leaves), definition, repetition
	s.lastID, path = max(s.lastID, f.ID), append(path, f.Name)
	switch f.Kind {
	case typed.Struct:
		for _, part := range f.Fields {
			s.place(part, path, definition+1, repetition)
		}
	case typed.List:
		s.place(f.Fields[0], append(path, "list"), definition+2, repetition+1)
	case typed.Map:
		s.place(f.Fields[0], append(path, "key_value"), definition+1, repetition+1)
		s.place(f.Fields[1], append(path, "key_value"), definition+2, repetition+1)
	default:
		s.leaves = append(s.leaves, Leaf{f, slices.Clone(path), repetition, definition})
	}
	f.end = len(s.leaves)
}

// LastColumnID returns the highest field id, which is Iceberg's last-column-id.
func (s *Schema) LastColumnID() int32 { return s.lastID }

// Leaves returns the primitive fields, which are the Parquet columns, in the order of the schema. The caller must not change them.
func (s *Schema) Leaves() []Leaf { return s.leaves }

func (s *Schema) valueFields() []*Field { return s.Fields[:len(s.Fields)-1] }
