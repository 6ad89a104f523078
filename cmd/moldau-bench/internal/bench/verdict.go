package bench

import (
	"fmt"
	"time"

	"github.com/moldau-broker/moldau/internal/units"
)

// valueFromResult returns the value of the metric m in r.
func (m comparisonMetric) valueFromResult(r Result) float64 {
	switch m {
	case cpuPerGiB:
		return r.CPUPerGiB()
	case cpuPerRecord:
		return float64(r.CPUPerRecord())
	case latencyP99:
		return float64(r.Latency.P99)
	}
	panic(fmt.Sprintf("BUG: measure %d", m))
}

// formatValue formats the value of the metric m in r, with its unit.
func (m comparisonMetric) formatValue(r Result) string {
	switch m {
	case cpuPerGiB:
		return fmt.Sprintf("%.2f CPU s/GiB", r.CPUPerGiB())
	case cpuPerRecord:
		return fmt.Sprintf("%.1f CPU us/record", float64(r.CPUPerRecord())/float64(time.Microsecond))
	case latencyP99:
		return "p99 " + formatDuration(r.Latency.P99)
	}
	panic(fmt.Sprintf("BUG: measure %d", m))
}

// ratioToMinimalServer divides the named broker's measured value by the value measured for
// MinimalServer, the benchmark's reference server. It returns false if either value is unknown.
func (r workloadReportRow) ratioToMinimalServer(name string) (float64, bool) {
	return r.ratioBetweenBrokers(name, nameMinimalServer, r.by.valueFromResult)
}

// ratioBetweenBrokers divides the first broker's measured value by the second broker's. It returns
// false if a value is unknown or the divisor is 0.
func (r workloadReportRow) ratioBetweenBrokers(name, base string, of func(Result) float64) (float64, bool) {
	a, okA := r.cells[name]
	b, okB := r.cells[base]
	if !okA || !okB || a.err != nil || b.err != nil || of(b.Result) == 0 {
		return 0, false
	}
	return of(a.Result) / of(b.Result), true
}

// performanceGoalResult holds a performance target and whether Moldau meets it.
type performanceGoalResult struct {
	what    string
	promise string
	found   string
	ok      bool
}

// checkPerformanceGoals compares Moldau's result for a workload with its performance targets.
func (r workloadReportRow) checkPerformanceGoals() []performanceGoalResult {
	var found []performanceGoalResult
	add := func(promise string, value float64, unit string, known, ok bool) {
		v := performanceGoalResult{what: r.name, promise: promise, found: fmt.Sprintf("%.2f%s", value, unit), ok: known && ok}
		if !known {
			v.found = "not measured"
		}
		found = append(found, v)
	}
	if limit := r.want.cpuToFloor; limit > 0 {
		x, known := r.ratioToMinimalServer(nameOurs)
		add(fmt.Sprintf("CPU ≤ %.1f × floor", limit), x, " ×", known, x <= limit)
	}
	if limit := r.want.rateToFloor; limit > 0 {
		x, known := r.ratioBetweenBrokers(nameOurs, nameMinimalServer, Result.RecordsPerSecond)
		add(fmt.Sprintf("rate ≥ %.2f × floor", limit), x, " ×", known, x >= limit)
	}
	for _, other := range r.want.below {
		if _, there := r.cells[other]; !there {
			continue // That broker is not measured.
		}
		what := "CPU"
		if r.by == latencyP99 {
			what = "p99"
		}
		x, known := r.ratioBetweenBrokers(nameOurs, other, r.by.valueFromResult)
		add(fmt.Sprintf("%s below %s", what, other), x, " ×", known, x < 1)
	}
	for _, other := range r.want.notSlower {
		if _, there := r.cells[other]; !there {
			continue
		}
		x, known := r.ratioBetweenBrokers(nameOurs, other, Result.RecordsPerSecond)
		unit := " ×"
		if n := float64(r.transactions); known && n > 0 {
			unit += fmt.Sprintf(", %.0f/s", r.cells[nameOurs].RecordsPerSecond()/n)
		}
		add("rate ≥ "+other, x, unit, known, x >= 1)
	}
	memory := func(what string, limit int64, of func(*ResourceUsage) int64) {
		if limit == 0 {
			return
		}
		ours := r.cells[nameOurs]
		known, bytes := ours.err == nil && ours.Broker != nil, int64(0)
		if known {
			bytes = of(ours.Broker)
		}
		add(fmt.Sprintf("%s memory < %d MiB", what, limit>>20), float64(bytes)/(1<<20), " MiB", known, bytes < limit)
	}
	memory("anonymous", r.want.anonBytes, func(u *ResourceUsage) int64 { return u.AnonPeakBytes })
	memory("file-backed", r.want.fileBytes, func(u *ResourceUsage) int64 { return u.FilePeakBytes })
	return found
}

// Targets for an idle broker.
const (
	startTarget     = 30 * time.Millisecond
	idleBytesTarget = 25 << 20
	idleCoreTarget  = 0.001
)

func (s startupAndIdleResult) checkPerformanceGoals() []performanceGoalResult {
	idle := s.idle.AnonPeakBytes + s.idle.FilePeakBytes
	core := divideOrZero(s.idle.CPU.Seconds(), s.idleFor.Seconds())
	all := []performanceGoalResult{
		{"start to first answer", "< " + formatDuration(startTarget), formatDuration(s.start), s.start < startTarget},
		{"idle, resident memory", "< " + units.FormatBytes(idleBytesTarget), units.FormatBytes(idle), idle < idleBytesTarget},
		{"idle, CPU", fmt.Sprintf("< %.1f %% of a core", 100*idleCoreTarget), fmt.Sprintf("%.2f %%", 100*core), core < idleCoreTarget},
	}
	for i := range all {
		if known := s.startErr == nil && (i == 0 || s.idleErr == nil); !known {
			all[i].found, all[i].ok = "not measured", false
		}
	}
	return all
}
