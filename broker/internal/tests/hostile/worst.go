package hostile

import (
	"encoding/binary"
	"fmt"
	"iter"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// HugeArrayRequest is a request with one array that is as long as the size limit allows.
type HugeArrayRequest struct {
	Key, Version int16
	Path         string // The path of Go field names that leads to the array.
	Elements     int
	// The body is Before, then Element repeated Elements times, then After.
	Before, Element, After []byte
}

func (b HugeArrayRequest) String() string {
	return fmt.Sprintf("%s version %d with %d times %s (%d bytes each)", kmsg.NameForKey(b.Key), b.Version, b.Elements, b.Path, len(b.Element))
}

// BodySize returns the length of the body.
func (b HugeArrayRequest) BodySize() int {
	return len(b.Before) + b.Elements*len(b.Element) + len(b.After)
}

// AppendTo appends the body.
func (b HugeArrayRequest) AppendTo(dst []byte) []byte {
	dst = append(dst, b.Before...)
	for range b.Elements {
		dst = append(dst, b.Element...)
	}
	return append(dst, b.After...)
}

// GenerateHugeArrayRequests yields two requests for each array field of an API version. Each request
// fills that array with as many copies of one element as fit into limit bytes. The first request uses
// the smallest possible element. The second uses a random element from the generator f.
func GenerateHugeArrayRequests(f *RequestGenerator, key, version int16, limit int) iter.Seq[HugeArrayRequest] {
	return func(yield func(HugeArrayRequest) bool) {
		for _, filled := range []bool{false, true} {
			req := kmsg.RequestForKey(key)
			req.SetVersion(version)
			w := &hugeArrayRequestBuilder{req: req, fill: f, filled: filled, limit: limit, yield: yield}
			root := reflect.ValueOf(req).Elem()
			w.fillArraysWithOneElement("", root)
			req.SetVersion(version)
			if !w.yieldRequestForEachArray(kmsg.NameForKey(key), root) {
				return
			}
		}
	}
}

type hugeArrayRequestBuilder struct {
	req    kmsg.Request
	fill   *RequestGenerator
	filled bool
	limit  int
	yield  func(HugeArrayRequest) bool
}

// fillArraysWithOneElement gives each array in v one element. If w.filled is true, it also sets the
// fields to generated values.
func (w *hugeArrayRequestBuilder) fillArraysWithOneElement(name string, v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() && f.Name != "UnknownTags" && f.Name != "Version" {
				w.fillArraysWithOneElement(f.Name, v.Field(i))
			}
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		w.fillArraysWithOneElement(name, v.Index(0))
	case reflect.Pointer:
		if v.Type().Elem().Kind() == reflect.String && w.filled {
			w.fill.fillRandomValue(name, v, 9)
		}
	default:
		if w.filled {
			w.fill.fillRandomValue(name, v, 9)
		}
	}
}

func (w *hugeArrayRequestBuilder) yieldRequestForEachArray(path string, v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			f := v.Type().Field(i)
			if f.IsExported() && f.Name != "UnknownTags" && !w.yieldRequestForEachArray(path+"."+f.Name, v.Field(i)) {
				return false
			}
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 || v.Len() == 0 {
			return true
		}
		// Yield the requests for the arrays inside v's element first, and then the request for v
		// itself.
		if !w.yieldRequestForEachArray(path, v.Index(0)) {
			return false
		}
		return w.yieldHugeArrayRequest(path, v)
	}
	return true
}

// yieldHugeArrayRequest yields the HugeArrayRequest for one array. It encodes the request with zero
// elements and with one element, and compares the bytes to find the positions of the count and the
// element.
func (w *hugeArrayRequestBuilder) yieldHugeArrayRequest(path string, v reflect.Value) bool {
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
		return true // This request version does not have the array.
	}
	b := HugeArrayRequest{Key: w.req.Key(), Version: w.req.GetVersion(), Path: path}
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
