package share_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/broker/internal/share/inflight"
	"github.com/moldau-broker/moldau/coordinator/share"
	"github.com/moldau-broker/moldau/internal/tagged/nodestate"
)

func runOnOneAndThreeNodes(t *testing.T, partitions int, test func(*queueCluster)) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprintf("%d nodes", nodes), func(t *testing.T) { runWithQueue(t, partitions, test, brokertest.Nodes(nodes)) })
	}
}

// killLeader kills the leader of a partition and restarts it. If the cluster has several nodes, the
// leadership moves.
func (q *queueCluster) killLeader(partition int32) {
	leader := q.Leader(topic, partition)
	q.Kill(leader)
	q.Restart(leader)
	q.Settle()
}

func TestStateSurvivesKill(t *testing.T) {
	runOnOneAndThreeNodes(t, 1, func(q *queueCluster) {
		q.produce(0, "locked", "accepted", "released", "rejected", "unread")
		a := q.newMember("a")
		a.fetch(4)
		q.expectEqual(a.acknowledge(1, inflight.Accept, inflight.Release, inflight.Reject), "")
		q.killLeader(0)
		// A simulated kill closes the connections first, so the broker may still store the release of
		// the record "locked". Its delivery count can therefore be 1 or 2.
		q.expectEqual(strings.Replace(q.newMember("b").fetch(9), "locked#2", "locked#1", 1), "locked#1 released#2 unread#1")
	})
}

func TestShutdownDoesNotUseUpLastDelivery(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		q.configureGroup("share.delivery.count.limit=2")
		q.produce(0, "x")
		a := q.newMember("a")
		a.fetch(1)
		q.expectEqual(a.acknowledge(0, inflight.Release), "")
		q.expectEqual(a.fetch(1), "x#2")
		q.Stop()
		q.Restart()
		q.expectEqual(q.newMember("b").fetch(1), "x#2")
	})
}

func TestChosenStartOffsetSurvivesKill(t *testing.T) {
	for _, reset := range []string{"latest", "by_duration:PT1S"} {
		runWithQueue(t, 1, func(q *queueCluster) {
			q.configureGroup("share.auto.offset.reset=" + reset)
			q.produce(0, "old")
			time.Sleep(2 * time.Second)
			q.expectEqual(q.newMember("a").fetch(9), "")
			q.produce(0, "new")
			time.Sleep(2 * time.Second)
			q.killLeader(0)
			q.expectEqual(q.newMember("b").fetch(9), "new#1")
		})
	}
}

// findShareCoordinator returns the node that stores the group's state for a partition.
func (q *queueCluster) findShareCoordinator(partition int32) int {
	const shareCoordinatorType = 2
	key := share.PartitionKey{Group: group, TopicID: q.topicID, Partition: partition}
	req := &kmsg.FindCoordinatorRequest{CoordinatorType: shareCoordinatorType, CoordinatorKeys: []string{key.String()}}
	resp, err := req.RequestWith(q.t.Context(), q.admin)
	q.requireNoError(err)
	q.requireNoError(kerr.ErrorForCode(resp.Coordinators[0].ErrorCode))
	return int(resp.Coordinators[0].NodeID)
}

func TestStoppedCoordinatorDoesNotDelayOtherPartitions(t *testing.T) {
	const partitions = 60 // Enough that the partitions of one leader have different coordinators.
	runWithQueue(t, partitions, func(q *queueCluster) {
		leader := q.Leader(topic, 0)
		stopped := leader%3 + 1
		var healthy, stuck []kmsg.ShareFetchRequestTopicPartition
		for n := range int32(partitions) {
			switch p := []kmsg.ShareFetchRequestTopicPartition{{Partition: n}}; {
			case q.Leader(topic, n) != leader:
			case q.findShareCoordinator(n) == stopped:
				stuck = p
			default:
				healthy = p
			}
		}
		q.produce(healthy[0].Partition, "healthy")
		q.produce(stuck[0].Partition, "stuck")
		a, b := q.newMember("a"), q.newMember("b")
		a.request.Topics[0].Partitions = healthy
		q.expectEqual(a.fetch(1), "healthy#1")
		a.request.Topics[0].Partitions = stuck
		q.expectEqual(a.fetch(1), "stuck#1")
		q.Stop(stopped)
		a.client.Close() // The leader releases the records of both partitions.
		b.request.Topics[0].Partitions = healthy
		q.expectEqual(b.fetch(1), "healthy#2")
	}, brokertest.Nodes(3), brokertest.Config("share.coordinator.state.topic.num.partitions=3",
		"share.coordinator.state.topic.replication.factor=1", "share.coordinator.state.topic.min.isr=1"))
}

