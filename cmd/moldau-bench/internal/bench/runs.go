package bench

import (
	"cmp"
	"math"
	"slices"
)

// minRunCount returns the minimum number of runs of a workload on the named broker.
func (c brokerComparison) minRunCount(w workload, name string) int {
	runs := max(c.runs, 1)
	if w.runs > 0 {
		runs = min(runs, w.runs)
	}
	if name == nameKfake || name == nameApache {
		runs = min(runs, foreignRuns)
	}
	return runs
}

// needsAnotherRun reports whether a workload must run again on the named broker. n is the index of
// the next run, starting at 0. cells holds the results of the broker's earlier runs.
func (c brokerComparison) needsAnotherRun(w workload, name string, cells []workloadResult, n int) bool {
	least := c.minRunCount(w, name)
	return n < least || w.runs == 0 && n < mostRuns*least && hasHighVariance(w, name, cells)
}

// anyBrokerNeedsAnotherRun reports whether the workload must run again on any broker. n is the index of
// the next run.
func (c brokerComparison) anyBrokerNeedsAnotherRun(w workload, peers []*brokerProcess, all map[string][]workloadResult, n int) bool {
	return slices.ContainsFunc(peers, func(p *brokerProcess) bool { return c.needsAnotherRun(w, p.name, all[p.name], n) })
}

const (
	// exactError is the target precision of a benchmark result, as a relative standard error. At this
	// precision, two measurements differ by less than 5 % with a probability of 95 %.
	exactError = 0.018
	// mostRuns limits how often a workload is repeated if its results vary, for example on a busy
	// machine. The workload runs at most mostRuns times as often as usual.
	mostRuns = 4
	// foreignRuns is the maximum number of runs of a workload on Apache Kafka and on kfake,
	// franz-go's fake broker. Few runs are enough: their results differ so much from Moldau's that a
	// small error does not change whether Moldau meets a performance goal.
	foreignRuns = 3
)

// hasHighVariance reports whether the named broker's results for a workload vary so much that more
// runs are needed. It always returns false for kfake and Apache Kafka, and for a workload without a
// CPU goal.
func hasHighVariance(w workload, name string, cells []workloadResult) bool {
	return w.want.cpuToFloor > 0 && name != nameKfake && name != nameApache && standardError(cells, w.by) > exactError
}

// standardError returns the relative standard error of a metric's mean over the runs. It returns 0
// if there is only one run or if a run has failed.
func standardError(cells []workloadResult, by comparisonMetric) float64 {
	if len(cells) < 2 {
		return 0
	}
	var sum, squares float64
	n := float64(len(cells))
	for _, c := range cells {
		if c.err != nil {
			return 0
		}
		sum += by.valueFromResult(c.Result)
	}
	mean := sum / n
	for _, c := range cells {
		squares += (by.valueFromResult(c.Result) - mean) * (by.valueFromResult(c.Result) - mean)
	}
	return divideOrZero(math.Sqrt(squares/(n-1)/n), mean)
}

// hasWorkloadFailedTwice reports whether the first two runs of a workload on a broker have both
// failed. Such a workload is not tried again, because each attempt may last until its timeout.
func hasWorkloadFailedTwice(cells []workloadResult) bool {
	return len(cells) == 2 && cells[0].err != nil && cells[1].err != nil
}

// sumSuccessfulRuns adds up the records, bytes and times of all successful runs. Latencies cannot be
// added, so it copies them from the median run.
//
// The CPU time for the same work varies by about 10% between runs. The sum of many short runs is
// therefore more precise than the median of a few long runs.
func sumSuccessfulRuns(cells []workloadResult, by comparisonMetric) workloadResult {
	all := medianRun(cells, by)
	if all.err != nil {
		return all
	}
	latency := all.Latency
	all.Result, all.spread = Result{Latency: latency}, standardError(cells, by)
	for _, c := range cells {
		if c.err == nil {
			all.addRunTotals(c.Result)
		}
	}
	return all
}

// addRunTotals adds the totals of another run to r. For memory, it keeps the higher of the two peaks.
func (r *Result) addRunTotals(other Result) {
	r.Records += other.Records
	r.Bytes += other.Bytes
	r.Elapsed += other.Elapsed
	if other.Broker == nil {
		return
	}
	if r.Broker == nil {
		r.Broker = &ResourceUsage{}
	}
	r.Broker.CPU += other.Broker.CPU
	r.Broker.AnonPeakBytes = max(r.Broker.AnonPeakBytes, other.Broker.AnonPeakBytes)
	r.Broker.FilePeakBytes = max(r.Broker.FilePeakBytes, other.Broker.FilePeakBytes)
}

// medianRun returns the median run according to the given metric. A failed run counts as worse than
// any successful run.
func medianRun(cells []workloadResult, by comparisonMetric) workloadResult {
	cost := func(c workloadResult) float64 {
		if c.err != nil {
			return math.Inf(1)
		}
		return by.valueFromResult(c.Result)
	}
	sorted := slices.SortedStableFunc(slices.Values(cells), func(a, b workloadResult) int { return cmp.Compare(cost(a), cost(b)) })
	middle := sorted[(len(sorted)-1)/2]
	middle.runs = len(sorted)
	for _, c := range sorted {
		if c.err != nil {
			middle.failed++
		}
	}
	return middle
}
