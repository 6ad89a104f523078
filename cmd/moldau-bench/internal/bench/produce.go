package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// ProduceConfig configures the producer benchmark, MeasureProduce.
type ProduceConfig struct {
	// RecordBytes is the size of each value; there is no key.
	RecordBytes int
	// BatchBytes is the maximum size of a batch. 0 selects the client's default of 1 MB.
	BatchBytes int32
	// BatchRecords, if positive, replaces BatchBytes. So many records in a row then go to one partition, and fill a batch.
	BatchRecords int
	// BufferBytes limits the unacknowledged records of each client. 0 selects enough to keep each connection busy.
	BufferBytes int
	// Compression is none, gzip, snappy, lz4 or zstd.
	Compression string
	// Acks is the producer's acks setting: 0, 1 or -1 (all). With -1, the producer is idempotent.
	Acks int
	// Connections is the number of clients, each with its own connection.
	Connections int
	// OneByOne makes each client wait for the acknowledgement before it sends the next
	// record. So each request has one record.
	OneByOne bool
	// Count is the total number of records to send. If Count is 0, producers run until the broker has
	// used the CPU time given in CPU. If both are 0, they run for Duration.
	Count    int64
	CPU      time.Duration
	Duration time.Duration
}

// everyNth is the sampling interval for latency: only one record in everyNth is timed. Timing every
// record would cost too much, because reading the clock is slower than sending a small record.
const everyNth = 16

// MeasureProduce sends records to the partitions in turn, and returns when all are acknowledged.
func MeasureProduce(ctx context.Context, t TargetBroker, load ProduceConfig) (Result, error) {
	topic, remove, err := t.ensureTopic(ctx)
	if err != nil {
		return Result{}, err
	}
	defer remove()
	return produceToTopic(ctx, t, load, topic)
}

func produceToTopic(ctx context.Context, t TargetBroker, load ProduceConfig, topic string) (Result, error) {
	opts, err := load.clientOptions(topic)
	if err != nil {
		return Result{}, err
	}
	clients := make([]*kgo.Client, max(load.Connections, 1))
	for i := range clients {
		if clients[i], err = t.newClient(opts...); err != nil {
			return Result{}, err
		}
		defer clients[i].CloseAllowingRebalance()
	}
	if err := load.sendWarmUpRecords(ctx, clients, max(t.Partitions, 1)); err != nil {
		return Result{}, fmt.Errorf("%v did not accept the first record: %w", t.Bootstrap, err)
	}
	values := generatePayloads(load.RecordBytes, 1)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	todo, err := newRecordBudget(ctx, t.PID, runStopCondition{load.Count, load.Duration, load.CPU})
	if err != nil {
		return Result{}, err
	}
	return runWorkers(ctx, t.PID, len(clients), func(ctx context.Context, worker int, sum *workerResult) error {
		if load.OneByOne {
			return produceSync(ctx, clients[worker], values, todo, sum)
		}
		return produceAsync(ctx, clients[worker], values, todo, sum)
	})
}

// sendWarmUpRecords sends records that are not measured. They make each client fetch metadata and a
// producer id, and make the broker create the files of each partition.
func (load ProduceConfig) sendWarmUpRecords(ctx context.Context, clients []*kgo.Client, partitions int) error {
	for i, cl := range clients {
		n := 1
		if i == 0 {
			n = partitions
		}
		for range n {
			if err := cl.ProduceSync(ctx, &kgo.Record{Value: []byte("first")}).FirstErr(); err != nil {
				return err
			}
		}
	}
	return nil
}

