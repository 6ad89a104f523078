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
	runWithQueue(t, 1, func(q *queue) {
		wantsMuch, a := q.newMember("wants much"), q.newMember("a")
		wantsMuch.request.MinBytes = 1000
		large, first, second, third := wantsMuch.startFetch(1), a.startFetch(1), q.newMember("b").startFetch(1), q.newMember("c").startFetch(1)
		q.produce(0, "x", "y")
		q.expect(resultNow(first), "x#1")
		q.expect(resultNow(second), "y#1")
		q.expect(resultNow(third), "waiting")
		q.expect(a.acknowledge(0, inflight.Release), "")
		q.expect(resultNow(third), "x#2")
		q.expect(resultNow(large), "waiting")
		q.produce(0, "z", strings.Repeat(".", 1000))
		q.expect(resultNow(large), "z#1")
	})
}

func TestMemberDoesNotGetBackWhatItsFetchReleases(t *testing.T) {
	runWithQueue(t, 1, func(q *queue) {
		q.produce(0, "x", "y", "z")
		a, b := q.newMember("a"), q.newMember("b")
		q.expect(a.fetch(1), "x#1")
		q.expect(b.fetch(0), "") // The client connects before the pause.
		other := q.Leader(topic, 0)%3 + 1
		q.Pause(other) // The release cannot be committed without this replica.
		a.acknowledgeWithNextFetch(0, inflight.Release)
		releasing := a.startFetch(1)
		q.expect(b.fetch(1), "z#1")
		q.expect(resultNow(releasing), "waiting")
		q.Resume(other)
		q.expect(<-releasing, "y#1")
		q.expect(b.fetch(1), "x#2")
	}, brokertest.Nodes(3))
}

func TestFetchWithFencedAcknowledgementDeliversNoStaleRecords(t *testing.T) {
	runWithQueue(t, 1, func(q *queue) {
		q.produce(0, "x", "skipped", "z")
		a := q.newMember("a")
		q.expect(a.fetch(1), "x#1")
		altered, err := (&kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
			Topic: topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 2}},
		}}}).RequestWith(q.t.Context(), q.admin)
		q.require(err)
		q.require(kerr.ErrorForCode(altered.Topics[0].Partitions[0].ErrorCode))
		a.acknowledgeWithNextFetch(0, inflight.Accept)
		// If the write fails before the fetch begins, the fetch loads the new state and gets z.
		if got := a.fetch(1); got != "NOT_LEADER_FOR_PARTITION" && got != "z#1" {
			q.t.Errorf("got %q, want an error or the record at the new start offset", got)
		}
	})
}

func TestPartitionsTakeTurns(t *testing.T) {
	runWithQueue(t, 3, func(q *queue) {
		a := q.newMember("a")
		q.expect(a.fetch(1), "")
		q.produce(0, "a", "b")
		q.produce(2, "x", "y")
		for _, want := range []string{"a#1", "x#1", "b#1", "y#1"} {
			q.expect(a.fetch(1), want)
		}
	})
}

func TestFetchThatLoadsPartitionsEndsAtMinBytes(t *testing.T) {
	const bytesOfTwoBatches = 2 * 69
	for minBytes, responses := range map[int32][]string{1: {"a#1", "b#1 c#1"}, bytesOfTwoBatches: {"a#1 b#1", "c#1"}} {
		runWithQueue(t, 3, func(q *queue) {
			q.produce(0, "a")
			q.produce(1, "b")
			q.produce(2, "c")
			m := q.newMember("m")
			m.request.MinBytes = minBytes
			for _, want := range responses {
				q.expect(m.fetch(9), want)
				synctest.Wait() // The other partitions finish loading.
			}
		})
	}
}

func TestAcknowledgementOpensFullWindow(t *testing.T) {
	runWithQueue(t, 1, func(q *queue) {
		q.configureGroup("share.partition.max.record.locks=100")
		q.produce(0, make([]string, 100)...)
		q.produce(0, "x")
		a := q.newMember("a")
		a.fetch(500)
		waiting := q.newMember("b").startFetch(1)
		q.expect(a.acknowledge(1, inflight.Accept), "")
		q.expect(resultNow(waiting), "waiting")
		q.expect(a.acknowledge(0, inflight.Accept), "")
		q.expect(resultNow(waiting), "x#1")
	})
}

func TestLocksExpireUnlessRenewed(t *testing.T) {
	runWithQueue(t, 1, func(q *queue) {
		q.produce(0, "x", "y")
		a, b := q.newMember("a"), q.newMember("b")
		q.expect(a.fetch(9), "x#1 y#1")
		time.Sleep(29 * time.Second)
		q.expect(a.acknowledge(0, inflight.Renew), "")
		q.expect(b.fetch(9), "y#2")
		q.expect(a.acknowledge(1, inflight.Accept), "INVALID_RECORD_STATE")
		time.Sleep(28 * time.Second)
		q.expect(b.fetch(9), "x#2")
	})
}

