package compat

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
)

// WriteMarkdown writes two tables with the reports side by side: the totals, and the core score of each area.
func WriteMarkdown(w io.Writer, reports ...*Report) error {
	var b strings.Builder
	row := func(label string, cell func(r *Report) string) {
		b.WriteString("| " + label + " |")
		for _, r := range reports {
			b.WriteString(" " + strings.ReplaceAll(cell(r), "|", `\|`) + " |")
		}
		b.WriteByte('\n')
	}
	head := func(label string) {
		row(label, func(r *Report) string { return r.Broker.String() })
		b.WriteString("|---|" + strings.Repeat("--:|", len(reports)) + "\n")
	}
	head("")
	row("core: what clients depend on", func(r *Report) string { return r.Summary("").Core.String() })
	row("details", func(r *Report) string { return r.Summary("").Details.String() })
	for _, outcome := range []Outcome{Crashed, NotOffered, Skipped} {
		row(outcome.label(), func(r *Report) string { return strconv.Itoa(r.Summary("").Outcomes[outcome]) })
	}
	b.WriteByte('\n')
	head("core, by area")
	for _, area := range areas(reports...) {
		row(area, func(r *Report) string { return r.Summary(area).coreLabel() })
	}
	b.WriteByte('\n')
	for _, r := range reports {
		fmt.Fprintf(&b, "- %s: %s, %s.", r.Broker, r.Date.Format(time.DateOnly), r.describeSuite())
		for _, text := range append([]string{r.Broker.Setup}, r.Warnings()...) {
			if text != "" {
				b.WriteString("\n  " + text)
			}
		}
		b.WriteByte('\n')
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func (o Outcome) label() string { return strings.ReplaceAll(string(o), "-", " ") }

// coreLabel returns the core score, or the reason why there is none.
func (s Summary) coreLabel() string {
	switch {
	case s.Core.Of > 0:
		return s.Core.String()
	case s.Outcomes[NotOffered] > 0:
		return NotOffered.label()
	}
	return Skipped.label()
}
