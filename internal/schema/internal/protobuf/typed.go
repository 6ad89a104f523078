package protobuf

import (
	"encoding/binary"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
	"github.com/moldau-broker/moldau/internal/schema/typed"
)

const (
	dateName    = "google.type.Date"
	timeName    = "google.type.TimeOfDay"
	decimalName = "confluent.type.Decimal"
)

// Reader turns messages into typed values. One goroutine at a time may use it.
type Reader struct {
	decoder

	schema *Schema
	values *typed.Values
	// The type of the latest message, and of all others.
	message    *message
	shape      shape
	shapes     map[*message]shape
	shapeBytes int
}

type shape struct {
	typ *typed.Type
	err error
}

// NewReader returns a reader.
func (s *Schema) NewReader() *Reader {
	return &Reader{symbols: s.symbols, schema: s, shapes: map[*message]shape{}}
}

// Size returns an estimate of the memory of the types that the reader has made, in bytes.
func (r *Reader) Size() int { return r.shapeBytes }

// Read adds the message at the path to v, and returns its type. All messages of one path share the pointer.
func (r *Reader) Read(v *typed.Values, path []int, payload []byte) (*typed.Type, error) {
	m, err := r.schema.messageAt(path)
	if err != nil {
		return nil, err
	}
	if m != r.message {
		known, ok := r.shapes[m]
		if !ok {
			s := shaper{walk.NewShaper((*message).parts)}
			known.typ, known.err = s.Result(s.messageType(m, nil, 0))
			r.shapes[m], r.shapeBytes = known, r.shapeBytes+known.typ.Size()
		}
		r.message, r.shape = m, known
	}
	if r.shape.err != nil {
		return nil, r.shape.err
	}
	r.values, r.maxOut, r.budget = v, walk.MaxValues(len(payload)), walk.ForRecord(len(payload))
	err = r.readMessage(m, r.shape.typ, payload)
	// The items point into the payload, which the reader must not keep alive.
	const keepItems = 128
	if r.items, r.out = r.items[:0], nil; cap(r.items) > keepItems {
		r.items = nil
	}
	clear(r.items[:cap(r.items)])
	return r.shape.typ, err
}

func (m *message) parts() (parts []*message) {
	for _, f := range m.usable {
		if f.message != nil && f.message.wellKnown == nil {
			parts = append(parts, f.message)
		}
	}
	return parts
}

// oneofLength returns how many of the fields at the front belong to the oneof of the first. The fields of a oneof are neighbours.
func oneofLength(fields []*field) int {
	if n := slices.IndexFunc(fields, func(f *field) bool { return f.oneof != fields[0].oneof }); n >= 0 {
		return n
	}
	return len(fields)
}

// isWrapper reports whether the message is one such as google.protobuf.Int32Value, which stands for its only field.
func (m *message) isWrapper() bool {
	return m.wellKnown != nil && len(m.wellKnown.usable) == 1 && !m.wellKnown.usable[0].isRepeated()
}

type shaper struct{ *walk.Shaper[*message] }

// messageType returns the type of a message. options are those of the field that holds it.
func (s shaper) messageType(m *message, options []option, depth int) *typed.Type {
	switch precision, scale := findDecimalDigits(options); {
	case m.isWrapper():
		return s.valueType(m.wellKnown.usable[0], depth)
	case m.wellKnown != nil && specialFormOf(m.fullName) == formTimestamp:
		return &typed.Type{Kind: typed.TimestampTZ}
	case m.fullName == dateName:
		return &typed.Type{Kind: typed.Date}
	case m.fullName == timeName:
		return &typed.Type{Kind: typed.String}
	case m.fullName == decimalName && precision >= 1 && precision <= typed.MaxPrecision && scale >= 0 && scale <= precision:
		return &typed.Type{Kind: typed.Decimal, Precision: precision, Scale: scale}
	case m.wellKnown != nil && specialFormOf(m.fullName) != formDuration, len(m.usable) == 0, depth >= typed.MaxDepth-1, s.IsOpaque(m, depth):
		return typed.JSON() // The limit on the depth leaves room for a oneof, a list or a map in the message.
	}
	t, scope := &typed.Type{Kind: typed.Struct}, m.fullName+"#"
	describe := func(f *field, depth int) typed.Field {
		return typed.Field{Name: f.name, Key: scope + strconv.Itoa(int(f.number)), Scope: scope, Type: s.fieldType(f, depth)}
	}
	for rest := m.usable; len(rest) > 0 && s.Count(); {
		if rest[0].oneof == nil {
			t.Fields, rest = append(t.Fields, describe(rest[0], depth+1)), rest[1:]
			continue
		}
		name, n := rest[0].oneof.name, oneofLength(rest)
		union := typed.Field{Name: name, Key: scope + name, Scope: scope, Type: &typed.Type{Kind: typed.Struct, IsUnion: true}}
		for _, f := range rest[:n] {
			if s.Count() {
				union.Type.Fields = append(union.Type.Fields, describe(f, depth+2))
				union.Aliases = append(union.Aliases, scope+"("+strconv.Itoa(int(f.number))+")") // So a oneof can be renamed.
			}
		}
		t.Fields, rest = append(t.Fields, union), rest[n:]
	}
	return t
}

