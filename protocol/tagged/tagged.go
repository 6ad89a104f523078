// Package tagged stores values as JSON in the tagged fields (KIP-482) that Moldau adds to Kafka's messages. Apache Kafka
// ignores such fields.
package tagged

import (
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Field is a tag whose value is a T. Choose it far above the tags that Kafka uses.
type Field[T any] uint32

// Put sets the field. The message must have a flexible version.
func (f Field[T]) Put(tags *kmsg.Tags, v T) {
	if text, err := json.Marshal(v); err == nil {
		tags.Set(uint32(f), text)
	}
}

// Get returns the value of the field. ok is false if the field is missing or is no T.
func (f Field[T]) Get(tags *kmsg.Tags) (v T, ok bool) {
	tags.Each(func(t uint32, text []byte) {
		if t == uint32(f) {
			ok = json.Unmarshal(text, &v) == nil
		}
	})
	return v, ok
}
