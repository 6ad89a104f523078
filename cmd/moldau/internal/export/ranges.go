package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/retry"
)

// findRanges chooses the start and end offset of each partition. previous is the export that this one continues (--after), or nil.
//
// A time in --from or --until stands for the first offset whose record has that timestamp or a later one. If one export ends and another
// begins at the same time, they have each record once only if both find the same offset. findRanges warns if that is not certain.
func (s *State) findRanges(ctx context.Context, cl *client.Client, previous *State, warn func(string)) error {
	isPast := !s.Until.Time.IsZero() && s.Until.Time.Before(time.Now()) // If Until is in the future, records of the range may still arrive.
	// Read the high watermarks first. If the search for a time then finds no offset, all records below the high watermark are older than that time.
	bounds, err := cl.ConfirmedBounds(ctx, s.Topic, -1)
	if err != nil {
		return fmt.Errorf("finding the ends of the partitions: %w", err)
	}
	var firsts, highs []int64
	for i := range int32(len(s.Partitions)) {
		if bounds[i] == nil {
			return fmt.Errorf("finding the end of partition %d: %w", i, kerr.UnknownTopicOrPartition)
		}
		firsts, highs = append(firsts, bounds[i].Start), append(highs, bounds[i].HighWatermark)
	}
	froms, err := s.findTime(ctx, cl, s.From, firsts, highs, true)
	if err != nil {
		return err
	}
	untils, err := s.findTime(ctx, cl, s.Until, firsts, highs, false)
	if err != nil {
		return err
	}
	oldest := firsts
	if froms != nil { // Compaction may have removed the records at the log start.
		// Ignore an error, because tiered storage may be down, and only a warning needs the result.
		if found, err := s.listOffsets(ctx, cl, 0); err == nil {
			oldest = found
		}
	}

	var shortened, open, quiet, unbegun, wild []int32
	for i, high := range highs {
		p, first := Partition{Partition: int32(i), Start: firsts[i], End: high, Epoch: -1, ReadEpoch: &bounds[int32(i)].LeaderEpoch}, firsts[i]
		switch {
		case previous != nil && i < len(previous.Partitions):
			before := previous.Partitions[i]
			p.Batch, p.Compacted, p.ReadEpoch = before.Batch, before.Compacted, before.ReadEpoch
			p.Start, p.Epoch, p.Open, p.FollowsGap = before.End, before.Epoch, before.Open, before.FollowsGap
			if err := p.explainBounds(first, high); err != nil {
				return err
			}
		case previous != nil: // The partition is new. What retention has taken from it is a gap.
			p.Start = 0
		case froms != nil:
			if p.Start = max(froms[i].offset, first); min(p.Start, froms[i].searchedFrom) <= max(first, oldest[i]) && first > 0 {
				shortened = append(shortened, p.Partition)
			}
			if froms[i].offset == high {
				unbegun = append(unbegun, p.Partition)
			}
		}
		if untils != nil {
			if p.End, p.IsOpenEnded = untils[i].offset, untils[i].offset == high; p.IsOpenEnded && isPast {
				quiet = append(quiet, p.Partition)
			}
		}
		if limit := s.Begun.Add(time.Hour); froms != nil && froms[i].time.After(limit) || untils != nil && untils[i].time.After(limit) {
			wild = append(wild, p.Partition)
		}
		stable := bounds[p.Partition].Stable
		if min(first, high, stable) < 0 {
			return fmt.Errorf("the leader of partition %d did not report its offsets", i)
		}
		if p.End > max(stable, p.Start) {
			open, p.End = append(open, p.Partition), stable
		}
		if p.Epoch < 0 { // Without an epoch, keep only the transactions that already have rows.
			p.Open = p.Open.Skip(p.Start)
		}
		p.Next, p.End, p.FollowsGap = p.Start, max(p.Start, p.End), p.FollowsGap || p.Epoch < 0 && p.Start <= first
		if p.End < high {
			p.LogEnd = high
		}
		s.Partitions[i] = p
	}
	s.LacksSince = s.findLacksSince(previous)
	if len(open) > 0 && isPast { // A range that begins at Until would miss the records of that transaction.
		return fmt.Errorf("a transaction in the range is still open, in the partitions %v; try again when it has ended", open)
	}
	searchesCompacted := (froms != nil || untils != nil && previous == nil) && isCompacted(ctx, cl, s.Topic)
	if err := s.anchorRanges(ctx, cl, froms != nil, searchesCompacted); err != nil {
		return err
	}
	for _, w := range []struct {
		partitions []int32
		text       string
	}{
		{open, "a transaction is open, and the export ends before it"},
		{quiet, "no record is as new as --until, so an export with this time as --from would miss records that still come late; begin the next export with --after"},
		{unbegun, "no record is as new as --from, so an export after this one would have older records that still come, and so would one with this time as --until"},
		{shortened, "the oldest record is not older than --from, so retention may have deleted the beginning of the range"},
		{wild, "the range begins or ends at a record whose timestamp is in the future; check the clocks of the producers"},
	} {
		if len(w.partitions) > 0 {
			warn(fmt.Sprintf("in the partitions %v %s", w.partitions, w.text))
		}
	}
	if !s.Until.Time.IsZero() && !isPast {
		warn("--until is in the future, and the export has only the records that are there now")
	}
	if searchesCompacted {
		warn("compaction may have removed the record at which another export has begun or ended, so the two may skip late records, or both have them; a series with --after does not")
	}
	return nil
}

