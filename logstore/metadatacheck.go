package logstore

import (
	"fmt"
	"log/slog"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// checkMetadataBatches reads the whole metadata log and reports whether it is intact. If it is not,
// the caller must recover the log as after a crash. Crash recovery accepts gaps between offsets, so
// this function itself truncates a segment at a batch with a damaged offset or leader epoch.
func (l *Log) checkMetadataBatches(segs []*segment.Segment, cleanShutdown bool) (intact bool, err error) {
	for _, seg := range segs {
		position, reason := findBatchWithBadOffsetOrEpoch(seg, cleanShutdown)
		if reason == nil {
			continue
		}
		if cleanShutdown || position >= 0 {
			l.logger.Warn("metadata log is damaged", slog.String("dir", l.Dir()), slog.Any("reason", reason))
		}
		if position >= 0 {
			err = seg.TruncateInvalidTail(seg.Size() - position)
		}
		return false, err
	}
	return true, nil
}

// findBatchWithBadOffsetOrEpoch returns the file position of the first batch whose offset or leader epoch does
// not fit its neighbours, and a description. The checksum does not cover these two fields. The
// position is -1 if the segment is intact, or if another kind of damage comes first.
func findBatchWithBadOffsetOrEpoch(seg *segment.Segment, cleanShutdown bool) (position int64, reason error) {
	position = -1
	nextOffset, epoch, epochBefore, previousPosition := seg.BaseOffset(), int32(-1), int32(-1), int64(0)
	reason = seg.ForEachValidBatch(0, seg.Size(), false, func(b batch.Batch, at int64) (bool, error) {
		if b.BaseOffset() == nextOffset && b.LeaderEpoch() >= epoch {
			nextOffset, epoch, epochBefore, previousPosition = b.NextOffset(), b.LeaderEpoch(), epoch, at
			return true, nil
		}
		position = at
		// If the previous batch has a higher epoch than both of its neighbours, report it as the damaged
		// batch. This is safe only after a clean shutdown, because a power failure can bring back
		// truncated batches of an older epoch.
		if cleanShutdown && b.BaseOffset() == nextOffset && b.LeaderEpoch() >= epochBefore {
			position = previousPosition
		}
		return false, &CorruptSegmentError{Path: seg.DataFilePath(), Position: at, Reason: fmt.Sprintf(
			"offset %d with leader epoch %d follows offset %d with leader epoch %d", b.BaseOffset(), b.LeaderEpoch(), nextOffset-1, epoch)}
	})
	return position, reason
}
