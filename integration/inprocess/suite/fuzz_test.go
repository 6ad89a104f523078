package suite_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/compat/differential"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// TestFuzz checks that the differential fuzzer finds no difference between two identical brokers. It
// also checks that the fuzzer finds a different log.retention.ms, and prints only a few steps to
// reproduce the difference.
func TestFuzz(t *testing.T) {
	slow.Test(t)
	plain := func(more ...string) string {
		return brokertest.Start(t, brokertest.Config(append(more, "offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2")...)).Addr()
	}
	one, two, other := plain(), plain(), plain("log.retention.ms=12345678")
	var out bytes.Buffer
	same := differential.Fuzzer{Here: one, There: two, Seed: 1, Worlds: 1, Steps: 8, Out: &out}
	tally, err := same.Run(t.Context())
	if err != nil || len(tally.Found) > 0 || tally.Requests == 0 {
		t.Fatalf("two brokers that are the same differ: %v %v\n%s", err, tally, out.String())
	}
	planted := differential.Fuzzer{Here: one, There: other, Seed: 1, Worlds: 50, Steps: 4, Patience: time.Millisecond, APIs: []string{"DescribeConfigs"}, Out: &out}
	tally, err = planted.Run(t.Context())
	if err != nil || len(tally.Found) == 0 {
		t.Fatalf("no difference was found: %v %v", err, tally)
	}
	if got := out.String(); !strings.Contains(got, "12345678") || !strings.Contains(got, "control:") || strings.Count(got, "\n  ") > 10 {
		t.Errorf("printed:%s", got)
	}
}
