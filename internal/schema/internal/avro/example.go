package avro

import (
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// Example returns a value in the form that Encode reads, or "" if it would be too long.
func (s *Schema) Example() string {
	var e example
	e.value(s.root)
	return e.Text()
}

type example struct{ walk.Example[*node] }

// maxExampleFixed is the size of the largest fixed that an example fills.
const maxExampleFixed = 256

func (e *example) value(n *node) {
	switch {
	case n.logical.layout != "":
		e.Quote(time.Date(2026, time.January, 31, 14, 0, 0, 0, time.UTC).Format(n.logical.layout))
	case n.logical.isUUID:
		e.Quote("00000000-0000-0000-0000-000000000000")
	case n.logical.precision > 0, n.kind == kindInt, n.kind == kindLong, n.kind == kindFloat, n.kind == kindDouble:
		e.Write("0")
	case n.kind == kindBoolean:
		e.Write("false")
	case n.kind == kindString, n.kind == kindBytes, n.kind == kindFixed:
		e.Quote(strings.Repeat("0", min(n.size, maxExampleFixed)))
	case n.kind == kindEnum && len(n.symbols) > 0:
		e.Quote(n.symbols[0])
	case n.kind == kindArray:
		e.Write("[")
		if !e.IsInside(n.element) {
			e.value(n.element)
		}
		e.Write("]")
	case n.kind == kindMap:
		e.Write("{")
		if !e.IsInside(n.element) {
			e.Key("key")
			e.value(n.element)
		}
		e.Write("}")
	case n.kind == kindUnion:
		e.union(n)
	case n.kind == kindRecord:
		e.Enter(n, func() {
			e.Write("{")
			for _, f := range n.fields {
				e.Key(f.name)
				e.value(f.typ)
			}
			e.Write("}")
		})
	default:
		e.Write("null")
	}
}

// union prefers a branch that shows more than null does.
func (e *example) union(n *node) {
	switch i := slices.IndexFunc(n.branches, func(b *node) bool { return b.kind != kindNull && !e.IsInside(b) }); {
	case i < 0:
		e.Write("null")
	case n.tagged:
		e.Write("{")
		e.Key(n.branches[i].tag())
		e.value(n.branches[i])
		e.Write("}")
	default:
		e.value(n.branches[i])
	}
}
