package jsonschema

import (
	"slices"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// Example returns a value with the schema's properties and types, or "" if it would be too long. It does not try to
// meet patterns and bounds, and it follows only one part of an allOf.
func (s *Schema) Example() string {
	var e example
	e.value(s.root)
	return e.Text()
}

type example struct{ walk.Example[*node] }

func (e *example) value(n *node) {
	e.Enter(n, func() {
		switch n.kind { //nolint:exhaustive // The others have no obvious value.
		case kindBoolean:
			e.Write("false")
		case kindNumber:
			e.Write("0")
		case kindString:
			e.Quote("")
		case kindArray:
			e.Write("[")
			if n.items != nil {
				e.value(n.items)
			}
			e.Write("]")
		case kindObject:
			e.Write("{")
			for _, name := range n.properties.names {
				e.Key(name)
				e.value(n.properties.byName[name])
			}
			e.Write("}")
		default:
			e.choice(n)
		}
	})
}

func (e *example) choice(n *node) {
	part := slices.IndexFunc(n.parts, func(p *node) bool { return p != nil && p.kind == kindEnum })
	if part < 0 {
		part = slices.IndexFunc(n.parts, func(p *node) bool { return p != nil && p.kind != kindNull && p.kind != kindAny })
	}
	switch {
	case n.kind == kindEnum && n.source != nil && len(n.source.Items) > 0:
		e.Write(string(jsontree.Style{}.Append(nil, n.source.Items[0])))
	case part >= 0 && n.kind != kindNot && n.kind != kindIf:
		e.value(n.parts[part])
	default:
		e.Write("null")
	}
}
