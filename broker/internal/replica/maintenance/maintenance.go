// Package maintenance puts a replica.Manager together with the long jobs on its replicas: the packages scrub, salvage,
// rebuild and move, and the repair of corrupt ranges (repair.go). The jobs call the exported methods of a
// replica.Partition. Package replica knows them only by the callbacks that New sets.
//
// A scrub or a read finds a corrupt range, and a repair tries to refill it. If that fails, a follower is rebuilt, and a
// leader offers a salvage. Package state makes these decisions.
package maintenance

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/move"
	"github.com/moldau-broker/moldau/broker/internal/replica/rebuild"
	"github.com/moldau-broker/moldau/broker/internal/replica/salvage"
	"github.com/moldau-broker/moldau/broker/internal/replica/scrub"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
)

// Options configure the jobs.
type Options struct {
	// Scrub configures the periodic scrub. Default: none.
	Scrub scrub.Options
	// AskReplica fetches the records for repairs. If it is nil, Run repairs nothing.
	AskReplica AskReplica
	// FetchCopy fetches the records for rebuilds. If it is nil, Run rebuilds nothing.
	FetchCopy rebuild.FetchCopy
	// Metrics gets the metrics of the salvages. It may be nil.
	Metrics prometheus.Registerer
}

// Replicas is a broker's replicas with their jobs. Any goroutine may call the methods that this package adds.
type Replicas struct {
	*replica.Manager
	*move.Mover
	*salvage.Salvager

	Rebuilder *rebuild.Rebuilder

	opt     Options
	node    int32
	logger  *slog.Logger
	metrics *replica.Metrics
	dirs    map[*logdir.Dir]*dirJobs // Not changed after New.
	// pausedRepairs maps a *replica.Partition to the time.Time of its next attempt, which is zero while one is running.
	pausedRepairs sync.Map
}

// dirJobs scrubs and repairs the replicas of one directory. Each of the two has a goroutine only while there is work.
type dirJobs struct {
	scrubber             *scrub.Scrubber
	scrubbing, repairing atomic.Bool
	mayNeedRepair        atomic.Bool
	repaired             atomic.Int64
}

// New is replica.New with the jobs.
func New(base replica.Options, o Options) *Replicas {
	base = base.WithDefaults()
	m := &Replicas{Mover: new(move.Mover), opt: o, node: base.NodeID, logger: base.Logger, metrics: base.Metrics, dirs: map[*logdir.Dir]*dirJobs{}}
	base.Repair = func(p *replica.Partition) { m.dirs[p.Dir()].mayNeedRepair.Store(true) }
	base.Rebuild = func(p *replica.Partition) { m.Rebuilder.Request(p) }
	base.Scrub = func(p *replica.Partition) bool { return m.dirs[p.Dir()].scrubber.RequestIfIdle(p) }
	base.Moves = m.Mover
	m.Manager = replica.New(base)
	m.Init(m.Manager, m.logger)
	m.Salvager = salvage.New(m.Manager, m.logger, base.ReportLosses)
	if o.Metrics != nil {
		o.Metrics.MustRegister(m.Collector())
	}
	m.Rebuilder = rebuild.New(rebuild.Options{
		Replicas: m.Manager, Logger: m.logger, Fetch: o.FetchCopy,
		OnRepaired: func(p *replica.Partition) { m.dirs[p.Dir()].repaired.Add(1) },
	})
	for _, d := range m.Dirs() {
		m.dirs[d] = &dirJobs{scrubber: scrub.New(m.Manager, d, o.Scrub, m.logger, m.metrics.ScrubbedBytes)}
	}
	return m
}

// Run is replica.Manager.Run, and also scrubs, repairs and rebuilds. The moves have their own loop, RunMoves.
func (m *Replicas) Run(ctx context.Context) {
	var jobs sync.WaitGroup
	defer jobs.Wait()
	start := func(busy *atomic.Bool, job func()) {
		busy.Store(true)
		jobs.Go(func() {
			defer busy.Store(false)
			job()
		})
	}
	if m.opt.FetchCopy != nil {
		jobs.Go(func() { m.Rebuilder.Run(ctx) })
	}
	m.Manager.Run(ctx, func(now time.Time, d *logdir.Dir) {
		j := m.dirs[d]
		if !j.repairing.Load() && m.opt.AskReplica != nil && j.mayNeedRepair.Swap(false) {
			start(&j.repairing, func() { m.repairAll(ctx, d) })
		}
		if !j.scrubbing.Load() && j.scrubber.HasWork(now) {
			start(&j.scrubbing, func() { j.scrubber.Run(ctx) })
		}
	})
}

// StartScrub is scrub.Scrubber.Request for all directories.
func (m *Replicas) StartScrub(topic string, bytesPerSecond int64) {
	for _, j := range m.dirs {
		j.scrubber.Request(topic, bytesPerSecond)
	}
}

// ScrubStatus describes the scrub of a directory, and the corruption in it.
func (m *Replicas) ScrubStatus(d *logdir.Dir) scrubstate.Status {
	j := m.dirs[d]
	s := j.scrubber.Progress()
	for _, p := range j.scrubber.Replicas() {
		if p.NeedsRepair() {
			s.Waiting++
		}
		if ranges := m.DescribeRanges(p); len(s.Corruption) < scrubstate.MaxCorruptions {
			s.Corruption = append(s.Corruption, ranges...)
		}
	}
	s.Repaired = j.repaired.Load()
	return s
}
