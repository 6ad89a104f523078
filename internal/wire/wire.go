// Package wire reads and writes records in Kafka's flexible encoding (KIP-482): those of the metadata
// log, and those of the coordinators for which kmsg has no types.
//
// A Codec works in both directions. A record lists its fields once, in the order of Kafka's schema,
// so its decoder and its encoder always match:
//
//	func (r *TopicRecord) fields(c *wire.Codec) {
//		c.String(&r.Name)
//		c.UUID(&r.TopicID)
//		c.Tags()
//	}
package wire

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Codec reads or writes fields. Each method for a field stores what it reads behind its pointer, or
// writes what the pointer points to. A Codec belongs to one goroutine.
//
// Reading stops at the first error, and what was read shares no memory with the input. Writing
// changes no field and cannot fail. It panics if a field is set that the version does not have.
type Codec struct {
	// Version is the version of the record. Since and TaggedField.Since compare with it.
	Version int16

	reading bool
	buf     []byte // The remaining input, or the output so far.
	err     error
}

// NewReader returns a Codec that reads in.
func NewReader(in []byte) *Codec { return &Codec{reading: true, buf: in} }

// NewWriter returns a Codec that appends to dst.
func NewWriter(dst []byte) *Codec { return &Codec{buf: dst} }

// Reading reports whether c is a reader.
func (c *Codec) Reading() bool { return c.reading }

// Buffer returns the output of a writer, or the remaining input of a reader.
func (c *Codec) Buffer() []byte { return c.buf }

// Err returns the first error of a reader.
func (c *Codec) Err() error { return c.err }

// Finish is like Err, but input that is left over is an error too.
func (c *Codec) Finish() error {
	if len(c.buf) > 0 {
		c.Failf("%d bytes after its end", len(c.buf))
	}
	return c.err
}

// SkipRest drops the remaining input of a reader.
func (c *Codec) SkipRest() { c.buf = nil }

// Failf stops a reader with an error, unless it already has one.
func (c *Codec) Failf(format string, args ...any) {
	if c.err == nil {
		c.err = fmt.Errorf(format, args...)
	}
	c.buf = nil
}

// take reads n bytes. It returns nil if this read or an earlier one failed.
func (c *Codec) take(n int, what string) []byte {
	if n < 0 || n > len(c.buf) {
		c.Failf("%s needs %d bytes, %d are left", what, n, len(c.buf))
		return nil
	}
	b := c.buf[:n:n]
	c.buf = c.buf[n:]
	return b
}

// Uvarint is an unsigned varint.
func (c *Codec) Uvarint(v *uint32) {
	if !c.reading {
		c.buf = binary.AppendUvarint(c.buf, uint64(*v))
	} else if x, n := binary.Uvarint(c.buf); n > 0 && x <= math.MaxUint32 {
		*v, c.buf = uint32(x), c.buf[n:]
	} else {
		*v = 0
		c.Failf("bad varint")
	}
}

// integer is a big-endian integer of size bytes.
func integer[T int8 | int16 | uint16 | int32 | int64](c *Codec, v *T, size int, what string) {
	var b [8]byte
	if !c.reading {
		binary.BigEndian.PutUint64(b[:], uint64(*v))
		c.buf = append(c.buf, b[8-size:]...)
		return
	}
	copy(b[8-size:], c.take(size, what))
	*v = T(binary.BigEndian.Uint64(b[:]))
}

// Int8 is an int8.
func (c *Codec) Int8(v *int8) { integer(c, v, 1, "int8") }

// Int16 is an int16.
func (c *Codec) Int16(v *int16) { integer(c, v, 2, "int16") }

// Uint16 is a uint16.
func (c *Codec) Uint16(v *uint16) { integer(c, v, 2, "uint16") }

// Int32 is an int32.
func (c *Codec) Int32(v *int32) { integer(c, v, 4, "int32") }

