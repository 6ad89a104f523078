package logstore

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// BenchmarkAppend appends batches of typical producer sizes to a log on the real file system.
func BenchmarkAppend(b *testing.B) {
	for _, size := range []int{1 << 10, 16 << 10, 128 << 10} {
		b.Run(fmt.Sprintf("%dKiB", size>>10), func(b *testing.B) {
			_, l := openLogOnDisk(b, Options{}, Config{Delete: true, SegmentBytes: 256 << 20})
			batch := plainBatch(1, t0, strings.Repeat("x", size-80))
			b.SetBytes(int64(len(batch)))
			b.ReportAllocs()
			for b.Loop() {
				if _, err := l.Append(t0, batch, 1, producer.Client); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkReadTail reads the newest batch, as a consumer without lag does.
func BenchmarkReadTail(b *testing.B) {
	_, l := openLogOnDisk(b, Options{}, Config{})
	appendCopies(b, l, 100, plainBatch(10, t0, "value"))
	b.ReportAllocs()
	for b.Loop() {
		span, err := readSpan(l, l.EndOffset()-5, 1<<20, ToEnd)
		if err != nil || span.Len() == 0 {
			b.Fatal(err)
		}
		span.Release()
	}
}

// BenchmarkReadRandom reads at random offsets of a log with 10 segments and of one with 100,000. The
// time to find an offset must not grow with the number of segments.
func BenchmarkReadRandom(b *testing.B) {
	for _, segments := range []int{10, 100_000} {
		b.Run(fmt.Sprintf("%d_segments", segments), func(b *testing.B) {
			l := newLogWithSegments(b, segments)
			rng := rand.New(rand.NewPCG(1, 2))
			end := l.EndOffset()
			b.ReportAllocs()
			for b.Loop() {
				span, err := readSpan(l, rng.Int64N(end), 4096, ToEnd)
				if err != nil || span.Len() == 0 {
					b.Fatal(err)
				}
				span.Release()
			}
		})
	}
}

// BenchmarkOffsetByTime searches for random times in batches of 16 KiB.
func BenchmarkOffsetByTime(b *testing.B) {
	const batches, records = 1000, 150
	_, l := openLogOnDisk(b, Options{}, Config{})
	for i := range time.Duration(batches) {
		mustAppend(b, l, plainBatch(records, t0.Add(i*records*time.Millisecond), strings.Repeat("v", 96)))
	}
	rng := rand.New(rand.NewPCG(1, 2))
	b.ReportAllocs()
	for b.Loop() {
		if _, ok, err := l.OffsetByTime(t0.UnixMilli() + rng.Int64N((batches-1)*records)); !ok {
			b.Fatal(err)
		}
	}
}

// newLogWithSegments makes a log of n segments of two batches each.
func newLogWithSegments(tb testing.TB, n int) *Log {
	// The log is in memory, because creating so many real files takes minutes.
	_, l := openLog(tb, vfs.NewMemFS(), Config{SegmentBytes: 200, IndexIntervalBytes: 1 << 20})
	appendCopies(tb, l, 2*n, plainBatch(2, t0, "value"))
	return l
}

// BenchmarkLocate finds a batch in one large segment through its index on disk.
func BenchmarkLocate(b *testing.B) {
	_, l := openLogOnDisk(b, Options{}, Config{SegmentBytes: 1 << 30})
	batch := plainBatch(1, t0, strings.Repeat("x", 1000))
	for range 200_000 {
		if _, err := l.Append(t0, batch, 1, producer.Client); err != nil {
			b.Fatal(err)
		}
	}
	rng := rand.New(rand.NewPCG(1, 2))
	b.ReportAllocs()
	for b.Loop() {
		span, err := readSpan(l, rng.Int64N(199_000), 4096, ToEnd)
		if err != nil {
			b.Fatal(err)
		}
		span.Release()
	}
}

// BenchmarkOpen opens a store of many partitions after a clean stop.
func BenchmarkOpen(b *testing.B) {
	const partitions = 2000
	dir := b.TempDir()
	s := mustOpen(b, Options{Dir: dir})
	for i := range int32(partitions) {
		l := createLog(b, s, "t", i, testID, Config{})
		mustAppend(b, l, plainBatch(2, t0, "value"))
	}
	closeStore(b, s)
	for b.Loop() {
		began := time.Now()
		s := mustOpen(b, Options{Dir: dir})
		if err := s.Load(b.Context(), func(string, int32, kafkaid.ID) (Config, PartitionDirAction) { return Config{}, KeepLog }); err != nil {
			b.Fatal(err)
		}
		b.ReportMetric(float64(time.Since(began).Microseconds())/partitions, "µs/partition")
		b.StopTimer()
		closeStore(b, s)
		b.StartTimer()
	}
}
