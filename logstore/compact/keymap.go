package compact

import (
	"errors"
	"fmt"
	"io"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// OffsetMap knows which records are superseded by a later record of their key. It stores the offset of each key's last record in
// a hash table of limited size.
//
// After TrackOffsets, it also has a bitmap of the superseded offsets, so the filter need not hash their keys again. If the bitmap
// covers the whole round, the table may be smaller than the keys need. The records whose keys do not fit are then deferred
// to a further pass with an empty table, which costs much less than a further round.
type OffsetMap struct {
	table  keyTable
	hasher *keyHasher
	chunk  [chunkRecords]scannedRecord

	start int64 // The first offset.
	end   int64 // Every record below this offset was added or deferred.
	full  bool  // A key did not fit, and was not deferred.

	superseded offsetSet // It has no room before TrackOffsets.
	deferred   offsetSet // It has no room if no record may be deferred.
	passStart  int64     // The first offset of the present pass.
}

// chunkRecords is how many keys are looked up together; see keyTable.prefetch.
const chunkRecords = 64

// scannedRecord is what compaction needs to know of a record.
type scannedRecord struct {
	hash             keyHash // Zero unless the scan was asked for it.
	offset           int64
	hasKey, hasValue bool
}

// ErrAmbiguousOffsets means that an offset may not identify one record, because the records of a batch do not ascend within its offsets.
// Apache Kafka has stored such batches. The caller must begin again with a new map, and without TrackOffsets.
var ErrAmbiguousOffsets = errors.New("the records of a batch have repeated or foreign offsets")

// NewOffsetMap returns an empty map for the records at or above the offset "start". The caller must
// call Close to free the map's memory.
//
//   - sizeBytes is the memory limit of the table (Kafka's log.cleaner.dedupe.buffer.size).
//   - load is the maximum load factor (Kafka's log.cleaner.io.buffer.load.factor).
//   - secret is the key of the hash function, so that nobody can predict hash collisions.
func NewOffsetMap(start, sizeBytes int64, load float64, secret [16]byte, memory MemoryAllocator) *OffsetMap {
	return &OffsetMap{table: newKeyTable(sizeBytes, load, memory), hasher: newKeyHasher(secret), start: start, end: start, passStart: start}
}

// TrackOffsets adds the bitmaps for a round that filters the offsets [from, to). They take at most an eighth of the table's limit.
// Call it before the first batch is added.
func (m *OffsetMap) TrackOffsets(from, to int64) {
	count := min(to-m.start, int64(m.table.most)*slotBytes/2)
	m.superseded = newOffsetSet(m.start, count)
	if m.superseded.hasRoomFor(from, to) { // Otherwise the filter needs a table with all keys.
		m.deferred = newOffsetSet(m.start, count)
	}
}

// Close frees the memory. The map must not be used afterwards.
func (m *OffsetMap) Close() { m.table.close() }

// NextOffsetToScan returns the offset of the first record that has not been scanned into the map yet.
func (m *OffsetMap) NextOffsetToScan() int64 { return m.end }

// Len returns the number of keys in the table.
func (m *OffsetMap) Len() int { return m.table.used }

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
	start, previous := m.end, b.BaseOffset()-1
	err := m.scan(b, func(offset int64) bool { return offset >= start }, func(records []scannedRecord) (bool, error) {
		for i := range records {
			r := &records[i]
			if m.superseded.count > 0 && (r.offset <= previous || r.offset > b.LastOffset()) {
				return false, ErrAmbiguousOffsets
			}
			if previous = r.offset; !r.hasKey || r.offset < start || m.add(r) {
				continue
			}
			if !m.deferred.add(r.offset) {
				m.full = true
				m.AdvanceNextOffsetToScan(r.offset)
				return false, nil
			}
		}
		return true, nil
	})
	if err != nil || m.full {
		return false, err
	}
	m.AdvanceNextOffsetToScan(b.NextOffset())
	return true, nil
}

// BeginNextPass empties the table if records are deferred, and returns the first of their offsets. The caller must then give the
// batches from there on to AddDeferredKeys, and call BeginNextPass again. All records of one key are added in the same pass, because
// a full table takes no new key.
func (m *OffsetMap) BeginNextPass() (from int64, ok bool, _ error) {
	if from, ok = m.deferred.first(m.start, m.end); !ok {
		return 0, false, nil
	} else if from <= m.passStart {
		return 0, false, fmt.Errorf("the record at offset %d was not found again; check the disk", from)
	}
	m.passStart = from
	m.table.clear()
	return from, true, nil
}

// AddDeferredKeys adds the keys of a batch's deferred records, as far as they fit.
func (m *OffsetMap) AddDeferredKeys(b batch.Batch) error {
	if _, ok := m.deferred.first(b.BaseOffset(), b.NextOffset()); !ok {
		return nil
	}
	return m.scan(b, m.deferred.has, func(records []scannedRecord) (bool, error) {
		for i := range records {
			if r := &records[i]; m.deferred.has(r.offset) && m.add(r) {
				m.deferred.remove(r.offset)
			}
		}
		return true, nil
	})
}

// add returns false if the key does not fit.
func (m *OffsetMap) add(r *scannedRecord) bool {
	previous, ok := m.table.put(r.hash, r.offset)
	if previous >= 0 {
		m.superseded.add(previous)
	}
	return ok
}

// forEachRecord calls visit for the records of a batch, in their order. isSuperseded says that the map has a later record with the same key.
func (m *OffsetMap) forEachRecord(b batch.Batch, visit func(r *scannedRecord, isSuperseded bool)) error {
	var needsHash func(int64) bool
	isTracked := b.NextOffset() <= m.end && m.superseded.hasRoomFor(b.BaseOffset(), b.NextOffset())
	if !isTracked {
		needsHash = func(offset int64) bool { return offset < m.end }
	}
	return m.scan(b, needsHash, func(records []scannedRecord) (bool, error) {
		for i := range records {
			if r := &records[i]; isTracked {
				visit(r, m.superseded.has(r.offset))
			} else {
				visit(r, r.hasKey && r.offset < m.end && r.offset < m.table.get(r.hash))
			}
		}
		return true, nil
	})
}

// scan gives the records of a batch to visit, some at a time. It hashes the keys at the offsets that needsHash selects, or none if that is nil.
func (m *OffsetMap) scan(b batch.Batch, needsHash func(offset int64) bool, visit func([]scannedRecord) (goOn bool, err error)) error {
	s := b.NewRecordScanner()
	defer s.Close()
	var key io.Writer
	if needsHash != nil {
		key = m.hasher
	}
	for n := chunkRecords; n == chunkRecords; {
		for n = 0; n < chunkRecords; n++ {
			if m.hasher.reset(); !s.Next(key) {
				break
			}
			r := &m.chunk[n]
			r.hash, r.offset, r.hasKey, r.hasValue = keyHash{}, s.Offset(), s.HasKey(), s.HasValue()
			if needsHash != nil && r.hasKey && needsHash(r.offset) {
				r.hash = m.hasher.sum()
			}
		}
		if needsHash != nil {
			m.table.prefetch(m.chunk[:n])
		}
		if goOn, err := visit(m.chunk[:n]); err != nil || !goOn {
			return err
		}
	}
	return s.Err()
}
