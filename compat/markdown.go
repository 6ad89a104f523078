package compat

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

// WriteMarkdown writes a table of several reports, one column for each, with a row for
// each area. Below the table it lists the scenarios of the first report that did not
// simply pass, and the versions of APIs that the scenarios got no well-formed answer in.
func WriteMarkdown(w io.Writer, reports ...*Report) error {
	var b strings.Builder
	b.WriteString("| area |")
	for _, r := range reports {
		fmt.Fprintf(&b, " %s |", r.Broker())
	}
	b.WriteString("\n|---|" + strings.Repeat("--:|", len(reports)) + "\n")
	for _, area := range areasOf(reports) {
		fmt.Fprintf(&b, "| %s |", area)
		for _, r := range reports {
			fmt.Fprintf(&b, " %s |", r.share(area))
		}
		b.WriteByte('\n')
	}
	first := reports[0]
	for _, l := range []struct {
		outcome Outcome
		head    string
	}{
		{Failed, "These scenarios fail on " + first.Broker() + ":"},
		{Deviates, "These end differently from Kafka on purpose. They count as passed:"},
		{NotApplicable, "These do not apply, because the broker does not offer what they need:"},
	} {
		b.WriteString(first.list(l.outcome, l.head))
	}
	b.WriteString(first.unanswered())
	_, err := io.WriteString(w, b.String())
	return err
}

// areasOf returns the areas of all reports in order, and "all" at the end.
func areasOf(reports []*Report) []string {
	var areas []string
	for _, r := range reports {
		for _, res := range r.Results {
			areas = append(areas, res.Area)
		}
	}
	slices.Sort(areas)
	return append(slices.Compact(areas), "all")
}

// share formats how many scenarios of an area did not fail, of those that apply.
func (r *Report) share(area string) string {
	areas, all := r.Counts()
	for _, c := range append(areas, all) {
		if n := c.Passed + c.Deviates + c.Failed; c.Area == area && n > 0 {
			return fmt.Sprintf("%d %% (%d of %d)", 100*(n-c.Failed)/n, n-c.Failed, n)
		}
	}
	return "–"
}

// list formats the scenarios with an outcome as a list below a heading, or returns "".
func (r *Report) list(outcome Outcome, head string) string {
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

// unanswered lists the advertised versions without an answer or with a malformed one.
func (r *Report) unanswered() string {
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
	return "\nVersions that " + r.Broker() + " advertises and no scenario got a well-formed answer in:\n\n" + b.String()
}
