package restore

import (
	"context"
	"slices"
	"sync"

	"github.com/moldau-broker/moldau/broker/internal/backup"
	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
)

const (
	// smallExtentBytes is the size below which a download spends more time on the request's latency than on the transfer.
	smallExtentBytes = 1 << 20
	// keptExtentBytes limits the total size of the batches that a smallExtents caches.
	keptExtentBytes = 64 << 20
)

// smallExtents downloads and caches the small ranges of batches (extents) of several partitions at once. A topic restore
// copies one partition at a time, so each small extent would otherwise cost a request. It is safe for concurrent use.
type smallExtents struct {
	sync.Mutex     // Held during the download, so that concurrent callers do not repeat it.
	from, end  int // The range of partitions whose extents are in known.
	known      map[catalog.Extent][]byte
}

// readerFor returns a reader for logs[partition] whose cache holds that log's small extents.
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
				if p.Err == nil { // After an error, the returned reader tries again and reports it.
					s.known[p.Extent] = p.Data
				}
			}
		}
	}
	r := from.readerFor(logs[partition].Extents)
	r.Known = s.known
	return r
}
