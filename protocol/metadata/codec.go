package metadata

import (
	"encoding/binary"
	"fmt"
	"math"
)

// fieldCodec reads or writes the fields of one record, in the order of the record's schema. Each
// record type has a single method for both reading and writing, so its decoder and encoder always
// match.
//
// Reading stops at the first error: err is set, and all later fields read as zero. Writing never
// returns an error. It panics if the record sets a field that the chosen record version does not
// have.
type fieldCodec struct {
	reading bool
	version int16
	out     []byte // The output when writing.
	in      []byte // The remaining input when reading.
	err     error
}

func (c *fieldCodec) setError(format string, args ...any) {
	if c.err == nil {
		c.err = fmt.Errorf(format, args...)
	}
	c.in = nil
}

// readBytes reads n bytes. It returns nil if this read or an earlier one failed.
func (c *fieldCodec) readBytes(n int, what string) []byte {
	if c.err != nil {
		return nil
	}
	if n > len(c.in) {
		c.setError("%s needs %d bytes, %d are left", what, n, len(c.in))
		return nil
	}
	b := c.in[:n:n]
	c.in = c.in[n:]
	return b
}

func (c *fieldCodec) readOrWriteUvarint(v *uint64) {
	if !c.reading {
		c.out = binary.AppendUvarint(c.out, *v)
		return
	}
	*v = 0
	if c.err != nil {
		return
	}
	x, n := binary.Uvarint(c.in)
	if n <= 0 || x > math.MaxUint32 {
		c.setError("bad varint")
		return
	}
	*v, c.in = x, c.in[n:]
}

func (c *fieldCodec) readOrWriteInt8(v *int8) {
	if !c.reading {
		c.out = append(c.out, byte(*v))
	} else if b := c.readBytes(1, "int8"); b != nil {
		*v = int8(b[0])
	}
}

func (c *fieldCodec) readOrWriteBool(v *bool) {
	if !c.reading {
		var b byte
		if *v {
			b = 1
		}
		c.out = append(c.out, b)
	} else if b := c.readBytes(1, "bool"); b != nil {
		*v = b[0] != 0
	}
}

func (c *fieldCodec) readOrWriteInt16(v *int16) {
	if !c.reading {
		c.out = binary.BigEndian.AppendUint16(c.out, uint16(*v))
	} else if b := c.readBytes(2, "int16"); b != nil {
		*v = int16(binary.BigEndian.Uint16(b))
	}
}

func (c *fieldCodec) readOrWriteUint16(v *uint16) {
	if !c.reading {
		c.out = binary.BigEndian.AppendUint16(c.out, *v)
	} else if b := c.readBytes(2, "uint16"); b != nil {
		*v = binary.BigEndian.Uint16(b)
	}
}

func (c *fieldCodec) readOrWriteInt32(v *int32) {
	if !c.reading {
		c.out = binary.BigEndian.AppendUint32(c.out, uint32(*v))
	} else if b := c.readBytes(4, "int32"); b != nil {
		*v = int32(binary.BigEndian.Uint32(b))
	}
}

func (c *fieldCodec) readOrWriteInt64(v *int64) {
	if !c.reading {
		c.out = binary.BigEndian.AppendUint64(c.out, uint64(*v))
	} else if b := c.readBytes(8, "int64"); b != nil {
		*v = int64(binary.BigEndian.Uint64(b))
	}
}

func (c *fieldCodec) readOrWriteFloat64(v *float64) {
	if !c.reading {
		c.out = binary.BigEndian.AppendUint64(c.out, math.Float64bits(*v))
	} else if b := c.readBytes(8, "float64"); b != nil {
		*v = math.Float64frombits(binary.BigEndian.Uint64(b))
	}
}

func (c *fieldCodec) readOrWriteUUID(v *[16]byte) {
	if !c.reading {
		c.out = append(c.out, v[:]...)
	} else if b := c.readBytes(16, "uuid"); b != nil {
		copy(v[:], b)
	}
}

// readOrWriteNullableLength reads or writes the length of a string, byte string or array in Kafka's compact
// encoding. It returns the length, or -1 for null. When reading, it rejects a length that cannot
// fit into the remaining input; the size argument gives the minimum bytes per element.
func (c *fieldCodec) readOrWriteNullableLength(n int, null bool, size int, what string) int {
	v := uint64(n) + 1
	if null {
		v = 0
	}
	c.readOrWriteUvarint(&v)
	if !c.reading {
		return int(v) - 1
	}
	if c.err != nil || v == 0 {
		return -1
	}
	if got := int(v) - 1; got <= len(c.in)/size {
		return got
	}
	c.setError("%s of %d elements with %d bytes left", what, v-1, len(c.in))
	return -1
}

// readOrWriteLength reads or writes the compact length of a string, byte string or array. It
// treats null as an error.
func (c *fieldCodec) readOrWriteLength(n, size int, what string) int {
	got := c.readOrWriteNullableLength(n, false, size, what)
	if got < 0 && c.err == nil {
		c.setError("%s is null", what)
	}
	return max(got, 0)
}

