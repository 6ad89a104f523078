package hostile

import (
	"encoding/binary"
	"math"
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// FieldKind is the kind of a field on the wire.
type FieldKind int8

// The kinds of fields. On the wire, a length or count precedes its data.
const (
	Number FieldKind = iota // A number or a boolean, of fixed width.
	Text                    // The length of a string.
	Blob                    // The length of a byte array.
	Array                   // The element count of an array.
)

// FieldPosition is the position of a field in a request.
type FieldPosition struct {
	Kind    FieldKind
	Offset  int // Position of the number, length or count in the body.
	Width   int // Size of the number, length or count.
	Compact bool
	Path    string // The path of Go field names, for messages.
}

// EncodedRequest is the body of an encoded request and the positions of its fields.
type EncodedRequest struct {
	Key, Version int16
	Body         []byte
	Fields       []FieldPosition
}

// EncodeAndLocateFields encodes a request and finds the byte position of each field. To locate a
// field, it changes the value, encodes the request again and looks for the first byte that differs.
// It restores req before it returns.
func EncodeAndLocateFields(req kmsg.Request) EncodedRequest {
	l := encodedFieldLocator{req: req, frame: EncodedRequest{Key: req.Key(), Version: req.GetVersion(), Body: req.AppendTo(nil)}}
	l.locateFields(kmsg.NameForKey(req.Key()), reflect.ValueOf(req).Elem())
	return l.frame
}

type encodedFieldLocator struct {
	req     kmsg.Request
	frame   EncodedRequest
	scratch []byte
}

// stretch is the number of bytes or elements that encodedFieldLocator adds to a string or array in order to
// find its length prefix. The value is 257 (0x0101), because adding it changes both bytes of a 16-bit
// length, and also the first byte of a varint.
const stretch = 257

func (l *encodedFieldLocator) locateFields(path string, v reflect.Value) {
	if strings.HasSuffix(path, ".UnknownTags") || strings.HasSuffix(path, ".Version") {
		return
	}
	switch v.Kind() {
	case reflect.Bool:
		l.locateFieldByDiff(v, reflect.ValueOf(!v.Bool()), FieldPosition{Kind: Number, Width: 1, Path: path})
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		l.locateFieldByDiff(v, reflect.ValueOf(^v.Int()).Convert(v.Type()), FieldPosition{Kind: Number, Width: v.Type().Bits() / 8, Path: path})
	case reflect.String:
		l.locateFieldByDiff(v, reflect.ValueOf(v.String()+strings.Repeat("x", stretch)), l.newLengthPrefixPosition(Text, v.Len(), path))
	case reflect.Array:
		to := reflect.New(v.Type()).Elem()
		for i := range v.Len() {
			to.Index(i).SetUint(^v.Index(i).Uint() & 0xff)
		}
		l.locateFieldByDiff(v, to, FieldPosition{Kind: Number, Width: v.Len(), Path: path})
	case reflect.Pointer:
		l.locatePointerFields(path, v)
	case reflect.Slice:
		l.locateSliceFields(path, v)
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() {
				l.locateFields(path+"."+f.Name, v.Field(i))
			}
		}
	}
}

func (l *encodedFieldLocator) locatePointerFields(path string, v reflect.Value) {
	if !v.IsNil() {
		if v.Elem().Kind() == reflect.String {
			to := v.Elem().String() + strings.Repeat("x", stretch)
			l.locateFieldByDiff(v, reflect.ValueOf(&to), l.newLengthPrefixPosition(Text, v.Elem().Len(), path))
			return
		}
		l.locateFields(path, v.Elem())
		return
	}
	if v.Type().Elem().Kind() == reflect.String {
		to := strings.Repeat("x", stretch)
		l.locateFieldByDiff(v, reflect.ValueOf(&to), l.newLengthPrefixPosition(Text, -1, path))
	}
}

func (l *encodedFieldLocator) locateSliceFields(path string, v reflect.Value) {
	kind, n := Array, v.Len()
	if v.IsNil() {
		n = -1
	}
	if v.Type().Elem().Kind() == reflect.Uint8 {
		kind = Blob
	}
	to := reflect.MakeSlice(v.Type(), v.Len()+stretch, v.Len()+stretch)
	reflect.Copy(to, v)
	l.locateFieldByDiff(v, to, l.newLengthPrefixPosition(kind, n, path))
	if kind == Blob {
		return
	}
	for i := range v.Len() {
		l.locateFields(path, v.Index(i))
	}
}

// newLengthPrefixPosition describes the length prefix of an encoded field that holds n bytes or n array
// elements.
func (l *encodedFieldLocator) newLengthPrefixPosition(kind FieldKind, n int, path string) FieldPosition {
	f := FieldPosition{Kind: kind, Width: 4, Path: path}
	switch {
	case l.req.IsFlexible():
		f.Compact, f.Width = true, len(binary.AppendUvarint(nil, uint64(n+1)))
	case kind == Text:
		f.Width = 2
	}
	return f
}

// locateFieldByDiff finds the position of field v. It encodes the request with a different
// value in v and records where the encoding first differs.
func (l *encodedFieldLocator) locateFieldByDiff(v, to reflect.Value, f FieldPosition) {
	was := reflect.New(v.Type()).Elem()
	was.Set(v)
	v.Set(to)
	l.scratch = l.req.AppendTo(l.scratch[:0])
	v.Set(was)
	at := 0
	body := l.frame.Body
	for at < len(body) && at < len(l.scratch) && body[at] == l.scratch[at] {
		at++
	}
	if at == len(body) {
		return // This version does not have the field, or it is an absent tagged field.
	}
	if f.Width == 4 && !f.Compact && f.Kind != Number && at >= 2 {
		// The length prefix is a big-endian int32. Adding stretch has changed only its last two
		// bytes, so the prefix starts two bytes before the first difference. The exception is a
		// length of -1 (null): then all four bytes have changed, and the position is already correct.
		if int32(binary.BigEndian.Uint32(padToFourBytes(body[at:]))) != -1 {
			at -= 2
		}
	}
	if at+f.Width <= len(body) {
		f.Offset = at
		l.frame.Fields = append(l.frame.Fields, f)
	}
}

func padToFourBytes(b []byte) []byte {
	return append(b[:min(len(b), 4):min(len(b), 4)], 0, 0, 0, 0)[:4]
}

// CopyBodyReplacingField returns a copy of the body in which the given field (a number, length or count) is set
// to n. The body can grow if the field is a varint.
func (f EncodedRequest) CopyBodyReplacingField(at FieldPosition, n int64) []byte {
	if at.Compact {
		out := append([]byte(nil), f.Body[:at.Offset]...)
		out = binary.AppendUvarint(out, uint64(n+1)&math.MaxUint32)
		return append(out, f.Body[at.Offset+at.Width:]...)
	}
	out := append([]byte(nil), f.Body...)
	for i := range at.Width {
		shift := 8 * (at.Width - 1 - i)
		if shift < 64 {
			out[at.Offset+i] = byte(n >> shift)
		}
	}
	return out
}

// FieldValue decodes the integer or the length prefix at the given position.
func (f EncodedRequest) FieldValue(at FieldPosition) int64 {
	b := f.Body[at.Offset : at.Offset+at.Width]
	if at.Compact {
		n, _ := binary.Uvarint(b)
		return int64(n) - 1
	}
	n := int64(int8(b[0]))
	for _, c := range b[1:] {
		n = n<<8 | int64(c)
	}
	return n
}