// explainBounds returns an error that wraps errForked if the partition has lost records since the previous export (--after)
// read it. first is the partition's current log start offset, and high is its high watermark.
func (p Partition) explainBounds(first, high int64) error {
	switch {
	case p.FollowsGap && first < p.Start:
		return fmt.Errorf("partition %d begins at offset %d, and had deleted all below %d for the export of --after; the cluster may have lost records, so %w", p.Partition, first, p.Start, errForked)
	case p.Start > high:
		return fmt.Errorf("partition %d ends at offset %d, and the export of --after at %d; the cluster may have lost records, so %w", p.Partition, high, p.Start, errForked)
	case p.Compacted.HighWatermark > high:
		return fmt.Errorf("partition %d: %w", p.Partition, explainRevival(p.Compacted))
	}
	return nil
}

// findLacksSince returns the value for [State.LacksSince]: a time after which all records beyond the export's end offsets were written. previous
// is the export of --after, or nil. The time of --until is of no use here, because one wrong timestamp can end a partition's range early.
func (s *State) findLacksSince(previous *State) time.Time {
	switch {
	case !slices.ContainsFunc(s.Partitions, func(p Partition) bool { return p.LogEnd > 0 }):
		return time.Time{}
	case previous == nil:
		return s.Begun
	case slices.ContainsFunc(previous.Partitions, func(p Partition) bool { return s.Partitions[p.Partition].End < p.LogEnd }):
		return previous.LacksSince
	}
	return previous.Begun
}

func isCompacted(ctx context.Context, cl *client.Client, topic string) bool {
	return strings.Contains(topicSetting(ctx, cl, topic, "cleanup.policy"), "compact")
}

// topicSetting returns a setting of a topic, or "" if that fails. An export must work without the permission to read settings.
func topicSetting(ctx context.Context, cl *client.Client, topic, key string) string {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	resource := client.TopicResource(topic)
	found, _ := cl.ReadSettings(ctx, client.AnyBroker, []client.Resource{resource}, key)
	return found[resource][key].Value
}

// listOffsets returns the offset of each partition for a timestamp. It waits for missing leaders, up to the client's timeout.
func (s *State) listOffsets(ctx context.Context, cl *client.Client, timestamp int64) (offsets []int64, _ error) {
	partitions := make([]client.TopicPartition, len(s.Partitions))
	for i := range partitions {
		partitions[i] = client.TopicPartition{Topic: s.Topic, Partition: int32(i)}
	}
	offsets = make([]int64, len(partitions))
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	isFinal := func(err error) bool {
		return !errors.Is(err, kerr.LeaderNotAvailable) && !errors.Is(err, kerr.NotLeaderForPartition) && !errors.Is(err, kerr.OffsetNotAvailable)
	}
	return offsets, retry.Policy{Pause: retry.Every(time.Second / 2), IsFinal: isFinal}.Do(ctx, func() error {
		answers, err := cl.OffsetsForTimestamp(ctx, partitions, timestamp)
		if err != nil {
			return err
		}
		for i, p := range partitions {
			found, ok := answers[p]
			if !ok || found.Err != nil {
				return fmt.Errorf("finding the offsets of partition %d: %w", p.Partition, cmp.Or[error](found.Err, kerr.UnknownTopicOrPartition))
			}
			offsets[i] = found.At
		}
		return nil
	})
}

