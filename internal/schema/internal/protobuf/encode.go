package protobuf

import (
	"cmp"
	"encoding/base64"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// Encode returns the path to the named message, and the bytes of a value whose JSON has size bytes. The empty name
// means the first message. It accepts Protobuf's JSON mapping, and what [Schema.Decode] writes.
func (s *Schema) Encode(v *jsontree.Value, size int, name string) (path []int, payload []byte, err error) {
	m, path, err := s.findMessage(name)
	if err != nil {
		return nil, nil, err
	}
	e := encoder{symbols: s.symbols, out: []byte{}, budget: new(walk.ForRecord(size))}
	if err := e.message(m, v); err != nil {
		return nil, nil, err
	}
	return path, e.out, nil
}

type encoder struct {
	*symbols
	out    []byte
	budget *walk.Budget
}

func (e *encoder) tag(f *field, typ protowire.Type) {
	e.out = protowire.AppendTag(e.out, protowire.Number(f.number), typ)
}

// nested writes the field f with the bytes that write appends.
func (e *encoder) nested(f *field, write func() error) error {
	if f.kind == protoreflect.GroupKind {
		e.tag(f, protowire.StartGroupType)
		defer e.tag(f, protowire.EndGroupType)
		return write()
	}
	e.tag(f, protowire.BytesType)
	start := len(e.out)
	if err := write(); err != nil {
		return err
	}
	length := len(e.out) - start
	e.out = slices.Insert(e.out, start, protowire.AppendVarint(nil, uint64(length))...)
	if !e.budget.Spend(1 + length/256) {
		return walk.ErrBudget
	}
	return nil
}

func (e *encoder) message(m *message, v *jsontree.Value) error {
	if !e.budget.Spend(len(m.usable)) || !e.budget.Enter() {
		return walk.ErrBudget
	}
	defer e.budget.Leave()
	if m.wellKnown != nil {
		return e.wellKnown(m.wellKnown, v)
	}
	return e.members(m, v, "")
}

// members writes the fields in the order of their numbers. It skips the key ignored.
func (e *encoder) members(m *message, object *jsontree.Value, ignored string) error {
	if !object.Is(jsontree.Object) {
		return walk.Errorf("want an object for the message %s, not %s", m.fullName, object)
	}
	var fields []*field
	values, chosen := map[*field]*jsontree.Value{}, map[*oneof]*field{}
	for i, key := range object.Keys {
		f, v := m.byName[key], object.Items[i]
		switch {
		case key == unknownKey || key == ignored && key != "":
			continue
		case f == nil:
			return walk.Errorf("the message %s has no field %q", m.fullName, key)
		case v.Is(jsontree.Null) && !f.acceptsNull():
			continue
		case values[f] != nil:
			return walk.Errorf("the field %s is there under both of its names", f.name)
		case f.oneof != nil && chosen[f.oneof] != nil:
			return walk.Errorf("only one of %s and %s may be set, because they are in the oneof %s", chosen[f.oneof].name, f.name, f.oneof.name)
		}
		fields, values[f], chosen[f.oneof] = append(fields, f), v, f
	}
	for _, f := range m.usable {
		if f.required && values[f] == nil {
			return walk.In(f.name, walk.Errorf("this field is missing, and is required"))
		}
	}
	slices.SortFunc(fields, func(a, b *field) int { return cmp.Compare(a.number, b.number) })
	for _, f := range fields {
		if err := e.field(f, values[f]); err != nil {
			return walk.In(f.name, err)
		}
	}
	if v := object.Get(unknownKey); v != nil {
		b, err := parseBase64(v)
		for rest := b; err == nil && len(rest) > 0; {
			if _, _, n := protowire.ConsumeField(rest); n < 0 {
				err = walk.Errorf("these bytes are not fields of a message")
			} else {
				rest = rest[n:]
			}
		}
		e.out = append(e.out, b...)
		return walk.In(unknownKey, err)
	}
	return nil
}

// acceptsNull reports whether null is a value of the field, and does not mean that the field is absent.
func (f *field) acceptsNull() bool {
	return !f.isRepeated() && (f.enum != nil && f.enum.fullName == nullValueName || f.message != nil && f.message.fullName == valueName)
}

func (e *encoder) field(f *field, v *jsontree.Value) error {
	switch {
	case f.isMap():
		return e.entries(f, v)
	case !f.isRepeated():
		start := len(e.out)
		err := e.value(f, v)
		// A zero without presence is not written. Its bytes are all zero, whatever its type is.
		if err == nil && !f.hasPresence {
			value := e.out[start+protowire.SizeTag(protowire.Number(f.number)):]
			if !slices.ContainsFunc(value, func(b byte) bool { return b != 0 }) {
				e.out = e.out[:start]
			}
		}
		return err
	case !v.Is(jsontree.Array):
		return walk.Errorf("want an array, not %s", v)
	}
	writeAll := func(write func(*field, *jsontree.Value) error) error {
		for i, element := range v.Items {
			if err := write(f, element); err != nil {
				return walk.InItem(i, err)
			}
		}
		return nil
	}
	if f.packed && len(v.Items) > 0 {
		return e.nested(f, func() error { return writeAll(e.scalar) })
	}
	return writeAll(e.value)
}

func (e *encoder) entries(f *field, object *jsontree.Value) error {
	if !object.Is(jsontree.Object) {
		return walk.Errorf("want an object for the map, not %s", object)
	}
	keyField, valueField := f.message.byNumber[1], f.message.byNumber[2]
	for i, text := range object.Keys {
		key := jsontree.New(jsontree.String, text)
		if keyField.kind == protoreflect.BoolKind {
			key = jsontree.New(jsontree.Bool, text)
		}
		err := e.nested(f, func() error {
			if err := e.value(keyField, key); err != nil {
				return err
			}
			return e.value(valueField, object.Items[i])
		})
		if err != nil {
			return walk.In(text, err)
		}
	}
	return nil
}

// value writes one value with its tag.
func (e *encoder) value(f *field, v *jsontree.Value) error {
	if f.message != nil {
		return e.nested(f, func() error { return e.message(f.message, v) })
	}
	e.tag(f, wireType(f.kind))
	return e.scalar(f, v)
}

// scalar writes one value without a tag.
func (e *encoder) scalar(f *field, v *jsontree.Value) error {
	switch f.kind {
	case protoreflect.StringKind:
		if !v.Is(jsontree.String) {
			return walk.Errorf("want a string, not %s", v)
		}
		e.out = protowire.AppendString(e.out, v.Text)
		return nil
	case protoreflect.BytesKind:
		b, err := parseBase64(v)
		e.out = protowire.AppendBytes(e.out, b)
		return err
	}
	bits, ok := parseNumber(f, v)
	switch {
	case !ok:
		return walk.Errorf("want a value of the type %s, not %s", f.typeName, v)
	case wireType(f.kind) == protowire.Fixed32Type:
		e.out = protowire.AppendFixed32(e.out, uint32(bits))
	case wireType(f.kind) == protowire.Fixed64Type:
		e.out = protowire.AppendFixed64(e.out, bits)
	default:
		e.out = protowire.AppendVarint(e.out, bits)
	}
	return nil
}

// parseNumber returns the bits that the wire holds for a number, a boolean or an enum.
func parseNumber(f *field, v *jsontree.Value) (bits uint64, ok bool) {
	switch f.kind {
	case protoreflect.BoolKind:
		return protowire.EncodeBool(v.Text == "true"), v.Is(jsontree.Bool) && (v.Text == "true" || v.Text == "false")
	case protoreflect.FloatKind, protoreflect.DoubleKind:
		if v.Is(jsontree.String) && jsontree.ParseNumber(v.Text) != nil {
			v = jsontree.New(jsontree.Number, v.Text)
		}
		if f.kind == protoreflect.FloatKind {
			x, ok := v.Float(32)
			return uint64(math.Float32bits(float32(x))), ok
		}
		x, ok := v.Float(64)
		return math.Float64bits(x), ok
	case protoreflect.EnumKind:
		if named := f.enum.byName[v.Text]; named != nil && v.Is(jsontree.String) {
			return uint64(named.number), true
		}
		if v.Is(jsontree.Null) {
			return 0, f.enum.fullName == nullValueName
		}
	}
	r := jsontree.ParseNumber(v.Text)
	if r == nil || !r.IsInt() {
		return 0, false
	}
	switch n := r.Num(); f.kind {
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return n.Uint64(), n.IsUint64()
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		return n.Uint64(), n.IsUint64() && n.Uint64() <= math.MaxUint32
	case protoreflect.Int64Kind, protoreflect.Sfixed64Kind:
		return uint64(n.Int64()), n.IsInt64()
	case protoreflect.Sint64Kind:
		return protowire.EncodeZigZag(n.Int64()), n.IsInt64()
	}
	i := r.Num().Int64()
	ok = r.Num().IsInt64() && i == int64(int32(i))
	if f.kind == protoreflect.Sint32Kind {
		return protowire.EncodeZigZag(i), ok
	}
	return uint64(i), ok
}

// parseBase64 accepts both alphabets, with or without padding.
func parseBase64(v *jsontree.Value) ([]byte, error) {
	encoding := base64.RawStdEncoding
	if strings.ContainsAny(v.Text, "-_") {
		encoding = base64.RawURLEncoding
	}
	b, err := encoding.DecodeString(strings.TrimRight(v.Text, "="))
	if err != nil || !v.Is(jsontree.String) {
		return nil, walk.Errorf("want bytes in Base64, not %s", v)
	}
	return b, nil
}
