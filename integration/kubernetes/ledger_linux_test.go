package kubernetes

import (
	"context"
	"errors"
	"maps"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

const (
	partitions     = 6
	recordInterval = 50 * time.Millisecond
)

type place struct {
	partition int32
	offset    int64
}

// ledger is an idempotent producer that notes where the cluster has put each record. Only the test's goroutine calls it.
type ledger struct {
	*namespace
	topic  string
	access access
	client *kgo.Client
	stop   func()
	failed integration.FirstError
	mu     struct {
		sync.Mutex
		acknowledged map[place]string
		longestWait  time.Duration // From a send to its acknowledgement, since the last call of note.
		waitEnded    time.Time
	}
}

// startLedger creates a topic, and writes to its partitions in turn until the test calls stop.
func (n *namespace) startLedger(topic string, replicas int16, a access) *ledger {
	l := &ledger{namespace: n, topic: topic, access: a}
	l.mu.acknowledged = map[place]string{}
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
		l.mu.Lock()
		defer l.mu.Unlock()
		if other, ok := l.mu.acknowledged[place{r.Partition, r.Offset}]; ok {
			l.failed.Add(errors.New("the records " + other + " and " + string(r.Value) + " were acknowledged with the same offset"))
		}
		l.mu.acknowledged[place{r.Partition, r.Offset}] = string(r.Value)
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

// check reads the topic with a new client. It must hold each acknowledged record at its offset, and no other. The producer must have stopped.
func (l *ledger) check() {
	l.t.Helper()
	l.mu.Lock()
	missing := maps.Clone(l.mu.acknowledged)
	l.mu.Unlock()
	count := len(missing)
	if count == 0 {
		l.t.Fatal("no record was acknowledged")
	}
	ctx, cancel := context.WithTimeout(l.t.Context(), patience)
	defer cancel()
	consumer := l.newClient(l.access, kgo.ConsumeTopics(l.topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer consumer.Close()
	for len(missing) > 0 {
		fetches := consumer.PollFetches(ctx)
		if ctx.Err() != nil {
			l.t.Fatalf("%d of %d acknowledged records are lost", len(missing), count)
		}
		for r := range fetches.RecordsAll() {
			if want := missing[place{r.Partition, r.Offset}]; want != string(r.Value) {
				l.t.Fatalf("offset %d of partition %d has the record %q, and the ledger has %q", r.Offset, r.Partition, r.Value, want)
			}
			delete(missing, place{r.Partition, r.Offset})
		}
	}
	l.t.Logf("%s has all %d acknowledged records", l.topic, count)
}

// finish stops the producer and checks its records.
func (l *ledger) finish() {
	l.t.Helper()
	l.stop()
	l.check()
}
