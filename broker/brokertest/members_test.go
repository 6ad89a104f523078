package brokertest_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

// watchedMember is a member of the group kitchen that counts how often it has lost or revoked partitions.
type watchedMember struct{ lost, revoked atomic.Int32 }

func joinKitchen(t *testing.T, mb *brokertest.Cluster, id string) *watchedMember {
	t.Helper()
	m := new(watchedMember)
	count := func(n *atomic.Int32) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(context.Context, *kgo.Client, map[string][]int32) { n.Add(1) }
	}
	groupClient(t, mb, "kitchen", "orders", kgo.ClientID(id), kgo.Balancers(kgo.RangeBalancer()), kgo.WithContext(context.WithoutCancel(t.Context())),
		kgo.OnPartitionsLost(count(&m.lost)), kgo.OnPartitionsRevoked(count(&m.revoked)))
	return m
}

func TestEvictRemovesOnlyTheNamedMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("orders", 2))
		cook, waiter := joinKitchen(t, mb, "cook"), joinKitchen(t, mb, "waiter")
		mb.WaitForStableGroup("kitchen", 2)
		mb.Evict("kitchen", "cook")
		time.Sleep(20 * time.Second)
		if mb.WaitForStableGroup("kitchen", 2); cook.lost.Load() != 1 || waiter.lost.Load() != 0 {
			t.Errorf("the cook lost partitions %d times, and the waiter %d times", cook.lost.Load(), waiter.lost.Load())
		}
	})
}

func TestEvictInTheNewerProtocols(t *testing.T) {
	for group, join := range map[string]kmsg.Request{
		"consumer": &kmsg.ConsumerGroupHeartbeatRequest{
			Group: "consumer", MemberID: "m", RebalanceTimeoutMillis: 60_000, SubscribedTopicNames: []string{"orders"},
			Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
		},
		"share": &kmsg.ShareGroupHeartbeatRequest{GroupID: "share", MemberID: "m", SubscribedTopicNames: []string{"orders"}},
	} {
		result := runWithFakeTB(t, func(tb testing.TB) {
			mb := brokertest.Start(tb, brokertest.Topic("orders", 1))
			for _, req := range []kmsg.Request{&kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{group}}, join} {
				if _, err := mb.Do(t.Context(), req); err != nil {
					tb.Fatal(err)
				}
			}
			mb.WaitForStableGroup(group, 1)
			mb.Evict(group, "m")
			mb.Evict(group, "m")
		})
		if want := `has no member "m"; the client ids of its members are []`; !strings.Contains(result.output(), want) {
			t.Errorf("%s: the second eviction says: %s", group, result.output())
		}
	}
}

func TestRebalanceRevokesPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("orders", 1))
		cook := joinKitchen(t, mb, "cook")
		mb.WaitForStableGroup("kitchen", 1)
		mb.Rebalance("kitchen")
		if mb.WaitForStableGroup("kitchen", 1); cook.revoked.Load() != 1 || cook.lost.Load() != 0 {
			t.Errorf("the member revoked %d times, and lost partitions %d times", cook.revoked.Load(), cook.lost.Load())
		}
	})
}

func TestAdvanceKeepingGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("orders", 1, "retention.ms=60000"), brokertest.Records("orders", brokertest.Record{}))
		joinKitchen(t, mb, "cook")
		mb.WaitForStableGroup("kitchen", 1)
		if mb.AdvanceKeepingGroups(time.Hour); mb.Group("kitchen").Members != 1 || len(mb.Records("orders")) != 0 {
			t.Errorf("the group is %+v, and the topic has %v", mb.Group("kitchen"), mb.Records("orders"))
		}
		if mb.Advance(time.Minute); mb.Group("kitchen").Members != 0 {
			t.Errorf("after Advance, the group is %+v", mb.Group("kitchen"))
		}
	})
}
