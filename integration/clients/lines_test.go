// Package clients tests real clients against a broker that is killed with SIGKILL. Begin with TestLines: each
// producer writes lines of text, and each consumer must read all of them. The programs in the directory
// "java" use Apache's clients for transactions, Kafka Streams, groups with a pattern and share groups.
package clients

import (
	"context"
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/integration"
)

var lines = flag.Int("lines", 20_000, "how many lines go through every client")

// TestLines checks that every producer client and every consumer client transfers a text without loss
// or duplicates. The flag -lines sets the length of the text.
//
// Each producer writes the text to a topic with one partition and to a topic with twelve, and the
// broker is killed during each write. Every consumer then reads each topic. For group consumers, the
// broker is also killed during some reads. One partition must return exactly the same text, and
// twelve partitions the same set of lines. Finally, Apache Kafka's kafka-dump-log must find no error
// in any file.
func TestLines(t *testing.T) {
	b := integration.NewBroker(t)
	b.Start(t)
	adm := integration.NewAdminClient(t, b.Addr())

	for _, partitions := range []int32{1, 12} {
		for _, p := range producers {
			t.Run(fmt.Sprintf("%s into %d", p.name, partitions), func(t *testing.T) {
				topic := fmt.Sprintf("%s-%d", p.name, partitions)
				produceAcrossKill(t, b, adm, p, topic, partitions)
				for _, c := range consumers {
					t.Run("out by "+c.name, func(t *testing.T) {
						// One kill for each group consumer and partition count is enough.
						kill := c.group && p.name == "franz-go"
						consumeAll(t, b, c, topic, partitions == 1, kill)
					})
				}
			})
		}
	}
	b.Kill(t)
	if *integration.Against != "apache" {
		// Skip this for Apache Kafka, which preallocates its index files. After a kill,
		// kafka-dump-log mistakes the zeros at the start of an empty index for an entry.
		t.Run("dump-log after kill", func(t *testing.T) { integration.VerifyWithDumpLogTool(t, b.Dir()) })
	}
	b.Start(t)
	b.Stop(t)
	t.Run("dump-log after stop", func(t *testing.T) { integration.VerifyWithDumpLogTool(t, b.Dir()) })
}

// clientTimeout returns the time limit for one client to produce or consume the whole text.
func clientTimeout() time.Duration { return 3*time.Minute + time.Duration(*lines)*100*time.Microsecond }

// produceAcrossKill writes the test text with the producer p. It kills the broker when a third of the
// text is stored and the second third is being sent. The producer gets the last third after the
// broker has restarted.
func produceAcrossKill(t *testing.T, b integration.Broker, adm *kadm.Client, p producerClient, topic string, partitions int32) {
	t.Helper()
	run := p.start(t, b.Addr(), topic)
	integration.CreateTopic(t, adm, topic, partitions)
	ctx, cancel := context.WithTimeout(t.Context(), clientTimeout())
	defer cancel()

	back := make(chan struct{})
	done := make(chan error, 1)
	go func() {
		done <- run(ctx, &testLineGenerator{n: *lines, gate: *lines * 2 / 3, until: back})
	}()
	err := integration.Poll(clientTimeout(), integration.Often, integration.Condition("a third of "+topic, func() bool {
		select {
		case err := <-done:
			done <- err
			t.Errorf("%s ended before its text did", p.name)
			return true
		default:
		}
		n, err := topicRecordCount(ctx, adm, topic)
		return err == nil && n >= int64(*lines)/3
	}))
	b.Kill(t)
	b.Start(t)
	close(back)
	if err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	n, err := topicRecordCount(ctx, adm, topic)
	if err != nil {
		t.Fatal(err)
	}
	if n != int64(*lines) {
		t.Errorf("%s holds %d records, want %d", topic, n, *lines)
	}
}

// consumeAll reads a topic with the consumer c and checks that the whole text arrives. If kill is
// true, it kills and restarts the broker after a third of the text.
func consumeAll(t *testing.T, b integration.Broker, c consumerClient, topic string, ordered, kill bool) {
	t.Helper()
	run := c.start(t, b.Addr(), topic)
	ctx, cancel := context.WithTimeout(t.Context(), clientTimeout())
	defer cancel()

	into := newRecordDeliveryChecker(*lines, ordered)
	done := make(chan error, 1)
	go func() { done <- run(ctx, into) }()
	if kill {
		integration.WaitUntil(t, clientTimeout(), "a third of the text", func() bool { return into.receivedCount() >= *lines/3 })
		b.Kill(t)
		b.Start(t)
	}
	if err := <-done; err != nil {
		t.Errorf("%s: %v", c.name, err)
	}
	if err := into.missingRecordsError(); err != nil {
		t.Error(err)
	}
}

// topicRecordCount returns the number of records in a topic, as the sum of its end offsets.
func topicRecordCount(ctx context.Context, adm *kadm.Client, topic string) (int64, error) {
	ends, err := adm.ListEndOffsets(ctx, topic)
	if err != nil {
		return 0, err
	}
	if err := ends.Error(); err != nil {
		return 0, fmt.Errorf("end offsets of %s: %w", topic, err)
	}
	var sum int64
	ends.Each(func(o kadm.ListedOffset) { sum += o.Offset })
	return sum, nil
}
