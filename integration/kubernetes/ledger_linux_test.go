package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/history"
)

const (
	partitions     = 6
	recordInterval = 50 * time.Millisecond
)

// ledger is an idempotent producer that notes where the cluster has put each record. Only the test's goroutine calls it.
type ledger struct {
	*namespace
	topic   string
	access  access
	client  *kgo.Client
	stop    func()
	failed  integration.FirstError
	began   time.Time
	history history.History
	mu      struct {
		sync.Mutex
		longestWait time.Duration // From a send to its acknowledgement, since the last call of note.
		waitEnded   time.Time
	}
}

// startLedger creates a topic, and writes to its partitions in turn until the test calls stop.
func (n *namespace) startLedger(topic string, replicas int16, a access) *ledger {
	l := &ledger{namespace: n, topic: topic, access: a, began: time.Now()}
	// Brokers that have only just started may not know the topic for a while.
	l.client = n.newClient(a, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1))
	l.retry("the topic exists", func(ctx context.Context) error {
		_, err := kadm.NewClient(l.client).CreateTopic(ctx, partitions, replicas, nil, topic)
		if errors.Is(err, kerr.TopicAlreadyExists) {
			return nil
		}
		return err
	})
	l.send(0)
	l.note("the first record")
	running, cancel := context.WithCancel(n.t.Context())
	var producer sync.WaitGroup
	producer.Go(func() {
		for count, tick := 1, time.Tick(recordInterval); running.Err() == nil; count++ {
			l.send(count)
			<-tick
		}
	})
	l.stop = func() {
		cancel()
		producer.Wait()
		l.note("the end")
	}
	return l
}

func (l *ledger) send(count int) {
	record := &kgo.Record{Topic: l.topic, Partition: int32(count % partitions), Value: []byte(strconv.Itoa(count))}
	sent := time.Now()
	l.client.Produce(l.t.Context(), record, func(r *kgo.Record, err error) {
		if err != nil {
			l.failed.Add(err)
			return
		}
		l.history.AddOperation(history.ClientOperation{
			Begin: sent.Sub(l.began), End: time.Since(l.began), Outcome: history.Committed, Sends: []history.Record{recordOf(r)},
		})
		l.mu.Lock()
		defer l.mu.Unlock()
		if wait := time.Since(sent); wait > l.mu.longestWait {
			l.mu.longestWait, l.mu.waitEnded = wait, time.Now()
		}
	})
}

// retry repeats a request until it succeeds.
func (l *ledger) retry(what string, request func(context.Context) error) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), patience)
	defer cancel()
	if err := integration.Poll(patience, time.Second, func() error { return request(ctx) }); err != nil {
		l.t.Fatalf("waiting until %s: %v", what, err)
	}
}

// note waits until all records are acknowledged. It logs and returns the longest wait since its last call.
func (l *ledger) note(what string) time.Duration {
	l.t.Helper()
	l.retry("all records are acknowledged after "+what, l.client.Flush)
	l.must(l.failed.Err())
	l.mu.Lock()
	defer l.mu.Unlock()
	wait := l.mu.longestWait
	l.mu.longestWait = 0
	l.t.Logf("%s: the longest wait was %v, until %s", what, wait.Round(time.Millisecond), l.mu.waitEnded.Format("15:04:05.000"))
	return wait
}

func recordOf(r *kgo.Record) history.Record {
	return history.Record{Partition: history.Partition(fmt.Sprint(r.Topic, "-", r.Partition)), Offset: r.Offset, Value: string(r.Value)}
}

// check reads the topic with a new client. It must hold each acknowledged record at its offset, and no other. The producer must have stopped.
func (l *ledger) check() {
	l.t.Helper()
	count := len(l.history.Ops)
	if count == 0 {
		l.t.Fatal("no record was acknowledged")
	}
	ctx, cancel := context.WithTimeout(l.t.Context(), patience)
	defer cancel()
	consumer := l.newClient(l.access, kgo.ConsumeTopics(l.topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer consumer.Close()
	final := map[history.Partition][]history.Record{}
	for read := 0; read < count && ctx.Err() == nil; {
		for r := range consumer.PollFetches(ctx).RecordsAll() {
			record := recordOf(r)
			final[record.Partition], read = append(final[record.Partition], record), read+1
		}
	}
	l.history.Final, l.history.Logs = final, final
	if found := history.FindAnomalies(&l.history); len(found) > 0 {
		l.t.Fatalf("%d anomalies in %d acknowledged records; the first: %v", len(found), count, found[0])
	}
	l.t.Logf("%s has all %d acknowledged records", l.topic, count)
}

// finish stops the producer and checks its records.
func (l *ledger) finish() {
	l.t.Helper()
	l.stop()
	l.check()
}
