package batch

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"

	"github.com/moldau-broker/moldau/protocol/codec"
)

// Logs from before Kafka 0.11 hold messages of the formats 0 and 1 in place of batches:
//
//	offset int64, length int32, CRC-32 uint32, magic int8, attributes int8,
//	timestamp int64 (only format 1), key, value (each an int32 length or -1, and bytes)
//
// The value of a compressed message is a sequence of such messages, and its offset is that of the last one.
//
// Such messages are stored, copied and served as they are. Code that looks into them gets an equivalent
// batch from this file, so nothing else knows their layout.

// MinStoredLen is the length in bytes of the smallest message. Nothing in a log is shorter.
const MinStoredLen = lengthOverhead + smallestLegacyLength

const (
	atOldCRC        = 12
	atOldAttributes = 17
	// maxOldMessageBytes bounds a decompressed message, which is held in memory as Kafka holds it.
	maxOldMessageBytes        = 1 << 30
	maxFetchedOldMessageBytes = 16 << 20
)

// IsOldMessage reports whether in begins like a message of format 0 or 1. It looks only at the magic byte and
// the length field. If it is true, Batch(in).Size() is the size of the message.
func IsOldMessage(in []byte) bool {
	return len(in) > atMagic && in[atMagic] < Magic && Batch(in).Size() >= MinStoredLen
}

// IsFromOldMessage reports whether b stands for a message of format 0 or 1, or compaction has converted it from one. Such a message
// spans only the offsets of the records that it still has. So replicas that are compacted to different degrees disagree on its bounds.
func (b Batch) IsFromOldMessage() bool {
	return b.LeaderEpoch() == NoLeaderEpoch && b.ProducerID() < 0 && b.RecordCount() > 0
}

// OldLengthsAgree reports whether the lengths of an old message's key and value add up to its size. in may end
// early, and then only the lengths within it count. So a search can reject random bytes without reading on.
func OldLengthsAgree(in []byte) bool {
	at, size := int64(atOldAttributes+1+8*int(in[atMagic])), int64(Batch(in).Size())
	for range 2 {
		if at+4 > min(size, int64(len(in))) {
			return at+4 <= size
		}
		at += 4 + int64(max(int32(binary.BigEndian.Uint32(in[at:])), 0))
	}
	return at == size
}

// ParseStored is like ParseFirstBatch, for bytes from a log. If they begin with a message of format 0 or 1, it
// checks the message's CRC and returns a new batch with the same records and codec, and without a leader
// epoch. That batch has another size than the message, so take positions from rest.
func ParseStored(in []byte) (b Batch, rest []byte, err error) {
	return parseStored(in, maxOldMessageBytes)
}

// ParseFetched is ParseStored for bytes from another cluster, which get less memory.
func ParseFetched(in []byte) (b Batch, rest []byte, err error) {
	return parseStored(in, maxFetchedOldMessageBytes)
}

func parseStored(in []byte, maxBytes int64) (b Batch, rest []byte, err error) {
	if !IsOldMessage(in) {
		return ParseFirstBatch(in)
	}
	outer, inner, rest, err := unpackOldMessage(in, maxBytes)
	if err != nil {
		return nil, in, err
	}
	first := inner[0]
	var records []byte
	for _, m := range inner {
		r := Record{OffsetDelta: int32(m.offset - first.offset), TimestampDelta: m.timestamp - first.timestamp, Key: m.key, Value: m.value}
		records = r.appendTo(records)
	}
	if b, err = codec.Compress(make([]byte, HeaderLen), outer.codec, codec.DefaultLevel, records); err != nil {
		return nil, in, err
	}
	b.describeOldMessage(outer, inner)
	return b, rest, nil
}

// ParseStoredHeader is like ParseStored, for callers that copy the bytes and do not read the records. For an old
// message it returns only a header, which passes CheckCRC and whose Size is that of the message. So use
// h.Size(), never len(h).
func ParseStoredHeader(in []byte) (h Batch, rest []byte, err error) {
	if !IsOldMessage(in) {
		return ParseFirstBatch(in)
	}
	outer, inner, rest, err := unpackOldMessage(in, maxOldMessageBytes)
	if err != nil {
		return nil, in, err
	}
	h = make(Batch, HeaderLen)
	h.describeOldMessage(outer, inner)
	copy(h[atLength:lengthOverhead], in[atLength:])
	return h, rest, nil
}

