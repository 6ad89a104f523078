package compat

import (
	"cmp"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// Report holds the results of running the compatibility scenarios against one broker.
type Report struct {
	Name      string          `json:"name,omitempty"` // The broker's name, copied from Runner.Name.
	Bootstrap string          `json:"bootstrap"`
	APIs      []AdvertisedAPI `json:"apis"` // The APIs that the broker advertises, by key.
	Results   []Result        `json:"results"`
}

// BrokerName returns the broker's name, or its address if it has no name.
func (r *Report) BrokerName() string { return cmp.Or(r.Name, r.Bootstrap) }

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

// OutcomeCounts holds the number of scenarios with each outcome in one area, such as "produce".
type OutcomeCounts struct {
	Area          string `json:"area"`
	Passed        int    `json:"passed"`
	Deviates      int    `json:"deviates"`
	Failed        int    `json:"failed"`
	NotApplicable int    `json:"not_applicable"`
}

// PassPercent returns the percentage of scenarios that passed. An intended deviation from Kafka
// counts as a pass. Scenarios that do not apply to the broker are not counted. If no scenario
// applies, it returns 100.
func (c OutcomeCounts) PassPercent() float64 {
	if n := c.Passed + c.Deviates + c.Failed; n > 0 {
		return 100 * float64(n-c.Failed) / float64(n)
	}
	return 100
}

func (c *OutcomeCounts) add(o Outcome) {
	switch o {
	case Passed:
		c.Passed++
	case Deviates:
		c.Deviates++
	case Failed:
		c.Failed++
	case NotApplicable:
		c.NotApplicable++
	}
}

// CountsByCategory returns the outcome counts for each scenario category, sorted by category name,
// and the total counts.
func (r *Report) CountsByCategory() (areas []OutcomeCounts, all OutcomeCounts) {
	all.Area = "all"
	for _, res := range r.Results {
		i, ok := slices.BinarySearchFunc(areas, res.Area, func(c OutcomeCounts, a string) int { return strings.Compare(c.Area, a) })
		if !ok {
			areas = slices.Insert(areas, i, OutcomeCounts{Area: res.Area})
		}
		areas[i].add(res.Outcome)
		all.add(res.Outcome)
	}
	return areas, all
}

// HasFailures reports whether a scenario failed.
func (r *Report) HasFailures() bool {
	return slices.ContainsFunc(r.Results, func(res Result) bool { return res.Outcome == Failed })
}

// formatSinceKafkaVersion formats the note "(since Kafka X)", where X is the first release with the
// behavior that a scenario expects.
func formatSinceKafkaVersion(release string) string {
	if release == "" {
		return ""
	}
	return " (since Kafka " + release + ")"
}

// formatCleanupErrors returns messages about the cleanup steps that failed after the scenario ran.
func (r Result) formatCleanupErrors() []string {
	var lines []string
	for _, l := range r.Left {
		lines = append(lines, "not undone: "+l)
	}
	return lines
}

// WriteTable writes a human-readable report: the scenarios that did not pass or whose cleanup
// failed, and the outcome counts.
func (r *Report) WriteTable(w io.Writer) error {
	var b strings.Builder
	for _, res := range r.Results {
		if res.Outcome == Passed && len(res.Left) == 0 {
			continue
		}
		fmt.Fprintf(&b, "%s  %s\n    %s%s\n", res.Outcome, res.ID, res.Says, formatSinceKafkaVersion(res.Since))
		for _, line := range slices.Concat(strings.Split(res.Why, "\n"), res.formatCleanupErrors()) {
			if line != "" {
				fmt.Fprintf(&b, "    %s\n", line)
			}
		}
		for _, x := range res.Wire {
			fmt.Fprintf(&b, "    > %s\n    < %s\n", x.Request, x.Response)
		}
	}
	areas, all := r.CountsByCategory()
	fmt.Fprintf(&b, "\n%s\n", r.BrokerName())
	tab := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(tab, "area\tpassed\tdeviates\tfailed\tn/a\t%\t\n")
	for _, c := range append(areas, all) {
		fmt.Fprintf(tab, "%s\t%d\t%d\t%d\t%d\t%.1f\t\n", c.Area, c.Passed, c.Deviates, c.Failed, c.NotApplicable, c.PassPercent())
	}
	if err := tab.Flush(); err != nil {
		return err
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// WriteJSON writes the report as JSON.
func (r *Report) WriteJSON(w io.Writer) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(r)
}

type junitSuite struct {
	XMLName  xml.Name    `xml:"testsuite"`
	Name     string      `xml:"name,attr"`
	Tests    int         `xml:"tests,attr"`
	Failures int         `xml:"failures,attr"`
	Skipped  int         `xml:"skipped,attr"`
	Cases    []junitCase `xml:"testcase"`
}

type junitCase struct {
	Class   string        `xml:"classname,attr"`
	Name    string        `xml:"name,attr"`
	Seconds string        `xml:"time,attr"`
	Failure *junitMessage `xml:"failure"`
	Skipped *junitMessage `xml:"skipped"`
	Out     string        `xml:"system-out,omitempty"`
}

type junitMessage struct {
	Message string `xml:"message,attr"`
	Body    string `xml:",chardata"`
}

// WriteJUnit writes the report in JUnit's XML format for continuous integration.
func (r *Report) WriteJUnit(w io.Writer) error {
	_, all := r.CountsByCategory()
	s := junitSuite{Name: "moldau-compat " + r.BrokerName(), Tests: len(r.Results), Failures: all.Failed, Skipped: all.NotApplicable}
	for _, res := range r.Results {
		c := junitCase{Class: res.Area, Name: res.ID, Seconds: fmt.Sprintf("%.3f", res.Took.Seconds())}
		var body strings.Builder
		for _, x := range res.Wire {
			fmt.Fprintf(&body, "> %s\n< %s\n", x.Request, x.Response)
		}
		switch res.Outcome {
		case Failed:
			c.Failure = &junitMessage{res.Why, body.String()}
		case NotApplicable:
			c.Skipped = &junitMessage{Message: res.Why}
		case Deviates:
			c.Out = "deviates: " + res.Why
		case Passed:
		}
		if left := strings.Join(res.formatCleanupErrors(), "\n"); left != "" {
			c.Out = strings.TrimPrefix(c.Out+"\n"+left, "\n")
		}
		s.Cases = append(s.Cases, c)
	}
	if _, err := io.WriteString(w, xml.Header); err != nil {
		return err
	}
	e := xml.NewEncoder(w)
	e.Indent("", "  ")
	if err := e.Encode(s); err != nil {
		return err
	}
	_, err := io.WriteString(w, "\n")
	return err
}

// ResultDifference is a scenario with different results on two brokers.
type ResultDifference struct {
	ID       string  `json:"id"`
	Here     Outcome `json:"here"`
	There    Outcome `json:"there"`
	HereWhy  string  `json:"here_why,omitempty"`
	ThereWhy string  `json:"there_why,omitempty"`
}

// ownNames matches the names that the scenarios generate, which are different in each run.
var ownNames = regexp.MustCompile(`compat-[0-9a-z]+-[0-9]+\.`)

// isSameFailureMessage reports whether two failures have the same text apart from generated names.
func isSameFailureMessage(a, b string) bool {
	return ownNames.ReplaceAllString(a, "") == ownNames.ReplaceAllString(b, "")
}

// DiffResults returns the scenarios whose results in r and other differ.
func (r *Report) DiffResults(other *Report) []ResultDifference {
	there := make(map[string]Result)
	for _, res := range other.Results {
		there[res.ID] = res
	}
	var all []ResultDifference
	for _, res := range r.Results {
		if o, ok := there[res.ID]; ok && (o.Outcome != res.Outcome || o.Outcome == Failed && !isSameFailureMessage(o.Why, res.Why)) {
			all = append(all, ResultDifference{res.ID, res.Outcome, o.Outcome, res.Why, o.Why})
		}
	}
	return all
}