func (s shaper) fieldType(f *field, depth int) *typed.Type {
	switch {
	case !f.isRepeated():
		return s.valueType(f, depth)
	case !f.isMap():
		return typed.ListOf(s.valueType(f, depth+1))
	}
	t := typed.MapOf(typed.String, s.valueType(f.message.byNumber[2], depth+1))
	t.Fields[0].Type = s.valueType(f.message.byNumber[1], depth+1)
	return t
}

func (s shaper) valueType(f *field, depth int) *typed.Type {
	if f.message != nil {
		return s.messageType(f.message, f.options, depth)
	}
	kind := typed.Long
	switch f.kind {
	case protoreflect.BoolKind:
		kind = typed.Boolean
	case protoreflect.Int32Kind, protoreflect.Sint32Kind, protoreflect.Sfixed32Kind:
		kind = typed.Int
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return &typed.Type{Kind: typed.Decimal, Precision: 20}
	case protoreflect.FloatKind:
		kind = typed.Float
	case protoreflect.DoubleKind:
		kind = typed.Double
	case protoreflect.StringKind, protoreflect.EnumKind:
		kind = typed.String
	case protoreflect.BytesKind:
		kind = typed.Binary
	}
	return &typed.Type{Kind: kind}
}

// findDecimalDigits returns the precision and the scale that Confluent's converters write into the option
// (confluent.field_meta), or zeros.
func findDecimalDigits(options []option) (precision, scale int) {
	var visit func(v *jsontree.Value)
	visit = func(v *jsontree.Value) {
		value, _ := v.GetString("value")
		switch key, _ := v.GetString("key"); key {
		case "precision":
			precision, _ = strconv.Atoi(value)
		case "scale":
			scale, _ = strconv.Atoi(value)
		}
		for _, part := range v.Items {
			visit(part)
		}
	}
	for _, o := range options {
		if strings.Contains(o.name, "confluent.field_meta") {
			visit(o.value)
		}
	}
	return precision, scale
}

func (r *Reader) readMessage(m *message, t *typed.Type, b []byte) error {
	if t.IsJSON {
		r.out = r.values.Data
		if err := r.decoder.message(m, b); err != nil {
			return err
		}
		r.values.AddJSON(r.out)
		return nil
	}
	isWrapper := m.isWrapper()
	if t.Kind != typed.Struct {
		m = builtins().messages[m.fullName] // A client may register its own copy, with any fields.
	}
	return r.inside(m, b, func(items []item, unknown []byte) error {
		if len(unknown) > 0 {
			r.values.NoteLoss(len(r.values.Items), typed.UnknownFields)
		}
		switch {
		case isWrapper:
			return r.readValue(r.merge(m.usable[0], items), t)
		case t.Kind != typed.Struct:
			r.readSpecial(m, t, items)
			return nil
		}
		return r.readStruct(m.usable, t, items)
	})
}

// readStruct reads the fields of a message, or those of one oneof.
func (r *Reader) readStruct(fields []*field, t *typed.Type, items []item) (err error) {
	at := r.values.Begin()
	for i := range t.Fields {
		f, column, n := fields[0], t.Fields[i].Type, 1
		if column.IsUnion {
			if n = oneofLength(fields); len(items) > 0 && items[0].field.oneof == f.oneof {
				f = items[0].field
			}
		}
		var own []item
		switch own, items = cut(items, f); {
		case len(own) == 0 && (f.hasPresence || column.IsUnion):
			r.values.AddNull()
		case column.IsUnion:
			err = r.readStruct(fields[:n], column, own)
		case f.isRepeated():
			err = walk.In(f.name, r.readRepeated(column, own))
		default:
			err = walk.In(f.name, r.readValue(r.merge(f, own), column))
		}
		if err != nil {
			return err
		}
		fields = fields[n:]
	}
	r.values.End(at, 0)
	return nil
}

