package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

// A mirror deletes the records below the source's log start. An existing topic may have records there that the source never had, so
// it is converted to a mirror only if they have expired anyway, or the operator gives them up with --delete-older.

// checkOlderRecords returns an error if a topic has unexpired records below the source's log start, unless --delete-older is set.
// The source must have each partition of the topics.
func (c *command) checkOlderRecords(ctx context.Context, w plan.World, m *sourceMetadata, topics []string) error {
	if c.DeleteOlder && c.Apply { // Skip the check, so that the command also works while a partition has no leader.
		return nil
	}
	var all []string
	starts := m.listOffsets(ctx, c.source, topics, earliest)
	for _, name := range topics {
		if c.chained[name] && c.DeleteOlder {
			c.note("the source's topic %s is a mirror; if it skips records that it has not copied yet, they are deleted here, too", name)
		}
		var older []offsetRange
		err := await(ctx, catchUpTime, func() (err error) {
			if c.chained[name] && !c.DeleteOlder {
				if err := c.checkChainHasReached(ctx, w, m, name); err != nil {
					return err
				}
			}
			older, err = c.findOlderRecords(ctx, name, starts[name][:w.Local[name].Partitions])
			return err
		})
		if err != nil {
			return fmt.Errorf("%s may have older records than the source: %w; run the command again, or add --delete-older", name, err)
		}
		for _, r := range older {
			all = append(all, fmt.Sprintf("%v (offsets %d to %d)", r.TopicPartition, r.from, r.end-1))
			c.change("delete", "records of", r.String(), "the offsets %d to %d, which the source lacks", r.from, r.end-1)
		}
	}
	if len(all) > 0 && !c.DeleteOlder {
		return fmt.Errorf("nothing was changed: a mirror would delete records of %s, which the source has deleted or has never had; "+
			"save those that you need with moldau consume, and add --delete-older, whose preview lists them all", units.Abridge(all))
	}
	return nil
}

// checkChainHasReached is for a source topic that is itself a mirror. It returns an error if that topic has not yet copied up to the
// local high watermark, because until then its log start may still jump forward.
func (c *command) checkChainHasReached(ctx context.Context, w plan.World, m *sourceMetadata, name string) error {
	var partitions []client.TopicPartition
	for i := range w.Local[name].Partitions {
		partitions = append(partitions, client.TopicPartition{Topic: name, Partition: i})
	}
	there := m.listOffsets(ctx, c.source, []string{name}, latest)[name]
	here, err := c.local.OffsetsForTimestamp(ctx, partitions, latest)
	for _, p := range partitions {
		if err := cmp.Or(err, here[p].Err); err != nil {
			return err
		}
		if there[p.Partition] < here[p].At {
			return finalError{fmt.Errorf("the source's topic is a mirror, and has not copied partition %d up to offset %d", p.Partition, here[p].At)}
		}
	}
	return nil
}

type offsetRange struct {
	client.TopicPartition

	from, end int64
}

// findOlderRecords returns the offset ranges of a local topic that lie below starts, the source's log starts, and have not expired by retention.ms.
func (c *command) findOlderRecords(ctx context.Context, name string, starts []int64) (older []offsetRange, _ error) {
	below := map[client.TopicPartition]int64{}
	for i, start := range starts {
		if start == mirrorstate.Unknown {
			return nil, finalError{fmt.Errorf("the source did not report where partition %d begins", i)}
		}
		if start > 0 {
			below[client.TopicPartition{Topic: name, Partition: int32(i)}] = start
		}
	}
	if len(below) == 0 {
		return nil, nil
	}
	settings, err := readSettings(ctx, c.local, []string{name}, []string{config.CleanupPolicy, config.RetentionMs})
	if err != nil {
		return nil, err
	}
	since, values := int64(earliest), valuesOf(settings[name])
	if ms, err := strconv.ParseInt(values[config.RetentionMs], 10, 64); err == nil && ms >= 0 && ms < time.Now().UnixMilli() &&
		slices.Contains(config.SplitList(values[config.CleanupPolicy]), "delete") {
		since = time.Now().UnixMilli() - ms
	}
	partitions := slices.SortedFunc(maps.Keys(below), client.TopicPartition.Compare)
	firsts, err := c.local.OffsetsForTimestamp(ctx, partitions, since)
	ends, endsErr := c.local.OffsetsForTimestamp(ctx, partitions, latest)
	begins, beginsErr := c.local.OffsetsForTimestamp(ctx, partitions, earliest)
	dated, datedErr := c.local.OffsetsForTimestamp(ctx, partitions, 0)
	for _, p := range partitions {
		if err := cmp.Or(err, endsErr, beginsErr, datedErr, firsts[p].Err, ends[p].Err, begins[p].Err, dated[p].Err); err != nil {
			return nil, err
		}
		from := firsts[p].At
		if dated[p].At != begins[p].At { // The first records have no timestamp, so their age is unknown.
			from = begins[p].At
		}
		if r := (offsetRange{p, from, min(below[p], ends[p].At)}); r.from >= 0 && r.from < r.end {
			older = append(older, r)
		}
	}
	return older, nil
}

// findRetained returns, for each partition in which retention.ms may delete records after a promotion, the offset of the first record
// that retention keeps. The offset is negative if retention keeps none.
func (c *command) findRetained(ctx context.Context, w plan.World, reports []mirrorstate.Partition) map[client.TopicPartition]client.OffsetLookupResult {
	now, bySince := time.Now(), map[int64][]client.TopicPartition{}
	for _, p := range reports {
		since, link := w.Local[p.Topic].RetainedSinceMs(now), w.Local[p.Topic].Link
		if link.SinceMs > since && !link.Adopted && c.hasDefaultRetention(w, p.Topic) { // The default retention counts from the local write, so nothing has expired.
			continue
		}
		if since > 0 && p.Start < p.End && p.Reason != mirrorstate.NoLeader {
			bySince[since] = append(bySince[since], client.TopicPartition{Topic: p.Topic, Partition: p.Index})
		}
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTime) // The lookups may read the bucket, which may be down.
	defer cancel()
	retained := map[client.TopicPartition]client.OffsetLookupResult{}
	var compacted []client.TopicPartition
	for since, partitions := range bySince {
		firsts, err := c.local.OffsetsForTimestamp(ctx, partitions, since)
		for _, p := range partitions {
			first, has := firsts[p]
			if !has {
				first.Err = cmp.Or(err, errors.New("no response"))
			}
			if retained[p] = first; first.At > 0 && plan.Compacts(w.Local[p.Topic].Settings) {
				compacted = append(compacted, p)
			}
		}
	}
	if len(compacted) == 0 {
		return retained
	}
	oldest, _ := c.local.OffsetsForTimestamp(ctx, compacted, 0) // An error is harmless here: the caller then warns about more partitions than necessary.
	for p, first := range oldest {
		if first.Err == nil && first.At == retained[p].At { // The first retained record is the oldest one, so nothing has expired.
			first.At = 0
			retained[p] = first
		}
	}
	return retained
}
