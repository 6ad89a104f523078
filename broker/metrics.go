package broker

import (
	"log/slog"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
)

// borrowedRegisterer is the view that one broker has of Config.Metrics, which may outlive the broker and hold the
// program's other metrics.
type borrowedRegisterer struct {
	registerer prometheus.Registerer
	logger     *slog.Logger

	mu         sync.Mutex
	collectors []prometheus.Collector
}

func (r *borrowedRegisterer) Register(c prometheus.Collector) error {
	if err := r.registerer.Register(c); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.collectors = append(r.collectors, c)
	return nil
}

// MustRegister does not panic, because a conflict with the program's metrics must not end the program.
func (r *borrowedRegisterer) MustRegister(collectors ...prometheus.Collector) {
	for _, c := range collectors {
		if err := r.Register(c); err != nil {
			r.logger.Warn("a metric is not exported; give each broker its own Config.Metrics, or its own labels", slog.Any("err", err))
		}
	}
}

func (r *borrowedRegisterer) Unregister(c prometheus.Collector) bool {
	return r.registerer.Unregister(c)
}

func (r *borrowedRegisterer) unregisterAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.collectors {
		r.registerer.Unregister(c)
	}
	r.collectors = nil
}
