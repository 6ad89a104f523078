package logstore

import (
	"errors"
	"io/fs"
	"log/slog"
	"math"
	"strings"
	"time"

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
func (l *Log) recoverInterruptedCompaction() error {
	entries, err := l.fs.ReadDir(l.Dir())
	if err != nil {
		return err
	}
	plan, err := planCompactionRecovery(entries, l.endOffsetOfSwapFile)
	if err != nil {
		return err
	}
	for _, name := range plan.remove {
		if err := l.fs.Remove(l.filePath(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if len(plan.remove) > 0 && len(plan.adopt) > 0 {
		// Make the removals durable before the renames, so that a crash cannot bring back an
		// old segment after its replacement has its final name.
		if err := l.fs.SyncDir(l.Dir()); err != nil {
			return err
		}
	}
	for _, name := range plan.adopt {
		if err := l.fs.Rename(l.filePath(name), l.filePath(strings.TrimSuffix(name, segment.SwapSuffix))); err != nil {
			return err
		}
	}
	if len(plan.adopt) > 0 {
		l.logger.Info("interrupted compaction completed", slog.String("dir", l.Dir()), slog.Int("files", len(plan.adopt)))
	}
	// Sync the directory to make the renames durable. Compaction has already deleted the old segments,
	// so a crash that loses the compacted segment would leave a gap in the log.
	return l.fs.SyncDir(l.Dir())
}

// compactionRecoveryPlan lists the files that recoverInterruptedCompaction removes, and then those
// that it renames.
type compactionRecoveryPlan struct {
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
		base, kind, ok := segment.ParseFileName(e.Name())
		switch {
		case !ok || e.IsDir():
		case strings.HasSuffix(kind, segment.DeletedSuffix):
			plan.remove = append(plan.remove, e.Name())
		case strings.HasSuffix(kind, segment.CleanedSuffix):
			plan.remove = append(plan.remove, e.Name())
			firstCleaned = min(firstCleaned, base)
		case strings.HasSuffix(kind, segment.SwapSuffix):
			swaps = append(swaps, e.Name())
		}
	}
	lo, hi := int64(math.MaxInt64), int64(math.MinInt64)
	for _, name := range swaps {
		base, kind, _ := segment.ParseFileName(name)
		if base >= firstCleaned {
			plan.remove = append(plan.remove, name)
			continue
		}
		plan.adopt = append(plan.adopt, name)
		if kind != segment.LogSuffix+segment.SwapSuffix {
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
		base, kind, ok := segment.ParseFileName(e.Name())
		if ok && !e.IsDir() && base >= lo && base < hi && !hasTemporaryFileSuffix(kind) {
			plan.remove = append(plan.remove, e.Name())
		}
	}
	return plan, nil
}

// endOffsetOfSwapFile returns the offset after the last batch of a .swap segment.
func (l *Log) endOffsetOfSwapFile(base int64) (end int64, err error) {
	path := l.filePath(segment.FileName(base, segment.LogSuffix+segment.SwapSuffix))
	info, err := l.fs.Stat(path)
	if err != nil {
		return 0, err
	}
	s := segment.Open(l.pool, l.dir, base, 0, segment.FileSizes{Log: info.Size()}, time.Time{})
	s.SetFileNameSuffix(segment.SwapSuffix)
	defer s.CloseFiles()
	return s.ScanForEndOffset()
}
