package logstore

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// writtenLog is an open log with the batches that this process has written to its only segment.
type writtenLog struct {
	*Log

	disk    *vfs.MemFS
	batches []fetchedBatch
}

// writeLog writes one batch of 128 bytes at each offset. With that size, a flipped bit of a length leads to another batch.
// The leader epoch rises after every third batch.
func writeLog(t *testing.T, config Config, offsets ...int64) writtenLog {
	w := writtenLog{disk: vfs.NewMemFS()}
	_, w.Log = openLog(t, w.disk, config)
	for i, offset := range offsets {
		b := plainBatch(1, t0, fmt.Sprintf("%57d", i))
		b.SetBaseOffset(offset)
		b.SetLeaderEpoch(int32(2 + i/3))
		if len(b) != 128 {
			t.Fatalf("a batch has %d bytes", len(b))
		}
		mustReplicate(t, w.Log, b)
	}
	w.SetHighWatermark(math.MaxInt64)
	w.batches = readValidBatches(t, w.Log)
	return w
}

// change writes bytes at a position of the segment, as a faulty disk would.
func (w writtenLog) change(t *testing.T, position int64, data []byte) {
	overwrite(t, w.disk, w.state.Load().segments[0].DataFilePath(), position, data)
}

// flip flips a bit of the i-th batch.
func (w writtenLog) flip(t *testing.T, i, bit int) {
	w.change(t, w.batches[i].position+int64(bit/8), []byte{w.batches[i].bytes[bit/8] ^ 1<<(bit%8)})
}

// testLayouts are logs without and with gaps. One flipped bit can move a batch to either end of a gap.
var testLayouts = map[string]struct {
	config  Config
	offsets []int64
}{
	"without gaps": {Config{}, []int64{0, 1, 2, 3, 4, 5}},
	"compacted":    {Config{Compact: true}, []int64{0, 1, 6, 7, 10, 12}},
}

func TestNoReadReturnsAFlippedBit(t *testing.T) {
	for name, c := range testLayouts {
		for i := range c.offsets {
			for _, bit := range []int{0, 56, 57, 58, 88, 95, 120, 129, 140, 8 * 40, 8 * 100} {
				for _, maxBytes := range []int{1, 1 << 20} {
					w := writeLog(t, c.config, c.offsets...)
					w.flip(t, i, bit)
					var got, want strings.Builder
					for _, b := range w.batches[:i] {
						want.WriteString(b.bytes)
					}
					var err error
					for from := int64(0); err == nil && got.Len() <= want.Len(); {
						var span BatchSpan
						if span, err = readSpan(w.Log, from, maxBytes, ToHighWatermark); span.Len() == 0 {
							break
						}
						got.Write(spanBytes(t, span))
						span.Release()
						from = w.batches[got.Len()/128-1].base + 1
					}
					_, isRefused := errors.AsType[*CorruptRangeError](err)
					// Only the next append shows that a lowered offset at the end of a compacted log is no gap.
					if !strings.HasPrefix(want.String(), got.String()) || !isRefused && (i < 5 || !c.config.Compact) {
						t.Fatalf("%s, bit %d of batch %d, reads of %d bytes: a reader gets %d batches and the error %v", name, bit, i, maxBytes, got.Len()/128, err)
					}
				}
			}
		}
	}
}

func TestReadChecksABatchThatExceedsItsBuffer(t *testing.T) {
	w := writeLog(t, Config{})
	b := plainBatch(1, t0, strings.Repeat("v", 600_000))
	mustAppend(t, w.Log, b)
	readToEnd(t, w.Log, 0, 1)
	w.change(t, int64(len(b))-2, []byte("w"))
	span, err := readSpan(w.Log, 0, 1, ToEnd)
	if span.Release(); w.Corruption() == nil {
		t.Errorf("the read returns %d bytes and the error %v", span.Len(), err)
	}
}

func TestBatchesPassNoFlippedEpoch(t *testing.T) {
	w := writeLog(t, Config{}, 0, 1, 2)
	w.flip(t, 1, 8*15)
	for b, err := range w.Batches(0, 3) {
		if err == nil && b.BaseOffset() > 0 {
			t.Errorf("a reader gets offset %d with the leader epoch %d", b.BaseOffset(), b.LeaderEpoch())
		}
	}
}

func TestReadEndsAfterMaxOffsets(t *testing.T) {
	w := writeLog(t, Config{Compact: true}, 0, 4, 5, 6, 7)
	for maxOffsets, want := range map[int64]int{1: 1, 3: 3, 4: 4, math.MaxInt64: 4} {
		span, err := readWithView(w.Log, ReadRequest{From: 1, UpTo: ToEnd, MaxBytes: 1 << 20, MaxOffsets: maxOffsets})
		if span.Release(); err != nil || span.Len() != want*128 {
			t.Errorf("a read of %d offsets returns %d batches and the error %v", maxOffsets, span.Len()/128, err)
		}
	}
}

// The record that the search should find lies several chunks before the next one that matches.
func TestSearchByTimeMissesNoCorruptRecord(t *testing.T) {
	for name, last := range map[string]time.Duration{"a later record matches": time.Hour, "no other record matches": 0} {
		w := writeLog(t, Config{})
		mustAppend(t, w.Log, plainBatch(1, t0.Add(time.Hour), "v"))
		appendCopies(t, w.Log, 4, plainBatch(1, t0, strings.Repeat("v", 70_000)))
		mustAppend(t, w.Log, plainBatch(1, t0.Add(last), "v"))
		const maxTimestampAt = 35
		w.change(t, maxTimestampAt, make([]byte, 8))
		f, _, err := w.OffsetByTime(t0.Add(time.Hour).UnixMilli())
		if _, isRefused := errors.AsType[*CorruptRangeError](err); !isRefused {
			t.Errorf("%s: the search finds %v, and the error is %v", name, f, err)
		}
	}
}

// timedBatch returns a batch of three records, the last of which is i seconds after t0.
func timedBatch(i int, value string) batch.Batch {
	return plainBatch(3, t0.Add(time.Duration(i)*time.Second), value)
}

// With an index entry for each batch, the search takes its quick check, and passes one batch on the word of the index.
func TestSearchByTimeBelievesNoFlippedBit(t *testing.T) {
	const batches = 5
	size := len(timedBatch(0, "v"))
	for position := 2 * size; position < 4*size; position++ {
		w := writeLog(t, Config{IndexIntervalBytes: 1})
		for i := range batches {
			mustAppend(t, w.Log, timedBatch(i, "v"))
		}
		w.batches = readValidBatches(t, w.Log)
		epoch := batch.Batch(w.batches[3].bytes).LeaderEpoch()
		w.flip(t, position/size, position%size*8+position%3)
		want := TimestampAndOffset{Offset: 10, TimestampMs: t0.UnixMilli() + 2999, Epoch: epoch}
		got, _, err := w.OffsetByTime(want.TimestampMs)
		if _, isRefused := errors.AsType[*CorruptRangeError](err); !isRefused && (got != want || position >= 3*size) {
			t.Errorf("byte %d of batch %d: the search finds %v, and the error is %v", position%size, position/size, got, err)
		}
	}
}
