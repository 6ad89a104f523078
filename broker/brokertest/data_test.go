package brokertest_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

func TestPartitionByKeyAgreesWithClients(t *testing.T) {
	mb := brokertest.Start(t, brokertest.Topic("orders", 7))
	for n := range 40 {
		mb.Produce("orders", brokertest.Record{Partition: brokertest.PartitionByKey, Key: []byte(strings.Repeat("Plzeň", 8))[:n]})
	}
	likeJava := kgo.StickyKeyPartitioner(nil).ForTopic("orders")
	for _, r := range mb.WaitForRecords("orders", 40) {
		if want := likeJava.Partition(&kgo.Record{Key: r.Key}, 7); int(r.Partition) != want {
			t.Errorf("the key %q is in partition %d instead of %d", r.Key, r.Partition, want)
		}
	}
}

func TestAgeChangesOnlyEarlierRecordsOfTheTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		record := brokertest.Record{Time: now}
		mb := brokertest.Start(t, brokertest.Topic("orders-retry", 1), brokertest.Topic("orders", 1))
		mb.Produce("orders", record)
		for range 2 {
			mb.Produce("orders-retry", record)
			mb.Age("orders-retry", 10*time.Minute)
		}
		mb.Produce("orders-retry", record)
		for topic, want := range map[string][]time.Duration{"orders": {0}, "orders-retry": {20 * time.Minute, 10 * time.Minute, 0}} {
			var read, consumed []time.Duration
			for _, r := range mb.Records(topic) {
				read = append(read, now.Sub(r.Time))
			}
			for r := range client(t, mb, kgo.ConsumeTopics(topic)).PollFetches(t.Context()).RecordsAll() {
				consumed = append(consumed, now.Sub(r.Timestamp))
			}
			if !slices.Equal(read, want) || !slices.Equal(consumed, want) {
				t.Errorf("the ages in %s are %v, and %v for a consumer", topic, read, consumed)
			}
		}
	})
}

// The consumer fetches by topic name and does not validate leader epochs, so it cannot notice the reset by itself.
func TestConsumerAcrossResetSkipsNothingInSilence(t *testing.T) {
	for policy, offset := range map[string]kgo.Offset{"latest": kgo.NewOffset().AtEnd(), "none": kgo.NoResetOffset()} {
		synctest.Test(t, func(t *testing.T) {
			mb := brokertest.Start(t, brokertest.Topic("orders", 1))
			write := func(values string) {
				for value := range strings.FieldsSeq(values) {
					mb.Produce("orders", brokertest.Record{Value: []byte(value)})
				}
			}
			write("a b c")
			cl := client(t, mb, kgo.MaxVersions(kversion.V2_0_0()), kgo.ConsumeResetOffset(offset),
				kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"orders": {0: offset.AtStart()}}))
			consume(t, cl, 3)
			time.Sleep(time.Second)
			cl.PauseFetchTopics("orders")
			mb.Reset()
			write("1 2 3 4 5")
			cl.ResumeFetchTopics("orders")
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			fetches := cl.PollFetches(ctx)
			for fetches.NumRecords() == 0 && !errors.Is(fetches.Err(), kerr.OffsetOutOfRange) {
				failOnError(t, ctx.Err())
				fetches = cl.PollFetches(ctx)
			}
			if records := fetches.Records(); len(records) > 0 && string(records[0].Value) != "1" {
				t.Errorf("with the policy %s, the consumer continues at %q", policy, records[0].Value)
			}
		})
	}
}

// The controller adds records of its own to those of the request, and the metadata log must take them all at once.
func TestTopicWithTheMostPartitions(t *testing.T) {
	c := brokertest.Start(t)
	c.CreateTopic("wide", 9999)
	if got := len(c.WaitForTopic("wide").Partitions); got != 9999 {
		t.Errorf("the topic has %d partitions", got)
	}
}
