package compact

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"math"
	"math/bits"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// slotBytes is the size of one hash table slot. Each key takes one slot, regardless of the
// key's length.
const slotBytes = 24

// MemoryAllocator returns zeroed memory and a function that frees it.
type MemoryAllocator func(bytes int) (table []byte, free func())

// OffsetMap stores the offset of each key's last record in a hash table of limited size. The table
// doubles when it is full, and temporarily needs 50% more memory during the resize.
//
// Each slot holds the key's 128-bit hash, followed by the offset of the key's last record plus
// one. A free slot is all zeros.
type OffsetMap struct {
	memory  MemoryAllocator
	table   []byte // The hash table, with slotBytes bytes per slot.
	free    func()
	used    int
	most    int // Maximum number of slots.
	halved  int // How many more times the table may double.
	load    float64
	secret  [16]byte
	digest  hash.Hash // SHA-256, reused for all keys.
	scratch []byte

	end  int64 // Every record below this offset was added.
	full bool  // A key did not fit.
}

// keyHash identifies a key.
type keyHash [2]uint64

// minSlots is the minimum number of slots in the hash table of an OffsetMap.
const minSlots = 1 << 10

// NewOffsetMap returns an empty map for the records at or above the offset "start". The caller must
// call Close to free the map's memory.
//
//   - sizeBytes is the memory limit (Kafka's log.cleaner.dedupe.buffer.size).
//   - load is the maximum load factor (Kafka's log.cleaner.io.buffer.load.factor).
//   - secret is hashed with each key, so that nobody can predict hash collisions.
func NewOffsetMap(start, sizeBytes int64, load float64, secret [16]byte, memory MemoryAllocator) *OffsetMap {
	m := &OffsetMap{
		memory: memory, most: int(min(max(sizeBytes/slotBytes, 2), math.MaxInt32)),
		load: min(max(load, 0.1), 0.95), secret: secret, digest: sha256.New(), end: start,
	}
	for m.slotCount() > 2*minSlots {
		m.halved++
	}
	m.table, m.free = memory(m.slotCount() * slotBytes)
	return m
}

// slotCount returns the number of slots in the hash table.
func (m *OffsetMap) slotCount() int {
	return (m.most + 1<<m.halved - 1) >> m.halved
}

// Close frees the memory. The map must not be used afterwards.
func (m *OffsetMap) Close() {
	m.free()
	m.table, m.free = nil, func() {}
}

// NextOffsetToScan returns the offset of the first record that has not been scanned into the map yet.
func (m *OffsetMap) NextOffsetToScan() int64 { return m.end }

// Len returns the number of keys.
func (m *OffsetMap) Len() int { return m.used }

// IsFull reports whether the map has run out of space for new keys. If so, the compaction round stops
// at the offset that NextOffsetToScan returns.
func (m *OffsetMap) IsFull() bool { return m.full }

// AdvanceNextOffsetToScan marks all records below the given offset as processed, without adding their keys to
// the map.
func (m *OffsetMap) AdvanceNextOffsetToScan(offset int64) { m.end = max(m.end, offset) }

// AddKeysFromBatch adds the keys of the batch's records to the map. It skips records below NextOffsetToScan.
// It returns false if the map runs out of space. NextOffsetToScan then returns the offset of the
// first record that did not fit.
func (m *OffsetMap) AddKeysFromBatch(b batch.Batch) (bool, error) {
	s := b.NewRecordScanner()
	defer s.Close()
	start := m.end
	for m.hashNextRecordKey(s) {
		if !s.HasKey() || s.Offset() < start {
			continue
		}
		if !m.put(m.lastReadKeyHash(), s.Offset()) {
			m.full = true
			m.AdvanceNextOffsetToScan(s.Offset())
			return false, nil
		}
	}
	if err := s.Err(); err != nil {
		return false, err
	}
	m.AdvanceNextOffsetToScan(b.NextOffset())
	return true, nil
}

// hashNextRecordKey reads the next record of s and hashes its key.
func (m *OffsetMap) hashNextRecordKey(s *batch.RecordScanner) bool {
	m.digest.Reset()
	m.digest.Write(m.secret[:])
	return s.Next(m.digest)
}

// lastReadKeyHash returns the hash of the key that hashNextRecordKey read last.
func (m *OffsetMap) lastReadKeyHash() keyHash {
	m.scratch = m.digest.Sum(m.scratch[:0])
	return keyHash{binary.BigEndian.Uint64(m.scratch), binary.BigEndian.Uint64(m.scratch[8:])}
}

// latestOffsetOfKey returns the offset of the last record of a key, or -1.
func (m *OffsetMap) latestOffsetOfKey(h keyHash) int64 {
	return readOffsetPlusOneFromSlot(m.table[findSlotForHash(m.table, h):]) - 1
}

func (m *OffsetMap) put(h keyHash, offset int64) bool {
	at := findSlotForHash(m.table, h)
	if readOffsetPlusOneFromSlot(m.table[at:]) == 0 {
		// Always accept the first key, so that every compaction round makes progress.
		if m.used > 0 && float64(m.used+1) > m.load*float64(len(m.table)/slotBytes) {
			if !m.grow() {
				return false
			}
			at = findSlotForHash(m.table, h)
		}
		m.used++
	}
	writeHashTableSlot(m.table[at:], h, max(readOffsetPlusOneFromSlot(m.table[at:]), offset+1))
	return true
}

// grow doubles the table, up to its maximum size.
func (m *OffsetMap) grow() bool {
	if m.halved == 0 {
		return false
	}
	m.halved--
	larger, free := m.memory(m.slotCount() * slotBytes)
	for at := 0; at < len(m.table); at += slotBytes {
		if n := readOffsetPlusOneFromSlot(m.table[at:]); n != 0 {
			h := readKeyHashFromSlot(m.table[at:])
			writeHashTableSlot(larger[findSlotForHash(larger, h):], h, n)
		}
	}
	m.free()
	m.table, m.free = larger, free
	return true
}

func readKeyHashFromSlot(slot []byte) keyHash {
	return keyHash{binary.LittleEndian.Uint64(slot), binary.LittleEndian.Uint64(slot[8:])}
}

func readOffsetPlusOneFromSlot(slot []byte) int64 {
	return int64(binary.LittleEndian.Uint64(slot[16:]))
}

func writeHashTableSlot(slot []byte, h keyHash, next int64) {
	binary.LittleEndian.PutUint64(slot, h[0])
	binary.LittleEndian.PutUint64(slot[8:], h[1])
	binary.LittleEndian.PutUint64(slot[16:], uint64(next))
}

// findSlotForHash returns the byte position of the slot that holds the hash h. If h is not in the
// table, it returns the position of the free slot where h belongs. The table must have at least one
// free slot.
func findSlotForHash(table []byte, h keyHash) int {
	// Multiply the hash by the number of slots, and use the high 64 bits of the product as the slot
	// index. This index is uniformly distributed for any table size.
	n, _ := bits.Mul64(h[0], uint64(len(table)/slotBytes))
	for at := int(n) * slotBytes; ; at += slotBytes {
		if at == len(table) {
			at = 0
		}
		if slot := table[at : at+slotBytes]; readOffsetPlusOneFromSlot(slot) == 0 || readKeyHashFromSlot(slot) == h {
			return at
		}
	}
}
