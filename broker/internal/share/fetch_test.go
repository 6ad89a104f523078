package share_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/broker/internal/share/inflight"
)

func TestWaitingMembersGetRecordsInOrderOfArrival(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		wantsMuch, a := q.newMember("wants much"), q.newMember("a")
		wantsMuch.request.MinBytes = 1000
		large, first, second, third := wantsMuch.startFetch(1), a.startFetch(1), q.newMember("b").startFetch(1), q.newMember("c").startFetch(1)
		q.produce(0, "x", "y")
		q.expectEqual(pollFetchResult(first), "x#1")
		q.expectEqual(pollFetchResult(second), "y#1")
		q.expectEqual(pollFetchResult(third), "waiting")
		q.expectEqual(a.acknowledge(0, inflight.Release), "")
		q.expectEqual(pollFetchResult(third), "x#2")
		q.expectEqual(pollFetchResult(large), "waiting")
		q.produce(0, "z", strings.Repeat(".", 1000))
		q.expectEqual(pollFetchResult(large), "z#1")
	})
}

func TestMemberDoesNotGetBackWhatItsFetchReleases(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		q.produce(0, "x", "y", "z")
		a, b := q.newMember("a"), q.newMember("b")
		q.expectEqual(a.fetch(1), "x#1")
		q.expectEqual(b.fetch(0), "") // The client connects before the pause.
		other := q.Leader(topic, 0)%3 + 1
		q.Pause(other) // The release cannot be committed without this replica.
		a.acknowledgeWithNextFetch(0, inflight.Release)
		releasing := a.startFetch(1)
		q.expectEqual(b.fetch(1), "z#1")
		q.expectEqual(pollFetchResult(releasing), "waiting")
		q.Resume(other)
		q.expectEqual(<-releasing, "y#1")
		q.expectEqual(b.fetch(1), "x#2")
	}, brokertest.Nodes(3))
}

func TestFetchWithFencedAcknowledgementDeliversNoStaleRecords(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		q.produce(0, "x", "skipped", "z")
		a := q.newMember("a")
		q.expectEqual(a.fetch(1), "x#1")
		altered, err := (&kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
			Topic: topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 2}},
		}}}).RequestWith(q.t.Context(), q.admin)
		q.requireNoError(err)
		q.requireNoError(kerr.ErrorForCode(altered.Topics[0].Partitions[0].ErrorCode))
		a.acknowledgeWithNextFetch(0, inflight.Accept)
		// If the write fails before the fetch begins, the fetch loads the new state and gets z.
		if got := a.fetch(1); got != "NOT_LEADER_FOR_PARTITION" && got != "z#1" {
			q.t.Errorf("got %q, want an error or the record at the new start offset", got)
		}
	})
}

func TestPartitionsTakeTurns(t *testing.T) {
	runWithQueue(t, 3, func(q *queueCluster) {
		a := q.newMember("a")
		q.expectEqual(a.fetch(1), "")
		q.produce(0, "a", "b")
		q.produce(2, "x", "y")
		for _, want := range []string{"a#1", "x#1", "b#1", "y#1"} {
			q.expectEqual(a.fetch(1), want)
		}
	})
}

func TestFetchThatLoadsPartitionsEndsAtMinBytes(t *testing.T) {
	const bytesOfTwoBatches = 2 * 69
	for minBytes, responses := range map[int32][]string{1: {"a#1", "b#1 c#1"}, bytesOfTwoBatches: {"a#1 b#1", "c#1"}} {
		runWithQueue(t, 3, func(q *queueCluster) {
			q.produce(0, "a")
			q.produce(1, "b")
			q.produce(2, "c")
			m := q.newMember("m")
			m.request.MinBytes = minBytes
			for _, want := range responses {
				q.expectEqual(m.fetch(9), want)
				synctest.Wait() // The other partitions finish loading.
			}
		})
	}
}

func TestAcknowledgementOpensFullWindow(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		q.configureGroup("share.partition.max.record.locks=100")
		q.produce(0, make([]string, 100)...)
		q.produce(0, "x")
		a := q.newMember("a")
		a.fetch(500)
		waiting := q.newMember("b").startFetch(1)
		q.expectEqual(a.acknowledge(1, inflight.Accept), "")
		q.expectEqual(pollFetchResult(waiting), "waiting")
		q.expectEqual(a.acknowledge(0, inflight.Accept), "")
		q.expectEqual(pollFetchResult(waiting), "x#1")
	})
}

func TestLocksExpireUnlessRenewed(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		q.produce(0, "x", "y")
		a, b := q.newMember("a"), q.newMember("b")
		q.expectEqual(a.fetch(9), "x#1 y#1")
		time.Sleep(29 * time.Second)
		q.expectEqual(a.acknowledge(0, inflight.Renew), "")
		q.expectEqual(b.fetch(9), "y#2")
		q.expectEqual(a.acknowledge(1, inflight.Accept), "INVALID_RECORD_STATE")
		time.Sleep(28 * time.Second)
		q.expectEqual(b.fetch(9), "x#2")
	})
}

func TestDisconnectReleasesRecordsAndSession(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		q.produce(0, "x")
		old, a := q.newMember("a"), q.newMember("a")
		q.expectEqual(old.fetch(1), "x#1")
		q.expectEqual(a.fetch(1), "")
		old.client.Close() // The session has moved to the new connection.
		q.expectEqual(q.newMember("b").fetch(1), "SHARE_SESSION_LIMIT_REACHED")
		a.client.Close()
		synctest.Wait()
		q.expectEqual(q.newMember("b").fetch(1), "x#2")
	}, brokertest.Config("group.share.max.share.sessions=1", "group.share.max.size=1"))
}

