package mirror

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/observe/ratelog"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/throttle"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

// Options configure Fetchers. All fields are required.
type Options struct {
	NodeID  int32
	Sources []string
	// Login returns the addresses and credentials of a source. It is called for each connection, so a new password needs no restart.
	Login func(source string) (host.Endpoint, error)
	// MaxResponseBytes limits the size of one response. All responses of one source together take at most twice that much memory.
	MaxResponseBytes int
	Logger           *slog.Logger
}

// Fetchers copies records from all source clusters into the mirror partitions that this broker leads. Any goroutine may call its methods.
type Fetchers struct {
	opt     Options
	limiter *throttle.Limiter
	warn    *ratelog.Logger
	routers map[string]*router // By source name. The map never changes after New.
	copied  atomic.Int64

	mu struct {
		sync.Mutex

		partitions map[*replica.Partition]*partition
	}
}

// New returns a Fetchers. It copies nothing until Run is called.
func New(o Options) *Fetchers {
	f := &Fetchers{opt: o, limiter: throttle.NewLimiter(time.Second), warn: ratelog.New(o.Logger), routers: map[string]*router{}}
	f.mu.partitions = map[*replica.Partition]*partition{}
	for _, name := range o.Sources {
		f.routers[name] = newRouter(f, name)
	}
	return f
}

// Run copies records from all sources until ctx ends.
func (f *Fetchers) Run(ctx context.Context) {
	var running sync.WaitGroup
	for _, r := range f.routers {
		running.Go(func() { r.run(ctx) })
	}
	running.Wait()
}

// SetRate sets moldau.mirror.bytes.per.second.
func (f *Fetchers) SetRate(bytesPerSecond int64) { f.limiter.SetRate(time.Now(), bytesPerSecond) }

// OnPartitionChanged implements replica.Options.Mirror. It starts or stops copying a partition after its leader or its settings have changed.
func (f *Fetchers) OnPartitionChanged(r *replica.Partition) {
	log, leads := r.AsMirror()
	f.mu.Lock()
	defer f.mu.Unlock()
	was := f.mu.partitions[r]
	if was != nil && leads && was.log == log {
		return
	}
	if was != nil {
		was.retire()
		delete(f.mu.partitions, r)
	}
	if leads {
		f.mu.partitions[r] = newPartition(f, log)
	}
}

// partitionsOf lists the mirror partitions of a source that this broker leads, or those of all sources if source is empty.
func (f *Fetchers) partitionsOf(source string) (list []*partition) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.mu.partitions {
		if source == "" || p.log.Link.Source == source {
			list = append(list, p)
		}
	}
	return list
}

// Report applies the mirror coordinator's instructions in ask, and returns the status of each partition of ask.Source, in any order.
func (f *Fetchers) Report(ask mirrorstate.Ask) []mirrorstate.Partition {
	hints := make(map[mirrorstate.Key]mirrorstate.Hint, len(ask.Hints))
	for _, h := range ask.Hints {
		hints[h.Key] = h
	}
	partitions := f.partitionsOf(ask.Source)
	if ask.HintsOnly {
		for _, p := range partitions {
			if hint, has := hints[p.key()]; has {
				p.report(hint)
			}
		}
		return nil
	}
	reports := make([]mirrorstate.Partition, len(partitions))
	for i, p := range partitions {
		if _, isAsked := slices.BinarySearch(ask.Anchor, p.key().Topic); isAsked {
			p.recheckAtRest()
		}
		if reports[i] = p.report(hints[p.key()]); ask.Timestamps {
			if last, _ := reads.LastBatch(p.log.Partition); last != nil { // After an error, the timestamp stays 0.
				reports[i].LastTimestampMs = max(last.MaxTimestamp(), 0)
			}
		}
	}
	return reports
}
