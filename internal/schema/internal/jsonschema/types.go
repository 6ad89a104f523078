// Package jsonschema parses, prints and compares JSON schemas as Confluent's registry does, and checks values
// against them. It reads the drafts 4 to 2020-12; without "$schema" it assumes draft 7.
//
// A $ref finds only the schema itself and its references. Nothing is ever fetched.
package jsonschema

import (
	"math/big"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
)

// Schema is a parsed schema with its references. It is immutable.
type Schema struct {
	tree      *jsontree.Value
	root      *node
	documents *documents
}

// Text returns the schema without spaces. normalize sorts the keys.
func (s *Schema) Text(normalize bool) string {
	return string(jsontree.Style{SortKeys: normalize, Fraction: jsontree.JavaDecimal}.Append(nil, s.tree))
}

// Meaning returns a text that is the same for all spellings of the schema.
func (s *Schema) Meaning() string { return valueKey(s.tree) }

// Title returns the title of the schema, or "".
func (s *Schema) Title() string {
	title, _ := s.tree.GetString("title")
	return title
}

type kind uint8

const (
	kindAny kind = iota
	kindNothing
	kindNull
	kindBoolean
	kindNumber
	kindString
	kindArray
	kindObject
	kindEnum // Also const.
	kindAllOf
	kindAnyOf
	kindOneOf
	kindNot
	kindIf
	kindRef
	kindUnknown // A $ref of a stored schema that leads nowhere.
)

var kindNames = [...]string{
	"any value", "no value", "null", "boolean", "number", "string", "array", "object", "enum", "allOf", "anyOf", "oneOf", "not", "if", "$ref", "$ref",
}

// node is a schema that demands one kind of thing. A schema that demands several, such as a type and an enum, is an
// allOf of them, and a list of types is an anyOf. Confluent's verdicts follow from this form.
type node struct {
	kind       kind
	hasDefault bool
	// untyped says that the schema has keywords of the kind but no "type", so values of other kinds pass.
	untyped   bool
	isInteger bool
	// parts are the subschemas of allOf, anyOf and oneOf; the one of not and $ref; or if, then and else.
	parts  []*node
	values map[string]bool // Of an enum, by their valueKey.
	source *jsontree.Value // The array of an enum, or the string of a $ref.
	*constraints
}

// constraints are the keywords of a number, a string, an array or an object. A nil subschema allows anything.
type constraints struct {
	// lower and upper bound a number, or else the length of a string or the number of items or properties.
	lower, upper bound
	multipleOf   *big.Rat
	pattern      *string
	format       string // Only the types of a table use it.

	prefixItems []*node
	items       *node // The items after the prefix.
	contains    *node
	matching    [2]bound // minContains and maxContains.
	uniqueItems bool

	properties        namedNodes
	patternProperties namedNodes
	additional        *node
	propertyNames     *node
	required          []string
	dependencies      namedNodes // A list of names is an object that requires them.
}

type bound struct {
	value     *big.Rat // nil if there is no bound.
	exclusive bool
	keyword   string
}

func (b bound) String() string {
	f, _ := b.value.Float64()
	return b.keyword + " " + strconv.FormatFloat(f, 'f', -1, 64)
}

// namedNodes is a map that keeps its order.
type namedNodes struct {
	names  []string
	byName map[string]*node
}

func (m *namedNodes) add(name string, n *node) {
	if m.byName == nil {
		m.byName = map[string]*node{}
	}
	if first := m.byName[name]; first != nil {
		n = &node{kind: kindAllOf, parts: []*node{first, n}}
	} else {
		m.names = append(m.names, name)
	}
	m.byName[name] = n
}

var anything = &node{}

// target follows references. The parser has shortened their chains to one step.
func (n *node) target() *node {
	switch {
	case n == nil:
		return anything
	case n.kind == kindRef:
		return n.parts[0]
	}
	return n
}

// String describes the schema for a message.
func (n *node) String() string {
	switch n = n.target(); {
	case n.isInteger:
		return "integer"
	case n.kind == kindUnknown:
		return "$ref " + n.source.String()
	case n.kind >= kindAllOf && n.kind <= kindOneOf:
		var names []string
		for _, part := range n.parts[:min(len(n.parts), 10)] {
			if part = part.target(); part.isInteger {
				names = append(names, "integer")
			} else {
				names = append(names, kindNames[part.kind])
			}
		}
		return kindNames[n.kind] + " [" + strings.Join(names, ", ") + "]"
	}
	return kindNames[n.kind]
}

// valueKey returns the same text for equal values, such as 1 and 1.0.
func valueKey(v *jsontree.Value) string {
	byValue := func(literal string) string { return jsontree.ByValue(jsontree.JavaDecimal(literal)) } // JavaDecimal has no -0.
	return string(jsontree.Style{SortKeys: true, Fraction: byValue}.Append(nil, v))
}