func (c *fieldCodec) readOrWriteString(v *string) {
	n := c.readOrWriteLength(len(*v), 1, "string")
	if !c.reading {
		c.out = append(c.out, *v...)
		return
	}
	*v = string(c.readBytes(n, "string"))
}

func (c *fieldCodec) readOrWriteNullableString(v **string) {
	var s string
	if *v != nil {
		s = **v
	}
	n := c.readOrWriteNullableLength(len(s), *v == nil, 1, "string")
	if !c.reading {
		c.out = append(c.out, s...)
		return
	}
	*v = nil
	if n >= 0 {
		*v = new(string(c.readBytes(n, "string")))
	}
}

func (c *fieldCodec) readOrWriteBytes(v *[]byte) {
	n := c.readOrWriteLength(len(*v), 1, "bytes")
	if !c.reading {
		c.out = append(c.out, *v...)
		return
	}
	*v = nil
	if b := c.readBytes(n, "bytes"); len(b) > 0 {
		*v = append([]byte(nil), b...)
	}
}

// readOrWriteArray reads or writes an array that cannot be null. An empty array reads as nil. size
// is the smallest size of an element in bytes.
func readOrWriteArray[T any](c *fieldCodec, v *[]T, size int, walk func(*T)) {
	n := c.readOrWriteLength(len(*v), size, "array")
	if c.reading {
		*v = nil
		if n > 0 {
			*v = make([]T, n)
		}
	}
	for i := range *v {
		walk(&(*v)[i])
	}
}

// readOrWriteNullableArray reads or writes an array that can be null (nil) or empty (not nil).
func readOrWriteNullableArray[T any](c *fieldCodec, v *[]T, size int, walk func(*T)) {
	n := c.readOrWriteNullableLength(len(*v), *v == nil, size, "array")
	if c.reading {
		*v = nil
		if n >= 0 {
			*v = make([]T, n)
		}
	}
	for i := range *v {
		walk(&(*v)[i])
	}
}

func (c *fieldCodec) readOrWriteInt32s(v *[]int32) { readOrWriteArray(c, v, 4, c.readOrWriteInt32) }
func (c *fieldCodec) readOrWriteNullableInt32s(v *[]int32) {
	readOrWriteNullableArray(c, v, 4, c.readOrWriteInt32)
}

func (c *fieldCodec) readOrWriteUUIDs(v *[][16]byte) { readOrWriteArray(c, v, 16, c.readOrWriteUUID) }

func (c *fieldCodec) readOrWriteNullableUUIDs(v *[][16]byte) {
	readOrWriteNullableArray(c, v, 16, c.readOrWriteUUID)
}

// readOrWriteVersionedField handles a field that exists only in record version "from" and later. In
// those versions, it calls walk to read or write the field. In older versions, it skips the field.
// set is true if the field differs from its default; writing an older version then panics.
func (c *fieldCodec) readOrWriteVersionedField(from int16, set bool, walk func()) {
	switch {
	case c.version >= from:
		walk()
	case !c.reading && set:
		panic(fmt.Sprintf("BUG: metadata record version %d cannot hold a field that came with %d", c.version, from))
	}
}

// taggedField is a tagged field, which is written only if it differs from its default.
type taggedField struct {
	number uint64
	since  int16
	set    bool
	walk   func()
}

// readOrWriteTaggedFields reads or writes the tagged fields at the end of a struct, sorted by tag number.
// Unknown tags are ignored when reading, because tagged fields are optional.
func (c *fieldCodec) readOrWriteTaggedFields(known ...taggedField) {
	if c.reading {
		c.readTaggedFields(known)
		return
	}
	var n uint64
	for _, t := range known {
		if t.set {
			n++
		}
	}
	c.readOrWriteUvarint(&n)
	for _, t := range known {
		c.readOrWriteVersionedField(t.since, t.set, func() {
			if t.set {
				c.writeTaggedField(t)
			}
		})
	}
}

func (c *fieldCodec) writeTaggedField(t taggedField) {
	before := c.out
	c.out = nil
	t.walk()
	body := c.out
	c.out = binary.AppendUvarint(before, t.number)
	c.out = binary.AppendUvarint(c.out, uint64(len(body)))
	c.out = append(c.out, body...)
}

func (c *fieldCodec) readTaggedFields(known []taggedField) {
	var n uint64
	c.readOrWriteUvarint(&n)
	for ; n > 0 && c.err == nil; n-- {
		var number, size uint64
		c.readOrWriteUvarint(&number)
		c.readOrWriteUvarint(&size)
		body := c.readBytes(int(size), "tagged field")
		after := c.in
		for _, t := range known {
			if t.number != number || c.version < t.since || c.err != nil {
				continue
			}
			c.in = body
			t.walk()
			if len(c.in) > 0 {
				c.setError("tagged field %d has %d bytes too many", number, len(c.in))
			}
		}
		if c.err == nil {
			c.in = after
		}
	}
}
