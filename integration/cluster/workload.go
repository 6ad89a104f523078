package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/history"
)

const (
	historyPartitions = 3

	// The broker aborts a transaction that is open for this long. The timeout is short, so that an
	// abandoned transaction does not block read_committed consumers for long.
	historyTransactionTimeout = 5 * time.Second
)

// HistorySettings are broker arguments that make the brokers notice a dead client quickly.
var HistorySettings = []string{
	"--set", "group.initial.rebalance.delay.ms=0", "--set", "group.min.session.timeout.ms=1000",
	"--set", "transaction.abort.timed.out.transaction.cleanup.interval.ms=500",
	"--set", "group.consumer.heartbeat.interval.ms=1000", "--set", "group.consumer.min.heartbeat.interval.ms=500",
}

// QuickSettings are broker arguments with short times, so that a cluster reacts while a fault lasts.
var QuickSettings = []string{
	"--set", "replica.lag.time.max.ms=3000", "--set", "metadata.log.max.record.bytes.between.snapshots=65536",
	"--set", "group.consumer.session.timeout.ms=6000", "--set", "group.consumer.min.session.timeout.ms=6000",
}

// workloadConfig configures the clients of a Workload.
type workloadConfig struct {
	addrs    []string // All brokers. Up to three of them get a replica of each partition.
	segment  int      // The segment.bytes of the topics.
	seed     uint64
	interval time.Duration // The pause between two operations of one client.
	session  time.Duration // The session timeout of members of the classic group.
	maxPoll  int           // The most records that a member processes in one transaction.
	readFrom kgo.Offset    // Where a new reader begins.
	steady   bool          // No client restarts at random, and transactions may take a minute.
	common   []kgo.Opt     // More options for all clients.
}

func (c workloadConfig) transactionTimeout() time.Duration {
	if c.steady {
		return time.Minute
	}
	return historyTransactionTimeout
}

// newRecordedWorkload creates the topics and returns a run whose clients are not started yet.
func newRecordedWorkload(t *testing.T, cfg workloadConfig) *Workload {
	t.Helper()
	r := &Workload{workloadConfig: cfg, t: t, began: time.Now(), groups: []processorGroup{
		{name: "classic", out: "classic-out"},
		{name: "consumer", out: "consumer-out", options: []kgo.Opt{kgo.ServerSideBalancer(), kgo.Balancers(kgo.RangeBalancer())}},
	}}
	r.UseAddrs(cfg.addrs)
	created, err := integration.NewAdminClient(t, cfg.addrs[0], cfg.common...).CreateTopics(t.Context(), historyPartitions, int16(min(3, len(cfg.addrs))),
		map[string]*string{"segment.bytes": new(fmt.Sprint(cfg.segment))}, r.topics()...)
	if err := errors.Join(err, created.Error()); err != nil {
		t.Fatal(err)
	}
	for _, g := range r.groups {
		r.History.Processed = append(r.History.Processed, history.ExactlyOncePipeline{
			Group: g.name, In: partitionsOf(historyIn), Out: partitionsOf(g.out),
		})
	}
	return r
}

// NewWorkload returns a light load whose clients notice a failed node quickly. Each client pauses
// for the interval between two operations.
func (c *Cluster) NewWorkload(t *testing.T, seed uint64, interval time.Duration) *Workload {
	load := newRecordedWorkload(t, workloadConfig{
		addrs: c.Addrs(), seed: seed, interval: interval, session: 6 * time.Second,
		segment: 32 << 10, // The load fills it in about ten seconds, so that there are older segments to corrupt.
		maxPoll: 200, readFrom: kgo.NewOffset().AtEnd().Relative(-500),
		common: append([]kgo.Opt{
			kgo.MetadataMinAge(250 * time.Millisecond), kgo.MetadataMaxAge(3 * time.Second), kgo.DialTimeout(time.Second),
			kgo.RequestTimeoutOverhead(*SessionTimeout), kgo.ProduceRequestTimeout(*SessionTimeout),
			kgo.FetchMaxWait(time.Second), kgo.RebalanceTimeout(10 * time.Second),
			kgo.RetryBackoffFn(func(int) time.Duration { return 200 * time.Millisecond }),
		}, c.Login...),
	})
	Retry(t, "the topics of the load", func(ctx context.Context) error { // Callers choose topics from Partitions.
		known, err := c.PartitionsAt(ctx, c.BrokerIDs()[0])
		for _, topic := range load.topics() {
			if err == nil && !slices.ContainsFunc(known, func(p PartitionState) bool { return p.Topic == topic }) {
				err = fmt.Errorf("the first broker does not know the topic %s yet", topic)
			}
		}
		return err
	})
	return load
}

