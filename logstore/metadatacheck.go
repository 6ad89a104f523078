package logstore

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// checkMetadataBatches reads the whole metadata log and reports whether it is intact. If it is not,
// the caller must run crash recovery on the log.
//
// If a batch has a corrupt offset or leader epoch, this function truncates the segment at that batch.
// It cannot leave this to crash recovery, because crash recovery accepts gaps between offsets.
func (l *Log) checkMetadataBatches(segs []*segment.Segment, cleanShutdown bool) (intact bool, err error) {
	for i, seg := range segs {
		position, end, reason := findBatchWithBadOffsetOrEpoch(seg, cleanShutdown)
		if reason == nil && i+1 < len(segs) && segs[i+1].BaseOffset() > end { // Crash recovery truncates the log at this gap.
			reason = fmt.Errorf("the records from offset %d to %d are missing", end, segs[i+1].BaseOffset())
		}
		if reason == nil {
			continue
		}
		if cleanShutdown || position >= 0 {
			l.store.logger.Warn("metadata log is damaged", slog.String("dir", l.Dir()), slog.Any("reason", reason))
		}
		if position >= 0 {
			err = seg.TruncateAt(position)
		}
		return false, err
	}
	return true, nil
}

// findBatchWithBadOffsetOrEpoch finds the first batch that does not start at the next expected
// offset, or whose leader epoch is out of order. The batch checksum cannot detect corruption in these two
// fields. The function returns the file position of the batch and an error that describes the corruption.
// The position is -1 if the segment is intact, or if another kind of corruption comes first.
// end is the offset after the last intact batch.
func findBatchWithBadOffsetOrEpoch(seg *segment.Segment, cleanShutdown bool) (position, end int64, reason error) {
	position = -1
	nextOffset, epoch, epochBefore, previousPosition := seg.BaseOffset(), int32(-1), int32(-1), int64(0)
	reason = seg.ForEachValidBatch(0, seg.Size(), false, func(b batch.Batch, at int64) (bool, error) {
		if b.BaseOffset() == nextOffset && b.LeaderEpoch() >= epoch {
			nextOffset, epoch, epochBefore, previousPosition = b.NextOffset(), b.LeaderEpoch(), epoch, at
			return true, nil
		}
		position = at
		// If the previous batch has a higher epoch than both of its neighbours, the previous batch is
		// the corrupt one. This conclusion holds only after a clean shutdown. After a power failure,
		// the current batch may instead be an old, truncated batch that has reappeared.
		if cleanShutdown && b.BaseOffset() == nextOffset && b.LeaderEpoch() >= epochBefore {
			position = previousPosition
		}
		return false, &CorruptSegmentError{Path: seg.DataFilePath(), Position: at, Reason: fmt.Sprintf(
			"offset %d with leader epoch %d follows offset %d with leader epoch %d", b.BaseOffset(), b.LeaderEpoch(), nextOffset-1, epoch)}
	})
	return position, nextOffset, reason
}

// DeleteSegmentsBelowStart begins a new segment, and at once deletes the segments that end at or below the start
// offset. With it, the owner of the metadata log gets rid of a corrupt segment.
func (l *Log) DeleteSegmentsBelowStart(now time.Time) error {
	if err := l.rollUnlessEmpty(now); err != nil {
		return err
	}
	if _, err := l.ApplyRetention(now); err != nil {
		return err
	}
	return l.deleteFilesOfRemovedSegments(l.Store(), now, false)
}

// isReplacedBySnapshot reports whether this is the metadata log, and a segment ends at or below its start offset. A flush can meet
// a missing one in the middle of DeleteSegmentsBelowStart, and must not make the log fail for it.
func (l *Log) isReplacedBySnapshot(seg *segment.Segment) bool {
	st := l.state.Load()
	return l.topic == metadataTopic && (st.start == st.end.Offset || seg.BaseOffset() < st.segments[st.segmentIndexOf(st.start)].BaseOffset())
}

func (l *Log) rollUnlessEmpty(now time.Time) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkWritableLocked(); err != nil || l.state.Load().activeSegment().Size() == 0 {
		return err
	}
	if err := l.roll(now, l.writer.tail.Load()); err != nil {
		return l.wrapIOError("roll", err)
	}
	return nil
}

// LeaderEpochs lists the leader epochs of a log with the offsets of their first records, oldest first.
type LeaderEpochs = checkpoint.LeaderEpochList

// ReadLeaderEpochs reads the leader epoch file in the directory of a log. It returns nil if that fails.
func ReadLeaderEpochs(fsys vfs.FS, dir string) LeaderEpochs {
	epochs, err := checkpoint.ReadLeaderEpochs(fsys, filepath.Join(dir, checkpoint.LeaderEpochs))
	if err != nil {
		return nil
	}
	return epochs
}
