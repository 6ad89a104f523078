package recovery

import (
	"io/fs"
	"log/slog"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// recoverCompaction undoes or completes a compaction that was interrupted. It also deletes
// the files with the suffix .deleted.
//
// Compaction writes .cleaned files, renames them to .swap in descending order of base offset, and
// then replaces the old segments. So there are two cases:
//
//   - A .cleaned file still exists. The old segments are intact, and the function deletes the
//     .cleaned files and the .swap files with the same or higher base offsets.
//   - No .cleaned file exists. The .swap files are complete, and the function replaces the old
//     segments with them, after it has verified them.
func (ld *Loader) recoverCompaction() (changed bool, _ error) {
	if !ld.Listing.IsUnsettled {
		return false, nil
	}
	entries, err := ld.FS.ReadDir(ld.Dir.Path())
	if err != nil {
		return false, err
	}
	ld.DroppedEnd, ld.mayBeReplaced = endOfDroppedSegments(entries), findReplaced(entries)
	isWhole := true
	plan, err := planCompactionRecovery(entries, func(base int64) (int64, error) {
		end, ok, err := ld.checkSwapFile(base)
		isWhole = isWhole && ok
		return end, err
	})
	if err == nil && !isWhole {
		err = ld.distrustSwapFiles(&plan)
	}
	if err != nil {
		return false, err
	}
	// A power failure may have given only the new transaction index its final name. The seal will tell whether it is the new one.
	plan.remove = slices.DeleteFunc(plan.remove, func(name string) bool {
		base, suffix, _ := logfiles.ParseFileName(name)
		_, isSealed := ld.Seals[base]
		return isSealed && suffix == logfiles.TxnIndexSuffix
	})
	return true, ld.carryOut(plan)
}

// distrustSwapFiles changes the plan for a replacement that is corrupt. The sources stay if they are all there, and are quarantined otherwise.
func (ld *Loader) distrustSwapFiles(plan *compactionRecoveryPlan) error {
	first, _, _ := logfiles.ParseFileName(slices.Min(plan.adopt))
	isSource := func(name string) bool { return !hasTemporaryFileSuffix(name) }
	if ld.Listing.DataBytes(first) >= 0 && (ld.Replacement == nil || ld.hasSources()) {
		ld.Logger.Warn("the result of an interrupted compaction is corrupt, and the old segments stay", slog.String("dir", ld.Dir.Path()))
		guard := logfiles.FileName(0, logfiles.SnapshotSuffix+logfiles.CleanedSuffix) // With it, a crash cannot adopt the rest.
		*plan = compactionRecoveryPlan{undo: append(plan.undo, plan.adopt...), remove: append(slices.DeleteFunc(plan.remove, isSource), guard)}
		return ld.Dir.ReplaceFile(guard, nil)
	}
	for _, name := range plan.remove {
		if base, suffix, _ := logfiles.ParseFileName(name); suffix == logfiles.LogSuffix {
			if err := ld.quarantineSegment(base); err != nil {
				return err
			}
		}
	}
	return nil
}

func (ld *Loader) carryOut(plan compactionRecoveryPlan) error {
	for _, name := range plan.undo { // First, or a crash would leave them without the .cleaned file, and the next start would adopt them.
		if err := ld.Dir.DeleteDurably(name); err != nil {
			return err
		}
	}
	for _, name := range plan.remove {
		if err := ld.Dir.Delete(name); err != nil {
			return err
		}
	}
	if len(plan.remove) > 0 && len(plan.adopt) > 0 {
		// Make the removals durable before the renames, so that a crash cannot bring back an
		// old segment after its replacement has its final name.
		if err := ld.Dir.Sync(); err != nil {
			return err
		}
	}
	for _, name := range plan.adopt {
		if err := ld.Dir.CommitSwap(name); err != nil {
			return err
		}
	}
	if len(plan.adopt) > 0 {
		ld.Logger.Info("interrupted compaction completed", slog.String("dir", ld.Dir.Path()), slog.Int("files", len(plan.adopt)))
	}
	// Sync the directory to make the renames durable. Compaction has already deleted the old segments,
	// so a crash that loses the compacted segment would leave a gap in the log.
	return ld.Dir.Sync()
}

// compactionRecoveryPlan lists the files that recoverCompaction removes, and then those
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

// checkSwapFile returns the offset after the last batch of a .swap segment, and whether the segment is whole.
func (ld *Loader) checkSwapFile(base int64) (end int64, isWhole bool, _ error) {
	info, err := ld.FS.Stat(filepath.Join(ld.Dir.Path(), logfiles.FileName(base, logfiles.LogSuffix+logfiles.SwapSuffix)))
	if err != nil {
		return 0, false, err
	}
	seg := segment.Open(ld.Dir, base, logfiles.SwapSuffix, 0, segment.FileSizes{Log: info.Size()}, ld.Now)
	defer seg.Files().Close()
	if r := ld.Replacement; r != nil {
		if seal, ok := r.Seals[base]; ok {
			isWhole, err = seg.Matches(seal.Written)
			return seal.Written.Offset, isWhole, err
		}
	}
	return seg.IsValid()
}

// endOfDroppedSegments returns the value of Loader.DroppedEnd.
func endOfDroppedSegments(entries []fs.DirEntry) (end int64) {
	for _, e := range entries {
		base, suffix, ok := logfiles.ParseFileName(e.Name())
		if ok && strings.HasSuffix(suffix, logfiles.DeletedSuffix) && !strings.HasSuffix(suffix, logfiles.RepairSuffix) {
			end = max(end, base+1)
		}
	}
	return end
}

// Replacement is the journal's record of closed segments that are about to replace others.
type Replacement struct {
	Seals    map[int64]segment.Seal // Of the new segments.
	From, To int64                  // The old ones have the base offsets [From, To).
}

// hasSources reports whether the old segments of the replacement all have their sealed sizes.
func (ld *Loader) hasSources() bool {
	for base, seal := range ld.Seals {
		if ld.Replacement.From <= base && base < ld.Replacement.To && ld.Listing.DataBytes(base) != seal.Written.Position {
			return false
		}
	}
	return ld.Listing.DataBytes(ld.Replacement.From) >= 0
}

// resolveReplacement takes the seals of the new segments if these are in place, or if the old ones are gone.
func (ld *Loader) resolveReplacement() (changed bool, _ error) {
	r := ld.Replacement
	if r == nil {
		return false, nil
	}
	isInPlace := true
	for _, base := range slices.Sorted(maps.Keys(r.Seals)) {
		if isInPlace = ld.Listing.DataBytes(base) >= 0; isInPlace {
			seg := ld.open(base)
			var err error
			isInPlace, err = seg.Matches(r.Seals[base].Written)
			if seg.Files().Close(); err != nil {
				return false, err
			}
		}
		if !isInPlace {
			break
		}
	}
	if !isInPlace && ld.hasSources() {
		return false, nil
	}
	maps.DeleteFunc(ld.Seals, func(base int64, _ segment.Seal) bool { return r.From <= base && base < r.To })
	for base, seal := range r.Seals {
		seal.IsFinal = false // The indexes may still be the old ones.
		ld.Seals[base] = seal
	}
	return false, nil
}