func TestSessionKeepsFewUnknownPartitions(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		q.partitions = 1001
		a := q.newMember("a")
		for _, want := range []int{1000, 256} {
			if got := strings.Count(a.fetch(1), "UNKNOWN_TOPIC_OR_PARTITION"); got != want {
				q.t.Errorf("%d partitions have an error, want %d", got, want)
			}
			a.request.Topics = nil
		}
	})
}

func TestAbortedTransactionLargerThanWindowIsSkipped(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		q.configureGroup("share.isolation.level=read_committed", "share.partition.max.record.locks=100")
		producer := q.newClient(kgo.TransactionalID("producer"))
		q.requireNoError(producer.BeginTransaction())
		for range 250 {
			producer.Produce(q.t.Context(), &kgo.Record{Topic: topic, Value: []byte("aborted")}, nil)
		}
		q.requireNoError(producer.Flush(q.t.Context()))
		q.produce(0, "x", "y")
		waiting, second := q.newMember("a").startFetch(1), q.newMember("b").startFetch(1)
		q.expectEqual(pollFetchResult(waiting), "waiting")
		q.requireNoError(producer.EndTransaction(q.t.Context(), kgo.TryAbort))
		q.expectEqual(pollFetchResult(waiting), "x#1")
		q.expectEqual(pollFetchResult(second), "y#1")
	})
}

func TestDeletedRecordsAreSkipped(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		q.configureGroup("share.partition.max.record.locks=100")
		q.produce(0, "locked", "released")
		q.produce(0, append(slices.Repeat([]string{"unread"}, 198), "x")...)
		a := q.newMember("a")
		q.expectEqual(a.fetch(2), "locked#1 released#1")
		q.expectEqual(a.acknowledge(1, inflight.Release), "")
		_, err := kadm.NewClient(q.admin).DeleteRecords(q.t.Context(), kadm.Offsets{topic: {0: {Topic: topic, At: 200}}})
		q.requireNoError(err)
		q.expectEqual(a.fetch(9), "x#1")
		q.expectEqual(a.acknowledge(0, inflight.Accept), "")
	})
}

func TestTopicDeletionEndsWaitingFetch(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		a := q.newMember("a")
		waiting := a.startFetch(1)
		_, err := kadm.NewClient(q.admin).DeleteTopic(q.t.Context(), topic)
		q.requireNoError(err)
		q.expectEqual(pollFetchResult(waiting), "NOT_LEADER_FOR_PARTITION")
		q.expectEqual(a.fetch(1), "UNKNOWN_TOPIC_OR_PARTITION")
	})
}

func TestFailedWriteRollsAcknowledgementBack(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		q.produce(0, "x")
		a := q.newMember("a")
		q.expectEqual(a.fetch(1), "x#1")
		q.configure(kmsg.ConfigResourceTypeTopic, "__share_group_state", "max.message.bytes=70")
		if a.acknowledge(0, inflight.Accept) == "" {
			q.t.Fatal("an acknowledgement succeeded that cannot be stored")
		}
		q.configure(kmsg.ConfigResourceTypeTopic, "__share_group_state", "max.message.bytes=100000")
		q.expectEqual(a.acknowledge(0, inflight.Release), "")
		q.expectEqual(a.fetch(1), "x#2")
	})
}

func TestOffsetResetFencesLoadedPartition(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		q.produce(0, "x", "y", "z")
		a := q.newMember("a")
		q.expectEqual(a.fetch(1), "x#1")
		_, err := q.admin.Request(q.t.Context(), &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
			{Topic: topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 2}}},
		}})
		q.requireNoError(err)
		q.expectEqual(a.acknowledge(0, inflight.Accept), "NOT_LEADER_FOR_PARTITION")
		q.expectEqual(a.fetch(9), "z#1")
	})
}

func TestFetchObeysConsumerByteRate(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		_, err := q.admin.Request(q.t.Context(), &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id"}},
			Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "consumer_byte_rate", Value: 100}},
		}}})
		q.requireNoError(err)
		value := strings.Repeat(".", 1500) // More than the quota of a whole sampling window.
		q.produce(0, value)
		q.produce(0, value)
		synctest.Wait()
		a := q.newMember("a")
		a.request.MaxRecords = 9
		resp, err := a.request.RequestWith(q.t.Context(), a.leader)
		q.requireNoError(err)
		if size := len(resp.Topics[0].Partitions[0].Records); size/len(value) != 1 || resp.ThrottleMillis == 0 {
			q.t.Errorf("got %d bytes and a throttle time of %d ms, want one batch and a throttle time", size, resp.ThrottleMillis)
		}
	})
}

func TestSessionThatEndsDuringTheWaitMakesRoom(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		q.produce(0, "x")
		a := q.newMember("a")
		q.expectEqual(a.fetch(1), "x#1")
		b := q.newMember("b")
		waiting := b.startFetch(1)
		a.client.Close()
		// It gets a session. The record of a is released at the same moment, so either fetch may have it.
		q.expectEqual(<-waiting+b.fetch(1), "x#2")
	}, brokertest.Config("group.share.max.share.sessions=1", "group.share.max.size=1"))
}
