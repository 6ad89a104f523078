package kraft

// hashSet is a set of random hashes with linear probing. The explorer stores tens of millions, and a
// map would hash each of them again.
type hashSet struct {
	slots []uint64 // 0 is a free slot. The length is a power of two.
	count int
}

// add adds a hash and reports whether it is new.
func (s *hashSet) add(h uint64) bool {
	if 2*s.count >= len(s.slots) {
		old := s.slots
		*s = hashSet{slots: make([]uint64, max(1024, 2*len(old)))}
		for _, h := range old {
			if h != 0 {
				s.add(h)
			}
		}
	}
	h = max(h, 1)
	for i := h; ; i++ {
		switch slot := &s.slots[i&uint64(len(s.slots)-1)]; *slot {
		case h:
			return false
		case 0:
			*slot = h
			s.count++
			return true
		}
	}
}
