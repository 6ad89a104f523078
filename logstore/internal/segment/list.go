package segment

import (
	"errors"
	"sort"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// MaxRelativeOffset is the largest distance between a segment's base offset and an offset in it, because the indexes
// store that distance in 31 bits.
const MaxRelativeOffset = 1<<31 - 1

// LogPosition is a position in a log: an offset, together with the segment and byte position of the batch with that
// offset. If a LogPosition is used as an upper bound, Offset is exclusive.
type LogPosition struct {
	Offset   int64
	Segment  int64 // Base offset of the segment.
	Position int64 // Bytes from the beginning of the segment.
}

// List is the segments of a log at one moment. Nothing changes its fields, so any goroutine may use it. Its segments do
// change: the last one grows, and any may get corrupt ranges.
type List struct {
	Segments []*Segment // Ascending by base offset.
	Start    int64      // First offset that may be read.
	End      LogPosition
}

// Active returns the segment that appends go to.
func (l List) Active() *Segment { return l.Segments[len(l.Segments)-1] }

// FirstOffset returns the lowest offset that may be on disk.
func (l List) FirstOffset() int64 {
	if len(l.Segments) == 0 {
		return l.Start
	}
	return min(l.Segments[0].BaseOffset(), l.Start)
}

// IndexOf returns the index of the last segment whose base offset is at most offset, or 0.
func (l List) IndexOf(offset int64) int {
	i := sort.Search(len(l.Segments), func(i int) bool { return l.Segments[i].BaseOffset() > offset })
	return max(i-1, 0)
}

// EndOffsetOf returns the offset at which the i-th segment ends.
func (l List) EndOffsetOf(i int) int64 {
	if i+1 < len(l.Segments) {
		return l.Segments[i+1].BaseOffset()
	}
	return l.End.Offset
}

// EndOf returns the offset and the byte position at which the i-th segment ends.
func (l List) EndOf(i int) LogPosition {
	return LogPosition{l.EndOffsetOf(i), l.Segments[i].BaseOffset(), l.SizeOf(i)}
}

// SizeOf returns how many bytes of the i-th segment belong to the list.
func (l List) SizeOf(i int) int64 { return l.SizeUpTo(i, l.End) }

// SizeUpTo returns the byte position in the i-th segment at which a read must stop. mark is the exclusive upper bound
// of the read.
func (l List) SizeUpTo(i int, mark LogPosition) int64 {
	switch seg := l.Segments[i]; {
	case i == len(l.Segments)-1 && seg.BaseOffset() < mark.Segment:
		return l.End.Position // mark is in a segment created after this list.
	case seg.BaseOffset() < mark.Segment:
		return seg.Size()
	case seg.BaseOffset() == mark.Segment:
		return min(mark.Position, seg.Size()) // Compaction may have shrunk the segment since mark was taken.
	default:
		return 0
	}
}

// ForEachBatch calls yield for each batch that contains offsets in [from, to). If the parameter
// "past" is true, it skips corrupt batches instead of returning an error. If yield returns false,
// ForEachBatch stops and returns nil.
func (l List) ForEachBatch(from, to int64, past bool, yield func(batch.Batch) bool) error {
	for i := l.IndexOf(from); i < len(l.Segments); i++ {
		seg := l.Segments[i]
		if seg.BaseOffset() >= to {
			break
		}
		limit := l.SizeOf(i)
		p, ok, err := seg.FindBatchByOffset(from, limit)
		if _, corrupt := errors.AsType[*CorruptBatchError](err); corrupt && past {
			continue // No valid batch follows in this segment.
		}
		if err != nil {
			return err
		}
		if !ok {
			continue
		}
		stopped, end := false, l.EndOffsetOf(i)
		err = seg.ForEachValidBatch(p.Position, limit, past, func(b batch.Batch, _ int64) (bool, error) {
			if b.NextOffset() <= from {
				return true, nil // The search has ended too early, at a corrupt header.
			}
			if past && b.BaseOffset() >= end { // Its offset is corrupt, and must not end the walk.
				return true, nil
			}
			stopped = b.BaseOffset() >= to || !yield(b)
			return !stopped, nil
		})
		if stopped || err != nil {
			return err
		}
	}
	return nil
}
