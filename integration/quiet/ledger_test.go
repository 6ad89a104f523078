package quiet

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/moldau-broker/moldau/integration/history"
)

// padding fills a value up to valueBytes. The ledger has the values without it, as "KEY/NUMBER".
const padding = "."

// ledger has what the producers were told, and what the applications' consumers have read. Package history compares
// it with the output of a reader. It is safe for concurrent use.
type ledger struct {
	mu     sync.Mutex
	writes []history.ClientOperation
	polls  map[string][]history.ClientOperation // By application.
}

// reading is the output of a reader.
type reading struct {
	topics  []string
	records []history.Record
	// isTable is true if the reader must also have the records that compaction removes.
	isTable bool
	// polls shows in which order a consumer has read. Only after an assignment may it read records again.
	polls []history.ClientOperation
}

func partitionOf(topic string, p int) history.Partition {
	return history.Partition(fmt.Sprint(topic, "-", p))
}

func topicOf(r history.Record) string {
	topic, _, _ := strings.Cut(string(r.Partition), "-")
	return topic
}

// parseRecord parses "TOPIC-PARTITION OFFSET VALUE".
func parseRecord(line string) (r history.Record, err error) {
	if _, err := fmt.Sscan(line, &r.Partition, &r.Offset, &r.Value); err != nil {
		return r, fmt.Errorf("the record %q: %w", line, err)
	}
	if len(r.Value) == valueBytes { // Any other value stays as it is, and is not in the ledger.
		r.Value = strings.TrimRight(r.Value, padding)
	}
	return r, nil
}

func (l *ledger) addWrite(op history.ClientOperation) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.writes = append(l.writes, op)
}

func (l *ledger) addPoll(application string, op history.ClientOperation) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.polls == nil {
		l.polls = map[string][]history.ClientOperation{}
	}
	l.polls[application] = append(l.polls[application], op)
}

// forget removes the records of a deleted topic. A reader that gets one of them later has an anomaly.
func (l *ledger) forget(topic string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	isDeleted := func(r history.Record) bool { return topicOf(r) == topic }
	l.writes = withoutRecords(l.writes, isDeleted)
	for application, polls := range l.polls {
		l.polls[application] = withoutRecords(polls, isDeleted)
	}
}

func withoutRecords(ops []history.ClientOperation, drop func(history.Record) bool) []history.ClientOperation {
	ops = slices.Clone(ops)
	for i, op := range ops {
		ops[i].Sends = slices.DeleteFunc(slices.Clone(op.Sends), drop)
		ops[i].Polls = slices.DeleteFunc(slices.Clone(op.Polls), drop)
	}
	return ops
}

// committed returns the committed records of a topic. Those of a partition are in the order of their offsets.
func (l *ledger) committed(topic string) (records []history.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, op := range l.writes {
		for _, r := range op.Sends {
			if op.Outcome == history.Committed && topicOf(r) == topic {
				records = append(records, r)
			}
		}
	}
	slices.SortFunc(records, compareRecords)
	return records
}

func compareRecords(a, b history.Record) int {
	return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset), cmp.Compare(a.Value, b.Value))
}

// consumed returns what the consumer of an application has read so far.
func (l *ledger) consumed(app *application) reading {
	l.mu.Lock()
	defer l.mu.Unlock()
	got := reading{topics: app.topics, polls: slices.Clone(l.polls[app.name])}
	for _, op := range got.polls {
		got.records = append(got.records, op.Polls...)
	}
	slices.SortFunc(got.records, compareRecords)
	got.records = slices.Compact(got.records)
	return got
}

// compactable returns the values that a later committed record with the same key has replaced.
func (l *ledger) compactable() map[string]bool {
	replaced, newest := map[string]bool{}, map[string]string{}
	for _, r := range l.committed(changes) {
		key, _, _ := strings.Cut(r.Value, "/")
		key = string(r.Partition) + "/" + key
		if older, ok := newest[key]; ok {
			replaced[older] = true
		}
		newest[key] = r.Value
	}
	return replaced
}

// compare returns an error unless the reader has each committed record once, at its offset, and no other record.
// No write may be in flight.
func (l *ledger) compare(got reading) error {
	var found []history.Anomaly
	h, excused := history.History{Final: map[history.Partition][]history.Record{}}, l.compactable()
	sorted := slices.SortedFunc(slices.Values(got.records), compareRecords)
	for i, r := range sorted {
		if i > 0 && r == sorted[i-1] {
			found = append(found, history.Anomaly{Name: "duplicate", Text: r.Value + " was read twice"})
		}
		h.Final[r.Partition] = append(h.Final[r.Partition], r)
		delete(excused, r.Value)
	}
	l.mu.Lock()
	h.Ops = append(withoutRecords(l.writes, func(r history.Record) bool {
		return !slices.Contains(got.topics, topicOf(r)) || excused[r.Value] && !got.isTable
	}), got.polls...)
	l.mu.Unlock()
	if found = append(found, history.FindAnomalies(&h)...); len(found) > 0 {
		return fmt.Errorf("%d anomalies, such as %v", len(found), found[:min(len(found), 3)])
	}
	return nil
}

// TestLedgerJudgesReaders checks the rules that the ledger adds to those of package history.
func TestLedgerJudgesReaders(t *testing.T) {
	old := history.Record{Partition: partitionOf(changes, 0), Offset: 0, Value: "key0/1"}
	other := history.Record{Partition: partitionOf(changes, 0), Offset: 1, Value: "key1/2"}
	newer := history.Record{Partition: partitionOf(changes, 0), Offset: 2, Value: "key0/3"}
	deleted := history.Record{Partition: partitionOf(clicks, 0), Offset: 0, Value: "key0/4"}
	var l ledger
	l.addWrite(history.ClientOperation{Outcome: history.Committed, Sends: []history.Record{old, other, newer, deleted}})
	l.forget(clicks)

	for name, c := range map[string]struct {
		records []history.Record
		isTable bool
		want    string
	}{
		"a table has all records":               {[]history.Record{newer, old, other}, true, ""},
		"a table lacks a replaced record":       {[]history.Record{other, newer}, true, "lost-write"},
		"a table has a row twice":               {[]history.Record{old, old, other, newer}, true, "duplicate"},
		"a consumer lacks a replaced record":    {[]history.Record{other, newer}, false, ""},
		"a consumer lacks a key's only record":  {[]history.Record{old, newer}, false, "lost-write"},
		"a consumer lacks the newest record":    {[]history.Record{old, other}, false, "unseen"},
		"a consumer reads from a deleted topic": {[]history.Record{other, newer, deleted}, false, "phantom"},
	} {
		err := l.compare(reading{topics: allTopics, records: c.records, isTable: c.isTable})
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want the anomaly %q", name, err, c.want)
		}
	}
}
