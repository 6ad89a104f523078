package integration

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	against = flag.String("against", "moldau", "the broker under test: moldau, built from this tree, or apache, the control")
	lines   = flag.Int("lines", 20_000, "how many lines go through every client")
)

func TestMain(m *testing.M) {
	flag.Parse()
	code := m.Run()
	removeBrokerBinary()
	removeCompiledJavaClasses()
	os.Exit(code)
}

// newBroker returns a stopped broker of the kind that -against names.
func newBroker(t *testing.T) Broker {
	t.Helper()
	switch *against {
	case "moldau":
		return NewMoldauBroker(t, "--set", "group.initial.rebalance.delay.ms=0")
	case "apache":
		return NewApacheBroker(t)
	default:
		t.Fatalf("-against %s: use moldau or apache", *against)
		return nil
	}
}

// newAdminClient returns an admin client that is closed when the test ends.
func newAdminClient(t *testing.T, addr string, opts ...kgo.Opt) *kadm.Client {
	t.Helper()
	client, err := kgo.NewClient(append(slices.Clip(opts), kgo.SeedBrokers(addr))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return kadm.NewClient(client)
}

// createTopic creates a topic with one replica. Its segments have only 1 MiB, so that even a short
// test fills several.
func createTopic(t *testing.T, adm *kadm.Client, topic string, partitions int32) {
	t.Helper()
	size := "1048576"
	if _, err := adm.CreateTopic(t.Context(), partitions, 1, map[string]*string{"segment.bytes": &size}, topic); err != nil {
		t.Fatal(err)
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
