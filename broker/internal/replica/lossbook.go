package replica

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/logstore"
)

// lossBook has the ranges that salvages have given up, for all replicas of a broker. Any goroutine may use it.
type lossBook struct {
	stored atomic.Pointer[map[logreport.PartitionID][]logreport.Loss] // As of the last image.

	mu struct {
		sync.Mutex

		recent map[logreport.PartitionID][]logstore.CorruptRange // Given up here since the broker has started.
	}
}

func newLossBook() *lossBook {
	b := new(lossBook)
	b.stored.Store(new(map[logreport.PartitionID][]logreport.Loss))
	b.mu.recent = map[logreport.PartitionID][]logstore.CorruptRange{}
	return b
}

func (b *lossBook) addRecent(id logreport.PartitionID, lost []logstore.CorruptRange) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.recent[id] = append(b.mu.recent[id], lost...)
}

func (b *lossBook) recentFrom(id logreport.PartitionID, start int64) []logstore.CorruptRange {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(b.mu.recent[id]), func(h logstore.CorruptRange) bool { return h.To <= start })
}

// StoredLosses are ranges of offsets that leaders have given up, as the metadata has them.
type StoredLosses []logreport.Loss

// reachBeyond reports whether records were given up behind an offset.
func (s StoredLosses) reachBeyond(offset int64) bool {
	return slices.ContainsFunc(s, func(l logreport.Loss) bool { return l.To > offset })
}

func (s StoredLosses) contain(offset int64) bool {
	return slices.ContainsFunc(s, func(l logreport.Loss) bool { return l.From <= offset && offset < l.To })
}
