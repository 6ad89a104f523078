package api

import (
	"fmt"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
)

// totalMemoryBytes returns how many bytes a decoded request or response takes in memory. It uses
// reflection, which is slow, so it is called only for large requests.
func totalMemoryBytes(v any) int64 {
	return int64(reflect.TypeOf(v).Elem().Size()) + referencedMemoryBytes(reflect.ValueOf(v).Elem())
}

// fetchedOffsetsMemoryBytes is totalMemoryBytes without reflection, and without tagged fields. Monitors fetch the offsets of
// thousands of groups every few seconds.
func fetchedOffsetsMemoryBytes(g *kmsg.OffsetFetchResponseGroup) int64 {
	n := sizeOf[kmsg.OffsetFetchResponseGroup]() + len(g.Group) + cap(g.Topics)*sizeOf[kmsg.OffsetFetchResponseGroupTopic]()
	for _, t := range g.Topics {
		n += len(t.Topic) + cap(t.Partitions)*sizeOf[kmsg.OffsetFetchResponseGroupTopicPartition]()
		for _, p := range t.Partitions {
			if p.Metadata != nil {
				n += sizeOf[string]() + len(*p.Metadata)
			}
		}
	}
	return int64(n)
}

func sizeOf[T any]() int { return int(reflect.TypeFor[T]().Size()) }

// referencedMemoryBytes returns the size of the memory that v references, for example through pointers,
// slices and strings. The size of v itself is not included.
func referencedMemoryBytes(v reflect.Value) (n int64) {
	switch v.Kind() {
	case reflect.String:
		return int64(v.Len())
	case reflect.Pointer:
		if v.IsNil() {
			return 0
		}
		return int64(v.Type().Elem().Size()) + referencedMemoryBytes(v.Elem())
	case reflect.Slice:
		n = int64(v.Cap()) * int64(v.Type().Elem().Size())
		if hasNoPointers(v.Type().Elem()) {
			return n
		}
		for i := range v.Len() {
			n += referencedMemoryBytes(v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			n += referencedMemoryBytes(v.Field(i))
		}
	case reflect.Map: // Unknown tagged fields are rare, so an estimate is enough.
		n = int64(v.Len()) * 64
	}
	return n
}

// hasNoPointers reports whether values of a type have no pointers.
func hasNoPointers(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.String, reflect.Pointer, reflect.Slice, reflect.Map, reflect.Struct, reflect.Interface:
		return false
	case reflect.Array:
		return hasNoPointers(t.Elem())
	}
	return true
}

// maxElements limits the total number of array elements in a request. The limit protects the broker's
// memory, because each request element produces at least one larger element in the response. Kafka
// allows more elements, but real clients send far fewer than maxElements.
const maxElements = 250_000

var errTooMany = fmt.Errorf("its arrays have more than the %d elements allowed", maxElements)

// countArrayElements returns the number of elements in all arrays of v.
func countArrayElements(v reflect.Value) (n int) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			return countArrayElements(v.Elem())
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return 0
		}
		n = v.Len()
		if n > maxElements || hasNoPointers(v.Type().Elem()) || v.Type().Elem().Kind() == reflect.String {
			return n
		}
		for i := range v.Len() {
			n += countArrayElements(v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			n += countArrayElements(v.Field(i))
		}
	}
	return n
}

// reserveResponseMemory reserves memory for one piece of a response, covering both the Go value and its
// encoding. Use it for responses that can be much larger than their requests. If it fails, the
// handler must return the error.
func reserveResponseMemory(c *rpc.Request, piece any) error {
	return c.Charge(2 * totalMemoryBytes(piece))
}
