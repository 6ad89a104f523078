package sidefiles

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// SegmentList describes the closed segments of a log.
type SegmentList struct {
	// Compacted is the offset up to which the log is compacted.
	Compacted int64

	checkpoint int64 // The entry of cleaner-offset-checkpoint when the list was written.
	lines      []segmentLine
}

// segmentLine has the size of a data file, and the CRC-32C of its transaction index.
type segmentLine struct {
	base, sizeBytes int64
	sum             uint32
}

// lacksEnd in place of a size says that batches are missing after the segment.
const lacksEnd = -2

// decodeSegmentList skips the lines that it does not need or cannot read.
func decodeSegmentList(text string) *SegmentList {
	first, rest, _ := strings.Cut(text, "\n")
	offset, _ := strconv.ParseInt(first, 10, 64)
	list := &SegmentList{Compacted: max(offset, 0), checkpoint: offset}
	for line := range strings.Lines(rest) {
		var s segmentLine
		if _, err := fmt.Sscanf(line, "%d %d %x\n", &s.base, &s.sizeBytes, &s.sum); err == nil {
			list.lines = append(list.lines, s)
		} else if _, err := fmt.Sscanf(line, "checkpoint %d\n", &offset); err == nil {
			list.checkpoint = offset
		}
	}
	slices.SortStableFunc(list.lines, func(a, b segmentLine) int { return compareBase(a, b.base) })
	return list
}

func compareBase(s segmentLine, base int64) int { return cmp.Compare(s.base, base) }

// TxnIndexSums returns the checksums that the transaction index of a segment may have. There are two while it is being
// replaced, and none if the list does not know a data file of this size.
func (l *SegmentList) TxnIndexSums(base, sizeBytes int64) (sums []uint32) {
	i, _ := slices.BinarySearchFunc(l.lines, base, compareBase)
	for ; i < len(l.lines) && l.lines[i].base == base; i++ {
		if l.lines[i].sizeBytes == sizeBytes {
			sums = append(sums, l.lines[i].sum)
		}
	}
	return sums
}

// ShowsLoss reports whether a compacted log lacks batches from the offset start on. cleaned is its entry in
// cleaner-offset-checkpoint. sizeOf returns the size of a data file, or -1.
func (l *SegmentList) ShowsLoss(start, cleaned int64, sizeOf func(base int64) int64) bool {
	return slices.ContainsFunc(l.lines, func(s segmentLine) bool {
		// With another checkpoint, Apache Kafka may have compacted the segments since.
		return s.base >= start && (s.sizeBytes == lacksEnd || cleaned == l.checkpoint && sizeOf(s.base) < s.sizeBytes)
	})
}
