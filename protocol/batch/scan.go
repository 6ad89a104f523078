package batch

// recordDeltasAndKeyLength holds the fields of a record that the checks need.
type recordDeltasAndKeyLength struct {
	timestampDelta int64
	offsetDelta    int32
	keyLen         int32 // Negative if the key is null.
}

// keyEndAndValue says where the key of a record ends, and whether its value is not null.
type keyEndAndValue struct {
	keyEnd   int32 // Index in the scanned bytes.
	hasValue bool
}

// readUvarint32 reads an unsigned 32-bit varint at p[i] and returns it with the index of the next
// byte. The returned index is negative if the varint is invalid or i is out of range. A negative
// index makes the next read fail too, so the caller needs to check only the last read of a series.
func readUvarint32(p []byte, i int) (uint32, int) {
	if uint(i) < uint(len(p)) && p[i] < 0x80 {
		return uint32(p[i]), i + 1
	}
	return readUvarint32Slow(p, i)
}

func readUvarint32Slow(p []byte, i int) (uint32, int) {
	if uint(i) >= uint(len(p)) {
		return 0, -1
	}
	v, n := decodeVarint32(p[i:])
	if n == 0 {
		return 0, -1
	}
	return uint32(v<<1 ^ v>>31), i + n // Back to the zigzag encoding.
}

// decodeZigzag32 decodes a zigzag-encoded number into a signed integer.
func decodeZigzag32(u uint32) int32 { return int32(u>>1) ^ -int32(u&1) }

// recordFieldEndIndex returns the index just past a field of n bytes that starts at index i. A null field (n
// < 0) has no bytes.
func recordFieldEndIndex(i int, n int32) int {
	if n > 0 && i >= 0 {
		return i + int(n)
	}
	return i
}

// readUvarintUpToTwoBytes reads a varint of one or two bytes at p[i], and returns its value and the index of
// the next byte. p must have at least i+2 bytes. If the varint has more than two bytes, the value is
// wrong; the caller detects this by u >= tooLong.
func readUvarintUpToTwoBytes(p []byte, i int) (u uint32, next int) {
	u = uint32(p[i])
	if u < 0x80 {
		return u, i + 1
	}
	return u&0x7f | uint32(p[i+1])<<7, i + 2
}

// tooLong is the smallest number whose varint encoding needs more than two bytes.
const tooLong = 1 << 14

// scanRecordFast is the fast path of scanRecord. It handles only records that have no headers and
// whose varints have at most two bytes. p starts at the record's length field. n is the length of the
// whole record.
//
// n is 0 if the fast path cannot handle the record, if the record is invalid, or if the record is too
// close to the end of p. The caller must then use scanRecord.
func scanRecordFast(p []byte) (s recordDeltasAndKeyLength, k keyEndAndValue, n int) {
	if len(p) < 9 {
		return s, k, 0
	}
	size, i := readUvarintUpToTwoBytes(p, 0)
	end := i + int(size>>1)
	ts, i := readUvarintUpToTwoBytes(p, i+1)
	offset, i := readUvarintUpToTwoBytes(p, i)
	key, i := readUvarintUpToTwoBytes(p, i)
	if (size|ts|offset|key) >= tooLong || size&1 != 0 {
		return s, k, 0
	}
	i += int(key>>1) * int(1-key&1) // Skip the key; a null key (zigzag sign bit set) has no bytes.
	if i+1 >= len(p) {
		return s, k, 0
	}
	keyEnd := i
	value, i := readUvarintUpToTwoBytes(p, i)
	i += int(value>>1) * int(1-value&1)
	if value >= tooLong || i >= len(p) || p[i] != 0 || i+1 != end {
		return s, k, 0
	}
	return recordDeltasAndKeyLength{
		timestampDelta: int64(ts>>1) ^ -int64(ts&1),
		offsetDelta:    decodeZigzag32(offset),
		keyLen:         decodeZigzag32(key),
	}, keyEndAndValue{int32(keyEnd), value&1 == 0}, end
}

// scanRecord validates one record. p holds the record's bytes after the length field. scanRecord
// accepts the same records as Record.parse, but extracts only a few fields. It must be fast, because
// it runs for every produced record.
func scanRecord(p []byte) (s recordDeltasAndKeyLength, err error) {
	if len(p) < minRecordLen-1 {
		return s, errRecordFields
	}
	i := 2
	if c := p[1]; c < 0x80 {
		s.timestampDelta = int64(c>>1) ^ -int64(c&1)
	} else {
		var n int
		if s.timestampDelta, n = decodeVarint64(p[1:]); n == 0 {
			return s, errRecordFields
		}
		i = 1 + n
	}
	u, i := readUvarint32(p, i)
	s.offsetDelta = decodeZigzag32(u)
	u, i = readUvarint32(p, i)
	s.keyLen = decodeZigzag32(u)
	u, i = readUvarint32(p, recordFieldEndIndex(i, s.keyLen))
	u, i = readUvarint32(p, recordFieldEndIndex(i, decodeZigzag32(u)))
	switch {
	case i < 0:
		return s, errRecordFields
	case u == 0 && i == len(p): // No headers, as in most records.
		return s, nil
	}
	return s, scanRecordHeaders(p[i:], decodeZigzag32(u))
}

// scanRecordHeaders checks n record headers, which must fill p exactly.
func scanRecordHeaders(p []byte, n int32) error {
	if n < 0 || int(n) > len(p) {
		return errHeaderCount
	}
	i := 0
	for range n {
		var u uint32
		u, i = readUvarint32(p, i)
		keyLen := decodeZigzag32(u)
		if keyLen < 0 {
			return errHeaderKey
		}
		u, i = readUvarint32(p, recordFieldEndIndex(i, keyLen))
		if i = recordFieldEndIndex(i, decodeZigzag32(u)); i < 0 || i > len(p) {
			return errRecordFields
		}
	}
	if i != len(p) {
		return errRecordLength
	}
	return nil
}
