package coordinator

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics holds the metrics of one Runtime. Their "coordinator" label is set to Options.Name.
type Metrics struct {
	Records     prometheus.Counter   // moldau_coordinator_records_total
	Refused     prometheus.Counter   // moldau_coordinator_rejected_appends_total
	Rejected    prometheus.Counter   // moldau_coordinator_rejected_inputs_total: the queue was full.
	Failures    prometheus.Counter   // moldau_coordinator_partition_failures_total
	Panics      prometheus.Counter   // moldau_coordinator_panics_total
	LoadSeconds prometheus.Histogram // moldau_coordinator_load_duration_seconds
	MemoryBytes prometheus.Gauge     // moldau_coordinator_memory_bytes
	MemoryLimit prometheus.Gauge     // moldau_coordinator_memory_limit_bytes
	OverLimit   prometheus.Counter   // moldau_coordinator_over_limit_requests_total

	// LoadTime records how long a shard takes to load. QueueTime records how long an input waits in
	// the shard's queue. ProcessingTime records how long the shard takes to handle an input. Each of
	// them may be nil.
	LoadTime, QueueTime, ProcessingTime DurationObserver
}

// DurationObserver records durations. It must be safe for concurrent use.
type DurationObserver interface {
	Observe(now time.Time, took time.Duration)
}

// startDurationMeasurement returns the current time as the start of a measurement. If o is nil, it returns the
// zero time and does not read the clock.
func startDurationMeasurement(o DurationObserver) (began time.Time) {
	if o != nil {
		began = time.Now()
	}
	return began
}

func observeElapsedTime(o DurationObserver, began time.Time) {
	if o != nil {
		now := time.Now()
		o.Observe(now, now.Sub(began))
	}
}

// NewMetrics returns the metrics of the coordinator with the given name, registered with
// reg unless reg is nil.
func NewMetrics(reg prometheus.Registerer, name string) *Metrics {
	labels := prometheus.Labels{"coordinator": name}
	opts := func(what, help string) prometheus.Opts {
		return prometheus.Opts{Namespace: "moldau", Subsystem: "coordinator", Name: what, Help: help, ConstLabels: labels}
	}
	counter := func(what, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts(opts(what, help)))
	}
	gauge := func(what, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts(opts(what, help)))
	}
	m := &Metrics{
		Records:  counter("records_total", "Records that coordinators wrote to their partitions."),
		Refused:  counter("rejected_appends_total", "Appends that the log rejected without writing, for example because too few replicas were in sync."),
		Rejected: counter("rejected_inputs_total", "Requests rejected because the queue of a coordinator partition was full."),
		Failures: counter("partition_failures_total", "Times that a coordinator partition failed, and was reloaded or taken offline."),
		Panics:   counter("panics_total", "Panics in a coordinator. Each one is a bug."),
		LoadSeconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: "moldau", Subsystem: "coordinator", Name: "load_duration_seconds",
			Help: "Time to load a coordinator partition from its log.", ConstLabels: labels,
			Buckets: prometheus.ExponentialBuckets(0.001, 4, 9),
		}),
		MemoryBytes: gauge("memory_bytes", "Estimated memory of the groups and offsets, or of the transactional ids, that this broker coordinates."),
		MemoryLimit: gauge("memory_limit_bytes", "The part of moldau.coordinator.memory.bytes for the partitions that this broker leads. 0 means no limit."),
		OverLimit:   counter("over_limit_requests_total", "Requests for a new group, offset or transactional id that were refused at the memory limit."),
	}
	if reg != nil {
		reg.MustRegister(m.Records, m.Refused, m.Rejected, m.Failures, m.Panics, m.LoadSeconds, m.MemoryBytes, m.MemoryLimit, m.OverLimit)
	}
	return m
}