// Int64 is an int64.
func (c *Codec) Int64(v *int64) { integer(c, v, 8, "int64") }

// Bool is one byte. Every value but 0 reads as true.
func (c *Codec) Bool(v *bool) {
	var b int8
	if *v {
		b = 1
	}
	if integer(c, &b, 1, "bool"); c.reading {
		*v = b != 0
	}
}

// Float64 is an IEEE 754 number.
func (c *Codec) Float64(v *float64) {
	bits := int64(math.Float64bits(*v))
	if integer(c, &bits, 8, "float64"); c.reading {
		*v = math.Float64frombits(uint64(bits))
	}
}

// UUID is 16 bytes.
func (c *Codec) UUID(v *kafkaid.ID) {
	if c.reading {
		copy(v[:], c.take(16, "uuid"))
	} else {
		c.buf = append(c.buf, v[:]...)
	}
}

// nullableLength is the length of a string or an array whose elements have at least size bytes. It
// returns the length, or -1 for null and after an error.
func (c *Codec) nullableLength(n int, null bool, size int, what string) int {
	v := uint32(n) + 1
	if null {
		v = 0
	}
	c.Uvarint(&v)
	// Callers allocate by this length, so a corrupt one must not exceed the input.
	if c.reading && int64(v)-1 > int64(len(c.buf)/size) {
		c.Failf("%s of %d elements with %d bytes left", what, v-1, len(c.buf))
		return -1
	}
	return int(v) - 1
}

// length is like nullableLength, but null is an error.
func (c *Codec) length(n, size int, what string) int {
	if n = c.nullableLength(n, false, size, what); n < 0 {
		c.Failf("%s is null", what)
	}
	return max(n, 0)
}

// String is a string that cannot be null.
func (c *Codec) String(v *string) {
	if n := c.length(len(*v), 1, "string"); c.reading {
		*v = string(c.take(n, "string"))
	} else {
		c.buf = append(c.buf, *v...)
	}
}

// NullableString is a string, or nil for null.
func (c *Codec) NullableString(v **string) {
	var s string
	if *v != nil {
		s = **v
	}
	switch n := c.nullableLength(len(s), *v == nil, 1, "string"); {
	case !c.reading:
		c.buf = append(c.buf, s...)
	case n < 0:
		*v = nil
	default:
		*v = new(string(c.take(n, "string")))
	}
}

// Bytes is a byte string that cannot be null. An empty one reads as nil.
func (c *Codec) Bytes(v *[]byte) {
	if n := c.length(len(*v), 1, "bytes"); c.reading {
		*v = append([]byte(nil), c.take(n, "bytes")...)
	} else {
		c.buf = append(c.buf, *v...)
	}
}

// Array is an array that cannot be null. An empty one reads as nil. An element has at least size bytes.
func Array[T any](c *Codec, v *[]T, size int, element func(*T)) {
	if n := c.length(len(*v), size, "array"); c.reading {
		if *v = nil; n > 0 {
			*v = make([]T, n)
		}
	}
	for i := range *v {
		element(&(*v)[i])
	}
}

// NullableArray is an array that can be null (nil) or empty (not nil).
func NullableArray[T any](c *Codec, v *[]T, size int, element func(*T)) {
	if n := c.nullableLength(len(*v), *v == nil, size, "array"); c.reading {
		if *v = nil; n >= 0 {
			*v = make([]T, n)
		}
	}
	for i := range *v {
		element(&(*v)[i])
	}
}

// NullableStruct is a struct, or nil for null. A byte before it tells which: 1 for a struct, and the
// given byte for null. Kafka writes 0 in a tagged field and -1 elsewhere.
func NullableStruct[T any](c *Codec, v **T, null int8, fields func(*T)) {
	marker := null
	if *v != nil {
		marker = 1
	}
	if c.Int8(&marker); c.reading {
		if *v = nil; marker > 0 {
			*v = new(T)
		}
	}
	if *v != nil {
		fields(*v)
	}
}

