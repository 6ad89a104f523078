package bench

import (
	"cmp"
	"math"
	"slices"
)

// runsOf returns how often a broker plays a workload at least.
func (c comparison) runsOf(w workload, name string) int {
	runs := max(c.runs, 1)
	if w.runs > 0 {
		runs = min(runs, w.runs)
	}
	if name == nameKfake || name == nameApache {
		runs = min(runs, foreignRuns)
	}
	return runs
}

// needsRun reports whether a broker with the results so far needs run n of a workload.
func (c comparison) needsRun(w workload, name string, cells []cell, n int) bool {
	least := c.runsOf(w, name)
	return n < least || w.runs == 0 && n < mostRuns*least && needsMoreRuns(w, name, cells)
}

// wantsRun reports whether any broker needs run n of a workload.
func (c comparison) wantsRun(w workload, peers []*peer, all map[string][]cell, n int) bool {
	return slices.ContainsFunc(peers, func(p *peer) bool { return c.needsRun(w, p.name, all[p.name], n) })
}

const (
	// exactError is the standard error of a broker's cost that is small enough: two
	// measurements then differ by less than 5 % in 19 of 20 cases.
	exactError = 0.018
	// mostRuns limits the runs on a machine that is busy with other work, to so many times
	// the usual number.
	mostRuns = 4
	// foreignRuns is enough for kfake and Apache Kafka, because their costs are not close to a target.
	foreignRuns = 3
)

// needsMoreRuns reports whether a broker needs more runs of a workload. Only a target that is
// relative to the floor needs this accuracy.
func needsMoreRuns(w workload, name string, cells []cell) bool {
	return w.want.cpuToFloor > 0 && name != nameKfake && name != nameApache && standardError(cells, w.by) > exactError
}

// standardError returns the relative standard error of the mean of a measure. It is 0 after
// a single run, and if a run has failed.
func standardError(cells []cell, by measure) float64 {
	if len(cells) < 2 {
		return 0
	}
	var sum, squares float64
	n := float64(len(cells))
	for _, c := range cells {
		if c.err != nil {
			return 0
		}
		sum += by.valueOf(c.Result)
	}
	mean := sum / n
	for _, c := range cells {
		squares += (by.valueOf(c.Result) - mean) * (by.valueOf(c.Result) - mean)
	}
	return divide(math.Sqrt(squares/(n-1)/n), mean)
}

// failedTwice reports whether a workload has failed twice on a broker. It is not tried
// again, because each attempt may take cellLimit.
func failedTwice(cells []cell) bool {
	return len(cells) == 2 && cells[0].err != nil && cells[1].err != nil
}

// combine returns the sum of all runs that succeeded. CPU time for the same work varies
// by a tenth from run to run, so a sum of many short runs is more exact than the median of
// a few long ones. Latencies cannot be added: they are those of the median run.
func combine(cells []cell, by measure) cell {
	all := median(cells, by)
	if all.err != nil {
		return all
	}
	latency := all.Latency
	all.Result, all.spread = Result{Latency: latency}, standardError(cells, by)
	for _, c := range cells {
		if c.err == nil {
			all.add(c.Result)
		}
	}
	return all
}

// add adds the work and the cost of another run. Memory is the peak of both.
func (r *Result) add(other Result) {
	r.Records += other.Records
	r.Bytes += other.Bytes
	r.Elapsed += other.Elapsed
	if other.Broker == nil {
		return
	}
	if r.Broker == nil {
		r.Broker = &Usage{}
	}
	r.Broker.CPU += other.Broker.CPU
	r.Broker.AnonPeakBytes = max(r.Broker.AnonPeakBytes, other.Broker.AnonPeakBytes)
	r.Broker.FilePeakBytes = max(r.Broker.FilePeakBytes, other.Broker.FilePeakBytes)
}

// median returns the middle cell by a measure. A failed run counts as worse than every
// other.
func median(cells []cell, by measure) cell {
	sorted := slices.Clone(cells)
	slices.SortStableFunc(sorted, func(a, b cell) int {
		switch {
		case a.err != nil && b.err != nil:
			return 0
		case a.err != nil:
			return 1
		case b.err != nil:
			return -1
		}
		return cmp.Compare(by.valueOf(a.Result), by.valueOf(b.Result))
	})
	middle := sorted[(len(sorted)-1)/2]
	middle.runs = len(sorted)
	for _, c := range sorted {
		if c.err != nil {
			middle.failed++
		}
	}
	return middle
}
