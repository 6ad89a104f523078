package logstore

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestStrayBlock writes a block of a segment to another place in it, too. The corrupt ranges must
// cover the records that were overwritten, whether a scrub or a start finds them.
func TestStrayBlock(t *testing.T) {
	const batches, block = 24, 4
	config := Config{SegmentBytes: 1 << 20, IndexIntervalBytes: 150, RetentionAge: -1}
	for from := 0; from < batches-block; from += block {
		for to := 0; to < batches-block; to += block {
			for _, shift := range []int{0, 30} { // With a shift, the block begins and ends within batches.
				for _, isClean := range []bool{true, false} {
					if from == to {
						continue
					}
					t.Run(fmt.Sprintf("%d over %d, shift %d, clean %v", from, to, shift, isClean), func(t *testing.T) {
						disk := fixedBootIDFS{vfs.NewMemFS()}
						disk.SetClock(func() time.Time { return t0 })
						s, l := openLog(t, disk, config)
						for i := range batches {
							mustAppend(t, l, plainBatch(1, t0, fmt.Sprintf("%03d", i)))
						}
						l.SetHighWatermark(batches)
						if isClean {
							closeStore(t, s)
						} else {
							closeWithoutFlush(t, s)
						}
						corruptFile(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), func(b []byte) []byte {
							size := len(b) / batches
							copy(b[to*size+shift:], b[from*size+shift:][:block*size])
							return b
						})
						s, l = openLog(t, disk, config)
						defer closeWithoutFlush(t, s)
						if _, err := l.Scrub(0, ScrubOptions{}); err != nil {
							t.Fatal(err)
						}
						ranges, end := l.CorruptRanges(), int64(to+block+min(shift, 1))
						if len(ranges) != 1 || ranges[0].From > int64(to) || ranges[0].To < end {
							t.Errorf("holes %+v, want one over %d to %d", ranges, to, end)
						}
					})
				}
			}
		}
	}
}

// The batches behind a gap of compaction are also written to a later place.
func TestStrayCopyOfTheBatchesBehindAGap(t *testing.T) {
	config := Config{SegmentBytes: 1 << 20, Compact: true}
	disk := fixedBootIDFS{vfs.NewMemFS()}
	s, l := openLog(t, disk, config)
	offsets := []int64{0, 10, 11, 12, 13, 14, 15, 16, 17}
	for _, offset := range offsets {
		b := plainBatch(1, t0, "value")
		b.SetBaseOffset(offset)
		mustReplicate(t, l, b)
	}
	commitAll(l)
	closeStore(t, s)
	corruptFile(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), func(b []byte) []byte {
		size := len(b) / len(offsets)
		copy(b[5*size:], b[size:3*size])
		return b
	})
	s, l = openLog(t, disk, config)
	defer closeWithoutFlush(t, s)
	_, err := l.Scrub(0, ScrubOptions{})
	if ranges := l.CorruptRanges(); err != nil || len(ranges) != 1 || ranges[0].From != 0 || ranges[0].To != 17 {
		t.Errorf("holes %+v, want one from 0 to 17: %v", ranges, err)
	}
}

// A batch is also written over the start of the one before it, which has more bytes and fewer offsets. Compaction has left a gap behind it.
func TestStrayCopyOfTheBatchBeforeAGap(t *testing.T) {
	config := Config{SegmentBytes: 520, IndexIntervalBytes: 4096, Compact: true, MinCleanableRatio: -1}
	disk := fixedBootIDFS{vfs.NewMemFS()}
	disk.SetClock(func() time.Time { return t0 })
	s, l := openLog(t, disk, config)
	for i, keys := range []string{"a", "b", "c C", "d", "d", "e"} {
		mustAppend(t, l, keyedBatchWithHeader(plainMeta, t0, strings.Repeat("v", []int{1, 100, 1, 1, 150, 150}[i]), strings.Fields(keys)...))
	}
	commitAll(l)
	compactNow(s)
	all := readValidBatches(t, l)
	if all[2].segment != 0 || all[3].segment != 5 {
		t.Fatalf("the segments begin at %d and %d", all[2].segment, all[3].segment)
	}
	closeStore(t, s)
	corruptFile(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), func(b []byte) []byte {
		copy(b[all[1].position:], all[2].bytes)
		return b
	})
	s, l = openLog(t, disk, config)
	defer closeWithoutFlush(t, s)
	_, err := l.Scrub(0, ScrubOptions{})
	if ranges := l.CorruptRanges(); err != nil || len(ranges) != 1 || ranges[0].From != 0 || ranges[0].To != 4 {
		t.Errorf("holes %+v, want the chunk from 0 to 4: %v", ranges, err)
	}
}

// The last two batches of a segment are also written over the two before them. A gap lies between them and the next segment.
func TestStrayCopyOfTheEndOfASegmentBeforeAGap(t *testing.T) {
	size := len(keyedBatchWithHeader(plainMeta, t0, "v", "a"))
	config := Config{SegmentBytes: int64(7 * size), IndexIntervalBytes: 4096, Compact: true, MinCleanableRatio: -1}
	disk := fixedBootIDFS{vfs.NewMemFS()}
	disk.SetClock(func() time.Time { return t0 })
	s, l := openLog(t, disk, config)
	for _, key := range "abcdefgghijklmn" {
		mustAppend(t, l, keyedBatchWithHeader(plainMeta, t0, "v", string(key)))
	}
	commitAll(l)
	compactNow(s)
	closeStore(t, s)
	corruptFile(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), func(b []byte) []byte {
		copy(b[2*size:], b[4*size:])
		return b
	})
	s, l = openLog(t, disk, config)
	defer closeWithoutFlush(t, s)
	_, err := l.Scrub(0, ScrubOptions{})
	if ranges := l.CorruptRanges(); err != nil || len(ranges) != 1 || ranges[0].From != 1 || ranges[0].To != 5 {
		t.Errorf("holes %+v, want one from 1 to 5: %v", ranges, err)
	}
}
