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
	"github.com/moldau-broker/moldau/broker/internal/replica/throttle"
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
	// Throttle limits the fetches of the partitions that are slowed (replica.Throttle.IsSlowed).
	Throttle *throttle.Limiter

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

// FetcherManager replicates partitions from their leaders. It spreads the partitions of each source evenly
// over some fetchers, each with a goroutine and a connection. Any goroutine may call its methods.
type FetcherManager struct {
	opt FetcherOptions
	run sync.WaitGroup

	mu struct {
		sync.Mutex

		closed    bool
		perSource int
		endpoints map[int32]peer.Endpoint
		fetchers  map[source][]*fetcher
		at        map[*replica.Partition]*fetcher
		load      map[*fetcher]int // The number of partitions of each fetcher that runs.
	}
}

// source says which partitions can share a fetcher. Slowed replicas have their own fetchers, so that a
// replica in the ISR waits neither for the throttle nor for their old records.
type source struct {
	leader int32
	slowed bool
	// journal is for the topics of services. A fetcher waits for the sync of their records, and with moldau.log.sync=false
	// producers must not.
	journal bool
}

// NewFetcherManager returns a FetcherManager that has no broker addresses yet.
func NewFetcherManager(o FetcherOptions) *FetcherManager {
	o.Peers.FixedVersions, o.Peers.ReuseMemory = true, true
	f := &FetcherManager{opt: o}
	f.mu.perSource = 1
	f.mu.fetchers, f.mu.at, f.mu.load = map[source][]*fetcher{}, map[*replica.Partition]*fetcher{}, map[*fetcher]int{}
	return f
}

// OnPartitionChanged tells the fetchers that p has a new leader, or that the parameters of its next
// fetch have changed. It does not block, so the caller may hold the partition's lock.
func (f *FetcherManager) OnPartitionChanged(p *replica.Partition) {
	from := source{p.LeaderAndISR().Leader, p.Throttle().IsSlowed(), p.IsJournal()}
	f.mu.Lock()
	defer f.mu.Unlock()
	was := f.mu.at[p]
	if was != nil && was.source == from {
		was.notifyPartitionChanged(p, changes)
		return
	}
	if was != nil {
		f.removeLocked(p, was)
	}
	if from.leader >= 0 && from.leader != f.opt.NodeID {
		f.addLocked(p, from)
	}
}

// maxFetcherPartitions limits the partitions of a fetcher, whatever num.replica.fetchers is. The first request of a
// session lists them all, and a leader refuses a request that could take too much memory: by default one of more than
// 1.4 MB. A partition takes at most 85 bytes of a request, if it is the only one of its topic and replaces another.
const maxFetcherPartitions = 8000

// addLocked gives p to a new fetcher, or to the one with the fewest partitions.
func (f *FetcherManager) addLocked(p *replica.Partition, from source) {
	if f.mu.closed {
		return
	}
	var next *fetcher
	have := f.mu.fetchers[from]
	if len(have) > 0 {
		next = slices.MinFunc(have, func(a, b *fetcher) int { return f.mu.load[a] - f.mu.load[b] })
	}
	if next == nil || f.mu.load[next] > 0 && len(have) < f.mu.perSource || f.mu.load[next] >= maxFetcherPartitions {
		ctx, stop := context.WithCancel(context.Background())
		started := newFetcher(&f.opt, from, f.mu.endpoints[from.leader], stop)
		f.run.Go(func() { started.run(ctx) })
		next, f.mu.fetchers[from] = started, append(have, started)
	}
	f.mu.at[p] = next
	f.mu.load[next]++
	next.notifyPartitionChanged(p, arrives)
}

// removeLocked takes p from its fetcher. That fetcher may still deliver a response, which the partition
// ignores unless it continues the log.
func (f *FetcherManager) removeLocked(p *replica.Partition, was *fetcher) {
	was.notifyPartitionChanged(p, leaves)
	delete(f.mu.at, p)
	f.mu.load[was]--
	// One connection to each leader stays, so that it is ready at the next election.
	if have := f.mu.fetchers[was.source]; f.mu.load[was] == 0 && (was.slowed || was.journal || len(have) > 1) {
		was.stop()
		delete(f.mu.load, was)
		f.mu.fetchers[was.source] = slices.DeleteFunc(have, func(other *fetcher) bool { return other == was })
	}
}

// SetFetchersPerLeader sets Kafka's num.replica.fetchers, at least 1, and spreads the partitions again.
func (f *FetcherManager) SetFetchersPerLeader(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if n == f.mu.perSource {
		return
	}
	f.mu.perSource = n
	before := maps.Clone(f.mu.at)
	for p, was := range before {
		f.removeLocked(p, was)
	}
	for p, was := range before {
		f.addLocked(p, was.source)
	}
}

// SetBrokerAddresses sets the inter-broker addresses of the cluster's brokers.
func (f *FetcherManager) SetBrokerAddresses(endpoints map[int32]peer.Endpoint) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.endpoints = maps.Clone(endpoints)
	for each := range f.mu.load {
		each.setAddress(endpoints[each.leader])
	}
}

// MinFetchRate returns the recent rate of the slowest fetcher, in fetches per second. It ignores
// fetchers that are slowed, copy only journals or have no partitions, and returns 0 if no other fetcher remains.
func (f *FetcherManager) MinFetchRate(now time.Time) float64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	var rates []float64
	for each, partitions := range f.mu.load {
		if partitions > 0 && !each.slowed && !each.journal {
			rates = append(rates, each.answered.PerSecond(now))
		}
	}
	if len(rates) == 0 {
		return 0
	}
	return slices.Min(rates)
}

// Close ends all fetchers.
func (f *FetcherManager) Close() {
	f.mu.Lock()
	f.mu.closed = true
	for each := range f.mu.load {
		each.stop()
	}
	f.mu.Unlock()
	f.run.Wait()
}
