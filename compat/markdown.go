package compat

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// WriteMarkdown writes a table of pass rates, with one column per report and one row per feature
// area, such as "produce". Below the table it writes details of the first report only: the scenarios
// that did not pass, and the API versions that got no response or a malformed response.
func WriteMarkdown(w io.Writer, reports ...*Report) error {
	var b strings.Builder
	b.WriteString("| area |")
	for _, r := range reports {
		fmt.Fprintf(&b, " %s |", r.BrokerName())
	}
	b.WriteString("\n|---|" + strings.Repeat("--:|", len(reports)) + "\n")
	for _, area := range scenarioCategories(reports) {
		fmt.Fprintf(&b, "| %s |", area)
		for _, r := range reports {
			fmt.Fprintf(&b, " %s |", r.formatPassRate(area))
		}
		b.WriteByte('\n')
	}
	first := reports[0]
	b.WriteString(first.formatScenarioList(Failed, "These scenarios fail on "+first.BrokerName()+":"))
	b.WriteString(first.formatScenarioList(Deviates, "These end differently from Kafka on purpose. They count as passed:"))
	b.WriteString(first.formatReasonsNotApplicable())
	b.WriteString(first.formatUnansweredAPIVersions())
	_, err := io.WriteString(w, b.String())
	return err
}

// scenarioCategories returns the scenario categories that occur in the reports, such as "produce",
// followed by "all".
func scenarioCategories(reports []*Report) []string {
	var areas []string
	for _, r := range reports {
		for _, res := range r.Results {
			areas = append(areas, res.Area)
		}
	}
	slices.Sort(areas)
	return append(slices.Compact(areas), "all")
}

// formatPassRate formats the pass rate of one category of scenarios, for example "90 % (9 of 10)". An
// intended deviation from Kafka counts as a pass. Scenarios that do not apply to the broker are not
// counted.
func (r *Report) formatPassRate(area string) string {
	areas, all := r.CountsByCategory()
	for _, c := range append(areas, all) {
		if n := c.Passed + c.Deviates + c.Failed; c.Area == area && n > 0 {
			return fmt.Sprintf("%d %% (%d of %d)", 100*(n-c.Failed)/n, n-c.Failed, n)
		}
	}
	return "–"
}

// formatScenarioList formats the scenarios that have the given outcome as a list under a heading. It returns
// "" if there are none.
func (r *Report) formatScenarioList(outcome Outcome, head string) string {
	var b strings.Builder
	for _, res := range r.Results {
		if res.Outcome != outcome {
			continue
		}
		if b.Len() == 0 {
			fmt.Fprintf(&b, "\n%s\n\n", head)
		}
		why, _, _ := strings.Cut(res.Why, "\n")
		fmt.Fprintf(&b, "- `%s`: %s\n", res.ID, why)
	}
	return b.String()
}

// formatReasonsNotApplicable counts the scenarios that do not apply, by their reason.
func (r *Report) formatReasonsNotApplicable() string {
	counts := map[string]int{}
	for _, res := range r.Results {
		if res.Outcome == NotApplicable {
			counts[res.Why]++
		}
	}
	if len(counts) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("\nThese do not apply, because the broker does not offer what they need:\n\n")
	for _, why := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(&b, "- %d of the scenarios: %s\n", counts[why], why)
	}
	return b.String()
}

// formatUnansweredAPIVersions lists the advertised API versions for which no response, or a malformed response,
// was received.
func (r *Report) formatUnansweredAPIVersions() string {
	var b strings.Builder
	for _, a := range r.APIs {
		var versions []string
		for _, v := range a.Versions {
			if !v.Answered || v.Unsound {
				versions = append(versions, strconv.Itoa(int(v.Version)))
			}
		}
		if len(versions) > 0 {
			fmt.Fprintf(&b, "- %s: %s\n", a.Name, strings.Join(versions, ", "))
		}
	}
	if b.Len() == 0 {
		return ""
	}
	return "\nVersions that " + r.BrokerName() + " advertises and no scenario got a well-formed answer in:\n\n" + b.String()
}