func TestDisconnectReleasesRecordsAndSession(t *testing.T) {
	runWithQueue(t, 1, func(q *queue) {
		q.produce(0, "x")
		old, a := q.newMember("a"), q.newMember("a")
		q.expect(old.fetch(1), "x#1")
		q.expect(a.fetch(1), "")
		old.client.Close() // The session has moved to the new connection.
		q.expect(q.newMember("b").fetch(1), "SHARE_SESSION_LIMIT_REACHED")
		a.client.Close()
		synctest.Wait()
		q.expect(q.newMember("b").fetch(1), "x#2")
	}, brokertest.Config("group.share.max.share.sessions=1", "group.share.max.size=1"))
}

func TestSessionKeepsFewUnknownPartitions(t *testing.T) {
	runWithQueue(t, 1, func(q *queue) {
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
	runWithQueue(t, 1, func(q *queue) {
		q.configureGroup("share.isolation.level=read_committed", "share.partition.max.record.locks=100")
		producer := q.newClient(kgo.TransactionalID("producer"))
		q.require(producer.BeginTransaction())
		for range 250 {
			producer.Produce(q.t.Context(), &kgo.Record{Topic: topic, Value: []byte("aborted")}, nil)
		}
		q.require(producer.Flush(q.t.Context()))
		q.produce(0, "x", "y")
		waiting, second := q.newMember("a").startFetch(1), q.newMember("b").startFetch(1)
		q.expect(resultNow(waiting), "waiting")
		q.require(producer.EndTransaction(q.t.Context(), kgo.TryAbort))
		q.expect(resultNow(waiting), "x#1")
		q.expect(resultNow(second), "y#1")
	})
}

func TestDeletedRecordsAreSkipped(t *testing.T) {
	runWithQueue(t, 1, func(q *queue) {
		q.configureGroup("share.partition.max.record.locks=100")
		q.produce(0, "locked", "released")
		q.produce(0, append(slices.Repeat([]string{"unread"}, 198), "x")...)
		a := q.newMember("a")
		q.expect(a.fetch(2), "locked#1 released#1")
		q.expect(a.acknowledge(1, inflight.Release), "")
		_, err := kadm.NewClient(q.admin).DeleteRecords(q.t.Context(), kadm.Offsets{topic: {0: {Topic: topic, At: 200}}})
		q.require(err)
		q.expect(a.fetch(9), "x#1")
		q.expect(a.acknowledge(0, inflight.Accept), "")
	})
}

func TestTopicDeletionEndsWaitingFetch(t *testing.T) {
	runWithQueue(t, 1, func(q *queue) {
		a := q.newMember("a")
		waiting := a.startFetch(1)
		_, err := kadm.NewClient(q.admin).DeleteTopic(q.t.Context(), topic)
		q.require(err)
		q.expect(resultNow(waiting), "NOT_LEADER_FOR_PARTITION")
		q.expect(a.fetch(1), "UNKNOWN_TOPIC_OR_PARTITION")
	})
}

func TestFailedWriteRollsAcknowledgementBack(t *testing.T) {
	runWithQueue(t, 1, func(q *queue) {
		q.produce(0, "x")
		a := q.newMember("a")
		q.expect(a.fetch(1), "x#1")
		q.configure(kmsg.ConfigResourceTypeTopic, "__share_group_state", "max.message.bytes=70")
		if a.acknowledge(0, inflight.Accept) == "" {
			q.t.Fatal("an acknowledgement succeeded that cannot be stored")
		}
		q.configure(kmsg.ConfigResourceTypeTopic, "__share_group_state", "max.message.bytes=100000")
		q.expect(a.acknowledge(0, inflight.Release), "")
		q.expect(a.fetch(1), "x#2")
	})
}

func TestOffsetResetFencesLoadedPartition(t *testing.T) {
	runWithQueue(t, 1, func(q *queue) {
		q.produce(0, "x", "y", "z")
		a := q.newMember("a")
		q.expect(a.fetch(1), "x#1")
		_, err := q.admin.Request(q.t.Context(), &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
			{Topic: topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 2}}},
		}})
		q.require(err)
		q.expect(a.acknowledge(0, inflight.Accept), "NOT_LEADER_FOR_PARTITION")
		q.expect(a.fetch(9), "z#1")
	})
}

func TestFetchObeysConsumerByteRate(t *testing.T) {
	runWithQueue(t, 1, func(q *queue) {
		_, err := q.admin.Request(q.t.Context(), &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id"}},
			Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "consumer_byte_rate", Value: 100}},
		}}})
		q.require(err)
		value := strings.Repeat(".", 1500) // More than the quota of a whole sampling window.
		q.produce(0, value)
		q.produce(0, value)
		synctest.Wait()
		a := q.newMember("a")
		a.request.MaxRecords = 9
		resp, err := a.request.RequestWith(q.t.Context(), a.leader)
		q.require(err)
		if size := len(resp.Topics[0].Partitions[0].Records); size/len(value) != 1 || resp.ThrottleMillis == 0 {
			q.t.Errorf("got %d bytes and a throttle time of %d ms, want one batch and a throttle time", size, resp.ThrottleMillis)
		}
	})
}
