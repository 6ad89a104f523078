package journal

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
)

// The file has a header, records, and zeros that reserve space. All numbers are big-endian.
//
//	header  magic (8 bytes), version (4), checksum (4), and two sync marks
//	mark    the position up to which the file is synced (8), checksum (4)
//	record  length of the payload (4), checksum of the payload (4), checksum of these and of the position (4), payload
//
// The sync marks tell a torn write from corruption: an invalid record below a mark was once durable. Sync updates the
// marks in turn, so that a torn update leaves the other one valid.
const (
	magic   = "MOLDAUJL"
	version = 1
	// versionWithWAL has the same layout. It says that the data directory has a write-ahead log, and keeps out the releases that would ignore that.
	versionWithWAL = 2

	marksAt           = 16
	markBytes         = 12
	headerBytes       = marksAt + 2*markBytes
	recordHeaderBytes = 12
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

func withChecksum(b []byte) []byte { return binary.BigEndian.AppendUint32(b, checksum(b)) }

func endsWithChecksum(b []byte) bool {
	return binary.BigEndian.Uint32(b[len(b)-4:]) == checksum(b[:len(b)-4])
}

func encodeMark(synced int64) []byte {
	return withChecksum(binary.BigEndian.AppendUint64(nil, uint64(synced)))
}

// encodeFile returns a file with one record, without reserved space.
func encodeFile(payload []byte, version uint32) []byte {
	record := encodeRecord(headerBytes, payload)
	mark := encodeMark(int64(headerBytes + len(record)))
	return slices.Concat(withChecksum(binary.BigEndian.AppendUint32([]byte(magic), version)), mark, mark, record)
}

func encodeRecord(position int64, payload []byte) []byte {
	b := make([]byte, 0, recordHeaderBytes+len(payload))
	b = binary.BigEndian.AppendUint32(b, uint32(len(payload)))
	b = binary.BigEndian.AppendUint32(b, checksum(payload))
	b = binary.BigEndian.AppendUint32(b, checksum(b)^uint32(position))
	return append(b, payload...)
}

// recordAt returns the payload of the valid record at a position of the file.
func recordAt(file []byte, position int) (payload []byte, ok bool) {
	b := file[position:]
	if len(b) < recordHeaderBytes || binary.BigEndian.Uint32(b[8:]) != checksum(b[:8])^uint32(position) {
		return nil, false
	}
	length := int64(binary.BigEndian.Uint32(b))
	if length > int64(len(b)-recordHeaderBytes) {
		return nil, false
	}
	payload = b[recordHeaderBytes:][:length]
	return payload, binary.BigEndian.Uint32(b[4:]) == checksum(payload)
}

// Condition is the state in which Open found the file.
type Condition int

const (
	// Intact means that all records were read.
	Intact Condition = iota
	// TornEnd means that a crash has interrupted writes that were not synced. The records before them were read.
	TornEnd
	// Corrupt means that a record is lost that no crash can have lost. The journal begins empty.
	Corrupt
	// Missing means that there is no file. The journal begins empty.
	Missing
)

// VersionError means that a newer release has written the file.
type VersionError struct{ Version, Max int }

func (e *VersionError) Error() string {
	return fmt.Sprintf("the journal has version %d, and this release reads only up to version %d", e.Version, e.Max)
}

func versionOf(file []byte) uint32 { return binary.BigEndian.Uint32(file[len(magic):]) }

// decodeFile returns the entries of a file and the position after its last valid record.
func decodeFile(file []byte, mayHaveLostWrites bool) (entries table, end int, _ Condition, _ error) {
	if len(file) < headerBytes || string(file[:len(magic)]) != magic || !endsWithChecksum(file[:marksAt]) {
		return table{}, 0, Corrupt, nil
	}
	if v := versionOf(file); v != version && v != versionWithWAL {
		return nil, 0, Corrupt, &VersionError{int(v), versionWithWAL}
	}
	var synced uint64
	for mark := range slices.Chunk(file[marksAt:headerBytes], markBytes) {
		if endsWithChecksum(mark) {
			synced = max(synced, binary.BigEndian.Uint64(mark))
		}
	}
	entries, end = table{}, headerBytes
	for {
		payload, ok := recordAt(file, end)
		if !ok {
			break
		}
		if !entries.applyPayload(payload) {
			return table{}, 0, Corrupt, nil
		}
		end += recordHeaderBytes + len(payload)
	}
	switch {
	case synced == 0, uint64(end) < synced:
		return table{}, 0, Corrupt, nil
	case !slices.ContainsFunc(file[end:], func(b byte) bool { return b != 0 }):
		return entries, end, Intact, nil
	case !mayHaveLostWrites && hasRecordAfter(file, end): // The end of a process can tear only the last write.
		return table{}, 0, Corrupt, nil
	}
	return entries, end, TornEnd, nil
}

func hasRecordAfter(file []byte, position int) bool {
	for position++; position < len(file); position++ {
		if _, ok := recordAt(file, position); ok {
			return true
		}
	}
	return false
}
