// Package typed describes the values of all three schema languages in one way, which is close to the types of a
// table. A [Type] is the shape of a schema, and [Values] holds one record in that shape. Unlike JSON, they keep
// the types of numbers, times and bytes.
//
// Package schema makes both; package columns turns them into the columns of a table.
package typed

import "fmt"

// Kind is a type without its parts. The kinds are those of Apache Iceberg, without time and uuid. One
// column of either makes Spark refuse a whole Parquet file, so they are strings.
type Kind uint8

// The kinds. The comments say how [Values] holds each one.
const (
	Boolean     Kind = iota // Number: 0 or 1.
	Int                     // Number, of 32 bits.
	Long                    // Number.
	Float                   // Number: the bits of a float64 that a float32 can hold.
	Double                  // Number: the bits of a float64.
	Decimal                 // 16 bytes: the digits as an integer in two's complement, big-endian.
	Date                    // Number: days since 1970, in the years 1 to 9999.
	Timestamp               // Number: microseconds since 1970 on a clock without a zone, in the years 1 to 9999.
	TimestampTZ             // Number: the same in UTC.
	String                  // Bytes, which are valid UTF-8.
	Binary                  // Bytes.
	Struct                  // A value for each field follows.
	List                    // Number elements follow.
	Map                     // Number pairs of a key and a value follow. The keys differ, and none is null.
)

// String returns the name that Iceberg has for the kind.
func (k Kind) String() string {
	return [...]string{
		"boolean", "int", "long", "float", "double", "decimal", "date", "timestamp", "timestamptz", "string", "binary",
		"struct", "list", "map",
	}[k]
}

const (
	// MaxPrecision is the most digits of a Decimal.
	MaxPrecision = 38
	// MaxDepth is the most structs, lists and maps around a value. What lies deeper is JSON.
	MaxDepth = 16
	// MaxColumns is the most types without parts in one Type, and the most columns of a table.
	MaxColumns = 2000
)

// ErrTooWide says that a schema has no Type, because that would be too large.
var ErrTooWide = fmt.Errorf("the schema needs more than %d columns, or is too complex", MaxColumns)

// Type is a tree without cycles. Each value may be null. It is immutable.
type Type struct {
	Kind             Kind
	Precision, Scale int     // Of a Decimal.
	Fields           []Field // At least one of a Struct; the element of a List; the key and the value of a Map.
	IsJSON           bool    // The String holds JSON, because a table has no type for the value.
	IsUnion          bool    // The Struct has a field for each branch of a union. Only one of them is set.
}

// Field is a part of a Type. The parts of a list and of a map have only a Type.
type Field struct {
	Name string
	Type *Type
	// Key tells the field from the others of its struct, also in other versions of the schema. In Protobuf it is
	// the message's full name, # and the field's number. Else it is a name.
	Key string
	// Aliases are keys that the field may have in other versions.
	Aliases []string
	// Scope is the beginning of the keys of all fields of a Protobuf message, or empty. Inside of one scope, two
	// fields with the same Name and different keys are different fields.
	Scope string
}

// Size returns an estimate of the type's memory, in bytes. A short schema can have a large type. It is 0 for nil.
func (t *Type) Size() (bytes int) {
	if t == nil {
		return 0
	}
	for _, f := range t.Fields {
		bytes += 100 + len(f.Key) + f.Type.Size()
	}
	return 64 + bytes
}

// JSON returns the type of a string with JSON.
func JSON() *Type { return &Type{Kind: String, IsJSON: true} }

// ListOf returns the type of a list.
func ListOf(element *Type) *Type { return &Type{Kind: List, Fields: []Field{{Type: element}}} }

// MapOf returns the type of a map.
func MapOf(key Kind, value *Type) *Type {
	return &Type{Kind: Map, Fields: []Field{{Type: &Type{Kind: key}}, {Type: value}}}
}
