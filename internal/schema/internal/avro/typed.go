package avro

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
	"github.com/moldau-broker/moldau/internal/schema/typed"
	"github.com/moldau-broker/moldau/internal/schemaid"
)

// Type returns the shape of the schema's values.
func (s *Schema) Type() (*typed.Type, error) {
	sh := shaper{walk.NewShaper((*node).parts)}
	return sh.Result(sh.typeOf(s.root, 0))
}

func (n *node) parts() []*node {
	if n.element != nil {
		return []*node{n.element}
	}
	var parts []*node
	for _, f := range n.fields {
		parts = append(parts, f.typ)
	}
	return append(parts, n.branches...)
}

// isPlain reports whether the union has at most one branch besides null.
func (n *node) isPlain() bool {
	return len(n.branches) == 1 || len(n.branches) == 2 && (n.branches[0].kind == kindNull || n.branches[1].kind == kindNull)
}

type shaper struct{ *walk.Shaper[*node] }

func (s shaper) typeOf(n *node, depth int) *typed.Type {
	switch {
	case !s.Count():
		return typed.JSON()
	case n.kind == kindUnion && n.isPlain():
		if n.branches[0].kind == kindNull {
			return s.typeOf(n.branches[len(n.branches)-1], depth)
		}
		return s.typeOf(n.branches[0], depth)
	case n.kind < kindArray || n.kind > kindRecord:
		return n.scalarType()
	case depth == typed.MaxDepth, n.kind == kindRecord && s.IsOpaque(n, depth):
		return typed.JSON()
	case n.kind == kindArray:
		return typed.ListOf(s.typeOf(n.element, depth+1))
	case n.kind == kindMap:
		return typed.MapOf(typed.String, s.typeOf(n.element, depth+1))
	}
	t := &typed.Type{Kind: typed.Struct, IsUnion: n.kind == kindUnion}
	for _, f := range n.fields {
		t.Fields = append(t.Fields, typed.Field{Name: f.name, Key: f.name, Aliases: f.aliases, Type: s.typeOf(f.typ, depth+1)})
	}
	for _, b := range n.branches {
		if b.kind == kindNull || !s.Spend(len(b.aliases)+(1+len(b.aliases))*len(b.name.space)/8) {
			continue
		}
		f := typed.Field{Name: b.tag(), Key: b.tag(), Type: s.typeOf(b, depth+1)}
		if b.kind.isNamed() {
			f.Name = b.name.simple
		}
		for _, alias := range b.aliases {
			f.Aliases = append(f.Aliases, alias.String())
		}
		t.Fields = append(t.Fields, f)
	}
	if len(t.Fields) == 0 { // Parquet has no empty struct.
		return typed.JSON()
	}
	return t
}

func (n *node) scalarType() *typed.Type {
	kind := typed.String
	switch l := n.logical; {
	case l.precision > typed.MaxPrecision:
		return typed.JSON()
	case l.precision > 0:
		return &typed.Type{Kind: typed.Decimal, Precision: l.precision, Scale: l.scale}
	case l.unit == day:
		kind = typed.Date
	case l.layout == layoutTime, l.isUUID: // They are strings.
	case l.layout == layoutLocalTime:
		kind = typed.Timestamp
	case l.layout != "":
		kind = typed.TimestampTZ
	case n.kind == kindBytes, n.kind == kindFixed:
		kind = typed.Binary
	case n.kind >= kindBoolean && n.kind <= kindDouble:
		kind = [...]typed.Kind{typed.Boolean, typed.Int, typed.Long, typed.Float, typed.Double}[n.kind-kindBoolean]
	}
	return &typed.Type{Kind: kind}
}

// Read adds a payload in Avro's binary encoding to v. t is the result of Type.
func (s *Schema) Read(v *typed.Values, t *typed.Type, payload []byte) error {
	r := typedReader{decoder: s.newDecoder(payload, walk.MaxValues(len(payload))), values: v}
	if err := r.read(s.root, t); err != nil {
		return err
	}
	return r.checkEnd()
}

