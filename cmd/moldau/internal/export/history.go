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

// This file applies the checks of package checkedread to the export's cursors, and explains a fork to the user. It also
// compares the last batch after each reconnect, because a disk that is restored from a snapshot repeats a leader epoch.

// anchorRanges reads the epoch and the batch before the start of each new range. Without them, a later run could not
// notice that the log was truncated below the start and has grown again.
//
// If a range begins at a time, compaction may have removed records of that time before its start. So the offsets before
// the start count as a compacted range. If isCompacted is false, perhaps because the settings are hidden, they count
// only if the last of them was removed.
func (s *State) anchorRanges(ctx context.Context, cl *client.Client, beginsAtTime, isCompacted bool) error {
	f := newFetcher(cl, s)
	for _, p := range s.Partitions {
		if p.Epoch < 0 && !p.FollowsGap && !p.Batch.IsOld {
			c := newCursorBefore(p.Partition, p.Start)
			c.tracksCompacted, c.skipsCompacted = beginsAtTime, isCompacted
			f.left = append(f.left, c)
		}
	}
	f.isUncommitted = true
	f.use = func(_ *cursor, got chunk) error {
		p := &s.Partitions[got.partition]
		p.Epoch = got.EpochBefore(p.Start)
		if p.Batch = position.BatchBefore(p.Start, got.Batches); got.newlyCompacted != nil {
			got.newlyCompacted.First = 0
			p.Compacted = got.compactedAt(p.Start)
		}
		return nil
	}
	return f.run(ctx)
}

func newCursorBefore(partition int32, offset int64) *cursor {
	return &cursor{partition: partition, next: offset - 1, end: offset, epoch: -1, maxBytes: peekBytes}
}

// checkLastBatches fails if a partition has another batch before a cursor than the export has read there.
func (f *fetcher) checkLastBatches(ctx context.Context, cursors []*cursor) error {
	back, asked := &fetcher{cl: f.cl, topic: f.topic, topicID: f.topicID, isUncommitted: true}, map[int32]*cursor{}
	for _, c := range cursors {
		if c.epoch >= 0 || c.batch.IsOld {
			before := newCursorBefore(c.partition, c.next)
			before.reader, back.left, asked[c.partition] = c, append(back.left, before), c
		}
	}
	back.use = func(_ *cursor, got chunk) error {
		if c := asked[got.partition]; got.HasOtherBatch(c.position(), c.batch, c.next < c.end) {
			return explainFork(c.next - 1)
		}
		return nil
	}
	return back.run(ctx)
}

// checkAfterConnect calls checkLastBatches if the client has opened a connection since the last check. Only a broker
// that has restarted can have another history in the same epoch.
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

// checkEnd fails if the log ends below the batch that a cursor checks. It asks a confirmed leader, because a replaced
// leader may only lag.
func (f *fetcher) checkEnd(ctx context.Context, c *cursor) error {
	if c.reader == nil {
		return nil
	}
	end, err := f.cl.ConfirmedOffset(ctx, f.nameOf(c), client.Latest, max(c.reader.epoch, c.reader.leaderEpoch))
	if err == nil && end >= 0 && end < c.end {
		return explainFork(end)
	}
	return err
}

// explainLowerStart returns the error for a log that has offsets again which it had deleted. They may hold other records now.
func (f *fetcher) explainLowerStart(ctx context.Context, c *cursor) error {
	switch start, err := f.cl.ConfirmedOffset(ctx, f.nameOf(c), client.Earliest, c.leaderEpoch); {
	case err != nil:
		return err
	case start >= c.next: // The response came from a replaced leader, which learns of a deletion later.
		return errors.New("the response came from a follower that still has deleted records")
	default:
		return finalError{fmt.Errorf("its log begins at offset %d, and had deleted all below %d, as after an unclean "+
			"election or a power failure; the offsets between may have new records, so %w", start, c.next, errForked)}
	}
}

// errForked ends an export permanently, because retention would soon hide the fork from a later run.
var errForked = errors.New("export again to an empty place, without --after")

func explainFork(offset int64) error {
	return finalError{fmt.Errorf("its leader has another history from offset %d on, or earlier, as after an unclean "+
		"election or a power failure; the rows that were exported may differ from its records, so %w", offset, errForked)}
}

// check fails if a chunk belongs to another history than the rows before it. It also finds the chunk's compacted range.
// If the chunk is not ready, the caller must fetch it again.
func (f *fetcher) check(ctx context.Context, c *cursor, got *chunk) (isReady bool, _ error) {
	first := got.FindCompacted(got.from, got.next)
	if c.skipsCompacted {
		first = got.from
	}
	isTracked := c.tracksCompacted && !got.IsUnchecked
	hasRange := isTracked && first < got.next && !errors.Is(got.gap, ErrGap)
	if !c.namesEpoch && (hasRange || isTracked && c.compacted != position.CompactedRange{}) {
		// A range pairs the high watermark with the leader's epoch. An outdated epoch would later look like a loss.
		c.namesEpoch, c.hasMoved = true, true
		return false, nil
	}
	// The export knows nothing about the elections of its cluster, so it assumes that each may have been unclean.
	r := checkedread.Reader{Log: checkedread.Through(f.cl), Partition: f.partitionOf(c), IsUnclean: true}
	if !f.isUncommitted {
		switch fork, err := r.Check(ctx, c.position(), &got.Response); {
		case err != nil:
			return false, err
		case fork != nil && fork.IsRevival:
			return false, explainRevival(c.compacted)
		case fork != nil:
			return false, explainFork(fork.End)
		}
	}
	if !hasRange {
		return true, nil
	}
	found, err := r.NewCompactedRange(ctx, first, &got.Response)
	got.newlyCompacted = &found
	return err == nil, err
}

func explainRevival(t position.CompactedRange) error {
	return finalError{fmt.Errorf("its leader has lost records below offset %d, as after an unclean election or a power "+
		"failure; compaction had removed older values from offset %d on, which may count again and have no rows, so "+
		"%w", t.HighWatermark, t.First, errForked)}
}
