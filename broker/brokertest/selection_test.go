package brokertest_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

func TestFaultThatNeverFiredFailsTheTest(t *testing.T) {
	for name, tc := range map[string]struct {
		test func(*brokertest.Cluster)
		want string
	}{
		"a misspelled topic": {
			func(mb *brokertest.Cluster) { mb.On(kmsg.Produce).Topic("order").LoseResponse() },
			`the fault "lose-response" for Produce requests with topic "order" never fired`,
		},
		"removed":    {func(mb *brokertest.Cluster) { mb.On().Group("g").Drop().Remove() }, `for requests with group "g" never`},
		"then reset": {func(mb *brokertest.Cluster) { mb.On(kmsg.Fetch).Fail(1); mb.Reset() }, `"error" for Fetch requests never`},
		"optional":   {func(mb *brokertest.Cluster) { mb.On().Optional().Drop() }, ""},
		"no fault":   {func(mb *brokertest.Cluster) { mb.On().Observe(func(*brokertest.Request) {}) }, ""},
	} {
		result := runWithFakeTB(t, func(t testing.TB) { tc.test(brokertest.Start(t)) })
		if result.Failed() != (tc.want != "") || !strings.Contains(result.output(), tc.want) {
			t.Errorf("%s: the test says: %s", name, result.output())
		}
	}
}

func TestFaultOfOnePartitionSparesTheOthers(t *testing.T) {
	for action, want := range map[string]string{"Fail": "0 2", "FailAfter": "0 1 2"} {
		synctest.Test(t, func(t *testing.T) {
			mb := brokertest.Start(t, brokertest.Topic("orders", 3))
			rule := mb.On(kmsg.Produce).Partition("orders", 1)
			hook := map[string]func(int16) *brokertest.Hook{"Fail": rule.Fail, "FailAfter": rule.FailAfter}[action](kerr.InvalidRecord.Code)
			cl := client(t, mb, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableIdempotentWrite(), kgo.ManualFlushing())
			var errs [3]error
			for p := range int32(3) {
				cl.Produce(t.Context(), &kgo.Record{Topic: "orders", Partition: p, Value: fmt.Append(nil, p)}, func(_ *kgo.Record, err error) { errs[p] = err })
			}
			time.Sleep(time.Second) // The three partitions then share one request.
			failOnError(t, cl.Flush(t.Context()))
			if got := topicValues(mb, "orders"); got != want || errs[0] != nil || !errors.Is(errs[1], kerr.InvalidRecord) || errs[2] != nil {
				t.Errorf("%s: the topic has %q, and the producer got %v", action, got, errs)
			}
			cl.Produce(t.Context(), &kgo.Record{Topic: "orders", Partition: 2}, nil)
			if failOnError(t, cl.Flush(t.Context())); hook.Count() != 1 {
				t.Errorf("%s: the fault fired %d times", action, hook.Count())
			}
		})
	}
}

func TestFailAfterExposesDuplicates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("orders", 1))
		mb.On(kmsg.Produce).Times(1).FailAfter(kerr.NotEnoughReplicasAfterAppend.Code)
		produce(t, client(t, mb, kgo.DisableIdempotentWrite()), "orders", "tea")
		if got := topicValues(mb, "orders"); got != "tea tea" {
			t.Errorf("the topic has %q", got)
		}
	})
}

func TestFaultOfOneGroupSparesTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("orders", 1), brokertest.Records("orders", brokertest.Record{}))
		mb.On(kmsg.OffsetCommit).Group("kitchen").Fail(kerr.OffsetMetadataTooLarge.Code)
		for group, want := range map[string]error{"kitchen": kerr.OffsetMetadataTooLarge, "till": nil} {
			cl := groupClient(t, mb, group, "orders")
			consume(t, cl, 1)
			if err := cl.CommitUncommittedOffsets(t.Context()); !errors.Is(err, want) {
				t.Errorf("the commit of %s: %v", group, err)
			}
		}
	})
}
