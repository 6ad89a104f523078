package iceberg

import (
	"bytes"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
)

// Manifests and their lists are Avro container files. Ours have one block and no compression.
const (
	avroMagic = "Obj\x01"
	// syncMarker can be constant, because no reader splits these files. Equal entries then give equal bytes.
	syncMarker = "moldau.iceberg.2"
)

// encoder appends values in Avro's binary encoding.
type encoder []byte

// long also writes an int, the branch of a union, and the length of a block.
func (e *encoder) long(n int64) { *e = binary.AppendVarint(*e, n) }

func (e *encoder) string(s string) {
	e.long(int64(len(s)))
	*e = append(*e, s...)
}

// array writes the items of an array or a map.
func (e *encoder) array(count int, items encoder) {
	if count > 0 {
		e.long(int64(count))
		*e = append(*e, items...)
	}
	e.long(0)
}

func encodeContainer(schema string, header map[string]string, count int, records encoder) []byte {
	var pairs encoder
	header["avro.schema"], header["avro.codec"], header["format-version"] = schema, "null", "2"
	for _, key := range slices.Sorted(maps.Keys(header)) {
		pairs.string(key)
		pairs.string(header[key])
	}
	e := append(make(encoder, 0, len(pairs)+len(records)+80), avroMagic...)
	e.array(len(header), pairs)
	e = append(e, syncMarker...)
	if count > 0 {
		e.long(int64(count))
		e.long(int64(len(records)))
		e = append(append(e, records...), syncMarker...)
	}
	return e
}

var errForeign = errors.New("it is corrupt, or is not from this release of Moldau")

// decoder reads what encoder writes. After an error, each method returns zero.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) require(ok bool) {
	if !ok {
		d.rest, d.err = nil, errForeign
	}
}

func (d *decoder) long() int64 {
	n, size := binary.Varint(d.rest)
	if d.require(size > 0); d.err != nil {
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

// count reads a number of items, each of which has at least one byte.
func (d *decoder) count() int {
	n := d.long()
	if d.require(n >= 0 && n <= int64(len(d.rest))); d.err != nil {
		return 0
	}
	return int(n)
}

// bytes returns a part of the input, which is not nil unless there is an error.
func (d *decoder) bytes() []byte {
	n := d.count()
	value := d.rest[:n:n]
	d.rest = d.rest[n:]
	return value
}

func (d *decoder) literal(text string) {
	var found bool
	d.rest, found = bytes.CutPrefix(d.rest, []byte(text))
	d.require(found)
}

func (d *decoder) array(item func()) {
	for n := d.count(); n > 0; n = d.count() {
		for ; n > 0 && d.err == nil; n-- {
			item()
		}
	}
}

// decodeContainer calls record for each record, and returns the header.
func decodeContainer(file []byte, schema string, record func(*decoder)) (map[string][]byte, error) {
	d, header := &decoder{rest: file}, map[string][]byte{}
	d.literal(avroMagic)
	d.array(func() {
		key := string(d.bytes())
		header[key] = d.bytes()
	})
	d.literal(syncMarker)
	d.require(string(header["avro.schema"]) == schema)
	if len(d.rest) > 0 {
		n := d.count()
		for d.count(); n > 0 && d.err == nil; n-- {
			record(d)
		}
		d.literal(syncMarker)
	}
	d.require(len(d.rest) == 0)
	return header, d.err
}
