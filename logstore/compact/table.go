package compact

import (
	"encoding/binary"
	"math"
	"math/bits"
)

// slotBytes is the size of one hash table slot. Each key takes one slot, regardless of the
// key's length.
const slotBytes = 24

// minSlots is the minimum number of slots in a keyTable.
const minSlots = 1 << 10

// growthLoad is the load factor at which a table grows if it may. Insertions into a fuller table move many slots.
const growthLoad = 0.7

// MemoryAllocator returns zeroed memory and a function that frees it.
type MemoryAllocator func(bytes int) (table []byte, free func())

// keyTable is a Robin Hood hash table of limited size, from the hash of a key to an offset. It doubles as it fills, and
// temporarily needs 50% more memory during the resize.
//
// Each slot holds the key's 128-bit hash, followed by the offset plus one. A free slot is all zeros.
type keyTable struct {
	memory MemoryAllocator
	bytes  []byte
	free   func()

	slots, used int
	room        int // How many slots may be used at the present size.
	most        int // Maximum number of slots.
	halved      int // How many more times the table may double.
	load        float64

	touched byte // Keeps the compiler from removing the reads of prefetch.
}

type slot [slotBytes]byte

func (s *slot) hash() keyHash { return readKeyHash(s[:]) }

// offset returns -1 for a free slot.
func (s *slot) offset() int64 { return int64(binary.LittleEndian.Uint64(s[16:])) - 1 }

func (s *slot) setOffset(offset int64) { binary.LittleEndian.PutUint64(s[16:], uint64(offset+1)) }

func newKeyTable(sizeBytes int64, load float64, memory MemoryAllocator) keyTable {
	t := keyTable{memory: memory, most: int(min(max(sizeBytes/slotBytes, 2), math.MaxInt32)), load: min(max(load, 0.1), 0.95)}
	for t.most > 2*minSlots<<t.halved {
		t.halved++
	}
	t.allocate()
	return t
}

// allocate gives the table empty slots. It does not free the old ones.
func (t *keyTable) allocate() {
	load := t.load
	if t.halved > 0 {
		load = min(load, growthLoad)
	}
	t.slots = (t.most + 1<<t.halved - 1) >> t.halved
	t.room = max(int(load*float64(t.slots)), 1) // The first key always fits, so that every compaction round makes progress.
	t.bytes, t.free = t.memory(t.slots * slotBytes)
}

func (t *keyTable) close() {
	t.free()
	t.bytes, t.free = nil, func() {}
}

func (t *keyTable) clear() {
	clear(t.bytes)
	t.used = 0
}

func (t *keyTable) slot(i int) *slot { return (*slot)(t.bytes[i*slotBytes:]) }

// home returns the first slot that a hash may have. The high 64 bits of the product are uniformly distributed for any table size.
func (t *keyTable) home(h keyHash) int {
	i, _ := bits.Mul64(h[0], uint64(t.slots))
	return int(i)
}

func (t *keyTable) next(i int) int {
	if i++; i == t.slots {
		return 0
	}
	return i
}

// prefetch reads the first slots of some records' keys. The processor waits for these cache misses together, whereas each
// search would wait for its own.
func (t *keyTable) prefetch(records []scannedRecord) {
	const cacheLineBytes = 64
	var touched byte
	for i := range records {
		at := t.home(records[i].hash) * slotBytes
		touched ^= t.bytes[at] ^ t.bytes[min(at+cacheLineBytes, len(t.bytes)-1)]
	}
	t.touched = touched
}

// find returns the index of the slot that holds h, or else that of the slot where h belongs.
func (t *keyTable) find(h keyHash) (i int, ok bool) {
	i = t.home(h)
	for distance := 0; ; i, distance = t.next(i), distance+1 {
		s := t.slot(i)
		if s.offset() < 0 {
			return i, false
		} else if s.hash() == h {
			return i, true
		}
		its := i - t.home(s.hash())
		if its < 0 {
			its += t.slots
		}
		if its < distance { // The slots are in the order of their homes, and this one's is behind that of h.
			return i, false
		}
	}
}

// get returns the offset of a key, or -1.
func (t *keyTable) get(h keyHash) int64 {
	if i, ok := t.find(h); ok {
		return t.slot(i).offset()
	}
	return -1
}

// put raises the offset of a key, and returns the previous one, or -1. ok is false if the key is new and does not fit.
func (t *keyTable) put(h keyHash, offset int64) (previous int64, ok bool) {
	i, ok := t.find(h)
	if ok {
		previous = t.slot(i).offset()
		t.slot(i).setOffset(max(previous, offset))
		return previous, true
	}
	if t.used >= t.room {
		if t.halved == 0 {
			return -1, false
		}
		t.grow()
		i, _ = t.find(h)
	}
	var s slot
	writeKeyHash(s[:], h)
	s.setOffset(offset)
	t.insert(i, s)
	t.used++
	return -1, true
}

// insert moves the slots from the i-th up to the next free one, and puts s in front of them.
func (t *keyTable) insert(i int, s slot) {
	end := i
	for t.slot(end).offset() >= 0 {
		end = t.next(end)
	}
	if end < i { // The last slot moves to the start of the table.
		end = t.slots - 1
		t.insert(0, *t.slot(end))
	}
	if end > i {
		copy(t.bytes[(i+1)*slotBytes:], t.bytes[i*slotBytes:end*slotBytes])
	}
	*t.slot(i) = s
}

// grow doubles the table.
func (t *keyTable) grow() {
	old := *t
	defer old.free()
	t.halved--
	t.allocate()
	for i := range old.slots {
		if s := old.slot(i); s.offset() >= 0 {
			at, _ := t.find(s.hash())
			t.insert(at, *s)
		}
	}
}
