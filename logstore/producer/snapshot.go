package producer

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
)

// Layout of a producer snapshot file: a version, a CRC-32C checksum of the rest of the file, the
// number of entries, and the entries. Integers are big-endian.
const (
	snapshotVersion = 1

	snapshotAtCRC   = 2
	snapshotAtCount = 6
	snapshotHeadLen = 10
	snapshotLen     = 46 // Size of an entry.
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// CorruptSnapshotError means that a producer snapshot is corrupt. The caller must fall back to an
// older snapshot, never to an empty state, because an empty state would accept duplicates.
type CorruptSnapshotError struct{ Reason string }

func (e *CorruptSnapshotError) Error() string { return "damaged producer snapshot: " + e.Reason }

// EncodeSnapshot returns the content of a snapshot file in Kafka's format, version 1. The snapshot
// stores only the last batch of each producer. It omits completed transactions.
func (s *StateManager) EncodeSnapshot() []byte { return EncodeSnapshot(s.ListProducers()) }

// EncodeSnapshot returns the content of a snapshot file with these entries.
func EncodeSnapshot(entries []SnapshotEntry) []byte {
	if len(entries) > math.MaxInt32 {
		panic(fmt.Sprintf("BUG: %d producers in one partition", len(entries)))
	}
	b := make([]byte, snapshotHeadLen, snapshotHeadLen+len(entries)*snapshotLen)
	binary.BigEndian.PutUint16(b, snapshotVersion)
	binary.BigEndian.PutUint32(b[snapshotAtCount:], uint32(len(entries)))
	for _, e := range entries {
		b = binary.BigEndian.AppendUint64(b, uint64(e.ProducerID))
		b = binary.BigEndian.AppendUint16(b, uint16(e.Epoch))
		b = binary.BigEndian.AppendUint32(b, uint32(e.LastSequence))
		b = binary.BigEndian.AppendUint64(b, uint64(e.LastOffset))
		b = binary.BigEndian.AppendUint32(b, uint32(e.OffsetDelta))
		b = binary.BigEndian.AppendUint64(b, uint64(e.TimestampMs))
		b = binary.BigEndian.AppendUint32(b, uint32(e.CoordinatorEpoch))
		b = binary.BigEndian.AppendUint64(b, uint64(e.TxnFirst))
	}
	binary.BigEndian.PutUint32(b[snapshotAtCRC:], crc32.Checksum(b[snapshotAtCount:], castagnoli))
	return b
}

// DecodeSnapshot decodes a producer snapshot file. If the file is corrupt, it returns a
// *CorruptSnapshotError.
func DecodeSnapshot(b []byte) ([]SnapshotEntry, error) {
	if len(b) < snapshotHeadLen {
		return nil, &CorruptSnapshotError{fmt.Sprintf("%d bytes are too short", len(b))}
	}
	if v := int16(binary.BigEndian.Uint16(b)); v != snapshotVersion {
		return nil, &CorruptSnapshotError{fmt.Sprintf("version is %d, only %d is supported", v, snapshotVersion)}
	}
	want, got := binary.BigEndian.Uint32(b[snapshotAtCRC:]), crc32.Checksum(b[snapshotAtCount:], castagnoli)
	if want != got {
		return nil, &CorruptSnapshotError{fmt.Sprintf("CRC is %08x, the header says %08x", got, want)}
	}
	count := int32(binary.BigEndian.Uint32(b[snapshotAtCount:]))
	b = b[snapshotHeadLen:]
	if int64(len(b)) != int64(count)*snapshotLen {
		return nil, &CorruptSnapshotError{fmt.Sprintf("%d entries in %d bytes", count, len(b))}
	}
	entries := make([]SnapshotEntry, 0, count)
	seen := make(map[int64]struct{}, count)
	for ; len(b) > 0; b = b[snapshotLen:] {
		e := decodeSnapshotEntry(b)
		if _, twice := seen[e.ProducerID]; twice || e.ProducerID < 0 {
			return nil, &CorruptSnapshotError{fmt.Sprintf("producer %d is twice in it, or no producer", e.ProducerID)}
		}
		seen[e.ProducerID] = struct{}{}
		entries = append(entries, e)
	}
	return entries, nil
}

func decodeSnapshotEntry(b []byte) SnapshotEntry {
	return SnapshotEntry{
		ProducerID:       int64(binary.BigEndian.Uint64(b)),
		Epoch:            int16(binary.BigEndian.Uint16(b[8:])),
		LastSequence:     int32(binary.BigEndian.Uint32(b[10:])),
		LastOffset:       int64(binary.BigEndian.Uint64(b[14:])),
		OffsetDelta:      int32(binary.BigEndian.Uint32(b[22:])),
		TimestampMs:      int64(binary.BigEndian.Uint64(b[26:])),
		CoordinatorEpoch: int32(binary.BigEndian.Uint32(b[34:])),
		TxnFirst:         int64(binary.BigEndian.Uint64(b[38:])),
	}
}
