package tieredtest

import (
	"context"
	"crypto/rand"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// These benchmarks are clients of the broker at BOOTSTRAP, which may be Apache Kafka; see scripts/with-tiered-broker.

const benchRecordBytes = 16 << 10

func benchClient(b *testing.B, opts ...kgo.Opt) *kgo.Client {
	if os.Getenv("BOOTSTRAP") == "" {
		b.Skip("needs BOOTSTRAP; run make check WHAT=bench-tiered")
	}
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(os.Getenv("BOOTSTRAP")), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(cl.Close)
	return cl
}

func benchTopic(b *testing.B, cl *kgo.Client, tiered bool) string {
	name, set := rand.Text(), map[string]*string{"segment.bytes": new("16777216"), "retention.bytes": new("16777216")}
	if tiered {
		set["remote.storage.enable"], set["local.retention.bytes"], set["retention.bytes"] = new("true"), new("1"), new("-1")
	}
	if _, err := kadm.NewClient(cl).CreateTopic(b.Context(), 1, 1, set, name); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { kadm.NewClient(cl).DeleteTopic(context.Background(), name) })
	return name
}

// coldTopic returns a topic whose first records, as many as it returns, are only in the bucket.
func coldTopic(b *testing.B) (topic string, records int64) {
	const total = 512 << 20 / benchRecordBytes
	cl, payload := benchClient(b), make([]byte, benchRecordBytes)
	topic = benchTopic(b, cl, true)
	for range total {
		cl.Produce(b.Context(), &kgo.Record{Topic: topic, Value: payload}, nil)
	}
	for err := cl.Flush(b.Context()); records < total*9/10; <-time.After(time.Second) {
		if err != nil {
			b.Fatal(err)
		}
		var local kadm.ListedOffsets
		local, err = kadm.NewClient(cl).ListLocalLogStartOffsets(b.Context(), topic)
		records = local[topic][0].Offset
	}
	return topic, records
}

// readCold reads a cold topic once. It pauses after each record, for as long as pace says.
func readCold(ctx context.Context, cl *kgo.Client, topic string, records int64, pace time.Duration) {
	cl.AddConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(0)}})
	defer cl.PurgeTopicsFromConsuming(topic)
	for began, read := time.Now(), int64(0); read < records && ctx.Err() == nil; {
		read += int64(cl.PollFetches(ctx).NumRecords())
		<-time.After(time.Until(began.Add(time.Duration(read) * pace)))
	}
}

func BenchmarkColdPartition(b *testing.B) {
	topic, records := coldTopic(b)
	cl := benchClient(b, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{}))
	b.SetBytes(records * benchRecordBytes)
	for b.Loop() {
		readCold(b.Context(), cl, topic, records, 0)
	}
}

// BenchmarkProduceLatency sends 8 MB/s, one record at a time. Its cold reader takes 32 MB/s.
func BenchmarkProduceLatency(b *testing.B) {
	cold, records := coldTopic(b)
	for _, load := range []string{"untiered", "uploads", "uploads and cold reads"} {
		b.Run(load, func(b *testing.B) {
			cl, reader := benchClient(b), benchClient(b, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{}))
			record := kgo.Record{Topic: benchTopic(b, cl, load != "untiered"), Value: make([]byte, benchRecordBytes)}
			ctx, stop := context.WithCancel(b.Context())
			var reading sync.WaitGroup
			reading.Go(func() {
				for load == "uploads and cold reads" && ctx.Err() == nil {
					readCold(ctx, reader, cold, records, 500*time.Microsecond)
				}
			})
			every := time.NewTicker(2 * time.Millisecond)
			var took []time.Duration
			for b.Loop() {
				<-every.C
				began := time.Now()
				if err := cl.ProduceSync(ctx, new(record)).FirstErr(); err != nil {
					b.Fatal(err)
				}
				took = append(took, time.Since(began))
			}
			stop()
			reading.Wait()
			slices.Sort(took)
			b.ReportMetric(float64(took[len(took)/2].Microseconds()), "p50-us")
			b.ReportMetric(float64(took[len(took)*99/100].Microseconds()), "p99-us")
		})
	}
}
