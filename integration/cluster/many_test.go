package cluster

import (
	"context"
	"flag"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

var manyNodes = flag.Int("many-nodes", 0, "the number of nodes in TestManyNodes; 0 skips it")

// TestManyNodes restarts the nodes of a large cluster one after the other. Three of them are also controllers. Beside the
// usual load of transactions and groups, a producer writes to a topic that has leaders on all nodes.
func TestManyNodes(t *testing.T) {
	integration.SkipUnlessMoldau(t)
	if *manyNodes == 0 {
		t.Skip("make check WHAT=processes/many-nodes runs it")
	}
	addrs, controllers := make([]string, *manyNodes), make([]string, *manyNodes)
	for i := range addrs {
		if addrs[i] = integration.FindFreeAddr(t); i < 3 {
			controllers[i] = integration.FindFreeAddr(t)
		}
	}
	c := NewStopped(t, addrs, controllers)
	c.Start(t)
	c.AwaitFullISR(t)
	load := c.NewSteadyWorkload(t, 50*time.Millisecond)
	wide := newWideLoad(t, c, load, int32(10**manyNodes))
	c.AwaitFullISR(t)
	load.RunClientsDuring(func() {
		defer wide.start(t)()
		load.AwaitProgress()
		for i, n := range c.Nodes {
			began := time.Now()
			n.Stop(t)
			stopped := time.Since(began)
			load.AwaitProgress()
			began = time.Now()
			c.StartNode(t, i)
			c.AwaitReady(t, i)
			c.AwaitFullISR(t)
			t.Logf("node %d stopped in %v, and was in sync %v after its start", i+1, stopped.Round(time.Millisecond), time.Since(began).Round(time.Millisecond))
		}
	})
	t.Logf("%+v; the longest pauses: %s", load.CheckHistory(), load.TakeLongestPauses())
	wide.check(t)
	c.CheckNoFatalLogLines(t)
	c.CheckReplicas(t)
}

// wideLoad writes in rounds. Each partition of its topic gets the number of the round, so a record's value is its offset.
type wideLoad struct {
	client     *kgo.Client
	partitions int32
	rounds     int
	longest    time.Duration // Of the rounds.
}

const wideTopic = "wide"

func newWideLoad(t *testing.T, c *Cluster, load *Workload, partitions int32) *wideLoad {
	t.Helper()
	if _, err := c.Admin.CreateTopic(t.Context(), partitions, 3, nil, wideTopic); err != nil {
		t.Fatal(err)
	}
	// Without StopProducerOnDataLossDetected the client hides lost records.
	client, err := kgo.NewClient(load.ClientOptions(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.StopProducerOnDataLossDetected(),
		kgo.UnknownTopicRetries(-1), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return &wideLoad{client: client, partitions: partitions}
}

// start returns a function that ends the load after its round.
func (w *wideLoad) start(t *testing.T) (stop func()) {
	t.Helper()
	writing, end := context.WithCancel(t.Context())
	var producer sync.WaitGroup
	producer.Go(func() {
		tick := time.NewTicker(200 * time.Millisecond)
		defer tick.Stop()
		for ; writing.Err() == nil; <-tick.C {
			if err := w.writeRound(t.Context()); err != nil {
				t.Errorf("round %d: %v", w.rounds, err)
				return
			}
		}
	})
	return func() { end(); producer.Wait() }
}

func (w *wideLoad) writeRound(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, HealIn)
	defer cancel()
	var round []*kgo.Record
	for p := range w.partitions {
		round = append(round, &kgo.Record{Topic: wideTopic, Partition: p, Value: fmt.Append(nil, w.rounds)})
	}
	began := time.Now()
	if err := w.client.ProduceSync(ctx, round...).FirstErr(); err != nil {
		return err
	}
	w.rounds, w.longest = w.rounds+1, max(w.longest, time.Since(began))
	return nil
}

// check reads the topic. A lost or doubled record shifts the offsets of all later ones.
func (w *wideLoad) check(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), HealIn)
	defer cancel()
	w.client.AddConsumeTopics(wideTopic)
	want := w.rounds * int(w.partitions)
	for read := 0; read < want; {
		fetches := w.client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("after %d of %d records: %v", read, want, err)
		}
		for _, r := range fetches.Records() {
			if read++; string(r.Value) != strconv.FormatInt(r.Offset, 10) {
				t.Fatalf("partition %d has the record %s at offset %d", r.Partition, r.Value, r.Offset)
			}
		}
	}
	t.Logf("%d records in %d partitions; the longest round took %v", want, w.partitions, w.longest.Round(time.Millisecond))
}
