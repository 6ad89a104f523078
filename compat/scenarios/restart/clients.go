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

// clientsScenarios test clients that work while the broker restarts.
var clientsScenarios = []scenario.Scenario{
	{ID: "restart.franz-go", Says: "While the broker restarts, an idempotent producer of franz-go writes each record once and in order, and a group reads all of them.", Restarts: true, Run: franzSurvivesBrokerRestart},
	{ID: "restart.sarama", Says: "While the broker restarts, an idempotent producer of sarama writes each record once and in order, and a group reads all of them.", Restarts: true, Run: saramaSurvivesBrokerRestart},
}

// writer produces consecutive numbers to partition 0 in the background until it is stopped.
type writer struct {
	t     *scenario.T
	topic string
	halt  func()
	done  chan struct{}
	n     int   // Number of records. Valid after done is closed.
	err   error // The error that stopped the writer, or nil after halt. Valid after done is closed.
}

func newWriter(t *scenario.T, topic string, write func(value string) error) *writer {
	ctx, cancel := context.WithCancel(t.Context())
	w := &writer{t: t, topic: topic, halt: cancel, done: make(chan struct{})}
	go func() {
		defer close(w.done)
		for ctx.Err() == nil && w.err == nil {
			if w.err = write(strconv.Itoa(w.n)); w.err == nil {
				w.n++
			}
		}
	}()
	t.Cleanup(func() { w.stop() })
	return w
}

// stop stops the writer and returns how many records it has produced.
func (w *writer) stop() int {
	w.halt()
	<-w.done
	return w.n
}

// waitForMore waits until the writer has produced n more records.
func (w *writer) waitForMore(n int64) {
	n += w.t.EndOffset(w.topic)
	w.t.Until(fmt.Sprint(n, " records"), func() bool {
		select {
		case <-w.done:
			w.t.Fatalf("record %d: %v", w.n, w.err)
		default:
		}
		return w.t.EndOffset(w.topic) >= n
	})
}

// readAll returns the values of all records in partition 0.
func readAll(t *scenario.T, topic string) (all []string) {
	for end := t.EndOffset(topic); int64(len(all)) < end; {
		got := scenario.Values(t.Read(topic, int64(len(all))))
		if len(got) == 0 {
			t.Fatalf("nothing at offset %d of %d", len(all), end)
		}
		all = append(all, got...)
	}
	return all
}

func franzSurvivesBrokerRestart(t *scenario.T) {
	topic, group := t.Topic(1), t.Group()
	producer := client.Franz(t)
	reader := client.Franz(t, new(client.Holding).Opts(group, topic)...)
	ctx := t.Context() // Capture it now: cleanup replaces t's context while the writer may still run.
	w := newWriter(t, topic, func(value string) error {
		return producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr()
	})
	w.waitForMore(100)
	before := client.FranzReads(t, reader, 50)
	if err := reader.CommitUncommittedOffsets(t.Context()); err != nil {
		t.Fatalf("commit: %v", err)
	}
	t.Restart()
	t.WaitForPartitions(topic, 1)
	w.waitForMore(100)
	n := w.stop()
	scenario.EqualLists(t, "what was written", readAll(t, topic), client.NumbersFrom(0, n))
	got := client.FranzValues(before)
	for len(got) < n { // A poll may return an error while the broker restarts.
		got = append(got, client.FranzValues(client.FranzPollBriefly(t, reader))...)
		if t.Context().Err() != nil {
			t.Fatalf("%d of %d records came", len(got), n)
		}
	}
	scenario.EqualLists(t, "what was read", got, client.NumbersFrom(0, n))
	if err := reader.CommitUncommittedOffsets(t.Context()); err != nil {
		t.Fatalf("commit after the restart: %v", err)
	}
	scenario.Equal(t, "committed", t.Committed(t.Newest(kmsg.OffsetFetch, 5), group, topic, 0).Offset, int64(n))
	reader.Close()
}

func saramaSurvivesBrokerRestart(t *scenario.T) {
	s := &client.SaramaUser{T: t, Release: client.SaramaReleases[len(client.SaramaReleases)-1]}
	topic, group := t.Topic(1), t.Group()
	c := s.Config()
	c.Producer.Idempotent = true
	c.Producer.Retry.Max, c.Producer.Retry.Backoff = 1000, 50*time.Millisecond
	c.Metadata.Retry.Max = 1000 // Otherwise sarama gives up as soon as a partition has no leader.
	producer := s.Producer(c)
	w := newWriter(t, topic, func(value string) error {
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(value)})
		return err
	})
	w.waitForMore(100)
	reader := s.Member(group, topic)
	before := s.Take(reader, 50)
	reader.Commit(before)
	reader.Leave()
	t.Restart()
	t.WaitForPartitions(topic, 1)
	w.waitForMore(100)
	n := w.stop()
	scenario.EqualLists(t, "what was written", readAll(t, topic), client.NumbersFrom(0, n))
	reader = s.Member(group, topic)
	scenario.EqualLists(t, "what was read after the commit", client.SaramaValues(s.Take(reader, n-50)), client.NumbersFrom(50, n-50))
	reader.Leave()
}