type typedReader struct {
	decoder

	values *typed.Values
}

// read needs no limit on its depth, because t has one.
func (r *typedReader) read(n *node, t *typed.Type) error {
	v := r.values
	if v.Size() > r.maxOut || !r.budget.Spend(1) {
		return walk.ErrBudget
	}
	switch {
	case n.kind == kindNull:
		v.AddNull()
	case n.kind == kindUnion && (n.isPlain() || !t.IsJSON):
		return r.readUnion(n, t)
	case t.IsJSON:
		r.out = v.Data
		if err := r.value(n); err != nil {
			return err
		}
		v.AddJSON(r.out)
	case n.kind == kindRecord:
		at := v.Begin()
		for i, f := range n.fields {
			if err := r.read(f.typ, t.Fields[i].Type); err != nil {
				return walk.In(f.name, err)
			}
		}
		v.End(at, 0)
	case n.kind == kindArray, n.kind == kindMap:
		return r.readBlocks(n, t.Fields[len(t.Fields)-1].Type)
	default:
		return r.readScalar(n, t)
	}
	return nil
}

func (r *typedReader) readUnion(n *node, t *typed.Type) error {
	chosen, err := r.choice(n)
	if err != nil {
		return err
	}
	if branch := n.branches[chosen]; n.isPlain() || branch.kind == kindNull {
		return r.read(branch, t)
	}
	at, fields := r.values.Begin(), t.Fields
	for i, branch := range n.branches {
		if branch.kind == kindNull {
			continue
		}
		if i != int(chosen) {
			r.values.AddNull()
		} else if err := r.read(branch, fields[0].Type); err != nil {
			return err
		}
		fields = fields[1:]
	}
	r.values.End(at, 0)
	return nil
}

func (r *typedReader) readBlocks(n *node, element *typed.Type) error {
	at := r.values.Begin()
	for i := 0; ; {
		count, err := r.blockCount()
		switch {
		case err != nil:
			return err
		case count == 0 && n.kind == kindMap:
			r.values.EndMap(at, typed.String)
			return nil
		case count == 0:
			r.values.End(at, i)
			return nil
		}
		for range count {
			if n.kind == kindMap {
				key, err := r.bytes()
				if err != nil {
					return walk.InItem(i, err)
				}
				r.values.AddString(key)
			}
			if err := r.read(n.element, element); err != nil {
				return walk.InItem(i, err)
			}
			i++
		}
	}
}

func (r *typedReader) readScalar(n *node, t *typed.Type) error {
	v := r.values
	switch n.kind {
	case kindBoolean:
		b, err := r.boolean()
		v.AddBoolean(b)
		return err
	case kindInt, kindLong:
		number, err := r.number(n)
		switch unit := n.logical.unit; t.Kind {
		case typed.Date:
			v.AddDate(number)
		case typed.String:
			v.AddTime(number, unit)
		case typed.Timestamp, typed.TimestampTZ:
			perSecond := int64(time.Second / unit)
			v.AddTimestamp(number/perSecond, number%perSecond*int64(unit))
		default:
			v.AddNumber(number)
		}
		return err
	case kindFloat:
		b, err := r.take(4)
		if err == nil {
			v.AddFloat(float64(math.Float32frombits(binary.LittleEndian.Uint32(b))))
		}
		return err
	case kindDouble:
		b, err := r.take(8)
		if err == nil {
			v.AddFloat(math.Float64frombits(binary.LittleEndian.Uint64(b)))
		}
		return err
	case kindEnum:
		i, err := r.choice(n)
		if err == nil {
			v.AddAppended(append(v.Data, n.symbols[i]...))
		}
		return err
	}
	b, err := r.bytesOf(n)
	switch {
	case err != nil:
	case n.logical.isUUID:
		v.AddAppended(append(v.Data, schemaid.GUID(b).String()...))
	case t.Kind == typed.String:
		v.AddString(b)
	case t.Kind == typed.Decimal:
		v.AddDecimal(b, t.Precision)
	default:
		v.AddBytes(b)
	}
	return err
}
