package logstore

import (
	"io/fs"
	"log/slog"
	"math"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// recoverInterruptedCompaction undoes or completes a compaction that was interrupted. It also deletes
// the files with the suffix .deleted.
//
// Compaction writes .cleaned files, renames them to .swap in descending order of base offset, and
// then replaces the old segments. So there are two cases:
//
//   - A .cleaned file still exists. The old segments are intact, and the function deletes the
//     .cleaned files and the .swap files with the same or higher base offsets.
//   - No .cleaned file exists. The .swap files are complete, and the function replaces the old
//     segments with them.
func (l *Log) recoverInterruptedCompaction(entries []fs.DirEntry) error {
	plan, err := planCompactionRecovery(entries, l.endOffsetOfSwapFile)
	if err != nil {
		return err
	}
	for _, name := range plan.undo { // First, or a crash would leave them without the .cleaned file, and the next start would adopt them.
		if err := l.dir.DeleteDurably(name); err != nil {
			return err
		}
	}
	for _, name := range plan.remove {
		if err := l.dir.Delete(name); err != nil {
			return err
		}
	}
	if len(plan.remove) > 0 && len(plan.adopt) > 0 {
		// Make the removals durable before the renames, so that a crash cannot bring back an
		// old segment after its replacement has its final name.
		if err := l.dir.Sync(); err != nil {
			return err
		}
	}
	for _, name := range plan.adopt {
		if err := l.dir.CommitSwap(name); err != nil {
			return err
		}
	}
	if len(plan.adopt) > 0 {
		l.store.logger.Info("interrupted compaction completed", slog.String("dir", l.Dir()), slog.Int("files", len(plan.adopt)))
	}
	// Sync the directory to make the renames durable. Compaction has already deleted the old segments,
	// so a crash that loses the compacted segment would leave a gap in the log.
	return l.dir.Sync()
}

// compactionRecoveryPlan lists the files that recoverInterruptedCompaction removes, and then those
// that it renames.
type compactionRecoveryPlan struct {
	undo   []string // .swap files of an incomplete compaction.
	remove []string
	adopt  []string // .swap files that get their final names.
}

// planCompactionRecovery decides which files to remove or rename after an interrupted compaction.
// swapRange returns the end offset of a .swap segment.
func planCompactionRecovery(entries []fs.DirEntry, swapRange func(base int64) (end int64, err error)) (compactionRecoveryPlan, error) {
	var plan compactionRecoveryPlan
	var swaps []string
	firstCleaned := int64(math.MaxInt64)
	for _, e := range entries {
		base, kind, ok := logfiles.ParseFileName(e.Name())
		switch {
		case !ok || e.IsDir():
		case strings.HasSuffix(kind, logfiles.DeletedSuffix):
			plan.remove = append(plan.remove, e.Name())
		case strings.HasSuffix(kind, logfiles.CleanedSuffix):
			plan.remove = append(plan.remove, e.Name())
			firstCleaned = min(firstCleaned, base)
		case strings.HasSuffix(kind, logfiles.SwapSuffix):
			swaps = append(swaps, e.Name())
		}
	}
	lo, hi := int64(math.MaxInt64), int64(math.MinInt64)
	for _, name := range swaps {
		base, kind, _ := logfiles.ParseFileName(name)
		if base >= firstCleaned {
			plan.undo = append(plan.undo, name)
			continue
		}
		plan.adopt = append(plan.adopt, name)
		if kind != logfiles.LogSuffix+logfiles.SwapSuffix {
			continue
		}
		end, err := swapRange(base)
		if err != nil {
			return compactionRecoveryPlan{}, err
		}
		// Extend the range of replaced offsets to at least base+1, so that even an empty .swap segment
		// replaces the old segment with the same base offset.
		lo, hi = min(lo, base), max(hi, end, base+1)
	}
	for _, e := range entries {
		base, kind, ok := logfiles.ParseFileName(e.Name())
		final := ok && !e.IsDir() && !hasTemporaryFileSuffix(kind)
		if final && lo <= base && base < hi {
			plan.remove = append(plan.remove, e.Name())
		}
	}
	return plan, nil
}

// endOffsetOfSwapFile returns the offset after the last batch of a .swap segment.
func (l *Log) endOffsetOfSwapFile(base int64) (end int64, err error) {
	path := l.filePath(logfiles.FileName(base, logfiles.LogSuffix+logfiles.SwapSuffix))
	info, err := l.store.fs.Stat(path)
	if err != nil {
		return 0, err
	}
	s := segment.Open(l.dir, base, logfiles.SwapSuffix, 0, segment.FileSizes{Log: info.Size()}, time.Time{})
	defer s.Files().Close()
	return s.ScanForEndOffset()
}
