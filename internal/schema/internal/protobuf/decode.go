package protobuf

import (
	"encoding/base64"
	"math"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// unknownKey holds, in Base64, the fields of a message that its schema does not describe. So nothing is hidden,
// and nothing is lost when the JSON is encoded again.
const unknownKey = "[unknown]"

// maxItems bounds the memory of a decoder at about 50 MB.
const maxItems = 1 << 20

// Decode appends the JSON for the message at the path. It follows Protobuf's JSON mapping, with the field names
// of the schema, and writes the fields without presence also if they are zero.
func (s *Schema) Decode(dst []byte, path []int, payload []byte) ([]byte, error) {
	m, err := s.messageAt(path)
	if err != nil {
		return dst, err
	}
	d := decoder{symbols: s.symbols, out: dst, maxOut: len(dst) + walk.MaxOutput(len(payload)), budget: walk.ForRecord(len(payload))}
	d.items = make([]item, 0, min(len(payload)/2, 16))
	if err := d.message(m, payload); err != nil {
		return dst, err
	}
	return d.out, nil
}

type decoder struct {
	*symbols
	withExtensions bool
	items          []item // A stack: the items of each message that is being written.
	out            []byte
	maxOut         int
	budget         walk.Budget
}

// item is one field on the wire. With only its field set, it is the zero value.
type item struct {
	field    *field
	isPacked bool
	number   uint64
	bytes    []byte
}

// read reads the value of the wire type, and returns its length, which is negative if the value is corrupt.
func (it *item) read(typ protowire.Type, b []byte) (n int) {
	switch typ {
	case protowire.VarintType:
		it.number, n = protowire.ConsumeVarint(b)
	case protowire.Fixed32Type:
		var v uint32
		v, n = protowire.ConsumeFixed32(b)
		it.number = uint64(v)
	case protowire.Fixed64Type:
		it.number, n = protowire.ConsumeFixed64(b)
	case protowire.BytesType:
		it.bytes, n = protowire.ConsumeBytes(b)
	default:
		it.bytes, n = protowire.ConsumeGroup(protowire.Number(it.field.number), b)
	}
	return n
}

// each visits the numbers of a packed list, or else the item itself.
func (it item) each(visit func(item) error) error {
	if !it.isPacked {
		return visit(it)
	}
	for b := it.bytes; len(b) > 0; {
		element := item{field: it.field}
		n := element.read(wireType(it.field.kind), b)
		if n < 0 {
			return walk.Errorf("a number is corrupt or truncated")
		}
		if err := visit(element); err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

// scan cuts a message into items, in the order of the wire. The caller releases them.
func (d *decoder) scan(m *message, b []byte) (items []item, unknown []byte, err error) {
	start := len(d.items)
	for len(b) > 0 {
		number, typ, tagLength := protowire.ConsumeTag(b)
		if tagLength < 0 {
			return nil, nil, walk.Errorf("the tag of a field is corrupt or truncated")
		}
		it := item{field: m.byNumber[int32(number)]}
		if it.field == nil && d.withExtensions {
			it.field = d.extensions[extensionKey{m.fullName, int32(number)}]
		}
		f := it.field
		it.isPacked = f != nil && typ == protowire.BytesType && f.isRepeated() && isNumeric(f.kind)
		isKnown := it.isPacked || f != nil && typ == wireType(f.kind)
		// The features that make an option delimited are among the options that are being read.
		isKnown = isKnown || d.withExtensions && f != nil && f.message != nil && typ == protowire.StartGroupType
		var n int
		if isKnown {
			n = it.read(typ, b[tagLength:])
			d.items = append(d.items, it)
		} else if n = protowire.ConsumeFieldValue(number, typ, b[tagLength:]); n >= 0 {
			unknown = append(unknown, b[:tagLength+n]...)
		}
		if n < 0 {
			return nil, nil, walk.Errorf("the field with the number %d is corrupt or truncated", number)
		}
		if typ == protowire.StartGroupType {
			d.budget.Spend(n) // Each group around this one has read its bytes too.
		}
		if len(d.items) > maxItems || !d.budget.Spend(1) {
			return nil, nil, walk.ErrBudget
		}
		b = b[tagLength+n:]
	}
	return d.items[start:], unknown, nil
}

func (d *decoder) release(items []item) { d.items = d.items[:len(d.items)-len(items)] }

// arrange sorts the items by field. Of each oneof it keeps only the field that came last.
func arrange(items []item) []item {
	if isArranged(items) {
		return items
	}
	last := map[*oneof]*field{}
	keep := len(items)
	for _, it := range slices.Backward(items) {
		if o := it.field.oneof; o != nil {
			if f, seen := last[o]; seen && f != it.field {
				last[o] = nil // What came before another field of the oneof was cleared by it.
				continue
			}
			last[o] = it.field
		}
		keep--
		items[keep] = it
	}
	items = items[keep:]
	slices.SortStableFunc(items, func(a, b item) int { return a.field.index - b.field.index })
	return items
}

// isArranged reports whether arrange would change nothing, as it is for most serializers and schemas.
func isArranged(items []item) bool {
	for i := 1; i < len(items); i++ {
		// The fields of a oneof are neighbours.
		if a, b := items[i-1].field, items[i].field; a != b && (a.index >= b.index || a.oneof != nil && a.oneof == b.oneof) {
			return false
		}
	}
	return true
}

// cut returns the items of the field, which must be at the front, and the rest.
func cut(items []item, f *field) (own, rest []item) {
	n := 0
	for n < len(items) && items[n].field == f {
		n++
	}
	return items[:n], items[n:]
}

// inside calls write with the arranged items of a message, one level deeper.
func (d *decoder) inside(m *message, b []byte, write func(items []item, unknown []byte) error) error {
	if len(d.out) > d.maxOut || !d.budget.Spend(len(m.usable)) || !d.budget.Enter() {
		return walk.ErrBudget
	}
	defer d.budget.Leave()
	items, unknown, err := d.scan(m, b)
	if err != nil {
		return err
	}
	defer d.release(items)
	return write(arrange(items), unknown)
}

func (d *decoder) message(m *message, b []byte) error {
	if m.wellKnown != nil {
		return d.wellKnown(m.wellKnown, b)
	}
	return d.inside(m, b, func(items []item, unknown []byte) error {
		d.out = append(d.out, '{')
		return d.members(m, items, unknown)
	})
}

// members writes the fields into the object that is open, and closes it.
func (d *decoder) members(m *message, items []item, unknown []byte) error {
	for _, f := range m.usable {
		var own []item
		if own, items = cut(items, f); len(own) == 0 && f.hasPresence {
			continue
		}
		d.out = jsontree.AppendKey(d.out, f.name)
		if err := d.field(f, own); err != nil {
			return walk.In(f.name, err)
		}
	}
	if len(unknown) > 0 {
		d.out = appendBase64(jsontree.AppendKey(d.out, unknownKey), unknown)
	}
	d.out = append(d.out, '}')
	return nil
}

func (d *decoder) field(f *field, items []item) error {
	if !f.isRepeated() {
		return d.value(d.merge(f, items))
	}
	if !d.budget.Enter() {
		return walk.ErrBudget
	}
	defer d.budget.Leave()
	brackets, write := "[]", d.value
	if f.isMap() {
		brackets, write = "{}", d.entry
	}
	d.out = append(d.out, brackets[0])
	i := -1
	for _, it := range items {
		err := it.each(func(it item) error {
			i++
			d.out = jsontree.AppendComma(d.out)
			return write(it)
		})
		if err != nil {
			return walk.InItem(max(i, 0), err)
		}
	}
	d.out = append(d.out, brackets[1])
	return nil
}

// merge returns the value of a field that is not repeated: the last scalar, or all parts of a message.
func (d *decoder) merge(f *field, items []item) item {
	if len(items) == 1 || len(items) > 1 && f.message == nil {
		return items[len(items)-1]
	}
	merged := item{field: f}
	for _, it := range items {
		if d.budget.Spend(len(it.bytes)) {
			merged.bytes = append(merged.bytes, it.bytes...)
		}
	}
	return merged
}

// pair returns the fields 1 and 2 of a message that has only those.
func (d *decoder) pair(m *message, items []item) (first, second item) {
	own, rest := cut(items, m.usable[0])
	first, second = d.merge(m.usable[0], own), d.merge(m.usable[1], rest)
	if first.field.number == 2 {
		return second, first
	}
	return first, second
}

func (d *decoder) entry(it item) error {
	return d.inside(it.field.message, it.bytes, func(items []item, _ []byte) error {
		key, value := d.pair(it.field.message, items)
		start := len(d.out)
		if d.out = appendScalar(d.out, key); d.out[start] != '"' {
			d.out = append(slices.Insert(d.out, start, '"'), '"')
		}
		d.out = append(d.out, ':')
		return d.value(value)
	})
}

func (d *decoder) value(it item) error {
	if it.field.message != nil {
		return d.message(it.field.message, it.bytes)
	}
	if d.out = appendScalar(d.out, it); len(d.out) > d.maxOut {
		return walk.ErrBudget
	}
	return nil
}

func appendScalar(dst []byte, it item) []byte {
	switch v := it.number; it.field.kind {
	case protoreflect.StringKind:
		return jsontree.AppendString(dst, it.bytes)
	case protoreflect.BytesKind:
		return appendBase64(dst, it.bytes)
	case protoreflect.BoolKind:
		return strconv.AppendBool(dst, v != 0)
	case protoreflect.FloatKind:
		return jsontree.AppendFloat(dst, float64(math.Float32frombits(uint32(v))), 32)
	case protoreflect.DoubleKind:
		return jsontree.AppendFloat(dst, math.Float64frombits(v), 64)
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		return strconv.AppendUint(dst, uint64(uint32(v)), 10)
	case protoreflect.Sint32Kind:
		return strconv.AppendInt(dst, protowire.DecodeZigZag(uint64(uint32(v))), 10)
	// Numbers of 64 bits are strings, because JavaScript would round them.
	case protoreflect.Int64Kind, protoreflect.Sfixed64Kind:
		return append(strconv.AppendInt(append(dst, '"'), int64(v), 10), '"')
	case protoreflect.Sint64Kind:
		return append(strconv.AppendInt(append(dst, '"'), protowire.DecodeZigZag(v), 10), '"')
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return append(strconv.AppendUint(append(dst, '"'), v, 10), '"')
	case protoreflect.EnumKind:
		if it.field.enum.fullName == nullValueName {
			return append(dst, "null"...)
		}
		if named := it.field.enum.byNumber[int32(v)]; named != nil {
			return jsontree.AppendString(dst, named.name)
		}
	}
	return strconv.AppendInt(dst, int64(int32(it.number)), 10)
}

func appendBase64(dst, b []byte) []byte {
	return append(base64.StdEncoding.AppendEncode(append(dst, '"'), b), '"')
}
