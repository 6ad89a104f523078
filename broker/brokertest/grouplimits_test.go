package brokertest_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// withTopicNames keeps a client from the versions that identify topics by id.
var withTopicNames = kgo.MaxVersions(kversion.V3_9_0())

// commitOffsets commits an offset for the first partitions of "orders", and returns the error.
func commitOffsets(t *testing.T, cl *kgo.Client, group string, partitions int32, offset int64) error {
	t.Helper()
	req := &kmsg.OffsetCommitRequest{Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders"}}}
	for p := range partitions {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: p, Offset: offset, LeaderEpoch: -1})
	}
	resp, err := cl.Request(t.Context(), req)
	failOnError(t, err)
	return kerr.ErrorForCode(resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode)
}

// TestPausedGroupKeepsTheOffsetsInItsLogs has a partition on each node, so the coordinator must ask the others.
func TestPausedGroupKeepsTheOffsetsInItsLogs(t *testing.T) {
	slow.Test(t)
	for name, tc := range map[string]struct {
		config []string
		atEnd  int64
	}{
		"by default":                  {nil, 2},
		"with the retention of Kafka": {[]string{"offsets.retention.minutes=10080"}, -1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mb := brokertest.Start(t, brokertest.Nodes(3), brokertest.Topic("orders", 3), brokertest.Config(tc.config...))
				cl := client(t, mb, withTopicNames)
				for p := range int32(6) {
					mb.Produce("orders", brokertest.Record{Partition: p % 3})
				}
				groups := map[string]int64{"behind": 1, "at-end": 2}
				for group, offset := range groups {
					failOnError(t, commitOffsets(t, cl, group, 3, offset))
				}
				for range 2 { // First the records expire, and then the offsets before them.
					mb.Advance(8 * 24 * time.Hour)
					synctest.Sleep(time.Second)
				}
				for group, want := range map[string]int64{"behind": -1, "at-end": tc.atEnd} {
					resp, err := cl.Request(t.Context(), &kmsg.OffsetFetchRequest{Group: group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0, 1, 2}}}})
					failOnError(t, err)
					for _, p := range resp.(*kmsg.OffsetFetchResponse).Topics[0].Partitions {
						if p.Offset != want {
							t.Errorf("group %s has offset %d in partition %d, want %d", group, p.Offset, p.Partition, want)
						}
					}
				}
			})
		})
	}
}

func TestGroupsAndTransactionalIDsHaveALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("orders", 1), brokertest.Config("moldau.coordinator.memory.bytes=10000"))
		cl := client(t, mb, withTopicNames)
		commit := func(id string) error { return commitOffsets(t, cl, id, 1, 0) }
		initialize := func(id string) error {
			resp, err := cl.Request(t.Context(), &kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: 1000, ProducerID: -1, ProducerEpoch: -1})
			failOnError(t, err)
			return kerr.ErrorForCode(resp.(*kmsg.InitProducerIDResponse).ErrorCode)
		}
		check := func(id string, wantCommit, wantInitialize error) {
			t.Helper()
			if got, want := fmt.Sprint(commit(id), initialize(id)), fmt.Sprint(wantCommit, wantInitialize); got != want {
				t.Errorf("%s: %s, want %s", id, got, want)
			}
		}
		for i := range 50 {
			_, _ = commit(fmt.Sprint("app-", i)), initialize(fmt.Sprint("app-", i))
		}
		for range 2 {
			check("new", kerr.GroupMaxSizeReached, kerr.PolicyViolation)
			check("app-10", nil, nil)
			mb.Kill()
			mb.Restart()
		}
		mb.Advance(8 * 24 * time.Hour) // The offsets are still in their log.
		synctest.Wait()
		check("new", nil, nil)
	})
}
