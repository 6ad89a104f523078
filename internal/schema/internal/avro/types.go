// Package avro parses, prints and compares Avro schemas as Apache Avro's Java library 1.12 does, because
// Confluent's registry stores what that library prints. It also turns Avro's binary encoding into JSON and back.
package avro

import (
	"fmt"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
)

// Schema is a parsed schema. It is immutable.
type Schema struct {
	root *node
	// referenced has the top types of the referenced schemas. The stored text only names them.
	referenced []*node
}

// Name returns the full name of the top type, or "" if that type has no name.
func (s *Schema) Name() string { return s.root.name.String() }

type kind uint8

const (
	kindNull kind = iota
	kindBoolean
	kindInt
	kindLong
	kindFloat
	kindDouble
	kindBytes
	kindString
	kindArray
	kindMap
	kindUnion
	kindRecord
	kindEnum
	kindFixed
	kindUnresolved // A name whose definition has not been read yet. A parsed schema has none.
)

var kindNames = [...]string{
	"null", "boolean", "int", "long", "float", "double", "bytes", "string", "array", "map", "union", "record", "enum", "fixed", "name",
}

func (k kind) isPrimitive() bool { return k <= kindString }
func (k kind) isNamed() bool     { return k >= kindRecord }

// name is the name of a type. The parts stay apart, so that many types share the bytes of one namespace.
type name struct{ space, simple string }

func (n name) String() string {
	if n.space == "" {
		return n.simple
	}
	return n.space + "." + n.simple
}

// node is a type. Each use of a named type points to the same node, so the nodes may form cycles.
type node struct {
	kind    kind
	props   *jsontree.Value // The custom properties, as an object, or nil.
	logical logicalType

	name    name // Of a record, an enum or a fixed.
	doc     *jsontree.Value
	aliases []name

	isError     bool // The record was declared with "type":"error".
	fields      []*field
	symbols     []string
	index       map[string]int  // The position of each field or symbol, or of each branch by its tag.
	enumDefault *jsontree.Value // A string or nil.
	size        int             // Of a fixed.
	element     *node           // Of an array or a map.
	branches    []*node
	tagged      bool // JSON cannot tell the branches of this union apart, so a value names its branch.
}

type field struct {
	name         string
	typ          *node
	doc          *jsontree.Value
	defaultValue *jsontree.Value
	order        string // "descending", "ignore", or empty for ascending.
	aliases      []string
	props        *jsontree.Value
}

// tag returns the name of the type as a branch of a union.
func (n *node) tag() string {
	if n.kind.isNamed() {
		return n.name.String()
	}
	return kindNames[n.kind]
}

// String describes the type for a message.
func (n *node) String() string {
	switch {
	case n.kind.isNamed():
		return kindNames[n.kind] + " " + n.name.String()
	case n.kind == kindUnion:
		var tags []string
		for _, b := range n.branches[:min(len(n.branches), 20)] {
			tags = append(tags, b.tag())
		}
		return fmt.Sprintf("union %v", tags)
	}
	return kindNames[n.kind]
}
