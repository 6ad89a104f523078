package bench

import (
	"fmt"
	"strings"
)

// kafkaComparisonRow is a row in a table that compares Moldau with Apache Kafka.
type kafkaComparisonRow struct {
	name   string
	format string    // Prints a value with its unit.
	values []float64 // Moldau's, then Apache Kafka's if measured.
	goals  []performanceGoal
}

// performanceGoal is a performance target: a limit for a value measured on Moldau.
type performanceGoal struct {
	text      string
	limit     float64
	ofApache  bool // limit is multiplied by Apache Kafka's value.
	isMinimum bool
}

func (g performanceGoal) formatPassOrFail(values []float64) string {
	if g.ofApache {
		if len(values) < 2 {
			return g.text + ": not measured"
		}
		g.limit *= values[1]
	}
	if g.isMinimum && values[0] >= g.limit || !g.isMinimum && values[0] <= g.limit {
		return g.text + ": met"
	}
	return g.text + ": **missed**"
}

func formatKafkaComparisonTable(figures []kafkaComparisonRow) string {
	var b strings.Builder
	b.WriteString("| | Moldau | Apache Kafka | targets |\n|---|---|---|---|\n")
	for _, f := range figures {
		var cells [2]string
		for i, v := range f.values {
			cells[i] = fmt.Sprintf(f.format, v)
		}
		verdicts := make([]string, len(f.goals))
		for i, g := range f.goals {
			verdicts[i] = g.formatPassOrFail(f.values)
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", f.name, cells[0], cells[1], strings.Join(verdicts, "; "))
	}
	return b.String()
}

// setMarkdownSection replaces the body of a section of a Markdown page, or appends the section.
func setMarkdownSection(page, title, body string) string {
	heading := "\n## " + title + "\n"
	before, rest, _ := strings.Cut(page, heading)
	if next := strings.Index(rest, "\n## "); next >= 0 {
		body += rest[next:]
	}
	return before + heading + "\n" + body
}
