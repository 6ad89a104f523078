package bench

import (
	"context"
	"encoding/xml"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// resultWithCPU returns a Result for one million records with a total size of 1 GiB. cpu is the broker's CPU
// time, and rate is in records per second.
func resultWithCPU(cpu time.Duration, rate float64) Result {
	return Result{
		Records: 1_000_000, Bytes: gib, Elapsed: time.Duration(1_000_000 / rate * float64(time.Second)),
		Broker: &ResourceUsage{CPU: cpu, AnonPeakBytes: 10 << 20, FilePeakBytes: 300 << 20},
	}
}

func TestVerdicts(t *testing.T) {
	plain := workloadPerformanceGoals{cpuToFloor: 1.5, rateToFloor: 0.65, below: []string{nameKfake, nameApache}}
	for name, tc := range map[string]struct {
		want  workloadPerformanceGoals
		cells map[string]workloadResult
		met   []bool
	}{
		"exactly at both limits": {plain, map[string]workloadResult{
			nameMinimalServer: {Result: resultWithCPU(time.Second, 1000)}, nameOurs: {Result: resultWithCPU(1500*time.Millisecond, 650)},
		}, []bool{true, true}},
		"a little past both": {plain, map[string]workloadResult{
			nameMinimalServer: {Result: resultWithCPU(time.Second, 1000)}, nameOurs: {Result: resultWithCPU(1510*time.Millisecond, 640)},
		}, []bool{false, false}},
		"as dear as one peer, cheaper than the other": {plain, map[string]workloadResult{
			nameMinimalServer: {Result: resultWithCPU(time.Second, 1000)}, nameOurs: {Result: resultWithCPU(time.Second, 1000)},
			nameKfake: {Result: resultWithCPU(time.Second, 1000)}, nameApache: {Result: resultWithCPU(2*time.Second, 1000)},
		}, []bool{true, true, false, true}},
		"ours failed": {plain, map[string]workloadResult{
			nameMinimalServer: {Result: resultWithCPU(time.Second, 1000)}, nameOurs: {err: errors.New("no")},
			nameApache: {Result: resultWithCPU(2*time.Second, 1000)},
		}, []bool{false, false, false}},
		"the floor was below the clock's tick": {workloadPerformanceGoals{cpuToFloor: 1.5}, map[string]workloadResult{
			nameMinimalServer: {Result: resultWithCPU(0, 1000)}, nameOurs: {Result: resultWithCPU(0, 1000)},
		}, []bool{false}},
		"memory": {workloadPerformanceGoals{anonBytes: 64 << 20, fileBytes: 256 << 20}, map[string]workloadResult{
			nameOurs: {Result: resultWithCPU(0, 1000)},
		}, []bool{true, false}},
		"memory of a run that failed": {workloadPerformanceGoals{anonBytes: 64 << 20, fileBytes: 256 << 20}, map[string]workloadResult{
			nameOurs: {Result: Result{Broker: &ResourceUsage{AnonPeakBytes: 1, FilePeakBytes: 1}}, err: errors.New("no")},
		}, []bool{false, false}},
		"memory that was not watched": {workloadPerformanceGoals{anonBytes: 64 << 20, fileBytes: 256 << 20}, map[string]workloadResult{
			nameOurs: {Result: Result{}},
		}, []bool{false, false}},
		"as fast as another": {workloadPerformanceGoals{notSlower: []string{nameApache}}, map[string]workloadResult{
			nameOurs: {Result: resultWithCPU(0, 1000)}, nameApache: {Result: resultWithCPU(0, 1000)},
		}, []bool{true}},
		"slower than another": {workloadPerformanceGoals{notSlower: []string{nameApache}}, map[string]workloadResult{
			nameOurs: {Result: resultWithCPU(0, 999)}, nameApache: {Result: resultWithCPU(0, 1000)},
		}, []bool{false}},
		"the other is not there": {workloadPerformanceGoals{notSlower: []string{nameApache}}, map[string]workloadResult{nameOurs: {Result: resultWithCPU(0, 999)}}, nil},
		"nothing promised":       {workloadPerformanceGoals{}, map[string]workloadResult{nameOurs: {Result: resultWithCPU(0, 1)}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			got := workloadReportRow{workload{name: name, by: cpuPerGiB, want: tc.want}, tc.cells}.checkPerformanceGoals()
			if len(got) != len(tc.met) {
				t.Fatalf("%d verdicts %+v, want %d", len(got), got, len(tc.met))
			}
			for i, v := range got {
				if v.ok != tc.met[i] {
					t.Errorf("%+v, want met = %v", v, tc.met[i])
				}
			}
		})
	}
}

func TestMedian(t *testing.T) {
	c := func(d time.Duration) workloadResult { return workloadResult{Result: resultWithCPU(d, 1)} }
	failed := workloadResult{err: errors.New("no")}
	for name, tc := range map[string]struct {
		cells []workloadResult
		want  time.Duration
		fails bool
	}{
		"odd":                      {[]workloadResult{c(3), c(1), c(2)}, 2, false},
		"even takes the lower":     {[]workloadResult{c(4), c(1), c(2), c(3)}, 2, false},
		"one failure is the worst": {[]workloadResult{c(1), failed, c(5)}, 5, false},
		"two of three are a fail":  {[]workloadResult{failed, c(5), failed}, 0, true},
		"one of two, the lower":    {[]workloadResult{failed, c(5)}, 5, false},
		"nothing but failures":     {[]workloadResult{failed}, 0, true},
	} {
		t.Run(name, func(t *testing.T) {
			got := medianRun(tc.cells, cpuPerGiB)
			if tc.fails != (got.err != nil) || !tc.fails && got.Broker.CPU != tc.want {
				t.Errorf("%+v", got)
			}
			want := 0
			for _, c := range tc.cells {
				if c.err != nil {
					want++
				}
			}
			if got.failed != want || got.runs != len(tc.cells) {
				t.Errorf("%d of %d runs failed, want %d of %d", got.failed, got.runs, want, len(tc.cells))
			}
		})
	}
}

// TestStandardError checks that a workload is repeated, up to a limit, while its results vary. This
// applies only to workloads that have a CPU goal, and not to Apache Kafka.
func TestStandardError(t *testing.T) {
	run := func(cpu time.Duration) workloadResult {
		return workloadResult{Result: resultWithCPU(cpu*time.Millisecond, 1000)}
	}
	cells := []workloadResult{run(90), run(100), run(110)} // A standard deviation of 10 %.
	if got := standardError(cells, cpuPerGiB); math.Abs(got-0.1/math.Sqrt(3)) > 1e-9 {
		t.Errorf("standard error %v", got)
	}
	w := workload{by: cpuPerGiB, want: workloadPerformanceGoals{cpuToFloor: 1.2}}
	if hasHighVariance(workload{by: cpuPerGiB}, nameOurs, cells) {
		t.Error("a row without a target relative to the floor needs more runs")
	}
	if !hasHighVariance(w, nameOurs, cells) || hasHighVariance(w, nameApache, cells) || hasHighVariance(w, nameOurs, []workloadResult{run(100), run(101)}) {
		t.Error("the wrong brokers need more runs")
	}
	c, peers := brokerComparison{runs: 3}, []*brokerProcess{{name: nameOurs}}
	for n, want := range map[int]bool{2: true, 3: true, 11: true, 12: false} {
		if got := c.anyBrokerNeedsAnotherRun(w, peers, map[string][]workloadResult{nameOurs: cells}, n); got != want {
			t.Errorf("run %d is wanted: %v", n, got)
		}
	}
}

// TestCombine checks that the sum of several runs leaves out failed runs and has the latency of the
// median run.
func TestCombine(t *testing.T) {
	run := func(cpu, p99 time.Duration, anon int64) workloadResult {
		r := resultWithCPU(cpu, 1000)
		r.Latency.P99, r.Broker.AnonPeakBytes = p99, anon
		return workloadResult{Result: r}
	}
	got := sumSuccessfulRuns([]workloadResult{run(3, 30, 1), run(1, 10, 9), {err: errors.New("no")}, run(2, 20, 5)}, cpuPerGiB)
	if got.Broker.CPU != 6 || got.Bytes != 3*gib || got.Records != 3_000_000 || got.Broker.AnonPeakBytes != 9 ||
		got.Latency.P99 != 20 || got.failed != 1 || got.runs != 4 || got.RecordsPerSecond() != 1000 {
		t.Errorf("%+v with %+v", got, got.Broker)
	}
	if got := sumSuccessfulRuns([]workloadResult{{err: errors.New("no")}}, cpuPerGiB); got.err == nil {
		t.Error("a failed run is a result")
	}
}

// TestReport writes the report and its chart twice. It checks that handwritten notes after notesMark
// are kept, that the chart is valid XML, and that each expected table row appears once.
func TestReport(t *testing.T) {
	dir := t.TempDir()
	f := comparisonResults{
		brokerComparison: brokerComparison{report: filepath.Join(dir, "r.md"), picture: filepath.Join(dir, "p.svg")},
		peers:            []string{nameMinimalServer, nameOurs, nameApache},
		rows: []workloadReportRow{{workload{name: "produce <x>", by: cpuPerGiB, want: workloadPerformanceGoals{cpuToFloor: 1.5}}, map[string]workloadResult{
			nameMinimalServer: {Result: resultWithCPU(time.Second, 1000)}, nameOurs: {Result: resultWithCPU(1250*time.Millisecond, 900)},
			nameApache: {err: errors.New("two\nlines"), failed: 2, runs: 3},
		}}},
		atRest:  map[string]*startupAndIdleResult{nameMinimalServer: {}, nameOurs: {start: 31 * time.Millisecond}, nameApache: {err: errors.New("no")}},
		machine: readMachineInfo(),
	}
	if err := f.writeReport(io.Discard); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(f.report)
	if err != nil {
		t.Fatal(err)
	}
	const notes = "\nWhy the start is slow.\n"
	if err := os.WriteFile(f.report, append(text, notesMark+notes...), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := f.writeReport(io.Discard); err != nil {
		t.Fatal(err)
	}
	if text, err = os.ReadFile(f.report); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"Moldau meets 3 of its 4 targets.",
		"| start to first answer | < 30ms | 31ms | **missed** |",
		"| produce <x> | moldau | 1.25 | 1.25 CPU s/GiB |",
		"Apache Kafka (2 of 3 runs failed) | failed: two lines", "![", notesMark + notes,
	} {
		if strings.Count(string(text), want) != 1 {
			t.Errorf("the report does not say %q once:\n%s", want, text)
		}
	}
	picture, err := os.ReadFile(f.picture)
	if err != nil {
		t.Fatal(err)
	}
	bars := 0
	for d := xml.NewDecoder(strings.NewReader(string(picture))); ; {
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		if text, ok := token.(xml.CharData); ok && strings.TrimSpace(string(text)) == "1.25" {
			bars++
		}
	}
	if bars != 1 {
		t.Errorf("%d bars of 1.25, want 1", bars)
	}
}

func TestAxis(t *testing.T) {
	a := newChartAxis([]float64{0.3, 5, 1})
	if a != (chartAxis{0.25, 8}) {
		t.Errorf("axis %+v", a)
	}
	if a.valueToX(0.25) != 0 || a.valueToX(8) != plotWidth || a.valueToX(1) != plotWidth*2/5.0 || a.valueToX(0) != 0 {
		t.Errorf("places %v %v %v", a.valueToX(0.25), a.valueToX(8), a.valueToX(1))
	}
}

// TestWorkloads checks that the workloads have unique names, and that their goals and exceptions name
// only known brokers.
func TestWorkloads(t *testing.T) {
	seen := map[string]bool{}
	for _, w := range allWorkloads(1) {
		if seen[w.name] {
			t.Errorf("%s is there twice", w.name)
		}
		seen[w.name] = true
		for _, name := range slices.Concat(w.want.below, w.want.notSlower, w.except) {
			switch name {
			case nameHeader, nameKfake, nameApache:
			case nameMinimalServer: // It may be named only as a broker that skips the workload.
				if !slices.Contains(w.except, name) {
					t.Errorf("%s is held to the floor as to a broker", w.name)
				}
			default:
				t.Errorf("%s speaks of %q", w.name, name)
			}
		}
	}
}

// TestCutShort checks that an interrupted comparison prints its results so far and does not write the
// report file.
func TestCutShort(t *testing.T) {
	path := filepath.Join(t.TempDir(), "r.md")
	f := comparisonResults{
		brokerComparison: brokerComparison{report: path},
		peers:            []string{nameMinimalServer, nameOurs},
		rows: []workloadReportRow{{workload{name: "produce", by: cpuPerGiB}, map[string]workloadResult{
			nameMinimalServer: {Result: resultWithCPU(time.Second, 1000)}, nameOurs: {Result: resultWithCPU(1250*time.Millisecond, 900)},
		}}},
		atRest:  map[string]*startupAndIdleResult{nameMinimalServer: {}, nameOurs: {}},
		machine: readMachineInfo(),
	}
	var out strings.Builder
	if err := f.printPartialReport(&out, context.Canceled); !errors.Is(err, context.Canceled) {
		t.Errorf("error %v", err)
	}
	for _, want := range []string{"**Not complete**: the comparison ended after 1 rows: context canceled", "| produce | moldau | 1.25 |"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not told:\n%s", want, out.String())
		}
	}
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("half a report was written: %v", err)
	}
}

// TestLongRowSaysWhatItReads checks that the name of the long consume workload states the scaled
// amount of data.
func TestLongRowSaysWhatItReads(t *testing.T) {
	for s, want := range map[workloadScale]string{1: "consume 10.0 GiB of 10 KiB, once", 0.25: "consume 2.5 GiB of 10 KiB, once"} {
		all := allWorkloads(s)
		if got := all[len(all)-1]; got.name != want || got.runs != 1 {
			t.Errorf("at scale %g: %q", float64(s), got.name)
		}
	}
}
