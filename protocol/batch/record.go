package batch

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kbin"
)

// Record is one record of a batch. Its offset and timestamp are relative to the batch's base offset
// and base timestamp. A nil Key or Value is null, which is not the same as empty.
type Record struct {
	OffsetDelta    int32
	TimestampDelta int64
	Key, Value     []byte
	Headers        []RecordHeader
}

// RecordHeader is a record header. Kafka calls the key a string but does not check its
// encoding. A nil Value is null.
type RecordHeader struct {
	Key   []byte
	Value []byte
}

// Errors for malformed records. Callers add the record's position in the batch.
var (
	errRecordIncomplete = errors.New("a record reaches past the end of the batch")
	errRecordLength     = errors.New("a record's length is not that of its fields")
	errRecordFields     = errors.New("a record's fields reach past its end")
	errHeaderCount      = errors.New("a record's header count is negative or larger than the record")
	errHeaderKey        = errors.New("a record header has no key")
	errRecordsRemain    = errors.New("bytes follow the last record")
	errCount            = errors.New("the record count is negative")
)

// recordSizeError means that a record of a compressed batch exceeds the record size limit.
type recordSizeError struct{ size, max int64 }

func (e *recordSizeError) Error() string {
	return fmt.Sprintf("the record has %d bytes, at most %d are allowed", e.size, e.max)
}

// minRecordLen is the length of the smallest record: seven fields of one byte.
const minRecordLen = 7

// recordFieldReader reads the fields of a record. If a field extends past the end of the data, the
// reader sets its flag "bad", and returns zero for that field and all later fields. So the caller
// needs to check the flag only once, at the end.
type recordFieldReader struct {
	p   []byte
	bad bool
}

func (c *recordFieldReader) readVarint32() int32 {
	v, n := decodeVarint32(c.p)
	c.bad = c.bad || n == 0
	c.p = c.p[n:]
	return v
}

func (c *recordFieldReader) readVarint64() int64 {
	v, n := decodeVarint64(c.p)
	c.bad = c.bad || n == 0
	c.p = c.p[n:]
	return v
}

// readBytes reads n bytes. Like Kafka it returns null for any negative n.
func (c *recordFieldReader) readBytes(n int32) []byte {
	if n < 0 || c.bad {
		return nil
	}
	if int(n) > len(c.p) {
		c.bad = true
		return nil
	}
	v := c.p[:n:n]
	c.p = c.p[n:]
	return v
}

// parse reads a record from body, the bytes after its length field. Key, Value and
// Headers share body's memory. The slice Headers is reused. It gets the headers for which keep
// is true, or all if keep is nil. A header takes 2 bytes in a record, and 48 in the slice.
func (r *Record) parse(body []byte, keep func(RecordHeader) bool) error {
	if len(body) == 0 {
		return errRecordFields
	}
	c := recordFieldReader{p: body[1:]} // Skip the attributes, which have no meaning yet.
	r.TimestampDelta = c.readVarint64()
	r.OffsetDelta = c.readVarint32()
	r.Key = c.readBytes(c.readVarint32())
	r.Value = c.readBytes(c.readVarint32())
	n := c.readVarint32()
	if c.bad {
		return errRecordFields
	}
	if n < 0 || int(n) > len(c.p) {
		return errHeaderCount
	}
	r.Headers = r.Headers[:0]
	for range n {
		keyLen := c.readVarint32()
		if keyLen < 0 {
			return errHeaderKey
		}
		key := c.readBytes(keyLen)
		value := c.readBytes(c.readVarint32())
		if c.bad {
			return errRecordFields
		}
		if h := (RecordHeader{key, value}); keep == nil || keep(h) {
			r.Headers = append(r.Headers, h)
		}
	}
	if len(c.p) != 0 {
		return errRecordLength
	}
	return nil
}

// appendTo appends the encoded record, with its length prefix, to dst.
func (r *Record) appendTo(dst []byte) []byte {
	size := 1 + kbin.VarlongLen(r.TimestampDelta) + kbin.VarlongLen(int64(r.OffsetDelta)) +
		lengthPrefixedSize(r.Key) + lengthPrefixedSize(r.Value) + kbin.VarlongLen(int64(len(r.Headers)))
	for _, h := range r.Headers {
		size += kbin.VarlongLen(int64(len(h.Key))) + len(h.Key) + lengthPrefixedSize(h.Value)
	}
	dst = binary.AppendVarint(dst, int64(size))
	dst = append(dst, 0)
	dst = binary.AppendVarint(dst, r.TimestampDelta)
	dst = binary.AppendVarint(dst, int64(r.OffsetDelta))
	dst = appendLengthPrefixedBytes(dst, r.Key)
	dst = appendLengthPrefixedBytes(dst, r.Value)
	dst = binary.AppendVarint(dst, int64(len(r.Headers)))
	for _, h := range r.Headers {
		dst = binary.AppendVarint(dst, int64(len(h.Key)))
		dst = append(dst, h.Key...)
		dst = appendLengthPrefixedBytes(dst, h.Value)
	}
	return dst
}

// appendLengthPrefixedBytes appends the length of p as a varint, and then p. A nil p has the length -1.
func appendLengthPrefixedBytes(dst, p []byte) []byte {
	if p == nil {
		return binary.AppendVarint(dst, -1)
	}
	return append(binary.AppendVarint(dst, int64(len(p))), p...)
}

// lengthPrefixedSize returns the encoded size of p, including its length prefix.
func lengthPrefixedSize(p []byte) int {
	if p == nil {
		return 1
	}
	return kbin.VarlongLen(int64(len(p))) + len(p)
}
