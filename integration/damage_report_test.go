package integration

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// readBack is what a broker makes of one or more topics.
type readBack struct {
	started bool
	topics  int
	total   int // How many records there were.
	records int
	kept    int      // Topics whose new record outlived kill -9.
	notes   []string // What a consumer had to be helped over.
}

// damageOutcome is what a broker makes of a directory, by topic.
type damageOutcome struct {
	started bool
	topics  map[string]readBack
}

func (o damageOutcome) of(topic string) readBack {
	s := o.topics[topic]
	s.started = o.started
	return s
}

func (o damageOutcome) all() (sum readBack) {
	sum.started = o.started
	for _, s := range o.topics {
		sum.topics, sum.total, sum.records, sum.kept = sum.topics+s.topics, sum.total+s.total, sum.records+s.records, sum.kept+s.kept
		for _, note := range s.notes {
			if !slices.Contains(sum.notes, note) {
				sum.notes = append(sum.notes, note)
			}
		}
	}
	return sum
}

func (s readBack) String() string {
	if !s.started {
		return "does not start"
	}
	text := fmt.Sprintf("%d of %d", s.records, s.total)
	if s.topics > 1 {
		text = fmt.Sprintf("%s in %d topics", text, s.topics)
	}
	if s.kept < s.topics {
		text += fmt.Sprintf("; %d new lost", s.topics-s.kept)
	}
	return strings.Join(append([]string{text}, s.notes...), "; ")
}

// damageTable gathers what each broker made of each harm.
type damageTable struct{ rows []damageRow }

type damageRow struct {
	file, harm, stop string
	seen             map[string]readBack
}

func (d *damageTable) add(file, harm, stop, broker string, s readBack) {
	i := slices.IndexFunc(d.rows, func(r damageRow) bool { return r.file == file && r.harm == harm && r.stop == stop })
	if i < 0 {
		i = len(d.rows)
		d.rows = append(d.rows, damageRow{file, harm, stop, make(map[string]readBack)})
	}
	d.rows[i].seen[broker] = s
}

// write writes the table to the file that -damage.report names.
func (d *damageTable) write(t *testing.T) {
	t.Helper()
	if *damageReport == "" {
		return
	}
	if err := os.WriteFile(*damageReport, []byte(d.String()), 0o600); err != nil {
		t.Fatal(err)
	}
}

// String returns a Markdown table. Harms of one file with the same results share a row.
func (d *damageTable) String() string {
	type result struct{ file, stop, ours, apache string }
	var order []result
	harms := make(map[result][]string)
	for _, r := range d.rows {
		key := result{r.file, r.stop, r.seen["Moldau"].String(), "–"}
		if s, ok := r.seen["Apache"]; ok {
			key.apache = s.String()
		}
		if harms[key] == nil {
			order = append(order, key)
		}
		harms[key] = append(harms[key], r.harm)
	}
	var b strings.Builder
	b.WriteString("| file | harm | after | Moldau | Apache Kafka 4.4 |\n|---|---|---|---|---|\n")
	for _, r := range order {
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s | %s |\n", r.file, strings.Join(harms[r], ", "), r.stop, r.ours, r.apache)
	}
	return b.String()
}

// judge fails the test for what is lost outside of the damage, or that Apache Kafka keeps.
func (d *damageTable) judge(t *testing.T) {
	t.Helper()
	for _, r := range d.rows {
		ours := r.seen["Moldau"]
		name := fmt.Sprintf("%s %s after %s", r.file, r.harm, r.stop)
		apache, compared := r.seen["Apache"]
		switch {
		case compared && (apache.started && !ours.started || min(apache.records, apache.total) > ours.records || apache.kept > ours.kept),
			compared && apache.records == apache.total && apache.started && ours.records > ours.total: // Only ours shows aborted records.
			t.Errorf("%s: %v; Apache Kafka: %v", name, ours, apache)
		case r.file == "meta.properties":
			// It cannot be made anew: Apache Kafka is the measure.
		case !ours.started || ours.kept < ours.topics || ours.records < ours.total-mayLose(r.file, r.harm) || ours.topics == 0:
			t.Errorf("%s: %v", name, ours)
		}
	}
}
