package batch

// Maximum sizes of the signed (zigzag) varints in a record, in bytes. Lengths are 32-bit varints, and
// the timestamp delta is a 64-bit varint. Like Kafka, the decoders in this file reject longer
// varints, and ignore bits that do not fit the integer type.

const (
	maxVarint32Len = 5
	maxVarint64Len = 10
)

// decodeVarint32 decodes a signed 32-bit varint and returns its value and its length in bytes. The
// length is 0 if the varint is truncated or too long.
func decodeVarint32(p []byte) (int32, int) {
	var u uint32
	for i := range min(len(p), maxVarint32Len) {
		c := p[i]
		u |= uint32(c&0x7f) << (7 * i)
		if c < 0x80 {
			return int32(u>>1) ^ -int32(u&1), i + 1
		}
	}
	return 0, 0
}

// decodeVarint64 decodes a signed 64-bit varint and returns its value and its length in bytes. The length
// is 0 if the varint is truncated or too long.
func decodeVarint64(p []byte) (int64, int) {
	var u uint64
	for i := range min(len(p), maxVarint64Len) {
		c := p[i]
		u |= uint64(c&0x7f) << (7 * i)
		if c < 0x80 {
			return int64(u>>1) ^ -int64(u&1), i + 1
		}
	}
	return 0, 0
}

// DecodeVarint decodes a varint of a record, and returns its value and its length in bytes, or the length 0 if it is invalid.
// Only the timestamp delta has 64 bits.
func DecodeVarint(p []byte, is64Bits bool) (int64, int) {
	if is64Bits {
		return decodeVarint64(p)
	}
	v, n := decodeVarint32(p)
	return int64(v), n
}