// TestConsumersFinishQueueDespiteKills checks that the share consumer of franz-go gets every record
// while leaders are killed. A record must not be delivered again after the broker has confirmed its
// acceptance.
func TestConsumersFinishQueueDespiteKills(t *testing.T) {
	const partitions, records = 3, 60
	runOnOneAndThreeNodes(t, partitions, func(q *queueCluster) {
		for i := range records {
			q.produce(int32(i%partitions), strconv.Itoa(i))
		}
		failures := make(chan error, 10*records)
		consumer := q.newClient(kgo.ShareGroup(group), kgo.ConsumeTopics(topic), kgo.ShareMaxRecords(4),
			kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
				if err := results.Error(); err != nil {
					failures <- err
				}
			}))
		ctx, cancel := context.WithTimeout(q.t.Context(), 5*time.Minute)
		defer cancel()
		confirmed := map[string]bool{}
		for round := 1; len(confirmed) < records; round++ {
			polled, failedBefore := consumer.PollFetches(ctx).Records(), len(failures)
			if round == 3 || round == 7 {
				q.killLeader(int32(round % partitions))
			}
			consumer.MarkAcks(kgo.AckAccept)
			q.requireNoError(consumer.FlushAcks(ctx))
			q.requireNoError(ctx.Err())
			synctest.Wait()
			for _, r := range polled {
				if confirmed[string(r.Value)] {
					q.t.Fatalf("record %s was delivered after its acceptance", r.Value)
				}
				confirmed[string(r.Value)] = len(failures) == failedBefore
			}
		}
	})
}

// formatDeadLetters returns one line for each record in the dead-letter topic. The line has the length of
// the record's value, followed by the values of its headers.
func (q *queueCluster) formatDeadLetters() string {
	var text strings.Builder
	for _, r := range q.Records("dlq.jobs") {
		fmt.Fprint(&text, len(r.Value), " bytes")
		for _, h := range r.Headers {
			fmt.Fprintf(&text, " %s", h.Value)
		}
		text.WriteString("\n")
	}
	return text.String()
}

var deadLetterSettings = []string{"errors.deadletterqueue.topic.name=dlq.jobs", "errors.deadletterqueue.copy.record.enable=true", "share.delivery.count.limit=2"}

func TestDeadLettersFitTheirTopic(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		q.configureGroup(deadLetterSettings...)
		q.produce(0, strings.Repeat("a", 500), "accepted", strings.Repeat("b", 501))
		q.produce(0, strings.Repeat("c", 1000), "released")
		a := q.newMember("a")
		a.fetch(9)
		q.expectEqual(a.acknowledge(0, inflight.Reject, inflight.Accept, inflight.Reject, inflight.Reject, inflight.Release), "")
		q.expectEqual(a.fetch(9), "released#2")
		a.client.Close()
		synctest.Wait()
		q.expectEqual(q.formatDeadLetters(), `500 bytes jobs 0 0 workers 1 Offset rejected by client.
501 bytes jobs 0 2 workers 1 Offset rejected by client.
0 bytes jobs 0 3 workers 1 Offset rejected by client.
8 bytes jobs 0 4 workers 2 Offset delivery count exceeded the threshold.
`)
	}, brokertest.Topic("dlq.jobs", 1, "errors.deadletterqueue.group.enable=true", "max.message.bytes=1000"))
}

func TestDeadLettersFitTheSegmentsOfTheirTopic(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		q.configureGroup(deadLetterSettings...)
		q.produce(0, append(make([]string, 49), strings.Repeat("a", 5000))...)
		a := q.newMember("a")
		a.fetch(50)
		q.expectEqual(a.acknowledge(0, slices.Repeat([]int8{inflight.Reject}, 50)...), "")
		synctest.Wait()
		q.expectEqual(strconv.Itoa(len(q.Records("dlq.jobs"))), "50")
	}, brokertest.Topic("dlq.jobs", 1, "errors.deadletterqueue.group.enable=true", "segment.bytes=4096"))
}

func TestOversizedCompressedRecordDoesNotEmptyLaterDeadLetters(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		q.configureGroup(deadLetterSettings...)
		q.configure(kmsg.ConfigResourceTypeTopic, topic, "max.message.bytes=1000")
		producer := q.newClient(kgo.ManualFlushing(), kgo.ProducerBatchCompression(kgo.GzipCompression()))
		for _, size := range []int{5000, 3, 5000} {
			producer.Produce(q.t.Context(), &kgo.Record{Topic: topic, Value: make([]byte, size)}, nil)
		}
		time.Sleep(time.Second) // The producer finds the partition, and puts all records into one batch.
		q.requireNoError(producer.Flush(q.t.Context()))
		a := q.newMember("a")
		a.fetch(9)
		q.expectEqual(a.acknowledge(0, inflight.Reject, inflight.Reject, inflight.Reject), "")
		synctest.Wait()
		q.expectEqual(q.formatDeadLetters(), `0 bytes jobs 0 0 workers 1 Offset rejected by client.
3 bytes jobs 0 1 workers 1 Offset rejected by client.
0 bytes jobs 0 2 workers 1 Offset rejected by client.
`)
	}, brokertest.Topic("dlq.jobs", 1, "errors.deadletterqueue.group.enable=true", "max.message.bytes=1000"))
}

