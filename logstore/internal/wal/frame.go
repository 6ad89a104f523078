package wal

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// A file has a header in its first block. Frames follow, each at the beginning of a block. All numbers are big-endian.
//
//	file header   magic (8 bytes), version (4), salt (8), checksum (4)
//	frame header  salt (8), number (8), oldest needed number (8), generation (4), length of the entries (4),
//	              checksum of the entries (4), checksum of these fields and of the frame's position (4)
//	fence         kind 1 (1), partition (4), length of the topic (2), topic
//	range         kind 2 (1), partition (4), length of the topic (2), topic, topic id (16), base offset of the segment (8),
//	              start position (4), end position (4), end offset (8), end sum (4), the bytes between the positions
const (
	magic   = "MOLDAUWL"
	version = 1

	// blockBytes is the size of a page. A frame shares no page with an earlier one, so a torn write cannot harm a synced frame.
	blockBytes       = 4096
	fileHeaderBytes  = 24
	frameHeaderBytes = 40
	logIDBytes       = 7 // Without the topic, but with the kind.
	rangeBytes       = 44

	kindFence = 1
	kindRange = 2
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	order      = binary.BigEndian
)

func checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

func roundUpToBlock(n int64) int64 { return (n + blockBytes - 1) / blockBytes * blockBytes }

func encodeFileHeader(salt uint64) []byte {
	b := order.AppendUint64(order.AppendUint32([]byte(magic), version), salt)
	return append(order.AppendUint32(b, checksum(b)), make([]byte, blockBytes-fileHeaderBytes)...)
}

// decodeFileHeader returns ok = false if the header is corrupt. The error is a *VersionError.
func decodeFileHeader(b []byte) (salt uint64, ok bool, _ error) {
	if string(b[:len(magic)]) != magic || order.Uint32(b[20:]) != checksum(b[:20]) {
		return 0, false, nil
	}
	if v := order.Uint32(b[8:]); v != version {
		return 0, false, &VersionError{int(v), version}
	}
	return order.Uint64(b[12:]), true, nil
}

// frameHeader describes one frame.
type frameHeader struct {
	salt       uint64 // The random number of the file header. Producers do not know it, so no record can pass for a frame.
	number     uint64
	oldest     uint64 // The number of the first frame that a replay needs.
	generation uint32 // Counts the calls of Writer.Switch.
	length     uint32
	sum        uint32
}

// encode writes the header of a frame that begins at a position of its file.
func (h frameHeader) encode(b []byte, position int64) {
	b = order.AppendUint64(order.AppendUint64(order.AppendUint64(b[:0], h.salt), h.number), h.oldest)
	b = order.AppendUint32(order.AppendUint32(order.AppendUint32(b, h.generation), h.length), h.sum)
	order.AppendUint32(b, checksum(b)^uint32(position/blockBytes))
}

func decodeFrameHeader(b []byte, position int64) (_ frameHeader, ok bool) {
	h := frameHeader{order.Uint64(b), order.Uint64(b[8:]), order.Uint64(b[16:]), order.Uint32(b[24:]), order.Uint32(b[28:]), order.Uint32(b[32:])}
	return h, order.Uint32(b[36:]) == checksum(b[:36])^uint32(position/blockBytes)
}

// SyncMark names a frame that was synced. The caller keeps it in another file, because the frames cannot show that the newest
// of them are gone. The zero value names none.
type SyncMark struct{ salt, number uint64 }

// Encode returns the salt and the number of the frame.
func (m SyncMark) Encode() []byte {
	return order.AppendUint64(order.AppendUint64(nil, m.salt), m.number)
}

// DecodeSyncMark is the inverse of SyncMark.Encode. It returns the zero value for no bytes.
func DecodeSyncMark(b []byte) SyncMark {
	if len(b) < 16 {
		return SyncMark{}
	}
	return SyncMark{order.Uint64(b), order.Uint64(b[8:])}
}

// LogID names a log of the data directory.
type LogID struct {
	Topic     string
	Partition int32
}

// Range describes whole batches of one segment. A range without bytes says that the segment is durable up to End.
type Range struct {
	TopicID  kafkaid.ID
	Segment  int64 // The base offset of the segment.
	Position int64 // Where the bytes begin in the segment's data file.
	End      segment.Mark
}

