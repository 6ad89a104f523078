package export

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/protocol/config"
)

// warnOfUnknownHistory warns if the leader cannot confirm that its log still has the records exported before c. Each warning appears once.
func (e *exporter) warnOfUnknownHistory(c *chunk) {
	warn := func(format string, args ...any) {
		if text := fmt.Sprintf(format, args...); !e.warned[text] {
			e.warned[text] = true
			e.Warn(text)
		}
	}
	if c.IsUnchecked {
		warn("the brokers are older than Kafka 2.7, so the export cannot notice if they lose records that it has read")
	}
	if c.isUnproven {
		warn("partition %d has deleted all below offset %d, and has had a new leader; so the export cannot tell whether it had lost and replaced records there", c.before.Partition, c.from)
	}
	if c.LacksEpochEnd {
		warn("the new leader of partition %d does not say where the old one's records end; if it has lost some, values that compaction had removed may count again, and have no rows", c.before.Partition)
	}
}

// warnOfLateUploads warns, if the export is unfinished, that the store may still complete uploads of Parquet files that had
// failed. The next run does not know these files and may export their records again, which would duplicate rows.
func (e *exporter) warnOfLateUploads() {
	if names := slices.Compact(e.place.repeated); len(names) > 0 && !e.isFinished() {
		e.Warn("an upload of " + strings.Join(names, ", ") + " has failed, but the store may still carry it out; " +
			"load only the files that _SUCCESS lists, or run this command again later, which deletes it")
	}
}

// warnOfReplacedRecords warns if compaction may have removed a record from the export because a newer one with its key lies past the end offset.
func (e *exporter) warnOfReplacedRecords(ctx context.Context) {
	if !e.state.IsCompacted && !isCompacted(ctx, e.Cluster, e.state.Topic) {
		return
	}
	highs, err := e.state.listOffsets(ctx, e.Cluster, client.Latest)
	if err != nil || slices.ContainsFunc(e.state.Partitions, func(p Partition) bool { return highs[p.Partition] > p.End }) {
		e.Warn("the topic is compacted and has got newer records, so the export may lack the keys that these have replaced; an export with --after has them")
	}
}

// warnOfRemovedTombstones warns if compaction may have removed a tombstone before the export read it. A deleted key would then seem to exist.
func (e *exporter) warnOfRemovedTombstones(ctx context.Context) {
	if !e.state.IsCompacted {
		return
	}
	keptMs, err := strconv.ParseInt(topicSetting(ctx, e.Cluster, e.state.Topic, "delete.retention.ms"), 10, 64)
	if err != nil {
		keptMs = (24 * time.Hour).Milliseconds() // Kafka's default.
	}
	if time.Since(e.readSince).Milliseconds() >= keptMs {
		e.Warn("more than delete.retention.ms has passed since " + e.readSince.Format(time.RFC3339) + ", so compaction may have removed tombstones " +
			"of keys that have rows; for the topic's state, export again to an empty place, without --after")
	}
}

// warnOfMovedEnds warns if a search for the time of --until now finds other end offsets than when the export began. A later
// export with that time as --from would begin at the new offsets, and so repeat or miss records.
func (e *exporter) warnOfMovedEnds(ctx context.Context) {
	s := e.state
	if s.Until.Time.IsZero() {
		return
	}
	var ends []boundary
	highs, err := s.listOffsets(ctx, e.Cluster, client.Latest)
	firsts, other := s.listOffsets(ctx, e.Cluster, client.Earliest)
	if err = cmp.Or(err, other); err == nil {
		ends, err = s.findTime(ctx, e.Cluster, s.Until, firsts, highs, false)
	}
	if err != nil || slices.ContainsFunc(s.Partitions, func(p Partition) bool {
		end := max(ends[p.Partition].offset, p.Start)
		return end < p.End || end > p.End && !p.IsOpenEnded
	}) {
		e.Warn("--until may now stand for another offset than when the export started, so an export with it as --from can repeat or miss records; continue with --after")
	}
}

// warnOfForeignIDs warns that the records of a mirrored topic carry the schema ids of the source cluster, so they need that
// cluster's registry. It only warns, because the export cannot tell to which cluster its registry belongs.
func (e *exporter) warnOfForeignIDs(ctx context.Context) {
	if e.Mode != columns.ModeSchema {
		return
	}
	if link := config.ParseMirrorLink(topicSetting(ctx, e.Cluster, e.Topic, config.Mirror)); link.IsSet() {
		e.Warn("the topic is a mirror of the source " + link.Source + ", so its records have the schema ids of that cluster; " +
			"the values are right only if the registry is that of the source, or a mirror of it that has caught up")
	}
}
