package recovery

import (
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// In a log without seals, a wrong offset and a missing segment both look like a gap. This file asks the other files whether a gap is real.

// confirmedEnd returns the highest offset that the log has reached according to its checkpoints and its producer snapshots.
func (ld *Loader) confirmedEnd() int64 {
	end := max(ld.RecoveryPoint, ld.HighWatermark)
	if n := len(ld.Listing.Snapshots); n > 0 {
		end = max(end, ld.Listing.Snapshots[n-1])
	}
	return end
}

// refutesGap implements segment.Rules.RefutesGap for the last batch of a log. After a clean shutdown, the confirmed end is exact.
// After a crash it may be older than the batch, and counts against it only if the batch would end there without the gap.
func (ld *Loader) refutesGap(from int64, last batch.Batch) bool {
	end, endWithoutGap := ld.confirmedEnd(), from+last.NextOffset()-last.BaseOffset()
	switch {
	case end >= last.NextOffset():
	case end > from && ld.IsClean, end == endWithoutGap && end != last.BaseOffset():
		return true
	case ld.HasLostSeals || !ld.MayBeCompacted: // A follower of Apache Kafka that was copying a compacted log has such an end.
		ld.Logger.Error("the last batch of a log follows a gap that no file confirms, so its offset may be wrong; check the disk", slog.String("dir", ld.Dir.Path()),
			slog.Int64("from_offset", from), slog.Int64("to_offset", last.BaseOffset()), runbook.RecordsCorrupt.Attr())
		ld.OnLostEnd()
	}
	return false
}

// compactionExplains reports whether a segment may end at the offset "end" although the next one begins later, at "next".
//
// Moldau begins each segment where the last one ends, so only its own cleaner leaves such gaps. A follower of Apache Kafka also
// copies them. A gap from the offset tornFrom on would end the log, and the loss of a checkpoint must not cause that.
func (ld *Loader) compactionExplains(end, next, tornFrom int64) bool {
	return ld.MayBeCompacted && (!ld.HasLostSeals || next <= ld.Compacted || end >= tornFrom)
}

// sealOrphans is for a log without seals, in which a missing segment would pass for a gap of compaction. Its indexes may still show
// it. Only an interrupted compaction leaves them between two other segments, and then with files of its own.
func (ld *Loader) sealOrphans() {
	bases := ld.Listing.Bases
	for _, base := range slices.Backward(slices.Sorted(maps.Keys(ld.Listing.Segments))) { // Each one ends at the next.
		sizes := ld.Listing.Segments[base]
		i, hasData := slices.BinarySearch(bases, base)
		if !ld.IsClean && ld.mayBeReplaced != nil && ld.mayBeReplaced(base) {
			continue
		}
		if !ld.MayBeCompacted || hasData || i == 0 || i == len(bases) || sizes.Index < 0 || sizes.TimeIndex < 0 || bases[i] <= ld.Start {
			continue
		}
		before := ld.open(bases[i-1])
		end, err := before.ScanForEndOffset()
		if before.Files().Close(); err != nil || end > base { // Somebody has put the indexes there.
			continue
		}
		if ld.Seals == nil {
			ld.Seals = map[int64]segment.Seal{}
		}
		mark := segment.Mark{Offset: base}.SkipTo(0, bases[i])
		ld.Seals[base] = segment.Seal{Written: mark, Synced: mark, Txns: segment.TxnSeal{End: base}}
		bases = slices.Insert(slices.Clone(bases), i, base)
	}
}

// findReplaced returns the value of Loader.mayBeReplaced for a directory as a crash has left it.
func findReplaced(entries []fs.DirEntry) func(base int64) bool {
	hasSwap, dropped := false, map[int64]bool{}
	for _, e := range entries {
		if base, suffix, ok := logfiles.ParseFileName(e.Name()); ok {
			hasSwap = hasSwap || strings.HasSuffix(suffix, logfiles.SwapSuffix)
			dropped[base] = dropped[base] || strings.HasSuffix(suffix, logfiles.DeletedSuffix)
		}
	}
	return func(base int64) bool { return hasSwap || dropped[base] }
}
