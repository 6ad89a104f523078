package export

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/client"
)

// This file uses package checkedread to notice a fork, which means that a log has lost or replaced exported records, and explains it to the
// user. It also reads the last exported batch again after each reconnect, because a broker restored from a disk snapshot reuses a leader epoch.

// anchorRanges stores in s the leader epoch and the identity of the batch just before each partition's start offset, unless s
// has them. Without them, a later run could not notice that the log was truncated below the start offset and has grown again.
//
// beginsAtTime means that the export begins at a time (--from). Compaction may have removed records of that time that lay before the start
// offset, so anchorRanges then notes all earlier offsets in [Partition.Compacted]. isCompacted means that the topic is known to be compacted;
// the user may not be allowed to read that setting. If it is false, the offsets are noted only if that batch shows signs of compaction.
func (s *State) anchorRanges(ctx context.Context, cl *client.Client, beginsAtTime, isCompacted bool) error {
	f := newFetcher(cl, s)
	for _, p := range s.Partitions {
		if p.Epoch < 0 && !p.FollowsGap && !p.Batch.IsOld {
			c := newSearch(p.Partition, p.Start-1, p.Start)
			c.tracksCompacted, c.skipsCompacted = beginsAtTime, isCompacted
			f.left = append(f.left, c)
		}
	}
	f.isUncommitted = true
	f.use = func(_ *cursor, got chunk) error {
		p := &s.Partitions[got.before.Partition]
		p.Epoch = got.EpochBefore(p.Start)
		if p.Batch = position.BatchBefore(p.Start, got.Batches); got.newlyCompacted != nil {
			got.newlyCompacted.First = 0
			p.Compacted = got.stateAt(p.Start).Compacted
		}
		return nil
	}
	return f.run(ctx)
}

// newSearch returns a cursor for the offsets [from, end) that knows nothing about the earlier ones.
func newSearch(partition int32, from, end int64) *cursor {
	return &cursor{at: Partition{Partition: partition, Next: from, End: end, Epoch: -1}, maxBytes: peekBytes}
}

// checkLastBatches fetches the batch just before each cursor again, and fails if it is not the batch that the export read there.
func (f *fetcher) checkLastBatches(ctx context.Context, cursors []*cursor) error {
	back := &fetcher{cl: f.cl, topic: f.topic, topicID: f.topicID, isUncommitted: true}
	for _, c := range cursors {
		if c.at.Epoch >= 0 || c.at.Batch.IsOld {
			before := newSearch(c.at.Partition, c.at.Next-1, c.at.Next)
			before.reader, back.left = c, append(back.left, before)
		}
	}
	back.use = func(before *cursor, got chunk) error {
		c := before.reader
		if fork := got.FindTruncated(c.position()); fork != nil {
			return explainFork(fork.End)
		}
		if got.HasOtherBatch(c.position(), c.at.Batch, c.at.Next < c.at.End) {
			return explainFork(c.at.Next - 1)
		}
		return nil
	}
	return back.run(ctx)
}

// checkAfterConnect calls checkLastBatches if the client has opened a connection since the last check. A broker can replace
// records without a new leader epoch only across a restart, and a restart forces a new connection.
func (f *fetcher) checkAfterConnect(ctx context.Context, cursors []*cursor) error {
	connects := f.cl.Connects() // Read it first, because the broker may restart again during the check.
	unsure := slices.DeleteFunc(slices.Clone(cursors), func(c *cursor) bool { return c.connects == connects })
	if err := f.checkLastBatches(ctx, unsure); err != nil {
		return err
	}
	for _, c := range unsure {
		c.connects = connects
	}
	return nil
}

// checkEnd fails if the log now ends before a batch that was already exported. It checks only if c is a cursor with which checkLastBatches
// fetches such a batch again. It verifies that the broker that it asks is still the leader, because a former leader may just lag behind.
func (f *fetcher) checkEnd(ctx context.Context, c *cursor) error {
	if c.reader == nil {
		return nil
	}
	bounds, err := f.cl.ConfirmedBounds(ctx, f.topic, c.at.Partition)
	if b := bounds[c.at.Partition]; err == nil && b.HighWatermark >= 0 && b.HighWatermark < c.at.End {
		return explainFork(b.HighWatermark)
	}
	return err
}

// explainLowerStart returns the error for a log whose start offset has gone down. The offsets that came back may hold other records now.
func (f *fetcher) explainLowerStart(ctx context.Context, c *cursor) error {
	bounds, err := f.cl.ConfirmedBounds(ctx, f.topic, c.at.Partition)
	switch b := bounds[c.at.Partition]; {
	case err != nil:
		return err
	case b.Start >= c.at.Next: // The response came from a replaced leader, which learns of a deletion later.
		return errors.New("the response came from a follower that still has deleted records")
	default:
		return finalError{fmt.Errorf("its log begins at offset %d, and had deleted all below %d, as after an unclean "+
			"election or a power failure; the offsets between may have new records, so %w", b.Start, c.at.Next, errForked)}
	}
}

// errForked is wrapped by the errors about a log that has lost or replaced exported records. Such an error ends the export for
// good, because retention would soon delete the evidence, and a later run would then resume without noticing the loss.
var errForked = errors.New("export again to an empty place, without --after")

func explainFork(offset int64) error {
	return finalError{fmt.Errorf("its leader has another history from offset %d on, or earlier, as after an unclean "+
		"election or a power failure; the rows that were exported may differ from its records, so %w", offset, errForked)}
}

// check fails if the log that sent the chunk has lost or replaced records that were exported before. If compaction has removed
// offsets of the chunk, check sets got.newlyCompacted.
func (f *fetcher) check(ctx context.Context, c *cursor, got *chunk) error {
	first := got.FindCompacted(got.from, got.next)
	if c.skipsCompacted {
		first = got.from
	}
	r := checkedread.Reader{Log: checkedread.Through(f.cl), Partition: f.partitionOf(c)}
	if !f.isUncommitted {
		switch fork, err := r.Check(ctx, c.position(), &got.Response); {
		case err != nil:
			return err
		case fork != nil && fork.IsRevival:
			return explainRevival(c.at.Compacted)
		case fork != nil:
			return explainFork(fork.End)
		}
	}
	if !c.tracksCompacted || got.IsUnchecked || first >= got.next || errors.Is(got.gap, ErrGap) {
		return nil
	}
	found, err := r.NewCompactedRange(ctx, first, &got.Response)
	got.newlyCompacted = &found
	return err
}

func explainRevival(t position.CompactedRange) error {
	return finalError{fmt.Errorf("its leader has lost records below offset %d, as after an unclean election or a power "+
		"failure; compaction had removed older values from offset %d on, which may count again and have no rows, so "+
		"%w", t.HighWatermark, t.First, errForked)}
}