// boundary is the result of a search by time in one partition: the first offset whose record has that timestamp or a later one.
type boundary struct {
	offset int64
	time   time.Time // The timestamp of that record, or zero.
	// searchedFrom is the offset that ListOffsets returned for the time. It may be the offset of a transaction marker, not of a record.
	searchedFrom int64
}

// findTime returns, for each partition, the first offset whose record is not older than m, or the high watermark from highs if
// there is no such record. It returns nil if m is zero. isStart is true if m is the start of the export (--from).
//
// ListOffsets only tells where to start reading, because it also finds transaction markers, which carry the broker's time. The
// search includes the records of open and aborted transactions, so that its result does not depend on whether a transaction commits.
func (s *State) findTime(ctx context.Context, cl *client.Client, m Moment, firsts, highs []int64, isStart bool) ([]boundary, error) {
	if m.Time.IsZero() {
		return nil, nil
	}
	timestamp := max(m.Time.UnixMilli(), 0)
	candidates, err := s.listOffsets(ctx, cl, timestamp)
	if err != nil {
		return nil, err
	}
	if err := s.widenSearches(ctx, cl, timestamp, candidates, firsts); err != nil {
		return nil, err
	}
	found, f := make([]boundary, len(highs)), newFetcher(cl, s)
	for i, high := range highs {
		next := high
		if candidates[i] >= 0 {
			next = candidates[i]
		}
		if found[i].offset, found[i].searchedFrom = high, next; isStart && next > firsts[i] {
			next-- // Lost records have no timestamp. If they lie directly before the range, they may belong to it.
		}
		f.left = append(f.left, newSearch(int32(i), next, high))
	}
	f.isUncommitted = true
	f.use = func(c *cursor, got chunk) error {
		b := &found[c.at.Partition]
		if got.gap != nil && isStart { // The range must include the gap, so that the export reports it.
			b.offset = min(b.offset, got.from)
		}
		for r, err := range got.records() {
			if err != nil {
				return finalError{err}
			}
			if r.Timestamp >= timestamp {
				b.offset, b.time, c.at.End = min(b.offset, r.Offset), time.UnixMilli(r.Timestamp), got.from
				break
			}
			b.offset = highs[c.at.Partition] // This record belongs to the range before, and so does a gap before it.
		}
		return nil
	}
	if err := f.run(ctx); err != nil {
		return nil, fmt.Errorf("finding the first records since %s: %w", m.Text, err)
	}
	return found, nil
}

// widenSearches corrects candidates, which has for each partition the offset that ListOffsets found for the timestamp, or -1. If a
// matching record may exist despite a -1, the candidate becomes the log start offset from firsts. This is needed because Apache
// Kafka searches only the first segment that ever had a matching record, and finds nothing if DeleteRecords has removed that record.
func (s *State) widenSearches(ctx context.Context, cl *client.Client, timestamp int64, candidates, firsts []int64) error {
	var unsure []client.TopicPartition
	for i, candidate := range candidates {
		if candidate < 0 && firsts[i] > 0 {
			unsure = append(unsure, client.TopicPartition{Topic: s.Topic, Partition: int32(i)})
		}
	}
	if len(unsure) == 0 {
		return nil
	}
	newest, _ := cl.OffsetsForTimestamp(ctx, unsure, client.Newest) // After an error, all these partitions are searched from their start.
	for _, p := range unsure {
		if found, ok := newest[p]; !ok || found.Err != nil || found.At < 0 || found.TimestampMs < 0 || found.TimestampMs >= timestamp {
			candidates[p.Partition] = firsts[p.Partition]
		}
	}
	return ctx.Err()
}
