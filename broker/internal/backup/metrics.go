package backup

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// Metrics holds the counters of a broker's part of the backup.
type Metrics struct {
	UploadedBytes, FailedRounds prometheus.Counter
}

// NewMetrics registers the counters. The registerer may be nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	counter := func(name, help string) prometheus.Counter {
		return promauto.With(reg).NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	return &Metrics{
		UploadedBytes: counter("moldau_backup_uploaded_bytes_total", "Bytes of packs and restore points that this broker has stored."),
		FailedRounds:  counter("moldau_backup_failures_total", "Backup cycles led by this broker that did not produce a consistent restore point."),
	}
}

// RegisterAge registers a gauge with the age of the newest consistent restore point.
func (a *Agent) RegisterAge(reg prometheus.Registerer) {
	promauto.With(reg).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "moldau_backup_age_seconds",
		Help: "Age of the newest consistent restore point, or the time since startup if this broker knows of none. A disaster would lose this much data.",
	}, func() float64 { return a.State().Age.Seconds() })
}
