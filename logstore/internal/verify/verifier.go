// Package verify finds corruption while a log is open, and keeps readers from passing it unawares. It compares batches
// with the sums of their segments, records each corrupt range in its segment, and remembers faults that cost no records.
// It changes no file.
//
// Package recovery finds corruption at startup, and package repair removes it. Begin with Verifier; a Check has the
// comparisons.
package verify

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"math"
	"sync/atomic"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/internal/logerr"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// Log is what a Verifier needs of its log.
type Log interface {
	// List returns the present segments.
	List() segment.List
	SegmentDir() *segment.Dir
	Logger() *slog.Logger
	HasFiles() bool
	EpochForOffset(offset int64) int32
	// IsCompacted reports whether the settings have compaction. MayBeCompacted is also true if they once had it.
	IsCompacted() bool
	MayBeCompacted() bool
	// OnCorruption is called for each new corrupt range, and must not wait.
	OnCorruption()
}

// Verifier knows the faults of one log. After Init, any goroutine may use it.
type Verifier struct {
	log          Log
	needsRewrite atomic.Bool // A segment has needed a rewrite.
}

// Init prepares a zero Verifier.
func (v *Verifier) Init(log Log) { v.log = log }

// At returns the checks for the log as it is in list.
func (v *Verifier) At(list segment.List) Check { return Check{v, list} }

// Ranges returns the corrupt ranges that cost records, in ascending order. None reaches below the log start offset.
func (v *Verifier) Ranges() []segment.CorruptRange {
	if !v.log.SegmentDir().HasSeenCorruption() {
		return nil
	}
	list := v.log.List()
	return RangesOf(list.Segments, list.Start)
}

// RangesOf returns the corrupt ranges of some segments, cut as by Clip.
func RangesOf(segs []*segment.Segment, start int64) (ranges []segment.CorruptRange) {
	for _, seg := range segs {
		ranges = append(ranges, Clip(seg.CorruptRanges(), start)...)
	}
	return ranges
}

// Clip returns the ranges that have offsets from start on, without their lower ones.
func Clip(all []segment.CorruptRange, start int64) (ranges []segment.CorruptRange) {
	for _, r := range all {
		if r.From = max(r.From, start); r.From < r.To {
			ranges = append(ranges, r)
		}
	}
	return ranges
}

// CorruptionFrom returns the first corrupt range that has offsets from the given one on, or nil.
func (v *Verifier) CorruptionFrom(offset int64) *logerr.CorruptRangeError {
	return v.At(v.log.List()).CorruptionIn(offset, math.MaxInt64)
}

// Report logs the new corrupt ranges of a segment.
func (v *Verifier) Report(seg *segment.Segment, ranges []segment.CorruptRange) {
	for _, r := range ranges {
		v.log.OnCorruption()
		if r.From < r.To {
			v.log.Logger().LogAttrs(context.Background(), slog.LevelError, "a segment is damaged; check the disk", append(Attrs(seg, r), runbook.RecordsCorrupt.Attr())...)
		} else {
			v.log.Logger().LogAttrs(context.Background(), slog.LevelWarn, "a segment has bytes that are no records; check the disk", Attrs(seg, r)...)
		}
	}
}

// Attrs describes a corrupt range in a log message.
func Attrs(seg *segment.Segment, r segment.CorruptRange) []slog.Attr {
	return []slog.Attr{
		slog.String("path", seg.DataFilePath()), slog.Int64("position", r.Position), slog.Int64("bytes", r.SizeBytes),
		slog.Int64("from_offset", r.From), slog.Int64("to_offset", r.To), slog.String("reason", r.Reason),
	}
}

// MarkForRewrite records and logs a fault that the log can mend without another replica.
func (v *Verifier) MarkForRewrite(seg *segment.Segment, fault error) {
	if seg.MarkForRewrite() {
		v.log.Logger().Warn("a segment has a fault that costs no records, and is written again; check the disk", slog.String("path", seg.DataFilePath()), slog.Any("err", fault))
	}
	v.NoteFault()
}

// NoteFault records that a segment has had a fault that costs no records.
func (v *Verifier) NoteFault() { v.needsRewrite.Store(true) }

// HasSeenFault reports whether a segment has had a corrupt range or another fault since the log was opened.
func (v *Verifier) HasSeenFault() bool {
	return v.needsRewrite.Load() || v.log.SegmentDir().HasSeenCorruption()
}

// NeedsRewrite reports whether a segment has a fault that the log can mend now.
func (v *Verifier) NeedsRewrite() bool {
	return v.HasSeenFault() && len(v.SegmentsToReindex(v.CorruptionFrom(0) == nil)) > 0
}

// SegmentsToReindex returns the segments whose indexes or sums are wrong, and optionally those with a segment.TxnUncertainty.
func (v *Verifier) SegmentsToReindex(withUncertain bool) (segs []*segment.Segment) {
	for _, seg := range v.log.List().Segments {
		if seg.NeedsRewrite() || withUncertain && seg.TxnUncertainty() != nil {
			segs = append(segs, seg)
		}
	}
	return segs
}

// FindCorruption checks all segments but the active one, and reports whether the log has a corrupt range.
func (v *Verifier) FindCorruption() bool {
	list := v.log.List()
	for i, seg := range list.Segments[:len(list.Segments)-1] {
		if errors.Is(v.At(list).Segment(i, seg.BaseOffset(), seg.Size()), ErrNewRange) {
			break
		}
	}
	return v.CorruptionFrom(0) != nil
}

// CountSegmentsWithTrueTimes checks segments up to the first one that is newer than its time index says.
// That index has no checksum, and the other replicas delete what this one has deleted as soon as it leads.
func (v *Verifier) CountSegmentsWithTrueTimes(segs []*segment.Segment) (int, error) {
	for i, seg := range segs {
		wasTooOld, err := seg.CorrectMaxTimestamp()
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return 0, err
		}
		if wasTooOld {
			v.MarkForRewrite(seg, errors.New("the time index does not have the newest timestamp"))
			return i, nil
		}
	}
	return len(segs), nil
}
