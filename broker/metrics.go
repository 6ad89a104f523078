package broker

import (
	"log/slog"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// borrowedRegisterer is the view that one broker has of Config.Metrics, which may outlive the broker and hold the
// program's other metrics.
type borrowedRegisterer struct {
	registerer prometheus.Registerer
	logger     *slog.Logger
	isLazy     bool // See registerAtScrape.

	mu         sync.Mutex
	collectors []prometheus.Collector
	pending    []prometheus.Collector // Given to MustRegister, and not registered yet.
}

// registerAtScrape lets MustRegister wait for the next scrape, because registering is a large part of a start, and many brokers
// are never scraped. All scrapes must use the result in place of g. It must be called before the other methods.
func (r *borrowedRegisterer) registerAtScrape(g prometheus.Gatherer) prometheus.Gatherer {
	r.isLazy = true
	return prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		r.mu.Lock()
		r.registerPendingLocked()
		r.mu.Unlock()
		return g.Gather()
	})
}

func (r *borrowedRegisterer) Register(c prometheus.Collector) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.registerPendingLocked()
	return r.registerLocked(c)
}

func (r *borrowedRegisterer) registerLocked(c prometheus.Collector) error {
	if err := r.registerer.Register(c); err != nil {
		return err
	}
	r.collectors = append(r.collectors, c)
	return nil
}

// MustRegister does not panic, because a conflict with the program's metrics must not end the program.
func (r *borrowedRegisterer) MustRegister(collectors ...prometheus.Collector) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pending = append(r.pending, collectors...); !r.isLazy {
		r.registerPendingLocked()
	}
}

func (r *borrowedRegisterer) registerPendingLocked() {
	for _, c := range r.pending {
		if err := r.registerLocked(c); err != nil {
			r.logger.Warn("a metric is not exported; give each broker its own Config.Metrics, or its own labels", slog.Any("err", err))
		}
	}
	r.pending = nil
}

func (r *borrowedRegisterer) Unregister(c prometheus.Collector) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.registerPendingLocked()
	return r.registerer.Unregister(c)
}

func (r *borrowedRegisterer) unregisterAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.collectors {
		r.registerer.Unregister(c)
	}
	r.collectors, r.pending = nil, nil
}
