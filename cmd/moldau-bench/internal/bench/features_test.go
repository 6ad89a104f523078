package bench

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"
)

func TestRoundsCountOnceNoTrialImproves(t *testing.T) {
	for name, tc := range map[string]struct {
		cpu        []time.Duration // Of each run of the peer.
		lateAfter  int
		runs, want int
	}{
		"steady":                    {[]time.Duration{100, 99, 97, 98, 1}, 99, 4, 98},
		"a JVM":                     {[]time.Duration{900, 500, 300, 100, 99, 98, 97, 1}, 99, 7, 98},
		"late while warming up":     {[]time.Duration{900, 500, 300, 100}, 3, 3, 300},
		"late after the first call": {[]time.Duration{900, 500, 300}, 1, 2, 500},
	} {
		runs := 0
		ours := func() (featureCost, error) { return featureCost{cpu: 50}, nil }
		peer := func() (featureCost, error) { runs++; return featureCost{cpu: tc.cpu[runs-1]}, nil }
		costs, err := measureWhenWarm([]func() (featureCost, error){ours, peer}, func() bool { return runs >= tc.lateAfter })
		if err != nil || runs != tc.runs || costs[0].cpu != 50 || int(costs[1].cpu) != tc.want {
			t.Errorf("%s: %v after %d runs, %v; want %d after %d", name, costs, runs, err, tc.want, tc.runs)
		}
	}
}

func TestFeatureVerdicts(t *testing.T) {
	peer := featureCost{100, 100}
	for want, costs := range map[string][]featureCost{
		"0.50/0.40 |  | met |":                 {{50, 40}, peer},
		"0.40/0.60 |  | missed |":              {{40, 60}, peer},
		"0.60/0.40 | 1.20/4.00 | met |":        {{60, 40}, peer, {50, 10}},
		"0.70/0.40 | 1.40/1.00 | missed |":     {{70, 40}, peer, {50, 40}},
		"1.10/0.40 | 1.00/1.00 | **slower** |": {{110, 40}, peer, {110, 40}},
	} {
		if got := (featureRow{costs: costs}).String(); !strings.HasSuffix(got, want+"\n") {
			t.Errorf("%q does not end with %q", got, want)
		}
	}
}

func TestEventsAreJSONAndVaryWithTheSeed(t *testing.T) {
	sizes := map[int]bool{}
	for seed := range uint64(5) {
		var out bytes.Buffer
		if err := writeEvents(&out, 100, seed); err != nil {
			t.Fatal(err)
		}
		sizes[out.Len()/1000] = true
		for line := range bytes.Lines(out.Bytes()) {
			if !json.Valid(line) {
				t.Fatalf("no JSON: %s", line)
			}
		}
	}
	if len(sizes) < 3 {
		t.Errorf("five seeds give only these sizes in kB: %v", sizes)
	}
}