// describeOldMessage writes the header of the batch that stands for an old message.
func (b Batch) describeOldMessage(outer oldMessage, inner []oldMessage) {
	first, newest := inner[0], int64(NoTimestamp)
	for _, m := range inner {
		newest = max(newest, m.timestamp)
	}
	fields := DefaultHeaderFields(first.offset, NoLeaderEpoch)
	fields.Codec, fields.LogAppendTime = outer.codec, outer.logAppendTime
	b.writeHeader(fields, int32(outer.offset-first.offset), int32(len(inner)), first.timestamp, newest)
}

type oldMessage struct {
	offset, timestamp int64
	codec             codec.Codec
	logAppendTime     bool
	key, value        []byte
}

// unpackOldMessage checks the first message of in. inner has its records with their true offsets and
// timestamps; it is never empty.
func unpackOldMessage(in []byte, maxBytes int64) (outer oldMessage, inner []oldMessage, rest []byte, err error) {
	if Batch(in).Size() > len(in) {
		return outer, nil, in, io.ErrUnexpectedEOF
	}
	outer, rest, err = parseOldMessage(in)
	inner = []oldMessage{outer}
	if err == nil && outer.codec != codec.None {
		inner, err = decompressOldMessage(outer, in[atMagic], maxBytes)
	}
	if err != nil {
		return outer, nil, in, &CorruptError{Offset: Batch(in).BaseOffset(), Reason: fmt.Sprintf("message of format %d", in[atMagic]), Err: err}
	}
	return outer, inner, rest, nil
}

var (
	errOldLayout  = errors.New("its fields do not match its length")
	errOldCRC     = errors.New("its CRC is wrong")
	errOldOffsets = errors.New("the offsets within it do not ascend to its own offset")
)

func parseOldMessage(in []byte) (m oldMessage, rest []byte, err error) {
	if !IsOldMessage(in) || Batch(in).Size() > len(in) || !OldLengthsAgree(in) {
		return m, nil, errOldLayout
	}
	in, rest = in[:Batch(in).Size()], in[Batch(in).Size():]
	attrs, fields := in[atOldAttributes], in[atOldAttributes+1:]
	m = oldMessage{offset: Batch(in).BaseOffset(), timestamp: NoTimestamp, codec: codec.Codec(attrs & attrCodec)}
	if in[atMagic] == 1 {
		m.timestamp, m.logAppendTime = int64(binary.BigEndian.Uint64(fields)), attrs&attrLogAppendTime != 0
		fields = fields[8:]
	}
	for _, field := range []*[]byte{&m.key, &m.value} {
		n := int32(binary.BigEndian.Uint32(fields))
		if fields = fields[4:]; n >= 0 {
			*field, fields = fields[:n], fields[n:]
		}
	}
	if binary.BigEndian.Uint32(in[atOldCRC:]) != crc32.ChecksumIEEE(in[atMagic:]) {
		return m, nil, errOldCRC
	}
	return m, rest, nil
}

func decompressOldMessage(outer oldMessage, magic byte, maxBytes int64) (inner []oldMessage, err error) {
	if magic == 0 && outer.codec == codec.LZ4 {
		outer.value = codec.CorrectLZ4Header(outer.value)
	}
	r, err := codec.NewReader(outer.codec, outer.value)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	plain, err := io.ReadAll(io.LimitReader(r, maxBytes))
	for err == nil && (len(plain) > 0 || len(inner) == 0) {
		var m oldMessage
		if m, plain, err = parseOldMessage(plain); err == nil && m.codec != codec.None {
			err = errOldLayout
		}
		inner = append(inner, m)
	}
	if err != nil {
		return nil, err
	}
	return inner, placeInnerMessages(outer, inner, magic)
}

// placeInnerMessages sets the true offsets and timestamps. Inner offsets are absolute in format 0, and
// relative in format 1 (KIP-31).
func placeInnerMessages(outer oldMessage, inner []oldMessage, magic byte) error {
	shift := outer.offset - inner[len(inner)-1].offset
	if magic == 0 && shift != 0 {
		return errOldOffsets
	}
	for i := range inner {
		m := &inner[i]
		m.offset += shift
		if m.offset < 0 || outer.offset-m.offset > math.MaxInt32 || i > 0 && m.offset <= inner[i-1].offset {
			return errOldOffsets
		}
		if outer.logAppendTime {
			m.timestamp = outer.timestamp
		}
	}
	return nil
}
