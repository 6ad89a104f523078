package bench

import (
	"fmt"
	"strings"
)

// clusterRow is a row in the report about clusters.
type clusterRow struct {
	name   string
	format string    // Prints a value with its unit.
	values []float64 // Ours, then Apache's if it was measured.
	goals  []goal
}

// goal is an upper limit for our value.
type goal struct {
	text     string
	limit    float64
	ofApache bool // The limit is a factor for Apache's value.
}

func (g goal) judge(values []float64) string {
	if g.ofApache {
		if len(values) < 2 {
			return g.text + ": not measured"
		}
		g.limit *= values[1]
	}
	if values[0] <= g.limit {
		return g.text + ": met"
	}
	return g.text + ": **missed**"
}

func figureTable(figures []clusterRow) string {
	var b strings.Builder
	b.WriteString("| | Moldau | Apache Kafka | targets |\n|---|---|---|---|\n")
	for _, f := range figures {
		var cells [2]string
		for i, v := range f.values {
			cells[i] = fmt.Sprintf(f.format, v)
		}
		verdicts := make([]string, len(f.goals))
		for i, g := range f.goals {
			verdicts[i] = g.judge(f.values)
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", f.name, cells[0], cells[1], strings.Join(verdicts, "; "))
	}
	return b.String()
}

// withSection replaces the body of a section of a Markdown page, or appends the section.
func withSection(page, title, body string) string {
	heading := "\n## " + title + "\n"
	before, rest, _ := strings.Cut(page, heading)
	if next := strings.Index(rest, "\n## "); next >= 0 {
		body += rest[next:]
	}
	return before + heading + "\n" + body
}
