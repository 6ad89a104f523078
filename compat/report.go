package compat

import (
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/internal/textfile"
	"github.com/moldau-broker/moldau/compat/scenario"
)

// Report holds the results of one run against one broker.
type Report struct {
	Date         time.Time `json:"date"`
	SuiteVersion string    `json:"suite_version"`
	// KafkaReleases lists the releases of Apache Kafka that the scenarios were checked against.
	KafkaReleases []string `json:"kafka_releases"`
	// Release is Runner.Release.
	Release   string `json:"release,omitempty"`
	Broker    Broker `json:"broker"`
	Bootstrap string `json:"bootstrap"`
	// EndedEarly says why the run has ended before its last scenario. It is empty for a complete run.
	EndedEarly string `json:"ended_early,omitempty"`
	// Outages lists the times that the broker died or hung, if no single scenario could be shown to be the cause.
	Outages []string        `json:"outages,omitempty"`
	APIs    []AdvertisedAPI `json:"apis"`    // By key.
	Results []Result        `json:"results"` // By id.
}

// Broker describes the tested broker. The protocol has no way to ask for this, so the user gives it.
type Broker struct {
	Name    string `json:"name"`
	Version string `json:"version,omitempty"`
	// Setup says how the broker was configured and run.
	Setup string `json:"setup,omitempty"`
}

// String returns the name and the version.
func (b Broker) String() string { return strings.TrimSpace(b.Name + " " + b.Version) }

// Version returns the version of the suite: that of its Go module, or else the commit that it was built from.
func Version() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "unknown"
	}
	for _, m := range append(info.Deps, &info.Main) {
		if m.Path == reflect.TypeFor[Report]().PkgPath() && m.Replace == nil && strings.HasPrefix(m.Version, "v") {
			return m.Version
		}
	}
	return "development"
}

// AdvertisedAPI is an API that a broker advertises.
type AdvertisedAPI struct {
	Key  int16  `json:"key"`
	Name string `json:"name"`
	Min  int16  `json:"min"`
	Max  int16  `json:"max"`
	// Versions has one entry for each version from Min to Max. An entry records whether the broker's
	// responses in that version were well-formed.
	Versions []scenario.APIVersionResult `json:"versions"`
}

func advertisedAPIs(t *scenario.TargetBroker) []AdvertisedAPI {
	var all []AdvertisedAPI
	for _, k := range t.AdvertisedAPIs() {
		all = append(all, AdvertisedAPI{k.ApiKey, kmsg.NameForKey(k.ApiKey), k.MinVersion, k.MaxVersion, t.APIVersionResults(k)})
	}
	return all
}

// HasUnexpected reports whether the run should fail a build: a result is unexpected, the broker had an outage, or
// every scenario was skipped or is not offered.
func (r *Report) HasUnexpected() bool {
	return len(r.Outages) > 0 || slices.ContainsFunc(r.Results, Result.Unexpected) || r.testedNothing()
}

func (r *Report) testedNothing() bool {
	return !slices.ContainsFunc(r.Results, func(res Result) bool { return res.Outcome == Passed || res.Outcome.IsFailure() })
}

// Score is the number of scenarios that have passed, of those that were compared with Kafka.
type Score struct{ Passed, Of int }

// Percent returns the score rounded down, so that only a full score is 100. It returns 0 if Of is 0.
func (s Score) Percent() int { return 100 * s.Passed / max(s.Of, 1) }

// String returns a text such as "90 % (9 of 10)".
func (s Score) String() string {
	if s.Of == 0 {
		return "–"
	}
	return fmt.Sprintf("%d %% (%d of %d)", s.Percent(), s.Passed, s.Of)
}

func (s *Score) add(passed bool) {
	s.Of++
	if passed {
		s.Passed++
	}
}

// Summary counts the results of one area or of a whole report.
type Summary struct {
	// Core covers the core scenarios. One that differs only in a detail has passed here.
	Core Score
	// Details covers the detail scenarios, and the core scenarios that have passed and also compare details.
	Details Score
	// Outcomes has the number of scenarios with each outcome.
	Outcomes map[Outcome]int
}

// Summary counts the results of an area, or all results if area is empty. Scenarios that are not offered or were
// skipped are in neither score.
func (r *Report) Summary(area string) Summary {
	s := Summary{Outcomes: map[Outcome]int{}}
	for _, res := range r.Results {
		if area != "" && res.Area != area {
			continue
		}
		s.Outcomes[res.Outcome]++
		if res.Level == scenario.Core && res.Outcome != NotOffered && res.Outcome != Skipped {
			s.Core.add(res.Outcome == Passed || res.Outcome == Differs)
		}
		if res.ComparedDetails {
			s.Details.add(res.Outcome == Passed)
		}
	}
	return s
}

// areas returns the areas that occur in the reports, sorted.
func areas(reports ...*Report) []string {
	var all []string
	for _, r := range reports {
		for _, res := range r.Results {
			all = append(all, res.Area)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// alignResults returns one row for each scenario of any report, sorted by id. A row has one result for each
// report, and nil for a report without the scenario.
func alignResults(reports []*Report) (rows [][]*Result) {
	byID := map[string][]*Result{}
	for i, r := range reports {
		for j, res := range r.Results {
			if byID[res.ID] == nil {
				byID[res.ID] = make([]*Result, len(reports))
			}
			byID[res.ID][i] = &r.Results[j]
		}
	}
	for _, row := range scenario.InOrder(byID) {
		rows = append(rows, row)
	}
	return rows
}

// firstResult returns the first result of a row of alignResults.
func firstResult(row []*Result) *Result {
	return row[slices.IndexFunc(row, func(r *Result) bool { return r != nil })]
}

// Diff returns a line for each scenario that is in both reports and has different outcomes.
func Diff(before, after *Report) (lines []string) {
	for _, row := range alignResults([]*Report{before, after}) {
		if a, b := row[0], row[1]; a != nil && b != nil && a.Outcome != b.Outcome {
			lines = append(lines, fmt.Sprintf("%s: %s, then %s", a.ID, a.Outcome, b.Outcome))
		}
	}
	return lines
}

// WriteJSON writes the report as JSON. ReadReport reads it again.
func (r *Report) WriteJSON(w io.Writer) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	return e.Encode(r)
}

// ReadReport reads a file that Report.WriteJSON has written.
func ReadReport(name string) (*Report, error) {
	text, err := textfile.Read(name)
	if err != nil {
		return nil, err
	}
	var r Report
	if err := json.Unmarshal(text, &r); err != nil {
		return nil, fmt.Errorf("%s is not a report in JSON: %w", name, err)
	}
	if len(r.Results) == 0 {
		return nil, fmt.Errorf("%s is not a report: it has no results", name)
	}
	return &r, nil
}
