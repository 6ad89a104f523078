package logstore

import (
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// foreignPrefix begins the name of a data file that somebody has copied between the segments of a log. Nothing reads or deletes it.
const foreignPrefix = "foreign-"

// setForeignSegmentsAside renames the data files that begin within the offsets of a known segment, and returns the new listing.
// Such a file is an old segment that compaction has merged into that one, or a lost one whose offsets new records have got.
// It would hide the later batches of the known segment, and bring deleted keys back.
func (l *Log) setForeignSegmentsAside(now time.Time, found logDirListing, known *earlierState) (logDirListing, error) {
	sizes := map[int64]int64{}
	for _, s := range known.listed {
		if s.sizeBytes >= 0 {
			sizes[s.base] = s.sizeBytes
		}
	}
	if m := known.manifest; m != nil {
		for _, base := range m.segmentBases() {
			sizes[base] = m.files[logfiles.FileName(base, logfiles.LogSuffix)].sizeBytes
		}
	}
	isUnchanged := func(base int64) bool {
		files, exists := found.segments[base]
		return exists && files.Log == sizes[base]
	}
	bases, renamed := slices.Sorted(maps.Keys(sizes)), false
	isEndForeign := false // Later files continue the foreign one, and not the log.
	for _, base := range found.bases {
		i, isKnown := slices.BinarySearch(bases, base)
		if isKnown || i == 0 || !isUnchanged(bases[i-1]) {
			continue
		}
		var next int64 // Where the segment before the file has ended.
		switch {
		case i < len(bases) && isUnchanged(bases[i]):
			next = bases[i]
		case i == len(bases) && known.manifest != nil && (base < known.manifest.end || isEndForeign):
			next = known.manifest.end
		default:
			continue
		}
		lost := slices.IndexFunc(known.holes, func(n holeNote) bool { return n.From <= base && next <= n.To })
		if lost >= 0 && !known.holes[lost].IsCleaned { // See putback.go.
			continue
		}
		if known.manifest == nil && lost < 0 { // The list leaves segments out if it is from before the topic was compacted.
			before := segment.Open(l.dir, bases[i-1], "", 0, found.segments[bases[i-1]], now)
			end, err := before.ScanForEndOffset()
			if before.Files().Close(); err != nil || end <= base {
				continue
			}
		}
		name := logfiles.FileName(base, logfiles.LogSuffix)
		l.store.logger.Warn("a file among the segments is not part of the log, and is renamed; delete it if you do not need it",
			slog.String("path", l.filePath(foreignPrefix+name)))
		if err := l.dir.RenameDurably(name, foreignPrefix+name); err != nil {
			return found, err
		}
		renamed, isEndForeign = true, i == len(bases)
	}
	if !renamed {
		return found, nil
	}
	return l.listDirectory()
}
