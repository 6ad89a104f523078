package batch

// Records use signed (zig-zag) varints. A length has 32 bits and at most five bytes, a
// timestamp delta 64 bits and ten bytes. Like Kafka, these functions drop excess bits,
// and reject longer numbers.

const (
	maxVarint32Len = 5
	maxVarint64Len = 10
)

// varint32 decodes a signed 32-bit varint and returns its value and its length in bytes. The
// length is 0 if the varint is truncated or too long.
func varint32(p []byte) (int32, int) {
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

// varint64 is like varint32, but decodes a 64-bit number.
func varint64(p []byte) (int64, int) {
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

// zigzag moves the sign into the lowest bit, for binary.AppendUvarint. 32-bit numbers
// have the same encoding.
func zigzag(v int64) uint64 { return uint64(v<<1) ^ uint64(v>>63) }

// uvarintLen returns the length of binary.AppendUvarint's output.
func uvarintLen(u uint64) int {
	n := 1
	for ; u >= 0x80; u >>= 7 {
		n++
	}
	return n
}

// varintLen returns the encoded length of a signed number.
func varintLen(v int64) int { return uvarintLen(zigzag(v)) }
