package iceberg

import (
	"bytes"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
)

// Iceberg's manifests and manifest lists are Avro container files. This package writes them with at most one block, and uncompressed.
const (
	avroMagic = "Obj\x01"
	// syncMarker is the 16 bytes that separate the blocks of an Avro file. Most writers choose them at random, so that a reader can
	// start in the middle of a file. No query engine does that with manifests, and a constant keeps the output reproducible.
	syncMarker = "moldau.iceberg.2"
)

type encoder []byte

// long writes an Avro long. Avro encodes an int, the index of a union's branch, and the length of a block in the same way.
func (e *encoder) long(n int64) { *e = binary.AppendVarint(*e, n) }

func (e *encoder) string(s string) {
	e.long(int64(len(s)))
	*e = append(*e, s...)
}

// array writes an Avro array or map, given the number of its items and their encoded bytes.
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

// count reads a number of items or bytes. It fails if the number exceeds the remaining input, because each item takes at least one byte.
func (d *decoder) count() int {
	n := d.long()
	if d.require(n >= 0 && n <= int64(len(d.rest))); d.err != nil {
		return 0
	}
	return int(n)
}

// bytes reads an Avro bytes or string value. The result shares memory with the input, and is nil only after an error.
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

// decodeContainer reads an Avro container file with the given schema. It calls record for each Avro record, and returns the file's header.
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
