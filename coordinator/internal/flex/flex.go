// Package flex encodes and decodes coordinator records for which kmsg has no types. A key holds a
// record type and strings. A value holds a version and a struct in Kafka's flexible encoding (KIP-482).
package flex

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
)

// valueVersion is the version of every record value that this package handles. No other version
// exists, because Kafka extends these records with tagged fields instead.
const valueVersion = 0

// EncodeRecordKey encodes a record key: the record type, the group id and further strings, such as a member id.
func EncodeRecordKey(recordType int16, parts ...string) []byte {
	key := kbin.AppendInt16(nil, recordType)
	for _, p := range parts {
		key = kbin.AppendString(key, p)
	}
	return key
}

// NewTombstone returns the record that deletes a key.
func NewTombstone(recordType int16, parts ...string) coordinator.Record {
	return coordinator.Record{Key: EncodeRecordKey(recordType, parts...)}
}

// NewRecordValue returns the beginning of a record value: the encoded version. The caller appends the
// fields.
func NewRecordValue() []byte { return kbin.AppendInt16(nil, valueVersion) }

// TaggedField is an encoded tagged field.
type TaggedField struct {
	Tag   uint32
	Value []byte // Nil omits the field.
}

// NewTaggedInt64 returns a tagged field that holds v. If v is 0, the default value,
// AppendTaggedFields omits the field.
func NewTaggedInt64(tag uint32, v int64) TaggedField {
	if v == 0 {
		return TaggedField{}
	}
	return TaggedField{tag, kbin.AppendInt64(nil, v)}
}

// AppendTaggedFields appends the tagged fields that end a struct. They must be sorted by tag.
func AppendTaggedFields(b []byte, fields ...TaggedField) []byte {
	count := len(b)
	b = append(b, 0) // No struct has more than 127 tagged fields, so their number takes one byte.
	for _, f := range fields {
		if f.Value != nil {
			b[count]++
			b = kbin.AppendUvarint(kbin.AppendUvarint(b, f.Tag), uint32(len(f.Value)))
			b = append(b, f.Value...)
		}
	}
	return b
}

// AppendStrings appends an array of strings.
func AppendStrings(b []byte, list []string) []byte {
	b = kbin.AppendCompactArrayLen(b, len(list))
	for _, s := range list {
		b = kbin.AppendCompactString(b, s)
	}
	return b
}

// AppendInt32s appends an array of numbers.
func AppendInt32s(b []byte, list []int32) []byte {
	b = kbin.AppendCompactArrayLen(b, len(list))
	for _, n := range list {
		b = kbin.AppendInt32(b, n)
	}
	return b
}

// AppendPartitions appends an array of topic ids, each with its partitions.
func AppendPartitions(b []byte, p assign.PartitionSet) []byte {
	b = kbin.AppendCompactArrayLen(b, len(p))
	for _, topic := range p.Topics() {
		b = AppendTaggedFields(AppendInt32s(append(b, topic[:]...), p[topic]))
	}
	return b
}

// Reader decodes a record. After a decoding error, all further reads return zero values.
type Reader struct{ kbin.Reader }

// NewReader returns a reader of b.
func NewReader(b []byte) *Reader { return &Reader{kbin.Reader{Src: b}} }

// ReadRecordValue checks the version of a record value, and then calls read to decode the fields. It
// returns an error unless read consumes exactly the remaining bytes.
func ReadRecordValue(value []byte, read func(*Reader)) error {
	r := NewReader(value)
	if version := r.Int16(); version != valueVersion {
		return fmt.Errorf("the value has version %d; a newer release wrote it", version)
	}
	if read(r); !r.Ok() || len(r.Src) > 0 {
		return errors.New("the value has the wrong length")
	}
	return nil
}

// ReadTaggedFields reads the tagged fields that end a struct. It passes each field to the
// callback, if the callback is not nil.
func (r *Reader) ReadTaggedFields(known func(tag uint32, field *Reader)) {
	for range r.Uvarint() {
		tag, size := r.Uvarint(), r.Uvarint()
		field := NewReader(r.Span(int(size)))
		if !r.Ok() {
			return
		}
		if known != nil {
			known(tag, field)
		}
	}
}

// ReadTaggedInt64 reads the tagged fields that end a struct. It returns the field with the given
// tag, or 0 if it is missing.
func (r *Reader) ReadTaggedInt64(wanted uint32) (v int64) {
	r.ReadTaggedFields(func(tag uint32, field *Reader) {
		if tag == wanted {
			v = field.Int64()
		}
	})
	return v
}

// ReadArray reads the length of an array, and calls the callback to decode each element.
func (r *Reader) ReadArray(each func()) {
	for range max(0, r.CompactArrayLen()) {
		if each(); !r.Ok() {
			return
		}
	}
}

// ReadSortedStrings reads an array of strings, sorts it and removes duplicates.
func (r *Reader) ReadSortedStrings() (out []string) {
	r.ReadArray(func() { out = append(out, r.CompactString()) })
	slices.Sort(out)
	return slices.Compact(out)
}

// ReadPartitions reads an array of topic ids, each with its partitions.
func (r *Reader) ReadPartitions() assign.PartitionSet {
	p := make(assign.PartitionSet)
	r.ReadArray(func() {
		topic := r.Uuid()
		r.ReadArray(func() { p.Add(topic, r.Int32()) })
		r.ReadTaggedFields(nil)
	})
	return p
}
