package logstore

import (
	"log/slog"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// finishInterruptedRetention deletes the segments before a gap that lies below the log start, and returns the new listing.
//
// Retention removes several segments without a sync, so a power cut can bring back any of them. A replay across the gap would miss
// its markers. Their transactions would be open again, and a leader would abort committed records in the bucket.
func (l *Log) finishInterruptedRetention(now time.Time, found logDirListing, start int64) (logDirListing, error) {
	open := func(base int64) *segment.Segment { return segment.Open(l.dir, base, "", 0, found.segments[base], now) }
	above, _ := slices.BinarySearch(found.bases, start+1)
	first := max(above-1, 0) // The first segment that stays.
	for ; first > 0; first-- {
		before := open(found.bases[first-1])
		end, err := before.ScanForEndOffset()
		if before.Files().Close(); errIfUnreadable(err) != nil {
			return found, errIfUnreadable(err)
		}
		if err != nil || end < found.bases[first] {
			break
		}
	}
	if first == 0 {
		return found, nil
	}
	for _, base := range found.bases[:first] {
		if err := open(base).Files().Delete(); err != nil {
			return found, err
		}
	}
	l.store.logger.Info("segments removed", slog.String("dir", l.Dir()), slog.String("rule", "log start"), slog.Int("count", first), slog.Int64("log_start", start))
	return l.listDirectory()
}
