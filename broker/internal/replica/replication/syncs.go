package replication

import (
	"context"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
)

// A follower's fetch offset tells the leader that the records before it are durable. So a partition that has got records
// cannot be fetched again until they are synced. The fetcher waits for that before its next request. A request without
// the partition could stay at the leader for FetcherOptions.MaxWait, and the commit would wait as long.

// syncPatience limits that wait, because a fetcher serves the partitions of all disks. It is above the time of a sync on
// any disk that works well.
const syncPatience = 50 * time.Millisecond

// syncWaits has the partitions that wait for a sync. Only the fetcher's goroutine uses it.
type syncWaits struct {
	// recent has the partitions for which the fetcher waits, until the deadline. They are still in the session, with an
	// outdated offset.
	recent   map[*replica.Partition]struct{}
	deadline time.Time
	// unasked has those of recent whose sync the fetcher has not started yet. All partitions of a response share one.
	unasked []*replica.Partition
	// slow has the partitions without which the fetcher goes on. Meanwhile its fetches are short.
	slow map[*replica.Partition]struct{}
}

func newSyncWaits() syncWaits {
	return syncWaits{recent: map[*replica.Partition]struct{}{}, slow: map[*replica.Partition]struct{}{}}
}

func (w *syncWaits) add(now time.Time, p *replica.Partition) {
	_, isSlow := w.slow[p]
	if _, isRecent := w.recent[p]; isRecent || isSlow {
		return
	}
	if len(w.recent) == 0 {
		w.deadline = now.Add(syncPatience)
	}
	w.recent[p], w.unasked = struct{}{}, append(w.unasked, p)
}

func (w *syncWaits) forget(p *replica.Partition) {
	delete(w.recent, p)
	delete(w.slow, p)
}

// awaitSyncs starts the syncs that partitions need, and then waits for news, such as the end of a sync. It reports whether it
// has waited.
func (f *fetcher) awaitSyncs(ctx context.Context) bool {
	w := &f.syncs
	for _, p := range w.unasked {
		p.RequestSync()
	}
	clear(w.unasked)
	w.unasked = w.unasked[:0]
	if len(w.recent) > 0 && time.Now().Before(w.deadline) {
		f.waitForWork(ctx, w.deadline)
		return true
	}
	for p := range w.recent {
		f.removeFromSession(p)
		w.slow[p] = struct{}{}
	}
	clear(w.recent)
	for p := range w.slow {
		if p.RequestSync(); !p.AwaitsSync() { // A replica that goes offline sends no news.
			f.updateSessionPartition(time.Now(), p)
		}
	}
	return false
}
