// Package kafkaid has the type of the ids that Kafka gives to topics, log directories, runs of a broker and ACLs.
// Kafka's Java code calls it Uuid.
package kafkaid

import "encoding/base64"

// ID is an id of 16 bytes. The zero value stands for no id. The [16]byte fields of kmsg are assignable to it.
//
// It has no MarshalText, because stored JSON has ids as arrays of numbers. To print its bytes, as with %x, slice it.
type ID [16]byte

// String returns the id as Kafka prints it: 22 characters of URL-safe base64.
func (id ID) String() string { return base64.RawURLEncoding.EncodeToString(id[:]) }

// Parse reads what [ID.String] writes. It returns false for any other length or alphabet, and for padding.
func Parse(text string) (id ID, ok bool) {
	if len(text) != base64.RawURLEncoding.EncodedLen(len(id)) {
		return ID{}, false
	}
	if n, err := base64.RawURLEncoding.Decode(id[:], []byte(text)); err != nil || n != len(id) { // Decode skips line breaks.
		return ID{}, false
	}
	return id, true
}

// FromWire copies a list of ids from a kmsg message. Nil stays nil, because some fields tell it from an empty list.
func FromWire(ids [][16]byte) []ID { return convert[ID](ids) }

// ToWire is the reverse of [FromWire].
func ToWire(ids []ID) [][16]byte { return convert[[16]byte](ids) }

func convert[To, From ~[16]byte](ids []From) []To {
	if ids == nil {
		return nil
	}
	out := make([]To, len(ids))
	for i, id := range ids {
		out[i] = To(id)
	}
	return out
}
