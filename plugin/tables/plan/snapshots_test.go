package plan

import (
	"encoding/json"
	"testing"
)

// sequenceAt returns the sequence number of the snapshot that a reader gets for a time.
func sequenceAt(t *testing.T, table *Table, at int64) (sequence int64) {
	t.Helper()
	var metadata struct {
		Log []struct {
			ID    int64 `json:"snapshot-id"`
			Since int64 `json:"timestamp-ms"`
		} `json:"snapshot-log"`
	}
	if err := json.Unmarshal(table.Content.Encode(), &metadata); err != nil || len(metadata.Log) != len(table.Content.Snapshots) {
		t.Fatal(metadata, err)
	}
	for i, entry := range metadata.Log {
		if entry.Since <= at {
			sequence = table.Content.Snapshots[i].SequenceNumber
		}
	}
	return sequence
}

func TestReaderGetsAllRowsOfItsTime(t *testing.T) {
	const begin, second, commits = 1 << 40, 1000, 100
	table := newTable()
	for i := range int64(commits) {
		table = appendRow(t, table, begin+i*second)
	}
	if len(table.Content.Snapshots) == commits {
		t.Fatal("no snapshot has expired")
	}
	for i := range int64(commits) {
		if got := sequenceAt(t, table, begin+i*second); got <= i {
			t.Fatalf("the time of commit %d gives commit %d", i+1, got)
		}
	}
	table = appendRow(t, table, begin+2*3600*second) // One clock is ahead.
	table = appendRow(t, table, begin+commits*second)
	if got := sequenceAt(t, table, begin+commits*second); got != commits+2 {
		t.Errorf("after a wrong clock, the present gives commit %d", got)
	}
}

func TestTimeOfTheOldestExpiredSnapshotGivesTheNext(t *testing.T) {
	const begin, week = 1 << 40, 7 * 24 * 3600 * 1000
	table := appendRow(t, appendRow(t, newTable(), begin), begin+week)
	if got := sequenceAt(t, table, begin+week-1); len(table.Content.Snapshots) != 1 || got != 2 {
		t.Errorf("%d snapshots are kept, and the time gives commit %d", len(table.Content.Snapshots), got)
	}
}

func TestSlowClockExpiresNoSnapshot(t *testing.T) {
	const begin, week = 1 << 40, 7 * 24 * 3600 * 1000
	table := appendRow(t, appendRow(t, newTable(), begin), begin+1000)
	c := table.Expire(Moment{Now: begin + 2000 - week, ClockLead: -week, Rules: DefaultRules()})
	if table = appendRow(t, &c.Table, begin+3000); len(table.Content.Snapshots) != 3 || sequenceAt(t, table, begin) != 1 {
		t.Errorf("the snapshots are %+v", table.Content.Snapshots)
	}
}