func (r *Reader) readRepeated(t *typed.Type, items []item) error {
	at, count := r.values.Begin(), 0
	for _, it := range items {
		err := it.each(func(it item) error {
			if count++; t.Kind == typed.List {
				return r.readValue(it, t.Fields[0].Type)
			}
			return r.inside(it.field.message, it.bytes, func(items []item, _ []byte) error {
				key, value := r.pair(it.field.message, items)
				if err := r.readValue(key, t.Fields[0].Type); err != nil {
					return err
				}
				return r.readValue(value, t.Fields[1].Type)
			})
		})
		if err != nil {
			return walk.InItem(max(count-1, 0), err)
		}
	}
	if t.Kind == typed.Map {
		r.values.EndMap(at, t.Fields[0].Type.Kind)
	} else {
		r.values.End(at, count)
	}
	return nil
}

func (r *Reader) readValue(it item, t *typed.Type) error {
	v := r.values
	if v.Size() > r.maxOut {
		return walk.ErrBudget
	}
	if it.field.message != nil {
		return r.readMessage(it.field.message, t, it.bytes)
	}
	switch n := it.number; it.field.kind {
	case protoreflect.StringKind:
		v.AddString(it.bytes)
	case protoreflect.BytesKind:
		v.AddBytes(it.bytes)
	case protoreflect.BoolKind:
		v.AddBoolean(n != 0)
	case protoreflect.FloatKind:
		v.AddFloat(float64(math.Float32frombits(uint32(n))))
	case protoreflect.DoubleKind:
		v.AddFloat(math.Float64frombits(n))
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		v.AddNumber(int64(uint32(n)))
	case protoreflect.Sint32Kind:
		v.AddNumber(protowire.DecodeZigZag(uint64(uint32(n))))
	case protoreflect.Sint64Kind:
		v.AddNumber(protowire.DecodeZigZag(n))
	case protoreflect.Int64Kind, protoreflect.Sfixed64Kind:
		v.AddNumber(int64(n))
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		v.AddAppended(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(v.Data, 0), n))
	case protoreflect.EnumKind:
		if named := it.field.enum.byNumber[int32(n)]; named != nil {
			v.AddAppended(append(v.Data, named.name...))
		} else {
			v.AddAppended(strconv.AppendInt(v.Data, int64(int32(n)), 10))
		}
	default:
		v.AddNumber(int64(int32(n)))
	}
	return nil
}

// readSpecial reads a built-in message that stands for a time or a decimal.
func (r *Reader) readSpecial(m *message, t *typed.Type, items []item) {
	var fields [4]item
	for _, it := range items {
		fields[it.field.index] = it
	}
	number := func(i int) int { return int(int32(fields[i].number)) }
	isBelow := func(i, end int) bool { return number(i) >= 0 && number(i) < end }
	switch v := r.values; {
	case m.fullName == decimalName:
		if number(2) == t.Scale {
			v.AddDecimal(fields[0].bytes, t.Precision)
			return
		}
	case m.fullName == dateName:
		// A date may lack its year or its day, and then time.Date makes another date of it.
		date := time.Date(number(0), time.Month(number(1)), number(2), 0, 0, 0, 0, time.UTC)
		if year, month, day := date.Date(); year == number(0) && int(month) == number(1) && day == number(2) {
			v.AddDate(date.Unix() / (24 * 3600))
			return
		}
	case m.fullName == timeName:
		if isBelow(0, 24) && isBelow(1, 60) && isBelow(2, 60) && isBelow(3, 1e9) {
			v.AddTime(int64((number(0)*60+number(1))*60+number(2))*1e6+int64(number(3)/1e3), time.Microsecond)
			return
		}
	case isBelow(1, 1e9):
		v.AddTimestamp(int64(fields[0].number), int64(number(1)))
		return
	}
	r.values.AddUnfit(typed.OutOfRange)
}
