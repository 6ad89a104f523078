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
		UploadedBytes: counter("moldau_backup_uploaded_bytes_total", "Bytes of packs and cuts that this broker has stored."),
		FailedRounds:  counter("moldau_backup_failed_rounds_total", "Rounds that this broker has led without getting a consistent cut."),
	}
}

// RegisterAge adds the age of the backup to the metrics.
func (a *Agent) RegisterAge(reg prometheus.Registerer) {
	promauto.With(reg).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "moldau_backup_age_seconds",
		Help: "What a disaster would lose now: the age of the newest consistent backup, or the time since the start if this broker knows of none.",
	}, func() float64 { return a.State().Age.Seconds() })
}
