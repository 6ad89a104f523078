// Package tagged has the tagged fields (KIP-482) that Moldau adds to Kafka's messages. Apache Kafka ignores such
// fields. numbers.go lists all of them, and the packages below this one encode those that several folders use.
package tagged

import (
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Field is a tag whose value is a T, stored as JSON. Its number is in numbers.go.
type Field[T any] uint32

// Put sets the field. The message must have a flexible version.
func (f Field[T]) Put(tags *kmsg.Tags, v T) {
	if text, err := json.Marshal(v); err == nil {
		tags.Set(uint32(f), text)
	}
}

// Get returns the value of the field. ok is false if the field is missing or is no T.
func (f Field[T]) Get(tags *kmsg.Tags) (v T, ok bool) {
	text, ok := Find(tags, uint32(f))
	ok = ok && json.Unmarshal(text, &v) == nil
	return v, ok
}

// Bytes returns the bytes of a field, or nil if the field is missing.
func Bytes(tags *kmsg.Tags, number uint32) []byte {
	value, _ := Find(tags, number)
	return value
}

// Find returns the bytes of a field. ok is false if the field is missing.
func Find(tags *kmsg.Tags, number uint32) (value []byte, ok bool) {
	tags.Each(func(n uint32, v []byte) {
		if n == number {
			value, ok = v, true
		}
	})
	return value, ok
}