// SizeBytes returns the size of the batches.
func (r Range) SizeBytes() int64 { return r.End.Position - r.Position }

// Frame collects the entries that one sync makes durable. The zero value is an empty frame. One goroutine at a time may use it.
type Frame struct {
	buf []byte // Empty, or room for the header followed by the entries. Only grow may replace it; see vfs.WriteUncached.
}

// Clear removes all entries, and keeps the memory.
func (f *Frame) Clear() { f.buf = f.buf[:0] }

// SizeBytes returns the size of the entries.
func (f *Frame) SizeBytes() int { return max(len(f.buf)-frameHeaderBytes, 0) }

// Room returns the place for the batches of the next range. The caller fills it and then calls Add, so that the batches are
// copied only once. Without that call, the frame stays as it was.
func (f *Frame) Room(log LogID, sizeBytes int) []byte {
	skip := logIDBytes + len(log.Topic) + rangeBytes
	f.grow(skip + sizeBytes)
	from := len(f.buf) + skip
	return f.buf[from : from+sizeBytes]
}

// Add adds a range. Unless the range is empty, the caller has just put its batches into the result of Room.
func (f *Frame) Add(log LogID, r Range) {
	f.addLogID(kindRange, log)
	b := order.AppendUint64(append(f.buf, r.TopicID[:]...), uint64(r.Segment))
	b = order.AppendUint32(order.AppendUint32(b, uint32(r.Position)), uint32(r.End.Position))
	b = order.AppendUint32(order.AppendUint64(b, uint64(r.End.Offset)), r.End.Sum)
	f.buf = b[:len(b)+int(r.SizeBytes())]
}

func (f *Frame) addLogID(kind byte, log LogID) {
	f.grow(logIDBytes + len(log.Topic) + rangeBytes)
	b := order.AppendUint32(append(f.buf, kind), uint32(log.Partition))
	f.buf = append(order.AppendUint16(b, uint16(len(log.Topic))), log.Topic...)
}

// grow makes sure that the buffer has the header, and room for n more bytes.
func (f *Frame) grow(n int) {
	length := max(len(f.buf), frameHeaderBytes)
	if length+n > cap(f.buf) { // It doubles, because the smaller steps of append would copy a large frame five times.
		f.buf = append(vfs.AlignedBytes(2 * (length + n))[:0], f.buf...)
	}
	f.buf = f.buf[:length]
}

// encode returns the frame as whole blocks. It sets the length and the checksum in h.
func (f *Frame) encode(h frameHeader, position int64) []byte {
	f.grow(blockBytes)
	entries := f.buf[frameHeaderBytes:]
	h.length, h.sum = uint32(len(entries)), checksum(entries)
	h.encode(f.buf, position)
	blocks := f.buf[:roundUpToBlock(int64(len(f.buf)))]
	clear(blocks[len(f.buf):])
	return blocks
}

// storedEntry is a fence or a range that Read has found.
type storedEntry struct {
	Entry

	log     LogID
	isFence bool
}

// decodeEntries returns the entries of a frame. position is that of the first entry in the file with the given index.
func decodeEntries(b []byte, file int, position int64) (entries []storedEntry, ok bool) {
	for end := position + int64(len(b)); len(b) > 0; {
		if len(b) < logIDBytes || len(b) < logIDBytes+int(order.Uint16(b[5:])) {
			return nil, false
		}
		kind, topic := b[0], b[logIDBytes:][:order.Uint16(b[5:])]
		e := storedEntry{log: LogID{string(topic), int32(order.Uint32(b[1:]))}, isFence: kind == kindFence}
		if b = b[logIDBytes+len(topic):]; !e.isFence {
			if kind != kindRange || len(b) < rangeBytes {
				return nil, false
			}
			e.Range = Range{kafkaid.ID(b), int64(order.Uint64(b[16:])), int64(order.Uint32(b[24:])), segment.Mark{
				Position: int64(order.Uint32(b[28:])), Offset: int64(order.Uint64(b[32:])), Sum: order.Uint32(b[40:]),
			}}
			if b = b[rangeBytes:]; e.SizeBytes() < 0 || e.SizeBytes() > int64(len(b)) {
				return nil, false
			}
			e.file, e.at = file, end-int64(len(b))
			b = b[e.SizeBytes():]
		}
		entries = append(entries, e)
	}
	return entries, true
}
