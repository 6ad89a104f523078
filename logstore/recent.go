package logstore

import "sort"

// recentBatches is the maximum number of batch positions in a batchPositionCache. This number is
// enough for consumers that read at the end of the log, and for a high watermark that is a few
// follower fetches behind the end.
const recentBatches = 32

// batchPositionCache remembers the positions of the newest batches, so that reads at the end of the log
// need no index lookup.
type batchPositionCache struct {
	batches []batchPosition // Ascending; at most recentBatches. It grows by need, because most logs may be nearly idle.
}

// batchPosition is the position of one batch.
type batchPosition struct {
	logPosition     // The batch's base offset and file position.
	next, sizeBytes int64
}

func (r *batchPositionCache) push(p batchPosition) {
	if len(r.batches) == recentBatches {
		// Evict half of the entries at once, so that most appends need not shift the slice.
		n := copy(r.batches, r.batches[recentBatches/2:])
		r.batches = r.batches[:n]
	}
	r.batches = append(r.batches, p)
}

// evictAboveOffset evicts the cached positions of batches that end above offset.
func (r *batchPositionCache) evictAboveOffset(offset int64) {
	i := sort.Search(len(r.batches), func(i int) bool { return r.batches[i].next > offset })
	r.batches = r.batches[:i]
}

// evictBelowOffset evicts the cached positions of batches below offset, because compaction has
// moved those batches.
func (r *batchPositionCache) evictBelowOffset(offset int64) {
	i := sort.Search(len(r.batches), func(i int) bool { return r.batches[i].Offset >= offset })
	r.batches = append([]batchPosition(nil), r.batches[i:]...)
}

// clear empties the cache and frees its memory.
func (r *batchPositionCache) clear() { r.batches = nil }

// findByOffset returns the cached position of the batch that contains offset, or of the next batch. It
// returns false on a cache miss.
func (r *batchPositionCache) findByOffset(offset int64) (batchPosition, bool) {
	if len(r.batches) == 0 || offset < r.batches[0].Offset {
		return batchPosition{}, false
	}
	i := sort.Search(len(r.batches), func(i int) bool { return r.batches[i].next > offset })
	if i == len(r.batches) {
		return batchPosition{}, false
	}
	return r.batches[i], true
}

// logPositionOf returns the position of the batch that contains offset.
func (r *batchPositionCache) logPositionOf(offset int64) (logPosition, bool) {
	p, ok := r.findByOffset(offset)
	return logPosition{offset, p.Segment, p.Position}, ok
}

// findEndOfLastWholeBatch returns the last byte position at or below limit where a batch of the segment ends.
// It returns false on a cache miss.
func (r *batchPositionCache) findEndOfLastWholeBatch(segment, limit int64) (int64, bool) {
	for i := len(r.batches) - 1; i >= 0; i-- {
		if p := r.batches[i]; p.Segment == segment && p.Position <= limit {
			if end := p.Position + p.sizeBytes; end <= limit {
				return end, true
			}
			return p.Position, true
		}
	}
	return 0, false
}
