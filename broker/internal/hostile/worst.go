package hostile

import (
	"encoding/binary"
	"fmt"
	"iter"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Bomb is a request with one array that is as long as the size limit allows.
type Bomb struct {
	Key, Version int16
	Path         string // The array, by its Go field names.
	Elements     int
	// The body is Before, then Element repeated Elements times, then After.
	Before, Element, After []byte
}

func (b Bomb) String() string {
	return fmt.Sprintf("%s version %d with %d times %s (%d bytes each)", kmsg.NameForKey(b.Key), b.Version, b.Elements, b.Path, len(b.Element))
}

// Bytes returns the length of the body.
func (b Bomb) Bytes() int { return len(b.Before) + b.Elements*len(b.Element) + len(b.After) }

// AppendTo appends the body.
func (b Bomb) AppendTo(dst []byte) []byte {
	dst = append(dst, b.Before...)
	for range b.Elements {
		dst = append(dst, b.Element...)
	}
	return append(dst, b.After...)
}

// Worst returns a Bomb of at most limit bytes for each array of a request, twice: with
// the smallest possible element, and with one that f fills.
func Worst(f *Filler, key, version int16, limit int) iter.Seq[Bomb] {
	return func(yield func(Bomb) bool) {
		for _, filled := range []bool{false, true} {
			req := kmsg.RequestForKey(key)
			req.SetVersion(version)
			w := &worstCaseBuilder{req: req, fill: f, filled: filled, limit: limit, yield: yield}
			root := reflect.ValueOf(req).Elem()
			w.fillOneElement("", root)
			req.SetVersion(version)
			if !w.walk(kmsg.NameForKey(key), root) {
				return
			}
		}
	}
}

type worstCaseBuilder struct {
	req    kmsg.Request
	fill   *Filler
	filled bool
	limit  int
	yield  func(Bomb) bool
}

// fillOneElement gives each array one element. With filled it also sets the fields.
func (w *worstCaseBuilder) fillOneElement(name string, v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() && f.Name != "UnknownTags" && f.Name != "Version" {
				w.fillOneElement(f.Name, v.Field(i))
			}
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		w.fillOneElement(name, v.Index(0))
	case reflect.Pointer:
		if v.Type().Elem().Kind() == reflect.String && w.filled {
			w.fill.fill(name, v, 9)
		}
	default:
		if w.filled {
			w.fill.fill(name, v, 9)
		}
	}
}

func (w *worstCaseBuilder) walk(path string, v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			f := v.Type().Field(i)
			if f.IsExported() && f.Name != "UnknownTags" && !w.walk(path+"."+f.Name, v.Field(i)) {
				return false
			}
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 || v.Len() == 0 {
			return true
		}
		// Inner arrays come first, because array empties v.
		if !w.walk(path, v.Index(0)) {
			return false
		}
		return w.array(path, v)
	}
	return true
}

// array yields the Bomb of one array. It encodes the request without elements and with
// one; the difference is where the count and the elements are.
func (w *worstCaseBuilder) array(path string, v reflect.Value) bool {
	one := reflect.MakeSlice(v.Type(), 1, 1)
	if w.filled {
		reflect.Copy(one, v)
	}
	was := reflect.ValueOf(v.Interface())
	v.Set(reflect.MakeSlice(v.Type(), 0, 0))
	without := w.req.AppendTo(nil)
	v.Set(one)
	with := w.req.AppendTo(nil)
	v.Set(was)

	size := len(with) - len(without)
	at := 0
	for at < len(without) && with[at] == without[at] {
		at++
	}
	if size == 0 || at == len(without) {
		return true // Not in this version.
	}
	b := Bomb{Key: w.req.Key(), Version: w.req.GetVersion(), Path: path}
	elements := at + 1
	if w.req.IsFlexible() {
		b.Before = with[:at:at]
	} else {
		b.Before = with[: at-3 : at-3]
	}
	b.Element, b.After = with[elements:elements+size], with[elements+size:]
	b.Elements = (w.limit - len(b.Before) - len(b.After) - binary.MaxVarintLen32) / size
	if w.req.IsFlexible() {
		b.Before = binary.AppendUvarint(b.Before, uint64(b.Elements)+1)
	} else {
		b.Before = binary.BigEndian.AppendUint32(b.Before, uint32(b.Elements))
	}
	return w.yield(b)
}
