package avro

import (
	"encoding/binary"
	"math"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// Encode returns the binary encoding of a value, whose JSON has size bytes. It accepts what [Schema.Decode]
// writes, and unions as in Avro's JSON encoding. A missing field takes its default, or else null if it can.
func (s *Schema) Encode(v *jsontree.Value, size int) ([]byte, error) {
	e := encoder{out: []byte{}, maxOut: walk.MaxOutput(size), budget: walk.ForRecord(size)}
	err := e.value(s.root, v)
	if e.budget.Exhausted() {
		err = walk.ErrBudget
	}
	if err != nil {
		return nil, err
	}
	if s.root.kind == kindBytes { // See Decode.
		_, n := binary.Varint(e.out)
		return e.out[n:], nil
	}
	return e.out, nil
}

type encoder struct {
	out       []byte
	maxOut    int
	budget    walk.Budget
	inDefault bool // The value comes from the schema, where a logical type is written as its underlying type.
}

func (e *encoder) long(v int64) { e.out = binary.AppendVarint(e.out, v) }

func (e *encoder) string(text string) {
	e.long(int64(len(text)))
	e.out = append(e.out, text...)
}

func (e *encoder) value(n *node, v *jsontree.Value) error {
	if len(e.out) > e.maxOut {
		e.budget.Spend(math.MaxInt32)
	}
	if !e.budget.Spend(len(v.Text)/8) || !e.budget.Enter() {
		return walk.ErrBudget
	}
	defer e.budget.Leave()
	switch {
	case n.kind == kindNull && v.Is(jsontree.Null):
	case n.kind == kindBoolean && v.Is(jsontree.Bool):
		e.out = append(e.out, 0)
		if v.Text == "true" {
			e.out[len(e.out)-1] = 1
		}
	case n.logical.layout != "" && v.Is(jsontree.String):
		i, err := n.logical.parseTime(v.Text)
		e.long(i)
		return err
	case (n.kind == kindInt || n.kind == kindLong) && v.Is(jsontree.Number):
		i, ok := integer(v, n.kind.bits())
		if !ok {
			return walk.Errorf("want a whole number of %d bits, not %s", n.kind.bits(), v)
		}
		e.long(i)
	case n.kind == kindFloat || n.kind == kindDouble:
		f, ok := v.Float(n.kind.bits())
		switch {
		case !ok:
			return walk.Errorf("want a %s, not %s", n, v)
		case n.kind == kindFloat:
			e.out = binary.LittleEndian.AppendUint32(e.out, math.Float32bits(float32(f)))
		default:
			e.out = binary.LittleEndian.AppendUint64(e.out, math.Float64bits(f))
		}
	case n.kind == kindString && v.Is(jsontree.String):
		e.string(v.Text)
	case n.kind == kindBytes || n.kind == kindFixed:
		return e.binary(n, v)
	case n.kind == kindEnum && v.Is(jsontree.String):
		i, ok := n.index[v.Text]
		if !ok {
			return walk.Errorf("%s is not a symbol of the %s", v, n)
		}
		e.long(int64(i))
	case n.kind == kindUnion:
		return e.union(n, v)
	case n.kind == kindRecord && v.Is(jsontree.Object):
		return e.record(n, v)
	case n.kind == kindArray && v.Is(jsontree.Array), n.kind == kindMap && v.Is(jsontree.Object):
		return e.block(n, v)
	default:
		return walk.Errorf("want the type %s, not %s", n, v)
	}
	return nil
}

func (e *encoder) binary(n *node, v *jsontree.Value) (err error) {
	var b []byte
	switch {
	case n.logical.precision > 0 && !e.inDefault:
		e.budget.Spend(20)
		b, err = n.logical.parseDecimal(v, n.size)
	case n.logical.isUUID && !e.inDefault:
		b, err = parseUUID(v)
	default:
		b, err = parseBytes(v)
	}
	switch {
	case err != nil:
		return err
	case n.kind == kindBytes:
		e.long(int64(len(b)))
	case len(b) != n.size:
		return walk.Errorf("the %s has %d bytes, not %d", n, n.size, len(b))
	}
	e.out = append(e.out, b...)
	return nil
}

func parseBytes(v *jsontree.Value) ([]byte, error) {
	b, valid := make([]byte, 0, len(v.Text)), v.Is(jsontree.String)
	for _, r := range v.Text {
		b, valid = append(b, byte(r)), valid && r <= 0xff
	}
	if !valid {
		return nil, walk.Errorf(`want bytes, as a string of the characters \u0000 to \u00FF, not %s`, v)
	}
	return b, nil
}

func (e *encoder) block(n *node, v *jsontree.Value) error {
	if len(v.Items) > 0 {
		e.long(int64(len(v.Items)))
	}
	for i, item := range v.Items {
		if n.kind == kindArray {
			if err := e.value(n.element, item); err != nil {
				return walk.InItem(i, err)
			}
			continue
		}
		e.budget.Spend(len(v.Keys[i]) / 8)
		e.string(v.Keys[i])
		if err := e.value(n.element, item); err != nil {
			return walk.In(v.Keys[i], err)
		}
	}
	e.long(0)
	return nil
}

func (e *encoder) record(n *node, v *jsontree.Value) error {
	for _, key := range v.Keys {
		if _, ok := n.index[key]; !ok && !e.inDefault || !e.budget.Spend(1) {
			return walk.Errorf("the %s has no field %q", n, key)
		}
	}
	for _, f := range n.fields {
		var err error
		if given := v.Get(f.name); given != nil {
			err = e.value(f.typ, given)
		} else if f.defaultValue != nil {
			was := e.inDefault
			e.inDefault = true
			err = e.value(f.typ, f.defaultValue)
			e.inDefault = was
		} else if e.value(f.typ, jsontree.New(jsontree.Null, "null")) != nil {
			err = walk.Errorf("this field is missing, and has no default")
		}
		if err != nil {
			return walk.In(f.name, err)
		}
	}
	return nil
}

// union takes the branch that the value names, or else the first that fits.
func (e *encoder) union(n *node, v *jsontree.Value) (firstErr error) {
	start := len(e.out)
	try := func(i int, v *jsontree.Value) error {
		e.out = binary.AppendVarint(e.out[:start], int64(i))
		e.budget.Spend(2) // For the error.
		return e.value(n.branches[i], v)
	}
	named, isNamed := 0, false
	if len(v.Keys) == 1 && !e.inDefault {
		named, isNamed = n.index[v.Keys[0]]
	}
	// In a union that is not tagged, {"string":"a"} may be the plain value of a map or a record.
	if isNamed && n.tagged {
		if firstErr = try(named, v.Items[0]); firstErr == nil {
			return nil
		}
	}
	candidates := 0
	// The first round tries the branches that Decode would write so. The second finds "NaN" for a double, say.
	for _, usual := range [...]bool{true, false} {
		for i, b := range n.branches {
			if !e.budget.Spend(1) {
				return walk.ErrBudget
			}
			if b.jsonKinds().has(v.Kind()) != usual {
				continue
			}
			err := try(i, v)
			if err == nil {
				return nil
			}
			if usual {
				if candidates++; firstErr == nil {
					firstErr = err
				}
			}
		}
	}
	switch {
	case isNamed && !n.tagged:
		return try(named, v.Items[0])
	case isNamed || candidates == 1:
		return firstErr
	}
	return walk.Errorf(`%s fits no branch of the %s; write {"BRANCH": value} to learn why`, v, n)
}
