package records

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/moldau-broker/moldau/internal/client/recordtext"
)

// DisplayFormat says how the bytes of a field are shown.
type DisplayFormat string

// These are the display formats. Integer and Float read the bytes as big-endian, because Kafka's
// serializers write numbers that way.
const (
	Auto    DisplayFormat = "auto" // Decoded by its schema. Otherwise JSON, text or hex, depending on the content.
	Text    DisplayFormat = "text"
	JSON    DisplayFormat = "json"
	Integer DisplayFormat = "integer" // 1, 2, 4 or 8 bytes, signed.
	Float   DisplayFormat = "float"   // 4 or 8 bytes.
	Hex     DisplayFormat = "hex"
	Base64  DisplayFormat = "base64"
)

// decodes reports whether the format shows a key or a value as its schema says.
func (f DisplayFormat) decodes() bool { return f == "" || f == Auto || f == JSON }

// Decode returns the field as text, and the format that it used. If the bytes are not valid in the
// wanted format, Decode chooses JSON, text or hex based on the content.
func (f KeyOrValue) Decode(wanted DisplayFormat) (string, DisplayFormat) {
	b := f.Bytes
	switch {
	case f.IsDecoded():
		return string(f.Decoded.JSON), JSON
	case wanted == Integer && (len(b) == 1 || len(b) == 2 || len(b) == 4 || len(b) == 8):
		n := int64(int8(b[0]))
		for _, next := range b[1:] {
			n = n<<8 | int64(next)
		}
		return strconv.FormatInt(n, 10), Integer
	case wanted == Float && len(b) == 4:
		return strconv.FormatFloat(float64(math.Float32frombits(binary.BigEndian.Uint32(b))), 'g', -1, 32), Float
	case wanted == Float && len(b) == 8:
		return strconv.FormatFloat(math.Float64frombits(binary.BigEndian.Uint64(b)), 'g', -1, 64), Float
	case wanted == Base64:
		return base64.StdEncoding.EncodeToString(b), Base64
	case wanted == Text:
		return string(b), Text
	}
	for i := 1; f.IsTruncated() && i < utf8.UTFMax && !utf8.Valid(b); i++ {
		b = b[:len(b)-1] // Truncation may have split a UTF-8 character.
	}
	isContainer := len(b) > 0 && (b[0] == '{' || b[0] == '[')
	switch {
	case wanted == Hex || !recordtext.IsText(b):
		return hex.EncodeToString(f.Bytes), Hex
	case wanted == JSON && f.IsTruncated(), (wanted == JSON || isContainer) && json.Valid(b):
		return string(b), JSON
	}
	return string(b), Text
}