// The following methods must not be inlined. In another package, the compiler would allocate the method
// value that they pass, once for each array of each record.

// Strings is an Array of strings.
//
//go:noinline
func (c *Codec) Strings(v *[]string) { Array(c, v, 1, c.String) }

// Int32s is an Array of int32.
//
//go:noinline
func (c *Codec) Int32s(v *[]int32) { Array(c, v, 4, c.Int32) }

// NullableInt32s is a NullableArray of int32.
//
//go:noinline
func (c *Codec) NullableInt32s(v *[]int32) { NullableArray(c, v, 4, c.Int32) }

// UUIDs is an Array of UUIDs.
//
//go:noinline
func (c *Codec) UUIDs(v *[]kafkaid.ID) { Array(c, v, 16, c.UUID) }

// NullableUUIDs is a NullableArray of UUIDs.
//
//go:noinline
func (c *Codec) NullableUUIDs(v *[]kafkaid.ID) { NullableArray(c, v, 16, c.UUID) }

// StringSet is an Array of strings. A reader sorts them and removes duplicates.
func (c *Codec) StringSet(v *[]string) {
	if c.Strings(v); c.reading {
		slices.Sort(*v)
		*v = slices.Compact(*v)
	}
}

// Since is a field that exists from the given version on. set is true if the field differs from its
// default; writing an older version then panics.
func (c *Codec) Since(version int16, set bool, field func()) {
	switch {
	case c.Version >= version:
		field()
	case !c.reading && set:
		panic(fmt.Sprintf("BUG: record version %d cannot hold a field that came with %d", c.Version, version))
	}
}

// TaggedField is an optional field at the end of a struct.
type TaggedField struct {
	number uint32
	since  int16
	set    bool
	field  func()
}

// Tag returns a tagged field. A writer calls field only if set is true. A reader calls it only if the
// input has the tag, so the caller must have stored the default.
func Tag(number uint32, set bool, field func()) TaggedField {
	return TaggedField{number: number, set: set, field: field}
}

// Since limits the field to the given version and later ones.
func (t TaggedField) Since(version int16) TaggedField {
	t.since = version
	return t
}

// TaggedInt64 returns a tagged field with the default 0, which a reader stores at once.
func (c *Codec) TaggedInt64(number uint32, v *int64) TaggedField {
	if c.reading {
		*v = 0
	}
	return Tag(number, *v != 0, func() { c.Int64(v) })
}

// Tags ends a struct with its tagged fields, which must be sorted by number. A reader skips unknown
// tags, because Kafka extends records with them.
func (c *Codec) Tags(known ...TaggedField) {
	if c.reading {
		c.readTags(known)
		return
	}
	count := len(c.buf)
	c.buf = append(c.buf, 0) // No struct has more than 127 tagged fields, so their number takes one byte.
	for _, t := range known {
		if t.set {
			c.buf[count]++
			c.Uvarint(&t.number)
			start := len(c.buf)
			c.Since(t.since, true, t.field)
			var size [binary.MaxVarintLen32]byte
			c.buf = slices.Insert(c.buf, start, binary.AppendUvarint(size[:0], uint64(len(c.buf)-start))...)
		}
	}
}

func (c *Codec) readTags(known []TaggedField) {
	var n, number, size uint32
	for c.Uvarint(&n); n > 0 && c.err == nil; n-- {
		c.Uvarint(&number)
		c.Uvarint(&size)
		body := c.take(int(size), "tagged field")
		after := c.buf
		for _, t := range known {
			if t.number == number && c.Version >= t.since && c.err == nil {
				c.buf = body
				if t.field(); len(c.buf) > 0 {
					c.Failf("tagged field %d has %d bytes too many", number, len(c.buf))
				}
			}
		}
		if c.err == nil {
			c.buf = after
		}
	}
}
