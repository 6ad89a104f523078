package compact

import "math/bits"

// offsetSet is a bitmap with room for the offsets [base, base+count). The zero value has no room.
type offsetSet struct {
	base, count int64
	words       []uint64
}

func newOffsetSet(base, count int64) offsetSet {
	return offsetSet{base, count, make([]uint64, (count+63)/64)}
}

// hasRoomFor reports whether the set can hold all offsets in [from, to).
func (s *offsetSet) hasRoomFor(from, to int64) bool { return from >= s.base && to-s.base <= s.count }

// add returns false if the set has no room for the offset.
func (s *offsetSet) add(offset int64) bool {
	i := uint64(offset - s.base)
	if i >= uint64(s.count) {
		return false
	}
	s.words[i/64] |= 1 << (i % 64)
	return true
}

// remove removes an offset that the set has.
func (s *offsetSet) remove(offset int64) {
	i := uint64(offset - s.base)
	s.words[i/64] &^= 1 << (i % 64)
}

func (s *offsetSet) has(offset int64) bool {
	i := uint64(offset - s.base)
	return i < uint64(s.count) && s.words[i/64]>>(i%64)&1 != 0
}

// first returns the lowest offset of the set in [from, to).
func (s *offsetSet) first(from, to int64) (offset int64, ok bool) {
	for i := max(from-s.base, 0); i < min(to-s.base, s.count); i += 64 - i%64 {
		if word := s.words[i/64] >> (i % 64); word != 0 {
			offset = s.base + i + int64(bits.TrailingZeros64(word))
			return offset, offset < to
		}
	}
	return 0, false
}
