package bench

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/retry"
)

// EndToEndLatencyConfig configures the latency benchmark, MeasureEndToEndLatency.
type EndToEndLatencyConfig struct {
	// RecordBytes is the size of each value, at least 8.
	RecordBytes int
	// RatePerSecond is the number of records to send per second. They are sent at even intervals.
	RatePerSecond int
	// Duration is how long the measurement lasts, not counting the warm-up.
	Duration time.Duration
	// Acks is the producer's acks setting: 0, 1, or -1 for all.
	Acks int
}

// warmUp is how long MeasureEndToEndLatency runs before it measures.
const warmUp = time.Second

// MeasureEndToEndLatency sends records at a steady rate while a consumer waits for them. It measures
// the time from passing a record to the producer client until the consumer receives the record. The
// producer does not wait for acknowledgements. So if the broker stalls, the delay shows in the
// latency of every record that is sent during the stall.
func MeasureEndToEndLatency(ctx context.Context, t TargetBroker, load EndToEndLatencyConfig) (Result, error) {
	if load.RecordBytes < 8 || load.RatePerSecond <= 0 || load.Duration <= 0 {
		return Result{}, fmt.Errorf("a load of %d bytes at %d a second for %v: use at least 8 bytes, a rate and a duration", load.RecordBytes, load.RatePerSecond, load.Duration)
	}
	topic, remove, err := t.ensureTopic(ctx)
	if err != nil {
		return Result{}, err
	}
	defer remove()
	produce := ProduceConfig{RecordBytes: load.RecordBytes, Acks: load.Acks, OneByOne: true, Count: 1}
	opts, err := produce.clientOptions(topic)
	if err != nil {
		return Result{}, err
	}
	producer, err := t.newClient(opts...)
	if err != nil {
		return Result{}, err
	}
	defer producer.CloseAllowingRebalance()
	// The consumer starts at the end, because an existing topic may have records.
	if err := produce.sendWarmUpRecords(ctx, []*kgo.Client{producer}, 1); err != nil {
		return Result{}, fmt.Errorf("the first record was not accepted: %w", err)
	}
	ends, err := kadm.NewClient(producer).ListEndOffsets(ctx, topic)
	if err := cmp.Or(err, ends.Error()); err != nil {
		return Result{}, err
	}
	starts := map[int32]kgo.Offset{} // Without leader epochs, because MinimalServer cannot validate them.
	ends.Each(func(end kadm.ListedOffset) { starts[end.Partition] = kgo.NewOffset().At(end.Offset) })
	consumer, err := t.newClient(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: starts}))
	if err != nil {
		return Result{}, err
	}
	defer consumer.CloseAllowingRebalance()

	total := load.recordCount(warmUp + load.Duration)
	skip := load.recordCount(warmUp)
	return runWorkers(ctx, t.PID, 2, func(ctx context.Context, worker int, sum *workerResult) error {
		if worker == 0 {
			return produceAtRate(ctx, producer, load, total)
		}
		return consumeAndMeasureLatency(ctx, consumer, skip, total, sum)
	})
}

func (load EndToEndLatencyConfig) recordCount(d time.Duration) int64 {
	return int64(d.Seconds() * float64(load.RatePerSecond))
}

// produceAtRate sends records at the configured rate. The first eight bytes of each value hold the
// send time, in nanoseconds since a fixed reference time.
func produceAtRate(ctx context.Context, cl *kgo.Client, load EndToEndLatencyConfig, total int64) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	period := time.Second / time.Duration(load.RatePerSecond)
	text := generatePayloads(load.RecordBytes, 1)
	start := time.Now()
	for i := range total {
		if ahead := time.Until(start.Add(time.Duration(i) * period)); ahead > 0 {
			if retry.Sleep(ctx, ahead) != nil {
				return context.Cause(ctx)
			}
		}
		value := append([]byte(nil), text[int(i)%len(text)]...)
		binary.BigEndian.PutUint64(value, uint64(time.Since(epoch)))
		cl.Produce(ctx, &kgo.Record{Value: value}, func(_ *kgo.Record, err error) {
			if err != nil {
				cancel(fmt.Errorf("a record was not accepted: %w", err))
			}
		})
	}
	if err := cl.Flush(ctx); err != nil && context.Cause(ctx) == nil {
		return err
	}
	return context.Cause(ctx)
}

// epoch is the reference point for the send times stored in records. Durations since epoch use
// the monotonic clock, so changes of the wall clock do not matter.
var epoch = time.Now()

// consumeAndMeasureLatency consumes total records and adds their latencies to sum. The parameter skip
// is the number of warm-up records at the start, whose latencies are left out.
func consumeAndMeasureLatency(ctx context.Context, cl *kgo.Client, skip, total int64, sum *workerResult) error {
	for seen := int64(0); seen < total; {
		polled := cl.PollFetches(ctx)
		now := time.Since(epoch)
		if err := polled.Err(); err != nil {
			return err
		}
		polled.EachRecord(func(rec *kgo.Record) {
			if len(rec.Value) < 8 {
				return // A warm-up record that was not committed when the consumer began.
			}
			sum.records++
			sum.bytes += int64(len(rec.Value))
			if seen++; seen > skip {
				sum.latency.Add(now - time.Duration(binary.BigEndian.Uint64(rec.Value)))
			}
		})
	}
	return nil
}
