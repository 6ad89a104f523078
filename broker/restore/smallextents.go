package restore

import (
	"context"
	"slices"
	"sync"

	"github.com/moldau-broker/moldau/broker/internal/backup"
	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
)

const (
	// smallExtentBytes is the size below which a request takes longer than its bytes do.
	smallExtentBytes = 1 << 20
	// keptExtentBytes bounds the memory of smallExtents.
	keptExtentBytes = 64 << 20
)

// smallExtents reads the small extents of neighbouring partitions together. A topic is copied partition by partition, so
// each of them would otherwise cost a request. Any goroutine may call it.
type smallExtents struct {
	sync.Mutex     // Held while they are read, so that only one caller reads them.
	from, end  int // The partitions whose extents are known.
	known      map[catalog.Extent][]byte
}

// readerFor returns a reader for one of the logs that knows its small extents.
func (s *smallExtents) readerFor(ctx context.Context, from *source, logs []catalog.Partition, partition int) backup.Reader {
	s.Lock()
	defer s.Unlock()
	if partition < s.from || partition >= s.end {
		var small [][]catalog.Extent
		var size int64
		for _, log := range logs[partition:] {
			extents := slices.DeleteFunc(slices.Clone(log.Extents), func(e catalog.Extent) bool { return e.Size >= smallExtentBytes })
			if size += catalog.SizeOf(extents); size > keptExtentBytes {
				break
			}
			small = append(small, extents)
		}
		s.from, s.end, s.known = partition, partition+len(small), map[catalog.Extent][]byte{}
		for window := range from.ReadLogs(ctx, small) {
			for _, p := range window {
				if p.Err == nil { // The reader meets an error again, and returns it.
					s.known[p.Extent] = p.Data
				}
			}
		}
	}
	r := from.readerFor(logs[partition].Extents)
	r.Known = s.known
	return r
}
