package plan

import (
	"slices"

	"github.com/moldau-broker/moldau/plugin/tables/iceberg"
)

// maxOldSchemaBytes limits the schemas that metadata.json keeps for old snapshots, in case producers use a new schema for each record.
const maxOldSchemaBytes = 512 << 10

// Expire returns a commit that only removes old snapshots. Idle tables need it; in a busy table, every commit removes them.
func (t *Table) Expire(m Moment) *Commit { return t.begin(m).finish() }

// maxSkewMillis is how far the timestamps in a table's metadata may be ahead of a broker's clock before the broker lowers them.
const maxSkewMillis = 1000

// maxFutureMillis is how far the timestamps of a table may lie in the future before a commit is made just to lower them. Nodes
// count their clocks as equal within a minute, so with a smaller limit one node could correct each commit of another.
const maxFutureMillis = 60_000

// setTimesBack lowers the snapshots' timestamps so that all lie in the past. It is needed after a broker with a fast clock has
// committed. DuckDB ignores snapshots with a future timestamp, so its queries would miss the new rows until that time.
func setTimesBack(m *iceberg.Metadata, now int64) {
	m.LastUpdatedMillis = now - 1
	for i := range slices.Backward(m.Snapshots) {
		now = min(m.Snapshots[i].TimestampMillis, now-1)
		m.Snapshots[i].TimestampMillis = now
	}
}

func expireSnapshots(m *iceberg.Metadata, now int64, r Rules) {
	schemaBytes := map[int32]int{}
	for _, s := range m.Schemas {
		schemaBytes[s.ID] = len(s.JSON)
	}
	var kept []iceberg.Snapshot
	used, usedBytes := map[int32]bool{m.Schema().ID: true}, 0
	for i, s := range slices.Backward(m.Snapshots) {
		age, isCurrent := now-s.TimestampMillis, len(kept) == 0
		isRecent := age < r.Recent && len(m.Snapshots)-i <= r.RecentSnapshots
		isFirstOfStep := age < r.History && (i == 0 || m.Snapshots[i-1].TimestampMillis/r.Step != s.TimestampMillis/r.Step)
		if !isCurrent && !isRecent && !isFirstOfStep {
			continue
		}
		if !used[s.SchemaID] {
			usedBytes += schemaBytes[s.SchemaID]
		}
		// Also limit the number of snapshots, because a wrong clock can make all of them look recent.
		if !isCurrent && (usedBytes > maxOldSchemaBytes || len(kept) > r.RecentSnapshots+int(r.History/r.Step)) {
			break
		}
		kept, used[s.SchemaID] = append(kept, s), true
	}
	slices.Reverse(kept)
	m.Snapshots, m.Schemas = kept, slices.DeleteFunc(m.Schemas, func(s iceberg.Schema) bool { return !used[s.ID] })
}
