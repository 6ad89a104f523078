package replication

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// FetcherOptions are the settings shared by all fetchers of a broker.
type FetcherOptions struct {
	NodeID int32
	// BrokerEpoch returns the epoch of this broker's current registration. A leader checks
	// this epoch before it adds the follower to the ISR (KIP-903).
	BrokerEpoch func() int64
	// Level is the cluster's metadata.version, which decides the versions of requests.
	Level  func() metadata.VersionLevel
	Peers  peer.Options
	Logger *slog.Logger

	// MaxWait is how long a leader waits for new records. Kafka's
	// replica.fetch.wait.max.ms.
	MaxWait time.Duration
	// MinBytes is how many bytes a leader waits for. Kafka's replica.fetch.min.bytes.
	MinBytes int32
	// MaxBytes limits the total size of the records in a fetch response. Kafka's
	// replica.fetch.response.max.bytes.
	MaxBytes int32
	// PartitionMaxBytes limits the size of one partition's records in a fetch response. The first
	// batch may exceed the limit. Kafka's replica.fetch.max.bytes.
	PartitionMaxBytes int32
	// Backoff is the pause after a request that failed. Kafka's replica.fetch.backoff.ms.
	Backoff time.Duration
}

// FetcherManager replicates partitions from their leaders. It runs one fetcher goroutine for each
// leader broker. Any goroutine may call its methods.
type FetcherManager struct {
	opt FetcherOptions
	run sync.WaitGroup

	mu struct {
		sync.Mutex

		closed    bool
		endpoints map[int32]peer.Endpoint
		leaders   map[int32]*fetcher
		// at maps each partition to the fetcher that replicates it from its leader.
		at map[*replica.Partition]*fetcher
	}
}

// NewFetcherManager returns a FetcherManager that has no broker addresses yet.
func NewFetcherManager(o FetcherOptions) *FetcherManager {
	o.Peers.FixedVersions, o.Peers.ReuseMemory = true, true
	f := &FetcherManager{opt: o}
	f.mu.endpoints = map[int32]peer.Endpoint{}
	f.mu.leaders = map[int32]*fetcher{}
	f.mu.at = map[*replica.Partition]*fetcher{}
	return f
}

// OnPartitionChanged tells the fetchers that p has a new leader, or that the parameters of its next
// fetch have changed. It does not block, so the caller may hold the partition's lock.
func (f *FetcherManager) OnPartitionChanged(p *replica.Partition) {
	leader := p.LeaderAndISR().Leader
	f.mu.Lock()
	defer f.mu.Unlock()
	was := f.mu.at[p]
	if was != nil && was.leader == leader {
		was.notifyPartitionChanged(p, false)
		return
	}
	if was != nil {
		was.notifyPartitionChanged(p, false) // The old fetcher will see the leader change and drop p.
		delete(f.mu.at, p)
	}
	if next := f.getOrStartFetcherLocked(leader); next != nil && leader != f.opt.NodeID {
		f.mu.at[p] = next
		next.notifyPartitionChanged(p, true)
	}
}

// getOrStartFetcherLocked finds or starts the fetcher of a leader.
func (f *FetcherManager) getOrStartFetcherLocked(leader int32) *fetcher {
	if leader < 0 || leader == f.opt.NodeID || f.mu.closed {
		return nil
	}
	if have := f.mu.leaders[leader]; have != nil {
		return have
	}
	ctx, stop := context.WithCancel(context.Background())
	next := newFetcher(&f.opt, leader, f.mu.endpoints[leader], stop)
	f.mu.leaders[leader] = next
	f.run.Go(func() { next.run(ctx) })
	return next
}

// SetBrokerAddresses sets the inter-broker addresses of the cluster's brokers.
func (f *FetcherManager) SetBrokerAddresses(endpoints map[int32]peer.Endpoint) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.endpoints = maps.Clone(endpoints)
	for id, leader := range f.mu.leaders {
		leader.setAddress(endpoints[id])
	}
}

// MinFetchRate returns the recent rate of the slowest fetcher, in fetches per second. It ignores
// fetchers without partitions, and returns 0 if no fetcher has partitions.
func (f *FetcherManager) MinFetchRate(now time.Time) float64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	rates := map[*fetcher]float64{}
	for _, leader := range f.mu.at {
		if _, ok := rates[leader]; !ok {
			rates[leader] = leader.answered.PerSecond(now)
		}
	}
	if len(rates) == 0 {
		return 0
	}
	return slices.Min(slices.Collect(maps.Values(rates)))
}

// Close ends all fetchers.
func (f *FetcherManager) Close() {
	f.mu.Lock()
	f.mu.closed = true
	for _, leader := range f.mu.leaders {
		leader.stop()
	}
	f.mu.Unlock()
	f.run.Wait()
}
