package avro

import (
	"bytes"
	"slices"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
)

func (f *field) hasFloatInString() bool {
	return (f.typ.kind == kindFloat || f.typ.kind == kindDouble) && f.defaultValue.Is(jsontree.String)
}

func (p *Parser) hasValidDefault(f *field) bool {
	if f.hasFloatInString() {
		_, ok := f.defaultValue.Float(64) // Such as "NaN".
		return ok && p.budget.Spend(1)
	}
	return p.isValidDefault(f.typ, f.defaultValue)
}

// isValidDefault is as tolerant as Java: any string fits an enum or a fixed, and any branch fits a union.
func (p *Parser) isValidDefault(n *node, v *jsontree.Value) bool {
	if v == nil || !p.budget.Enter() {
		return false
	}
	defer p.budget.Leave()
	switch n.kind {
	case kindNull:
		return v.Is(jsontree.Null)
	case kindBoolean:
		return v.Is(jsontree.Bool)
	case kindInt, kindLong:
		_, ok := integer(v, n.kind.bits())
		return ok
	case kindFloat, kindDouble:
		return v.Is(jsontree.Number)
	case kindArray, kindMap:
		return n.jsonKinds().has(v.Kind()) &&
			!slices.ContainsFunc(v.Items, func(item *jsontree.Value) bool { return !p.isValidDefault(n.element, item) })
	case kindUnion:
		return slices.ContainsFunc(n.branches, func(b *node) bool { return p.isValidDefault(b, v) })
	case kindRecord:
		return v.Is(jsontree.Object) && !slices.ContainsFunc(n.fields, func(f *field) bool {
			if given := v.Get(f.name); given != nil {
				return !p.isValidDefault(f.typ, given)
			}
			return !p.hasValidDefault(f)
		})
	}
	return v.Is(jsontree.String)
}

func (k kind) bits() int {
	if k == kindInt || k == kindFloat {
		return 32
	}
	return 64
}

// sameDefinition reports whether two definitions are equal for Java, which ignores docs, aliases and the default
// of an enum. For the named types inside, the names suffice, because their own definitions are compared too.
func sameDefinition(a, b *node) bool {
	sameUse := func(a, b *node) bool { return a.name == b.name && (a.kind.isNamed() || sameDefinition(a, b)) }
	return a.kind == b.kind && a.size == b.size && sameJSON(a.props, b.props) && slices.Equal(a.symbols, b.symbols) &&
		(a.element == nil || sameUse(a.element, b.element)) &&
		slices.EqualFunc(a.branches, b.branches, sameUse) &&
		slices.EqualFunc(a.fields, b.fields, func(f, g *field) bool {
			return f.name == g.name && f.order == g.order && sameUse(f.typ, g.typ) &&
				sameJSON(f.defaultValue, g.defaultValue) && sameJSON(f.props, g.props)
		})
}

func sameJSON(a, b *jsontree.Value) bool {
	if a == nil || b == nil {
		return a == b
	}
	style := jsontree.Style{SortKeys: true, Fraction: jsontree.JavaDouble}
	return bytes.Equal(style.Append(nil, a), style.Append(nil, b))
}
