package replica_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// newDiskPartition returns a leader partition whose log is in a temporary directory on the real disk.
func newDiskPartition(b *testing.B) *replica.Partition {
	s, err := logstore.Open(logstore.Options{Dir: b.TempDir(), Rand: rand.New(rand.NewPCG(1, 2))})
	if err != nil {
		b.Fatal(err)
	}
	dirs := logdir.Single(s, vfs.NewMemFS())
	m := replica.New(replica.Options{Dirs: dirs, NodeID: 1})
	b.Cleanup(func() { _ = m.CloseUncleanly() })
	m.OpenTopic(&controller.Topic{Name: "t", ID: id1, Partitions: []*controller.Partition{{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1}}}, defaultTopicConfig())
	p, err := m.Partition("t", 0)
	if err != nil {
		b.Fatal(err)
	}
	return p
}

func batchOfSize(bytesTotal, records int) batch.Batch {
	bl := batch.NewBuilder(batch.DefaultHeaderFields(0, -1))
	value := bytes.Repeat([]byte{'x'}, (bytesTotal-batch.HeaderLen)/records-8)
	for range records {
		bl.Append(time.Now().UnixMilli(), nil, value)
	}
	return bl.Build()
}

func BenchmarkProduce(b *testing.B) {
	for _, size := range []int{1 << 10, 64 << 10} {
		b.Run(fmt.Sprintf("%dKiB", size>>10), func(b *testing.B) {
			p := newDiskPartition(b)
			in := batchOfSize(size, size>>10)
			b.SetBytes(int64(len(in)))
			b.ReportAllocs()
			for b.Loop() {
				in.SetBaseOffset(0) // As a client sends it.
				a, err := p.Produce(time.Now(), in, replica.ProduceOptions{Acks: replica.AcksAll})
				if err != nil {
					b.Fatal(err)
				}
				if err := p.WaitUntilCommitted(b.Context(), a); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkAppend measures the cost of the partition and its log when they append a batch that needs
// no validation.
func BenchmarkAppend(b *testing.B) {
	for _, size := range []int{1 << 10, 64 << 10} {
		b.Run(fmt.Sprintf("%dKiB", size>>10), func(b *testing.B) {
			p := newDiskPartition(b)
			in := batchOfSize(size, size>>10)
			b.SetBytes(int64(len(in)))
			b.ReportAllocs()
			for b.Loop() {
				if _, err := p.Append(time.Now(), in, replica.AppendOptions{Acks: replica.AcksAll}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func BenchmarkRead(b *testing.B) {
	for _, size := range []int{64 << 10, 1 << 20} {
		b.Run(fmt.Sprintf("%dKiB", size>>10), func(b *testing.B) {
			p := newDiskPartition(b)
			in := batchOfSize(16<<10, 16)
			for range 1000 {
				if _, err := p.Append(time.Now(), in, replica.AppendOptions{}); err != nil {
					b.Fatal(err)
				}
			}
			b.SetBytes(int64(size))
			b.ReportAllocs()
			next := int64(0)
			for b.Loop() {
				r, err := reads.Fetch(p, time.Now(), reads.Request{Offset: next, CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: size, MinOne: true})
				if err != nil {
					b.Fatal(err)
				}
				r.Span.Release()
				next = (next + int64(size>>10)) % 15_000
			}
		})
	}
}

// BenchmarkReadNothing measures a fetch at the end of the log, which is what a consumer of an idle
// partition sends.
func BenchmarkReadNothing(b *testing.B) {
	p := newDiskPartition(b)
	a, err := p.Append(time.Now(), batchOfSize(1<<10, 1), replica.AppendOptions{})
	if err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	now := time.Now()
	for b.Loop() {
		if _, err := reads.Fetch(p, now, reads.Request{Offset: a.Last + 1, CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20}); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkIdlePartitions measures the cost of an idle partition: its memory, the time to create it,
// and the time of its periodic refresh.
func BenchmarkIdlePartitions(b *testing.B) {
	const count = 10_000
	t := &controller.Topic{Name: "t", ID: id1}
	for n := range int32(count) {
		t.Partitions = append(t.Partitions, &controller.Partition{ID: n, Replicas: []int32{1}, ISR: []int32{1}, Leader: 1})
	}
	s, err := logstore.Open(logstore.Options{Dir: b.TempDir(), Rand: rand.New(rand.NewPCG(1, 2))})
	if err != nil {
		b.Fatal(err)
	}
	dirs := logdir.Single(s, vfs.NewMemFS())
	m := replica.New(replica.Options{Dirs: dirs, NodeID: 1})
	b.Cleanup(func() { _ = m.CloseUncleanly() })
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	began := time.Now()
	m.OpenTopic(t, defaultTopicConfig())
	took := time.Since(began)
	runtime.GC()
	runtime.ReadMemStats(&after)
	for b.Loop() {
		m.Refresh(began, m.Dirs()[0])
	}
	b.ReportMetric(float64(took.Microseconds())/count, "us/create")
	b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/count, "B/partition")
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/count, "ns/refresh")
}
