package plan

import (
	"slices"

	"github.com/moldau-broker/moldau/plugin/tables/iceberg"
)

// maxOldSchemaBytes bounds the metadata.json of a table whose producers invent a schema for each record.
const maxOldSchemaBytes = 512 << 10

// Expire removes the old snapshots of an idle table. Every other commit does that, too.
func (t *Table) Expire(m Moment) *Commit { return t.begin(m).finish() }

// maxSkewMillis is how far the time of a table may be ahead of a broker's clock before that broker sets it back.
const maxSkewMillis = 1000

// setTimesBack lowers timestamps that a fast clock has written. DuckDB reads the newest snapshot that is not in the
// future, so it would miss all later rows until that time.
func setTimesBack(m *iceberg.Metadata, now int64) {
	m.LastUpdatedMillis = now - 1
	for i := range slices.Backward(m.Snapshots) {
		now = min(m.Snapshots[i].TimestampMillis, now-1)
		m.Snapshots[i].TimestampMillis = now
	}
}

// expireSnapshots removes the snapshots that the rules do not keep, and the schemas that only they have used.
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
		// Limit the number too, because a wrong clock can make all snapshots look recent.
		if !isCurrent && (usedBytes > maxOldSchemaBytes || len(kept) > r.RecentSnapshots+int(r.History/r.Step)) {
			break
		}
		kept, used[s.SchemaID] = append(kept, s), true
	}
	slices.Reverse(kept)
	m.Snapshots, m.Schemas = kept, slices.DeleteFunc(m.Schemas, func(s iceberg.Schema) bool { return !used[s.ID] })
}
