package cleaner

import (
	"math"
	"slices"

	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/internal/retention"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// makePlan sets the round's plan, and its description of each segment except the active one.
func (r *Round) makePlan() error {
	segs, now, rules := r.list.Segments, r.now, r.settings.Settings
	if rules.MinLag > 0 {
		rules.MinLag = retention.Sum(rules.MinLag, r.clockMargin(rules.MinLag))
	}
	if rules.MaxLag > 0 || rules.MinLag > 0 { // Segment.FirstBatchTimestamp and CorrectMaxTimestamp require the lock.
		r.snapshot.Lock()
		defer r.snapshot.Unlock()
	}
	infos := make([]compact.SegmentInfo, len(segs)-1)
	for i := range infos {
		seg := segs[i]
		info := compact.SegmentInfo{Base: seg.BaseOffset(), End: segs[i+1].BaseOffset(), SizeBytes: seg.Size()}
		info.IndexBytes, info.TimesBytes = seg.IndexSizes()
		if rules.MinLag > 0 {
			at, err := r.snapshot.NewestRecordTime(seg)
			if err != nil {
				return err
			}
			info.NewestMs = at.UnixMilli()
		}
		if rules.MaxLag > 0 {
			ts, ok, err := seg.FirstBatchTimestamp()
			if err != nil {
				return err
			}
			if ok {
				info.FirstMs = ts
			}
		}
		infos[i] = info
	}
	held, err := r.firstOffsetHeldForReaders()
	if err != nil {
		return err
	}
	p := compact.NewPlan(infos, rules, now, r.log.Progress().Confirmed(), r.list.Start, r.list.End.Offset, min(r.snapshot.DecidedEnd(), r.hold.End, held))
	if rules.MinLag > 0 && p.ShouldRun(rules) {
		// No checksum covers the time index. With a flipped bit, a young segment would be compacted at once.
		uncertain := slices.DeleteFunc(slices.Clone(segs[r.list.IndexOf(p.From):r.list.IndexOf(p.UpTo)]), func(seg *segment.Segment) bool {
			isOld, _ := seg.IsOlderThan(now.Add(-rules.MinLag).UnixMilli() + 1) // It reads a segment only once.
			return isOld
		})
		if n, err := r.log.Verifier().CountSegmentsWithTrueTimes(uncertain); err != nil || n < len(uncertain) {
			return err // The next plan has the true time.
		}
	}
	r.Plan, r.infos = p, infos
	return nil
}

// firstOffsetHeldForReaders returns the base offset of the first segment that must wait for a reader, or math.MaxInt64.
// The age of a segment is that of its file, which survives a restart. Producers choose the timestamps of records, so a
// backfill would look old at once.
func (r *Round) firstOffsetHeldForReaders() (int64, error) {
	segs, now, hold := r.list.Segments, r.log.Trusted(r.now, r.hold.ReaderWait), r.hold
	if hold.ReaderWait <= 0 {
		return math.MaxInt64, nil
	}
	from := max(hold.Unread, r.log.Progress().Confirmed())
	for i, seg := range segs[:len(segs)-1] {
		if segs[i+1].BaseOffset() <= from {
			continue
		}
		if written, err := seg.ModTime(); err != nil || now.Sub(written) < hold.ReaderWait {
			return seg.BaseOffset(), err
		}
	}
	return math.MaxInt64, nil
}
