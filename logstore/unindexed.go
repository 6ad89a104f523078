package logstore

import (
	"fmt"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// A segment is unindexed if it has a hole, and its transaction index was built after the damage. That index lacks the aborts
// of the transactions whose records are in holes. If a repair brings such records back, the index does not prove their commit.
// The same holds if the hole reaches over a lost segment, of which the index has never known.
// It has a right checksum and looks like any other, so the list of segments names these segments.

const unindexedLineFormat = "unindexed %d\n"

// markUnindexed notes that a segment is unindexed, unless it has no hole. The caller must then write the list of segments.
func (l *Log) markUnindexed(seg *segment.Segment) (isNew bool) {
	l.list.Lock()
	defer l.list.Unlock()
	if len(seg.Holes()) == 0 || slices.Contains(l.list.unindexed, seg.BaseOffset()) {
		return false
	}
	l.list.unindexed = append(l.list.unindexed, seg.BaseOffset())
	return true
}

func (l *Log) isUnindexed(seg *segment.Segment) bool {
	l.list.Lock()
	defer l.list.Unlock()
	return slices.Contains(l.list.unindexed, seg.BaseOffset())
}

// unindexedLinesLocked forgets the segments that are gone or whole, and returns the lines for the others.
func (f *segmentListFile) unindexedLinesLocked(segs []*segment.Segment) (lines []byte) {
	f.unindexed = slices.DeleteFunc(f.unindexed, func(base int64) bool {
		seg := segmentAt(segs, base)
		return seg == nil || len(seg.Holes()) == 0 && !seg.NeedsCheck(0, seg.Size()) // A start does not look for all holes.
	})
	for _, base := range f.unindexed {
		lines = fmt.Appendf(lines, unindexedLineFormat, base)
	}
	return lines
}

func parseUnindexedLines(text []byte) (bases []int64) {
	for line := range strings.Lines(string(text)) {
		var base int64
		if _, err := fmt.Sscanf(line, unindexedLineFormat, &base); err == nil {
			bases = append(bases, base)
		}
	}
	return bases
}
