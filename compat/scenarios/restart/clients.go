package restart

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
	"github.com/moldau-broker/moldau/compat/scenario/client"
)

// clientsScenarios test that clients keep producing and consuming across a broker restart.
var clientsScenarios = []scenario.Scenario{
	{ID: "restart.franz-go", Level: scenario.Core, Rule: "While the broker restarts, an idempotent producer of franz-go writes each record once and in order, and a group reads all of them.", Sources: []string{"KIP-98"}, Restarts: true, Run: testFranzSurvivesBrokerRestart},
	{ID: "restart.sarama", Level: scenario.Core, Rule: "While the broker restarts, an idempotent producer of sarama writes each record once and in order, and a group reads all of them.", Sources: []string{"KIP-98"}, Restarts: true, Run: testSaramaSurvivesBrokerRestart},
}

// backgroundProducer produces consecutive numbers to partition 0 in the background until it is stopped.
type backgroundProducer struct {
	t     *scenario.T
	topic string
	halt  func()
	done  chan struct{}
	n     int   // Number of records. Valid after done is closed.
	err   error // The error that stopped the producer, or nil after halt. Valid after done is closed.
}

func startBackgroundProducer(t *scenario.T, topic string, write func(value string) error) *backgroundProducer {
	ctx, cancel := context.WithCancel(t.Context())
	w := &backgroundProducer{t: t, topic: topic, halt: cancel, done: make(chan struct{})}
	go func() {
		defer close(w.done)
		for ctx.Err() == nil && w.err == nil {
			if w.err = write(strconv.Itoa(w.n)); w.err == nil {
				w.n++
			}
		}
	}()
	t.Cleanup(cancel) // An idempotent write may return only when a later cleanup closes its client.
	return w
}

// stop stops the producer and returns how many records it has produced.
func (w *backgroundProducer) stop() int {
	w.halt()
	select {
	case <-w.done:
	case <-w.t.Context().Done():
		w.t.Fatalf("the producer's last record was never acknowledged")
	}
	return w.n
}

// waitForMoreRecords waits until the producer has written n more records.
func (w *backgroundProducer) waitForMoreRecords(n int64) {
	n += w.t.EndOffset(w.topic)
	w.t.WaitUntil(fmt.Sprint(n, " records"), func() bool {
		select {
		case <-w.done:
			w.t.Fatalf("record %d: %v", w.n, w.err)
		default:
		}
		return w.t.EndOffset(w.topic) >= n
	})
}

// readAllRecordValues returns the values of all records in partition 0.
func readAllRecordValues(t *scenario.T, topic string) (all []string) {
	for end := t.EndOffset(topic); int64(len(all)) < end; {
		got := scenario.RecordValues(t.ReadRecords(topic, int64(len(all))))
		if len(got) == 0 {
			t.Fatalf("nothing at offset %d of %d", len(all), end)
		}
		all = append(all, got...)
	}
	return all
}

func testFranzSurvivesBrokerRestart(t *scenario.T) {
	topic, group := t.CreateUniqueTopic(1), t.NewGroupID()
	producer := client.NewFranzClient(t)
	reader := client.NewFranzClient(t, new(client.AssignmentTracker).ClientOptions(group, topic)...)
	ctx := t.Context() // Capture it now: cleanup replaces t's context while the producer may still run.
	w := startBackgroundProducer(t, topic, func(value string) error {
		return producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr()
	})
	w.waitForMoreRecords(100)
	before := client.PollFranzRecords(t, reader, 50)
	t.RequireNoError("commit", reader.CommitUncommittedOffsets(t.Context()))
	t.RestartBroker()
	t.WaitForPartitions(topic, 1)
	w.waitForMoreRecords(100)
	n := w.stop()
	scenario.RequireEqualLists(t, "what was written", readAllRecordValues(t, topic), client.ConsecutiveNumberStrings(0, n))
	got := client.FranzRecordValues(before)
	for len(got) < n { // A poll may return an error while the broker restarts.
		got = append(got, client.FranzRecordValues(client.PollFranzWithShortTimeout(t, reader))...)
		if t.Context().Err() != nil {
			t.Fatalf("%d of %d records came", len(got), n)
		}
	}
	scenario.RequireEqualLists(t, "what was read", got, client.ConsecutiveNumberStrings(0, n))
	t.RequireNoError("commit after the restart", reader.CommitUncommittedOffsets(t.Context()))
	scenario.RequireEqual(t, "committed", t.CommittedOffset(t.NewestAPIVersion(kmsg.OffsetFetch, 5), group, topic, 0).Offset, int64(n))
	reader.Close()
}

func testSaramaSurvivesBrokerRestart(t *scenario.T) {
	s := &client.SaramaFixture{T: t, Release: client.SaramaReleases[len(client.SaramaReleases)-1]}
	topic, group := t.CreateUniqueTopic(1), t.NewGroupID()
	c := s.NewConfig()
	c.Producer.Idempotent = true
	c.Producer.Retry.Max, c.Producer.Retry.Backoff = 10000, 50*time.Millisecond
	c.Metadata.Retry.Max = 1000 // Otherwise sarama gives up as soon as a partition has no leader.
	producer := s.NewProducer(c)
	w := startBackgroundProducer(t, topic, func(value string) error {
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(value)})
		return err
	})
	w.waitForMoreRecords(100)
	reader := s.NewGroupMember(group, topic)
	before := s.ReadRecordsFromGroupMember(reader, 50)
	reader.Commit(before)
	reader.Leave()
	t.RestartBroker()
	t.WaitForPartitions(topic, 1)
	w.waitForMoreRecords(100)
	n := w.stop()
	scenario.RequireEqualLists(t, "what was written", readAllRecordValues(t, topic), client.ConsecutiveNumberStrings(0, n))
	reader = s.NewGroupMember(group, topic)
	scenario.RequireEqualLists(t, "what was read after the commit", client.SaramaRecordValues(s.ReadRecordsFromGroupMember(reader, n-50)), client.ConsecutiveNumberStrings(50, n-50))
	reader.Leave()
}