func TestDeadLettersWaitForAUsableTopic(t *testing.T) {
	const optIn = "errors.deadletterqueue.group.enable=true"
	for name, tc := range map[string]struct{ topic, settings, reason string }{
		"the topic is missing":       {"dlq.other", optIn, "does not exist"},
		"the topic has not opted in": {"dlq.wrong", "cleanup.policy=delete", "needs " + optIn},
		"the topic has another name": {"wrong", optIn, "must begin with"},
		"the topic demands a key":    {"dlq.wrong", optIn + " cleanup.policy=compact", "needs cleanup.policy=delete"},
	} {
		t.Run(name, func(t *testing.T) {
			runWithQueue(t, 1, func(q *queueCluster) {
				q.configureGroup("errors.deadletterqueue.topic.name=" + tc.topic)
				q.produce(0, "x", "y")
				a := q.newMember("a")
				a.fetch(1)
				q.expectEqual(a.acknowledge(0, inflight.Reject), "")
				time.Sleep(10 * time.Second)
				if got := q.troubles(); !strings.Contains(got, tc.reason) || !strings.Contains(got, "workers") {
					t.Errorf("the node reports %q", got)
				}
				q.configureGroup("errors.deadletterqueue.topic.name=dlq.jobs")
				time.Sleep(10 * time.Second)
				q.expectEqual(q.formatDeadLetters()+q.troubles(), "0 bytes jobs 0 0 workers 1 Offset rejected by client.\n")
			}, brokertest.Topic("dlq.jobs", 1, optIn), brokertest.Topic(strings.Replace(tc.topic, "other", "unused", 1), 1, strings.Fields(tc.settings)...))
		})
	}
}

func TestGroupWithoutADeadLetterTopicDropsPendingLetters(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		q.configureGroup("errors.deadletterqueue.topic.name=dlq.missing", "share.partition.max.record.locks=100")
		q.produce(0, make([]string, 100)...)
		q.produce(0, "next")
		a := q.newMember("a")
		a.fetch(100)
		q.expectEqual(a.acknowledge(0, slices.Repeat([]int8{inflight.Reject}, 100)...), "")
		q.expectEqual(a.fetch(1), "")
		q.configureGroup("errors.deadletterqueue.topic.name=")
		time.Sleep(10 * time.Second)
		q.expectEqual(a.fetch(1)+q.troubles(), "next#1")
	})
}

// troubles returns what the only node tells `moldau cluster status`.
func (q *queueCluster) troubles() (text string) {
	resp, err := nodestate.NewRequest(nodestate.Request{}).RequestWith(q.t.Context(), q.admin)
	q.requireNoError(err)
	for _, trouble := range nodestate.Get(resp)[1] {
		text += trouble.What
	}
	return text
}

func TestDeadLetterTopicIsCreated(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		q.configureGroup("errors.deadletterqueue.topic.name=dlq.jobs")
		q.produce(0, "x")
		a := q.newMember("a")
		a.fetch(1)
		q.expectEqual(a.acknowledge(0, inflight.Reject), "")
		q.expectEqual(a.fetch(1), "")
		q.expectEqual(q.formatDeadLetters(), "0 bytes jobs 0 0 workers 1 Offset rejected by client.\n")
	}, brokertest.Config("errors.deadletterqueue.auto.create.topics.enable=true"))
}

func TestDeadLetterSurvivesOutageAndKill(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		leader := q.Leader(topic, 0)
		other := leader%3 + 1
		created, err := (&kmsg.CreateTopicsRequest{TimeoutMillis: 5000, Topics: []kmsg.CreateTopicsRequestTopic{{
			Topic: "dlq.jobs", NumPartitions: -1, ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{int32(other)}}},
			Configs:           []kmsg.CreateTopicsRequestTopicConfig{{Name: "errors.deadletterqueue.group.enable", Value: new("true")}},
		}}}).RequestWith(q.t.Context(), q.admin)
		q.requireNoError(err)
		q.requireNoError(kerr.ErrorForCode(created.Topics[0].ErrorCode))
		q.configureGroup(deadLetterSettings...)
		q.produce(0, "x")
		q.Stop(other)
		a := q.newMember("a")
		q.expectEqual(a.fetch(1), "x#1")
		q.expectEqual(a.acknowledge(0, inflight.Reject), "")
		q.expectEqual(a.fetch(1), "")
		q.Kill(leader)
		q.Restart(leader, other)
		q.Settle()
		q.expectEqual(q.newMember("b").fetch(1), "")
		q.expectEqual(q.formatDeadLetters(), "1 bytes jobs 0 0 workers 1 Offset rejected by client.\n")
	}, brokertest.Nodes(3))
}

func TestSkippedTimeExpiresLocks(t *testing.T) {
	runWithQueue(t, 1, func(q *queueCluster) {
		q.produce(0, "x")
		q.expectEqual(q.newMember("a").fetch(1), "x#1")
		q.Advance(time.Minute)
		b := q.newMember("b")
		q.expectEqual(b.fetch(1), "x#2")
		b.acknowledge(0, int8(kgo.AckAccept))
		q.expectEqual(q.Within(time.Second).WaitForGroupAtEnd(group, topic).Type, "share")
	})
}
