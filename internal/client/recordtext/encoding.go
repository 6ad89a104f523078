package recordtext

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Encoding says how a string stands for the bytes of a key or a value. The empty encoding is UTF-8.
type Encoding string

// The encodings. Those of numbers come from NumberEncoding.
const (
	Base64 Encoding = "base64"
	Hex    Encoding = "hex"
	// Schema is the JSON that a schema has made of the bytes. Decoded is the same JSON in a string.
	Schema  Encoding = "schema"
	Decoded Encoding = "decoded"
)

// NumberEncoding returns the encoding of a big-endian number with this many bytes, such as int32 or float64.
func NumberEncoding(isFloat bool, size int) Encoding {
	if isFloat {
		return Encoding(fmt.Sprint("float", 8*size))
	}
	return Encoding(fmt.Sprint("int", 8*size))
}

// Decode returns the bytes that a text stands for. They are never nil.
func (e Encoding) Decode(text string) ([]byte, error) {
	bits, _ := strconv.Atoi(strings.TrimLeft(string(e), "intfloa"))
	switch {
	case e == "", e == Decoded:
		return append([]byte{}, text...), nil
	case e == Base64:
		return base64.StdEncoding.AppendDecode([]byte{}, []byte(text))
	case e == Hex:
		return hex.AppendDecode([]byte{}, []byte(text))
	case slices.Contains([]Encoding{"int8", "int16", "int32", "int64"}, e):
		n, err := strconv.ParseInt(text, 10, bits)
		return binary.BigEndian.AppendUint64(nil, uint64(n))[8-bits/8:], err
	case e == "float32":
		n, err := strconv.ParseFloat(text, bits)
		return binary.BigEndian.AppendUint32(nil, math.Float32bits(float32(n))), err
	case e == "float64":
		n, err := strconv.ParseFloat(text, bits)
		return binary.BigEndian.AppendUint64(nil, math.Float64bits(n)), err
	}
	return nil, fmt.Errorf("%q is no encoding; use %s, %s, int8 to int64, float32 or float64", string(e), Base64, Hex)
}
