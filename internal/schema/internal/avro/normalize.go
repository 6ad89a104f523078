package avro

import (
	"strconv"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
)

// Meaning returns a text that is the same for all spellings of a schema, with its references inline. asConfluent
// leaves out what [Schema.ConfluentText] leaves out.
func (s *Schema) Meaning(asConfluent bool) string {
	p := newPrinter(nil, true)
	p.isMeaning, p.dropsDefaults = true, asConfluent
	p.style.Fraction = func(literal string) string { return jsontree.ByValue(jsontree.JavaDouble(literal)) }
	p.print(s.root)
	return string(p.out)
}

// ConfluentText is like [Schema.Text]. But if Confluent's registry normalizes, it drops a number or a string that
// is the default of a union and does not fit its first branch.
func (s *Schema) ConfluentText(normalize bool) string {
	p := newPrinter(s.referenced, normalize)
	p.dropsDefaults = normalize
	p.print(s.root)
	return string(p.out)
}

// defaultOf returns the default of a field as the printer writes it, or nil.
func (p *printer) defaultOf(f *field) *jsontree.Value {
	v, first := f.defaultValue, f.typ
	if first.kind == kindUnion && len(first.branches) > 0 {
		first = first.branches[0]
	}
	isNumber := first.kind >= kindInt && first.kind <= kindDouble
	isText := first.kind == kindBytes || first.kind == kindString || first.kind == kindEnum || first.kind == kindFixed
	switch {
	case v == nil || !p.style.SortKeys:
		return v
	case p.dropsDefaults && first != f.typ && (v.Is(jsontree.Number) && !isNumber || v.Is(jsontree.String) && !isText):
		return nil
	}
	return p.typedDefault(f.typ, v)
}

// typedDefault returns a copy of a default in which each float and double has a point.
func (p *printer) typedDefault(n *node, v *jsontree.Value) *jsontree.Value {
	if n.kind == kindUnion && len(n.branches) > 0 {
		n = n.branches[0]
	}
	switch {
	case v.Is(jsontree.Number) && (n.kind == kindFloat || n.kind == kindDouble):
		bits := 64
		if p.isMeaning {
			bits = n.kind.bits()
		}
		if x, ok := v.Float(bits); ok && v.Text != "-0" {
			return jsontree.New(jsontree.Number, strconv.FormatFloat(x, 'e', -1, bits))
		}
	case v.Is(jsontree.Array) && n.kind == kindArray:
		list := jsontree.New(jsontree.Array, "")
		for _, item := range v.Items {
			list.Items = append(list.Items, p.typedDefault(n.element, item))
		}
		return list
	case v.Is(jsontree.Object) && (n.kind == kindMap || n.kind == kindRecord):
		object := jsontree.New(jsontree.Object, "")
		for i, key := range v.Keys {
			item := v.Items[i]
			if n.kind == kindMap {
				item = p.typedDefault(n.element, item)
			} else if at, ok := n.index[key]; ok {
				item = p.typedDefault(n.fields[at].typ, item)
			}
			object.Set(key, item)
		}
		return object
	}
	return v
}
