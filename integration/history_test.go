package integration

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration/history"
)

var (
	historyTime = flag.Duration("history", 15*time.Second, "how long TestHistory lets clients work before it looks at what they saw")
	historySeed = flag.Uint64("history.seed", 1, "what TestHistory draws transactions and restarts from")
)

const (
	historyPartitions = 3

	// The broker aborts a transaction that is open for this long. The timeout is short, so that an
	// abandoned transaction does not block read_committed consumers for long.
	historyTransactionTimeout = 5 * time.Second
)

// historySettings are broker arguments that make the brokers notice a dead client quickly.
var historySettings = []string{
	"--set", "group.initial.rebalance.delay.ms=0", "--set", "group.min.session.timeout.ms=1000",
	"--set", "transaction.abort.timed.out.transaction.cleanup.interval.ms=500",
	"--set", "group.consumer.heartbeat.interval.ms=1000", "--set", "group.consumer.min.heartbeat.interval.ms=500",
}

// TestHistory checks that clients observe nothing that a correct broker could not show, while the
// broker is killed or stopped every few seconds. The clients commit and abort transactions, poll, and
// process records exactly once in groups of both protocols. The test records all their operations
// (the history) and searches them for anomalies.
//
// Records flow only one way: from the producers through the groups to the readers. So the test cannot
// find the anomalies "precommitted-read" and "G1c", which need a cycle. It can find "G1c-realtime".
func TestHistory(t *testing.T) {
	m := NewMoldauBroker(t, historySettings...)
	m.Start(t)
	t.Logf("-history.seed %d", *historySeed)
	r := newRecordedWorkload(t, workloadConfig{
		addrs: []string{m.Addr()}, seed: *historySeed, segment: 1 << 20,
		interval: 10 * time.Millisecond, maxPoll: 30, readFrom: kgo.NewOffset().AtStart(),
		// If a restart loses the fact that a member left, the group waits until that member's session
		// expires. The timeout is short, so that this happens before the next restart.
		session: 2 * time.Second,
	})
	r.runClientsDuring(func() { t.Logf("%d restarts", restartRepeatedly(t, m)) })
	t.Logf("%+v", r.checkHistory())
}

// workloadConfig configures the clients of a recordedWorkload.
type workloadConfig struct {
	addrs    []string // All brokers. Up to three of them get a replica of each partition.
	segment  int      // The segment.bytes of the topics.
	seed     uint64
	interval time.Duration // The pause between two operations of one client.
	session  time.Duration // The session timeout of members of the classic group.
	maxPoll  int           // The most records that a member processes in one transaction.
	readFrom kgo.Offset    // Where a new reader begins.
	common   []kgo.Opt     // More options for all clients.
}

// newRecordedWorkload creates the topics and returns a run whose clients are not started yet.
func newRecordedWorkload(t *testing.T, cfg workloadConfig) *recordedWorkload {
	t.Helper()
	r := &recordedWorkload{workloadConfig: cfg, t: t, began: time.Now(), groups: []processorGroup{
		{name: "classic", out: "classic-out"},
		{name: "consumer", out: "consumer-out", options: []kgo.Opt{kgo.ServerSideBalancer(), kgo.Balancers(kgo.RangeBalancer())}},
	}}
	created, err := newAdminClient(t, cfg.addrs[0], cfg.common...).CreateTopics(t.Context(), historyPartitions, int16(min(3, len(cfg.addrs))),
		map[string]*string{"segment.bytes": new(fmt.Sprint(cfg.segment))}, r.topics()...)
	if err := errors.Join(err, created.Error()); err != nil {
		t.Fatal(err)
	}
	for _, g := range r.groups {
		r.history.Processed = append(r.history.Processed, history.ExactlyOncePipeline{
			Group: g.name, In: partitionsOf(historyIn), Out: partitionsOf(g.out),
		})
	}
	return r
}

// runClientsDuring runs the clients until the function faults returns. Then it waits until the groups have
// processed all records, and adds the final contents of the topics to the history.
func (r *recordedWorkload) runClientsDuring(faults func()) {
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
	final.readAll(final.isAllInputProcessed)
	stopProcessing()
	processors.Wait()
	final.readAll(func() bool { return true })
	logs := r.newFinalReader(kgo.ReadUncommitted())
	logs.readAll(func() bool { return true })
	r.history.Final, r.history.Logs = final.seen, logs.withMarkers
}

// workloadCounts counts the operations, records and anomalies of a recordedWorkload.
type workloadCounts struct {
	committed, aborted, unknown int // Transactions and plain sends.
	acknowledged, polled        int // Records.
	marks, commits              int // Samples of watermarks and of committed offsets.
	anomalies                   int
}

// checkHistory fails the test if the recorded operations show an anomaly, or if an expected kind of
// operation never happened.
func (r *recordedWorkload) checkHistory() workloadCounts {
	t := r.t
	counts := workloadCounts{marks: len(r.history.Marks), commits: len(r.history.Commits)}
	for _, op := range r.history.Ops {
		counts.polled += len(op.Polls)
		switch {
		case len(op.Sends) == 0:
		case op.Outcome == history.Committed:
			counts.committed++
			counts.acknowledged += len(op.Sends)
		case op.Outcome == history.Aborted:
			counts.aborted++
		default:
			counts.unknown++
		}
	}
	for what, n := range map[string]int{
		"committed operation": counts.committed, "aborted operation": counts.aborted,
		"polled record": counts.polled, "mark": counts.marks, "commit": counts.commits,
	} {
		if n == 0 {
			t.Errorf("the run has no %s, and so shows nothing of any", what)
		}
	}
	found := history.FindAnomalies(&r.history)
	for _, a := range found[:min(len(found), 20)] {
		t.Error(a)
	}
	if len(found) > 20 {
		t.Errorf("and %d more", len(found)-20)
	}
	counts.anomalies = len(found)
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

// restartRepeatedly kills or stops the broker every few seconds and starts it again, for the
// duration that -history sets. It returns the number of restarts.
func restartRepeatedly(t *testing.T, m *MoldauBroker) (restarts int) {
	random := rand.New(rand.NewPCG(*historySeed, 0))
	end := time.After(*historyTime)
	for {
		select {
		case <-end:
			return restarts
		case <-time.After(time.Duration(1000+random.IntN(4000)) * time.Millisecond):
		}
		if random.IntN(3) == 0 {
			m.Stop(t)
		} else {
			m.Kill(t)
		}
		m.Start(t)
		restarts++
	}
}

// processorGroup is a group that copies the records of one topic to another.
type processorGroup struct {
	name, out string
	options   []kgo.Opt
}
