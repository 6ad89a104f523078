package recovery

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/producer"
)

const (
	// KeptPrefix begins the name of a file with bytes that were removed from a log. Nothing reads it, and it is deleted after a day.
	KeptPrefix = "damaged-"
	// ForeignPrefix begins the name of a data file that somebody has copied between the segments of a log. Nothing reads or deletes it.
	ForeignPrefix = "foreign-"
)

// KeptName returns the name for the bytes from a position of a segment on.
func KeptName(base, position int64) string {
	return fmt.Sprintf("%s%d-at-%d", KeptPrefix, base, position)
}

// Open completes or undoes what a crash has interrupted, gives each sealed segment a data file, and returns the segments.
// It reads none of them unless it finds such work.
func (ld *Loader) Open() ([]*segment.Segment, error) {
	for _, step := range []func() (changed bool, _ error){
		ld.recoverCompaction, ld.resolveReplacement, ld.quarantineForeignSegments, ld.createMissingSegments, ld.finishRetention, ld.deleteOrphans,
	} {
		changed, err := step()
		if changed && err == nil {
			ld.Listing, err = List(ld.FS, ld.Dir.Path())
		}
		if err != nil {
			return nil, err
		}
	}
	segs := make([]*segment.Segment, len(ld.Listing.Bases))
	for i, base := range ld.Listing.Bases {
		segs[i] = ld.open(base)
	}
	return segs, nil
}

func (ld *Loader) open(base int64) *segment.Segment {
	return segment.Open(ld.Dir, base, "", ld.IndexIntervalBytes, ld.Listing.Segments[base], ld.Now)
}

// quarantineForeignSegments renames the data files without a seal that begin within a sealed segment. Such a file would hide the later
// batches of that segment, and bring deleted keys back. If the sealed one is too short as well, the seal is out of date instead.
func (ld *Loader) quarantineForeignSegments() (changed bool, _ error) {
	sealed := slices.Sorted(maps.Keys(ld.Seals))
	for _, base := range ld.Listing.Bases {
		i, isSealed := slices.BinarySearch(sealed, base)
		if isSealed || i == 0 {
			continue
		}
		switch end := ld.Seals[sealed[i-1]].Written; {
		case end.Offset <= base:
		case ld.Listing.DataBytes(sealed[i-1]) < end.Position:
			delete(ld.Seals, sealed[i-1])
		default:
			name := logfiles.FileName(base, logfiles.LogSuffix)
			ld.Logger.Warn("a file among the segments is not part of the log, and is renamed; delete it if you do not need it",
				slog.String("path", filepath.Join(ld.Dir.Path(), ForeignPrefix+name)))
			if err := ld.Dir.RenameDurably(name, ForeignPrefix+name); err != nil {
				return false, err
			}
			changed = true
		}
	}
	return changed, nil
}

// createMissingSegments puts an empty file in the place of each missing one. Recover then finds its corrupt
// range. Without it, the log start offset would rise, or a gap would pass for the work of compaction.
func (ld *Loader) createMissingSegments() (changed bool, _ error) {
	isUnsealed := len(ld.Seals) == 0
	if bases := ld.Listing.Bases; isUnsealed && len(bases) > 0 {
		if start := max(ld.Start, ld.FirstEpochStart); start < bases[0] && !ld.hasExpired(start) {
			end := segment.Mark{Offset: start}.SkipTo(0, bases[0])
			ld.Seals = map[int64]segment.Seal{start: {Written: end, Synced: end, Txns: segment.TxnSeal{End: start}}}
		}
	}
	if len(ld.Listing.Bases) > 0 && isUnsealed {
		ld.sealOrphans()
	}
	for _, base := range slices.Sorted(maps.Keys(ld.Seals)) {
		if seal := ld.Seals[base]; ld.Listing.DataBytes(base) >= 0 || base < ld.Start && seal.Written.Offset <= ld.Start || ld.hasExpired(base) {
			continue
		}
		empty := segment.New(ld.Dir, base, "", 0, ld.Now)
		if err := empty.CreateDataFileInNewDir(0); err != nil { // The transaction index and the sums must stay.
			return false, err
		}
		empty.Files().Close()
		changed = true
	}
	return changed, nil
}