// RunClientsDuring runs the clients until the function faults returns. Then it waits until the groups have
// processed all records, and adds the final contents of the topics to the history.
func (r *Workload) RunClientsDuring(faults func()) {
	var abandon context.CancelFunc
	r.operations, abandon = context.WithCancel(r.t.Context())
	writing, stopWriting := context.WithCancel(r.operations)
	processing, stopProcessing := context.WithCancel(r.operations)
	var writers, processors sync.WaitGroup
	for n := range 3 {
		writers.Go(func() { r.writeTransactions(writing, n) })
	}
	writers.Go(func() { r.writeWithoutTransactions(writing) })
	writers.Go(func() { r.sampleOffsets(writing) })
	for n := range 2 {
		writers.Go(func() { r.runConsumer(writing, n) })
	}
	for _, g := range r.groups {
		for n := range 2 {
			processors.Go(func() { r.runProcessor(processing, g, n) })
		}
	}
	defer processors.Wait()
	defer stopProcessing()
	defer writers.Wait()
	defer stopWriting()
	defer abandon() // If the test fails, operations may never end.

	faults()
	stopWriting()
	writers.Wait()
	final := r.newFinalReader(kgo.ReadCommitted())
	final.readAll(func() bool { return r.History.HasLoss() || final.isAllInputProcessed() })
	stopProcessing()
	processors.Wait()
	final.readAll(func() bool { return true })
	logs := r.newFinalReader(kgo.ReadUncommitted())
	logs.readAll(func() bool { return true })
	r.History.Final, r.History.Logs = final.seen, logs.withMarkers
}

// WorkloadCounts counts the operations, records and anomalies of a Workload.
type WorkloadCounts struct {
	Committed, Aborted, Unknown int // Transactions and plain sends.
	Acknowledged, Polled        int // Records.
	Marks, Commits              int // Samples of watermarks and of committed offsets.
	Anomalies                   int
}

// CheckHistory fails the test if the recorded operations show an anomaly, or if an expected kind of
// operation never happened.
func (r *Workload) CheckHistory() WorkloadCounts {
	t := r.t
	counts := WorkloadCounts{Marks: len(r.History.Marks), Commits: len(r.History.Commits)}
	for _, op := range r.History.Ops {
		counts.Polled += len(op.Polls)
		switch {
		case len(op.Sends) == 0:
		case op.Outcome == history.Committed:
			counts.Committed++
			counts.Acknowledged += len(op.Sends)
		case op.Outcome == history.Aborted:
			counts.Aborted++
		default:
			counts.Unknown++
		}
	}
	for what, n := range map[string]int{
		"committed operation": counts.Committed, "aborted operation": counts.Aborted,
		"polled record": counts.Polled, "mark": counts.Marks, "commit": counts.Commits,
	} {
		if n == 0 {
			t.Errorf("the run has no %s, and so shows nothing of any", what)
		}
	}
	found := history.FindAnomalies(&r.History)
	for _, a := range found[:min(len(found), 20)] {
		t.Error(a)
	}
	if len(found) > 20 {
		t.Errorf("and %d more", len(found)-20)
	}
	counts.Anomalies = len(found)
	return counts
}

const historyIn = "in"

// partitionsOf returns the names that the history uses for the partitions of a topic.
func partitionsOf(topic string) []history.Partition {
	var list []history.Partition
	for p := range int32(historyPartitions) {
		list = append(list, partitionOf(topic, p))
	}
	return list
}

func partitionOf(topic string, p int32) history.Partition {
	return history.Partition(fmt.Sprintf("%s-%d", topic, p))
}

// processorGroup is a group that copies the records of one topic to another.
type processorGroup struct {
	name, out string
	options   []kgo.Opt
}
