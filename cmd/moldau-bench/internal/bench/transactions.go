package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TransactionConfig configures the transaction benchmark, MeasureTransactions.
type TransactionConfig struct {
	// RecordBytes is the size of each value; there is no key.
	RecordBytes int
	// Records is the number of records in a transaction.
	Records int
	// Producers is the number of clients. Each has its own transactional id, connection and
	// partition.
	Producers int
	// Count is the total number of transactions that the clients run. If it is 0, the clients run
	// until the broker has used the CPU time given in the field CPU.
	Count int64
	CPU   time.Duration
}

// MeasureTransactions commits transactions. The latency is the time from the first record of a
// transaction until its commit is acknowledged.
func MeasureTransactions(ctx context.Context, t TargetBroker, load TransactionConfig) (Result, error) {
	if load.RecordBytes <= 0 || load.Records <= 0 || load.Count <= 0 && load.CPU <= 0 {
		return Result{}, errors.New("a load needs a record size, records and a count above zero")
	}
	t.Partitions = max(load.Producers, 1)
	topic, remove, err := t.ensureTopic(ctx)
	if err != nil {
		return Result{}, err
	}
	defer remove()
	values := generatePayloads(load.RecordBytes, 1)
	clients := make([]*kgo.Client, t.Partitions)
	for i := range clients {
		clients[i], err = t.newClient(
			kgo.TransactionalID(fmt.Sprintf("%s-%d", topic, i)),
			kgo.DefaultProduceTopic(topic),
			kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProducerBatchCompression(kgo.NoCompression()),
		)
		if err != nil {
			return Result{}, err
		}
		defer clients[i].CloseAllowingRebalance()
		// The first transaction is not measured, because it also looks up metadata, the
		// coordinator and the producer id.
		if err := load.runTransaction(ctx, clients[i], values[:1], i); err != nil {
			return Result{}, fmt.Errorf("the first transaction: %w", err)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	todo, err := newRecordBudget(ctx, t.PID, runStopCondition{count: load.Count, cpu: load.CPU})
	if err != nil {
		return Result{}, err
	}
	return runWorkers(ctx, t.PID, len(clients), func(ctx context.Context, worker int, sum *workerResult) error {
		for next := 0; todo.reserveRecords(1) == 1; next++ {
			start := time.Now()
			from := next * load.Records % len(values)
			if err := load.runTransaction(ctx, clients[worker], values[from:], worker); err != nil {
				return fmt.Errorf("a transaction: %w", err)
			}
			sum.latency.Add(time.Since(start))
			sum.records += int64(load.Records)
			sum.bytes += int64(load.Records * load.RecordBytes)
		}
		return nil
	})
}

// runTransaction runs one transaction with records for one partition.
func (load TransactionConfig) runTransaction(ctx context.Context, cl *kgo.Client, values [][]byte, partition int) error {
	if err := cl.BeginTransaction(); err != nil {
		return err
	}
	var first kgo.FirstErrPromise
	for i := range load.Records {
		cl.Produce(ctx, &kgo.Record{Partition: int32(partition), Value: values[i%len(values)]}, first.Promise())
	}
	if err := cl.Flush(ctx); err != nil {
		return err
	}
	if err := first.Err(); err != nil {
		return err
	}
	return cl.EndTransaction(ctx, kgo.TryCommit)
}