// hasExpired reports whether retention has removed a missing segment, although a full disk has kept the journal from recording that.
// Retention removes the oldest segment first.
func (ld *Loader) hasExpired(base int64) bool {
	bases := ld.Listing.Bases
	return len(bases) > 0 && base < bases[0] && slices.ContainsFunc(ld.Listing.Expired, func(end int64) bool { return base < end })
}

// finishRetention deletes the segments before a gap that lies below the log start.
//
// Retention removes several segments without a sync, so a power failure can bring back any of them. A replay across the gap would miss
// its markers. Their transactions would be open again, and a leader would abort committed records in the bucket.
//
// A power failure or the write-ahead log can also bring segments back without their producer snapshots. A tiered log would then seem to
// have lost its producers. So they are deleted too, if a later segment at or below the log start has its snapshot.
func (ld *Loader) finishRetention() (changed bool, _ error) {
	bases := ld.Listing.Bases
	above, _ := slices.BinarySearch(bases, ld.Start+1)
	first := max(above-1, 0) // The first segment that stays.
	for ; first > 0; first-- {
		before := ld.open(bases[first-1])
		end, err := before.ScanForEndOffset()
		before.Files().Close()
		if _, isCorrupt := errors.AsType[*segment.CorruptBatchError](err); err != nil && !isCorrupt {
			return false, err
		}
		if err != nil || end < bases[first] {
			break
		}
	}
	if first < above-1 && bases[first] > 0 {
		first += max(slices.IndexFunc(bases[first:above], ld.hasValidSnapshot), 0)
	}
	for _, base := range bases[:first] {
		if err := ld.open(base).Files().Delete(); err != nil {
			return false, err
		}
	}
	if first > 0 {
		ld.Logger.Info("segments removed", slog.String("dir", ld.Dir.Path()), slog.String("rule", "log start"), slog.Int("count", first), slog.Int64("log_start", ld.Start))
	}
	return first > 0, nil
}

// hasValidSnapshot reports whether the log has a producer snapshot at an offset, and can read it.
func (ld *Loader) hasValidSnapshot(offset int64) bool {
	data, err := ld.Dir.ReadFile(logfiles.FileName(offset, logfiles.SnapshotSuffix))
	if err == nil {
		_, err = producer.DecodeSnapshot(data)
	}
	return err == nil
}

// deleteOrphans deletes the indexes and the sums that have no data file. Apache Kafka leaves the sums of each segment that it deletes.
func (ld *Loader) deleteOrphans() (changed bool, _ error) {
	for _, base := range slices.Sorted(maps.Keys(ld.Listing.Segments)) {
		sizes := ld.Listing.Segments[base]
		if sizes.Log >= 0 {
			continue
		}
		if max(sizes.Index, sizes.TimeIndex, sizes.TxnIndex) >= 0 {
			ld.Logger.Warn("index files without a segment removed", slog.String("dir", ld.Dir.Path()), slog.Int64("base_offset", base))
		}
		if err := ld.open(base).Files().Delete(); err != nil {
			return false, err
		}
		changed = true
	}
	return changed, nil
}

// quarantineSegment takes the data file of a segment out of the log, and keeps it for a day. That needs no free space.
func (ld *Loader) quarantineSegment(base int64) error {
	name := KeptName(base, 0)
	if err := ld.Dir.RenameDurably(logfiles.FileName(base, logfiles.LogSuffix), name); err != nil {
		return err
	}
	f, err := ld.Dir.Open(name, os.O_WRONLY)
	if err != nil {
		return err
	}
	ld.OnKept(name)
	ld.logKept(filepath.Join(ld.Dir.Path(), name))
	return errors.Join(f.Truncate(ld.Listing.DataBytes(base)), f.Close()) // The day counts from the modification time.
}

// IsKept reports whether a file has bytes that were removed from a log.
func IsKept(name string) bool { return strings.HasPrefix(name, KeptPrefix) }
