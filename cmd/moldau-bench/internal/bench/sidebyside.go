package bench

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"
)

// describeRun says when and where a table was measured.
func describeRun(scale float64) string {
	m := readMachineInfo()
	return fmt.Sprintf("Measured on %s at scale %g. %s, %d cores.", m.when.Format(time.DateOnly), scale, m.model, m.cores)
}

// writeReportSection replaces a section of the report file, if there is one.
func writeReportSection(report, title, body string) error {
	if report == "" {
		return nil
	}
	old, err := os.ReadFile(report)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return os.WriteFile(report, []byte(setMarkdownSection(string(old), title, body)), 0o644)
}

// Each load starts with warm-up runs that are not counted, so that the JVM has time to compile
// its code.
const (
	warmRuns    = 2
	countedRuns = 3
)

// runTrialsInterleaved calls the trial functions in several rounds. Each round calls every function
// once. The result holds one list of results per function, without the warm-up rounds.
func runTrialsInterleaved[R any](trials []func() (R, error)) ([][]R, error) {
	results := make([][]R, len(trials))
	for run := range warmRuns + countedRuns {
		for i, try := range trials {
			r, err := try()
			if err != nil {
				return nil, err
			}
			if run >= warmRuns {
				results[i] = append(results[i], r)
			}
		}
	}
	return results, nil
}

func medianOf[T cmp.Ordered](values []T) T {
	return slices.Sorted(slices.Values(values))[len(values)/2]
}

// mediansOf returns the median of a figure for each list of runs.
func mediansOf[R any](runs [][]R, figure func(R) float64) (medians []float64) {
	for _, results := range runs {
		var values []float64
		for _, r := range results {
			values = append(values, figure(r))
		}
		medians = append(medians, medianOf(values))
	}
	return medians
}

func mebibytesPerSecond(r Result) float64 { return r.BytesPerSecond() / (1 << 20) }
