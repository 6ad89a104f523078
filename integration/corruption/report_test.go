package corruption

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// topicRecovery describes how much of one or more topics a broker could serve after the corruption.
type topicRecovery struct {
	started bool
	topics  int
	total   int // The number of records before the corruption.
	records int
	kept    int      // The number of topics whose new record survived kill -9.
	notes   []string // Problems that would have blocked a client.
}

// recoveryResult is the result of starting a broker on a corrupt data directory, with details for each
// topic.
type recoveryResult struct {
	started bool
	topics  map[string]topicRecovery
}

func (o recoveryResult) forTopic(topic string) topicRecovery {
	s := o.topics[topic]
	s.started = o.started
	return s
}

func (o recoveryResult) sumOfTopics() (sum topicRecovery) {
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

func (s topicRecovery) String() string {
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

// corruptionTable collects the result of each broker for each file and each kind of corruption.
type corruptionTable struct{ rows []corruptionRow }

type corruptionRow struct {
	file, harm, stop string
	seen             map[string]topicRecovery
}

func (d *corruptionTable) add(file, harm, stop, broker string, s topicRecovery) {
	i := slices.IndexFunc(d.rows, func(r corruptionRow) bool { return r.file == file && r.harm == harm && r.stop == stop })
	if i < 0 {
		i = len(d.rows)
		d.rows = append(d.rows, corruptionRow{file, harm, stop, make(map[string]topicRecovery)})
	}
	d.rows[i].seen[broker] = s
}

// writeReport writes the table to the file that -corruption.report names.
func (d *corruptionTable) writeReport(t *testing.T) {
	t.Helper()
	if *corruptionReport == "" {
		return
	}
	if err := os.WriteFile(*corruptionReport, []byte(d.String()), 0o600); err != nil {
		t.Fatal(err)
	}
}

// String formats the results as a Markdown table. Kinds of corruption share a row if they have the same
// results for the same file.
func (d *corruptionTable) String() string {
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

// checkDataLoss fails the test if Moldau loses data outside the corrupt bytes. If the table has results of
// Apache Kafka, it also fails the test if Moldau does worse than Apache Kafka.
func (d *corruptionTable) checkDataLoss(t *testing.T) {
	t.Helper()
	for _, r := range d.rows {
		ours := r.seen["Moldau"]
		name := fmt.Sprintf("%s %s after %s", r.file, r.harm, r.stop)
		apache, compared := r.seen["Apache"]
		switch {
		case compared && (apache.started && !ours.started || min(apache.records, apache.total) > ours.records || apache.kept > ours.kept),
			compared && apache.records == apache.total && apache.started && ours.records > ours.total: // Moldau returns aborted records, but Apache Kafka does not.
			t.Errorf("%s: %v; Apache Kafka: %v", name, ours, apache)
		case r.file == "meta.properties":
			// A broker cannot rebuild this file, so only the comparison with Apache Kafka applies.
		case !ours.started || ours.kept < ours.topics || ours.records < ours.total-maxLostRecords(r.file, r.harm) || ours.topics == 0:
			t.Errorf("%s: %v", name, ours)
		}
	}
}