// clientOptions returns the options of the clients.
func (load ProduceConfig) clientOptions(topic string) ([]kgo.Opt, error) {
	codecs := map[string]kgo.CompressionCodec{
		"":       kgo.NoCompression(),
		"none":   kgo.NoCompression(),
		"gzip":   kgo.GzipCompression(),
		"snappy": kgo.SnappyCompression(),
		"lz4":    kgo.Lz4Compression(),
		"zstd":   kgo.ZstdCompression(),
	}
	codec, ok := codecs[load.Compression]
	if !ok {
		return nil, fmt.Errorf("compression %q: use none, gzip, snappy, lz4 or zstd", load.Compression)
	}
	if load.RecordBytes <= 0 || load.Count < 0 || load.Count == 0 && load.CPU <= 0 && load.Duration <= 0 {
		return nil, errors.New("a load needs a record size, and a count or a duration, above zero")
	}
	opts := []kgo.Opt{
		kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		kgo.ProducerBatchCompression(codec),
		kgo.MaxBufferedRecords(1 << 20),
		kgo.MaxBufferedBytes(cmp.Or(load.BufferBytes, max(64<<20/max(load.Connections, 1), 4<<20))),
	}
	if load.BatchRecords > 0 {
		const recordOverheadBytes, batchOverheadBytes = 16, 100
		load.BatchBytes = int32(load.BatchRecords*(load.RecordBytes+recordOverheadBytes) + batchOverheadBytes)
		opts = append(opts, kgo.RecordPartitioner(partitionInTurns(load.BatchRecords)))
	}
	if load.OneByOne {
		opts = append(opts, kgo.ProducerLinger(0))
	}
	if load.BatchBytes > 0 {
		opts = append(opts, kgo.ProducerBatchMaxBytes(load.BatchBytes))
	}
	switch load.Acks {
	case -1:
		return append(opts, kgo.RequiredAcks(kgo.AllISRAcks())), nil
	case 0:
		return append(opts, kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite()), nil
	case 1:
		return append(opts, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite()), nil
	}
	return nil, fmt.Errorf("acks %d: use 0, 1 or -1 (all)", load.Acks)
}

// partitionInTurns sends so many records to each partition before it goes on to the next. Clients begin at different ones.
func partitionInTurns(records int) kgo.Partitioner {
	const stride = 157 // A prime, so that it spreads the clients over any round number of partitions.
	var clients atomic.Int32
	return kgo.BasicConsistentPartitioner(func(string) func(*kgo.Record, int) int {
		sent := records * stride * int(clients.Add(1))
		return func(_ *kgo.Record, partitions int) int {
			sent++
			return sent / records % partitions
		}
	})
}

// produceAsync produces records asynchronously, fast enough to keep the client's buffer full.
func produceAsync(ctx context.Context, cl *kgo.Client, values [][]byte, todo *recordBudget, sum *workerResult) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// The client calls produce callbacks one at a time, so they can update sum without a lock.
	acked := func(rec *kgo.Record, err error) {
		if err != nil {
			cancel(fmt.Errorf("a record was not accepted: %w", err))
			return
		}
		sum.records++
		sum.bytes += int64(len(rec.Value))
	}
	next := 0
	for ctx.Err() == nil {
		n := todo.reserveRecords(everyNth)
		if n == 0 {
			break
		}
		for i := range n {
			promise := acked
			if i == 0 {
				start := time.Now()
				promise = func(rec *kgo.Record, err error) {
					sum.latency.Add(time.Since(start))
					acked(rec, err)
				}
			}
			cl.Produce(ctx, &kgo.Record{Value: values[next%len(values)]}, promise)
			next++
		}
	}
	if err := cl.Flush(ctx); err != nil && context.Cause(ctx) == nil {
		return err
	}
	return context.Cause(ctx)
}

// produceSync waits for the acknowledgement of each record before it sends the next.
func produceSync(ctx context.Context, cl *kgo.Client, values [][]byte, todo *recordBudget, sum *workerResult) error {
	for next := 0; todo.reserveRecords(1) == 1; next++ {
		rec := &kgo.Record{Value: values[next%len(values)]}
		start := time.Now()
		if err := cl.ProduceSync(ctx, rec).FirstErr(); err != nil {
			return fmt.Errorf("a record was not accepted: %w", err)
		}
		sum.latency.Add(time.Since(start))
		sum.records++
		sum.bytes += int64(len(rec.Value))
	}
	return nil
}
