package bench

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareGroupWorkload is a benchmark in which a new share group consumes an existing topic on a single
// broker. The members do not decode the records, so that the bottleneck is the broker and not the
// client.
type shareGroupWorkload struct {
	members     int
	records     int64 // A run ends after this many records, or after timeLimit.
	timeLimit   time.Duration
	acknowledge bool // If it is false, the records stay in flight.
}

func (l shareGroupWorkload) run(ctx context.Context, t TargetBroker) (Result, error) {
	group := rand.Text()
	topicID, err := createShareGroup(ctx, t, group)
	if err != nil {
		return Result{}, fmt.Errorf("%v did not create a share group: %w", t.Bootstrap, err)
	}
	members := make([]shareGroupMember, l.members)
	for i := range members {
		cl, err := t.newClient()
		if err != nil {
			return Result{}, err
		}
		defer cl.Close()
		topic := kmsg.ShareFetchRequestTopic{TopicID: topicID}
		for p := i % t.Partitions; p < t.Partitions; p += l.members {
			topic.Partitions = append(topic.Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: int32(p)})
		}
		members[i] = shareGroupMember{broker: cl.SeedBrokers()[0], next: kmsg.ShareFetchRequest{
			GroupID: &group, MemberID: new(rand.Text()), Topics: []kmsg.ShareFetchRequestTopic{topic},
			MaxWaitMillis: 10, MinBytes: 1, MaxBytes: 50 << 20, MaxRecords: 500, BatchSize: 500,
		}}
	}
	var total atomic.Int64
	end := time.Now().Add(l.timeLimit)
	return runWorkers(ctx, t.PID, l.members, func(ctx context.Context, worker int, sum *workerResult) error {
		for m := &members[worker]; total.Load() < l.records && time.Now().Before(end); {
			count := m.lastAcquired // The next request acknowledges these records.
			if err := m.fetch(ctx, l.acknowledge); err != nil {
				return fmt.Errorf("ShareFetch from %v: %w", t.Bootstrap, err)
			}
			sum.records += count
			total.Add(count)
		}
		return nil
	})
}

// createShareGroup creates a share group that starts at the earliest offset. It waits until the group
// is assigned all partitions of the topic, which shows that their share state is initialized.
func createShareGroup(ctx context.Context, t TargetBroker, group string) (topicID [16]byte, err error) {
	cl, err := t.newClient()
	if err != nil {
		return topicID, err
	}
	defer cl.Close()
	alter := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
	}}}
	altered, err := alter.RequestWith(ctx, cl)
	if err != nil {
		return topicID, err
	}
	heartbeat := &kmsg.ShareGroupHeartbeatRequest{GroupID: group, MemberID: rand.Text(), SubscribedTopicNames: []string{t.Topic}}
	code := altered.Resources[0].ErrorCode
	for code == 0 || kerr.IsRetriable(kerr.ErrorForCode(code)) {
		<-time.After(100 * time.Millisecond)
		resp, err := heartbeat.RequestWith(ctx, cl)
		if kerr.IsRetriable(err) {
			continue // The client has not found the coordinator yet.
		}
		if err != nil {
			return topicID, err
		}
		if a := resp.Assignment; a != nil && len(a.TopicPartitions) == 1 && len(a.TopicPartitions[0].Partitions) == t.Partitions {
			return a.TopicPartitions[0].TopicID, nil
		}
		code, heartbeat.MemberEpoch = resp.ErrorCode, resp.MemberEpoch
	}
	return topicID, kerr.ErrorForCode(code)
}

// shareGroupMember is one member of a share group, with its share session. Only one goroutine may use
// it.
type shareGroupMember struct {
	broker       *kgo.Broker
	next         kmsg.ShareFetchRequest
	lastAcquired int64 // The number of records that the last response acquired.
}

// fetch sends one ShareFetch request. If acknowledge is true, the next call acknowledges the
// records that this call has acquired.
func (m *shareGroupMember) fetch(ctx context.Context, acknowledge bool) error {
	resp, err := m.next.RequestWith(ctx, m.broker)
	if err != nil {
		return err
	}
	m.next.ShareSessionEpoch++
	m.next.Topics, m.lastAcquired = nil, 0
	code := resp.ErrorCode
	for _, topic := range resp.Topics {
		accepted := kmsg.ShareFetchRequestTopic{TopicID: topic.TopicID}
		for _, p := range topic.Partitions {
			code = cmp.Or(code, p.ErrorCode, p.AcknowledgeErrorCode)
			var batches []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch
			for _, r := range p.AcquiredRecords {
				m.lastAcquired += r.LastOffset - r.FirstOffset + 1
				batches = append(batches, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
					FirstOffset: r.FirstOffset, LastOffset: r.LastOffset, AcknowledgeTypes: []int8{int8(kgo.AckAccept)},
				})
			}
			if acknowledge && len(batches) > 0 {
				accepted.Partitions = append(accepted.Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: p.Partition, AcknowledgementBatches: batches})
			}
		}
		m.next.Topics = append(m.next.Topics, accepted)
	}
	return kerr.ErrorForCode(code)
}
