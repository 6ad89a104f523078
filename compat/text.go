package compat

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// Origin returns the sources of the rule, and the first Kafka release that follows it.
func (r Result) Origin() string {
	text := strings.Join(r.Sources, ", ")
	if r.Since != "" {
		text += "; since Kafka " + r.Since
	}
	return text
}

// Explain describes a result in several lines: the rule, each difference with its request and the responses, and
// the command that repeats the scenario.
func (r Result) Explain() string {
	var b strings.Builder
	line := func(label, text string) { fmt.Fprintf(&b, "    %-14s %s\n", label, text) }
	line("rule", r.Rule)
	line("source", r.Origin())
	for _, d := range r.Differences {
		line("difference", d.Message)
		if r.Expected != nil && r.Expected.misses(d) {
			line("  NOT COVERED", fmt.Sprintf("this difference lacks the listed text %q", r.Expected.Text))
		}
		shown := d.Exchanges[max(0, len(d.Exchanges)-1):]
		if r.Outcome == Crashed && len(d.Exchanges) > 1 {
			shown = d.Exchanges
			line("", fmt.Sprintf("the last %d requests, oldest first; any of them may be the cause", len(shown)))
		}
		for _, e := range shown {
			line("  request", e.Request)
			line("  received", e.Response)
			if e.KafkaRelease != "" {
				line("  Kafka "+e.KafkaRelease, e.KafkaResponse)
			}
		}
	}
	for _, left := range r.Left {
		line("not undone", left)
	}
	if r.Expected != nil {
		line("listed as", strings.TrimSpace(string(r.Expected.Outcome)+" "+r.Expected.Text))
	}
	if r.Repeat != "" {
		line("repeat", r.Repeat)
	}
	return b.String()
}

// WriteTable writes the report for a terminal: the unexpected results in full, and then the scores.
func (r *Report) WriteTable(w io.Writer) error {
	var b strings.Builder
	var notes []string
	expected := 0
	for _, res := range r.Results {
		switch {
		case res.Unexpected() && res.Outcome.IsFailure():
			fmt.Fprintf(&b, "%s  %s (%s)\n%s\n", strings.ToUpper(string(res.Outcome)), res.ID, res.Level, res.Explain())
		case res.Unexpected():
			notes = append(notes, res.ID+" "+res.Verdict())
		case res.Outcome.IsFailure():
			expected++
		case res.FirstAttempt != "":
			notes = append(notes, res.ID+" passed only when it was repeated: "+res.FirstAttempt)
		case len(res.Left) > 0:
			notes = append(notes, res.ID+" could not clean up: "+res.Left[0])
		}
		if res.Outcome == Crashed {
			notes = append(notes, res.ID+" crashed the broker")
		}
	}
	fmt.Fprintf(&b, "%s, %s\n%s\n\n", r.Broker, r.Date.Format(time.DateOnly), r.describeSuite())
	tab := tabwriter.NewWriter(&b, 0, 0, 3, ' ', tabwriter.AlignRight)
	fmt.Fprint(tab, "area\tcore\tdetails\tnot offered\tskipped\t\n")
	for _, area := range append(areas(r), "") {
		s := r.Summary(area)
		fmt.Fprintf(tab, "%s\t%s\t%s\t%d\t%d\t\n", cmp.Or(area, "all"), s.Core, s.Details, s.Outcomes[NotOffered], s.Outcomes[Skipped])
	}
	if err := tab.Flush(); err != nil {
		return err
	}
	b.WriteByte('\n')
	for why, count := range scenario.InOrder(r.countSkipped()) {
		fmt.Fprintf(&b, "%d skipped: %s\n", count, why)
	}
	if expected > 0 {
		fmt.Fprintf(&b, "%d of the failures are expected\n", expected)
	}
	for _, note := range append(notes, r.Warnings()...) {
		fmt.Fprintln(&b, note)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func (r *Report) describeSuite() string {
	text := "moldau-compat " + r.SuiteVersion + ", checked against Apache Kafka " + strings.Join(r.KafkaReleases, " and ")
	if r.Release != "" {
		text += "; only the rules up to Kafka " + r.Release
	}
	return text
}

func (r *Report) countSkipped() map[string]int {
	counts := map[string]int{}
	for _, res := range r.Results {
		if res.Outcome == Skipped {
			counts[res.Why]++
		}
	}
	return counts
}

// Warnings returns what a reader of the scores must know: outages without a known cause, an early end, and a run
// that has tested nothing.
func (r *Report) Warnings() (lines []string) {
	for _, outage := range r.Outages {
		lines = append(lines, "Outage that counts against no scenario: "+outage)
	}
	if r.EndedEarly != "" {
		lines = append(lines, "INCOMPLETE: "+r.EndedEarly)
	} else if r.testedNothing() {
		lines = append(lines, "NOTHING TESTED: every scenario was skipped or is not offered")
	}
	return lines
}
