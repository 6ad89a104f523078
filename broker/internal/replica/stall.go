package replica

import (
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
)

// On a node with several directories, fetch requests and fetchers reach a partition through this file. They
// serve the partitions of all directories, so they must not wait for one that hangs; see logdir.Dir.Await.

func (p *Partition) readOrGiveUp(now time.Time, q ReadRequest) (ReadResult, error) {
	if q.Follower != nil {
		q.Follower = new(*q.Follower)
	}
	var r ReadResult
	var err error
	read := func() {
		// A follower gets all disks' records over one connection, which would hang with a read by the kernel.
		if r, err = p.read(now, q); err == nil && (q.Follower != nil || q.IsOwn) {
			if err = r.Span.Load(); err != nil {
				r.Span.Release()
				r = ReadResult{}
			}
		}
	}
	if stalled := p.Dir().Await(read, func() { r.Span.Release() }); stalled != nil {
		return ReadResult{}, stalled
	}
	return r, err
}

// fetchedRecords holds copies of fetch responses, because a fetcher reuses its memory for the next one.
var fetchedRecords = sync.Pool{New: func() any { return new([]byte) }}

func (p *Partition) handleFetchResponseOrGiveUp(now time.Time, f state.FetchResponseReceived, records []byte, epochs []logstore.EpochEntry) bool {
	own := fetchedRecords.Get().(*[]byte)
	*own = append((*own)[:0], records...)
	var askBounds bool
	if p.Dir().Await(func() { askBounds = p.handleFetchResponse(now, f, *own, epochs) }, func() {}) != nil {
		return false
	}
	fetchedRecords.Put(own)
	return askBounds
}

// lockOwnerOrGiveUp reports whether it has locked p.owner.
func (p *Partition) lockOwnerOrGiveUp() bool {
	d := p.Dir()
	if !d.MayStall() {
		p.owner.Lock()
		return true
	}
	if d.IsStalled() {
		return false
	}
	if p.owner.TryLock() {
		return true
	}
	locked := false
	return d.Await(func() { p.owner.Lock(); locked = true }, func() {
		if locked {
			p.owner.Unlock()
		}
	}) == nil
}
