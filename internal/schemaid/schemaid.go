// Package schemaid finds and writes the id that names the schema of a record's key or value, as Confluent's
// serializers do. It knows no schema language and allocates nothing, so that the produce path can use it.
//
// An id is the byte 0 and a number of 4 bytes, or the byte 1 and a guid of 16 bytes. It stands in front of the
// payload, or in the header [KeyHeader] or [ValueHeader]. For Protobuf, the path to the message follows the id in
// the same place.
package schemaid

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"uuid"
)

// The names of the record headers that hold the id of the key's and of the value's schema. If a record has
// such a header twice, the last one counts.
const (
	KeyHeader   = "__key_schema_id"
	ValueHeader = "__value_schema_id"
)

const (
	magicNumber = 0
	magicGUID   = 1
)

// ErrNoID says that the bytes do not begin with an id.
var ErrNoID = errors.New("no schema id: want the byte 0 and an id of 4 bytes, or the byte 1 and a guid of 16 bytes")

// GUID names a schema by its content, in every registry and context.
type GUID [16]byte

// ParseGUID reads the form that [GUID.String] writes, in either case.
func ParseGUID(text string) (GUID, error) {
	g, err := uuid.Parse(text)
	if err != nil || !strings.EqualFold(g.String(), text) { // Parse also accepts braces, a URN and bare digits.
		return GUID{}, fmt.Errorf("%.40q is not a guid such as e4d94c3f-c345-bad6-d759-ac6f42ea94f7", text)
	}
	return GUID(g), nil
}

// String writes the guid as a UUID in lower case.
func (g GUID) String() string { return uuid.UUID(g).String() }

// ID names a schema by its number or by its guid. It can be the key of a map.
type ID struct {
	Number int32 // Counts only if IsGUID is false.
	GUID   GUID  // Counts only if IsGUID is true.
	IsGUID bool
}

// String returns the number or the guid.
func (id ID) String() string {
	if id.IsGUID {
		return id.GUID.String()
	}
	return strconv.Itoa(int(id.Number))
}

// Append appends the id as it stands in a record: 5 or 17 bytes.
func (id ID) Append(dst []byte) []byte {
	if id.IsGUID {
		return append(append(dst, magicGUID), id.GUID[:]...)
	}
	return binary.BigEndian.AppendUint32(append(dst, magicNumber), uint32(id.Number))
}

// Data is a key or a value whose id was found. It points into the bytes that were given to [Find].
type Data struct {
	ID       ID
	afterID  []byte
	value    []byte
	inHeader bool
}

// Find finds the id of a key or a value. header is the value of the record's [KeyHeader] or [ValueHeader], or
// nil if the record has none. A header wins over a prefix. The only error is [ErrNoID].
func Find(value, header []byte) (Data, error) {
	d := Data{value: value, inHeader: header != nil}
	b := value
	if d.inHeader {
		b = header
	}
	switch {
	case len(b) >= 5 && b[0] == magicNumber:
		d.ID.Number, d.afterID = int32(binary.BigEndian.Uint32(b[1:])), b[5:]
	case len(b) >= 17 && b[0] == magicGUID:
		d.ID.IsGUID, d.ID.GUID, d.afterID = true, GUID(b[1:17]), b[17:]
	default:
		return Data{}, ErrNoID
	}
	return d, nil
}

// Payload returns the bytes that an Avro or JSON schema describes.
func (d Data) Payload() []byte {
	if d.inHeader {
		return d.value
	}
	return d.afterID
}

// maxPathLength is more than the depth to which a Protobuf schema may nest its messages.
const maxPathLength = 128

var errBadPath = errors.New("the path to the Protobuf message, which follows the schema id, is corrupt")

// ProtobufPayload returns the path to a Protobuf message and the bytes of that message. The path has the index
// of a message in the file, then of a message in that message, and so on. It is never empty.
func (d Data) ProtobufPayload() (path []int, payload []byte, err error) {
	rest := d.afterID
	next := func(limit int64) (int, bool) {
		v, n := binary.Varint(rest)
		if n <= 0 || v < 0 || v > limit {
			return 0, false
		}
		rest = rest[n:]
		return int(v), true
	}
	length, ok := next(maxPathLength)
	if !ok && (!d.inHeader || len(rest) > 0) { // A header may leave the path out.
		return nil, nil, errBadPath
	}
	path = make([]int, max(length, 1))
	for i := range length {
		if path[i], ok = next(1<<31 - 1); !ok {
			return nil, nil, errBadPath
		}
	}
	if d.inHeader {
		return path, d.value, nil
	}
	return path, rest, nil
}

// AppendPath appends the path to a Protobuf message, which follows the id. The path to the first message is
// written as a single 0.
func AppendPath(dst []byte, path []int) []byte {
	if len(path) == 1 && path[0] == 0 {
		return append(dst, 0)
	}
	dst = binary.AppendVarint(dst, int64(len(path)))
	for _, index := range path {
		dst = binary.AppendVarint(dst, int64(index))
	}
	return dst
}
