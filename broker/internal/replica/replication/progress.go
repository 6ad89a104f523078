package replication

import (
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"
)

// The ISR does not show a follower that cannot fetch: it stays there for replica.lag.time.max.ms, and for ever
// if no record arrives. So each fetcher tells when it has last done its work.

// progress is written by a fetcher's goroutine, and read by any.
type progress struct {
	// owedSince is when the first fetch without a delivered response began, or nil. It keeps its monotonic reading, so
	// that a jump of the wall clock does not look like a hanging fetch.
	owedSince atomic.Pointer[time.Time]
	failure   atomic.Pointer[error] // Of the last such fetch.
}

func (p *progress) begin(now time.Time) { p.owedSince.CompareAndSwap(nil, &now) }

// settle is for a fetcher that has delivered a response, or has nothing to fetch.
func (p *progress) settle() {
	p.owedSince.Store(nil)
	p.failure.Store(nil)
}

var errFetchHangs = errors.New("a fetch does not end")

// whyStuck returns nil unless the fetcher has failed for longer than stallPatience. all is false if only some
// partitions fail.
func (f *fetcher) whyStuck(now time.Time) (all bool, _ error) {
	if since := f.progress.owedSince.Load(); since != nil && now.Sub(*since) > f.opt.MaxWait+stallPatience {
		if err := f.progress.failure.Load(); err != nil {
			return true, *err
		}
		return true, errFetchHangs
	}
	if err := f.stalls.lasting.Load(); err != nil {
		return false, *err
	}
	return false, nil
}

// StuckSource is a leader from which this broker cannot copy some partitions.
type StuckSource struct {
	Leader int32
	Err    error
}

// StuckSources lists such leaders by id. all is true if there are some, and no leader answers this broker.
// Throttled fetchers do not count, because their replicas are not in sync.
func (f *FetcherManager) StuckSources(now time.Time) (stuck []StuckSource, all bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	errs, all := map[int32]error{}, true
	for each, partitions := range f.mu.load {
		if partitions == 0 || each.slowed {
			continue
		}
		whole, err := each.whyStuck(now)
		if all = all && whole; err != nil {
			errs[each.leader] = err
		}
	}
	for _, leader := range slices.Sorted(maps.Keys(errs)) {
		stuck = append(stuck, StuckSource{leader, errs[leader]})
	}
	return stuck, all && len(stuck) > 0
}
