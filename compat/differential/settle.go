package differential

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Special values for the expected partition count of a topic. The value "gone" means that the topic
// must not exist. The value "anything" accepts any number of partitions.
const (
	gone     = 0
	anything = -1
)

// waitForRequestToTakeEffect waits until a change that the broker has acknowledged is visible to later
// requests. This is needed because Kafka responds before all of its components have applied
// the change.
func (s *brokerClient) waitForRequestToTakeEffect(ctx context.Context, a requestResult) {
	if a.err != nil || a.late != nil {
		return
	}
	for name, partitions := range s.partitionCountsAfterRequest(a) {
		s.pollUntil(ctx, func() bool { return s.allPartitionsAvailable(ctx, name, partitions) })
	}
	switch resp := a.response.(type) {
	case *kmsg.CreateTopicsResponse, *kmsg.DeleteTopicsResponse, *kmsg.CreatePartitionsResponse,
		*kmsg.AlterConfigsResponse, *kmsg.IncrementalAlterConfigsResponse:
		_ = sleepContext(ctx, configRest) // If ctx is cancelled, the next request reports the error.
	case *kmsg.ConsumerGroupHeartbeatResponse:
		if pattern := a.sent.(*kmsg.ConsumerGroupHeartbeatRequest).SubscribedTopicRegex; resp.ErrorCode == 0 && pattern != nil && *pattern != "" {
			_ = sleepContext(ctx, configRest) // The coordinator resolves the regex asynchronously and does not signal completion.
		}
	case *kmsg.EndTxnResponse:
		if resp.ErrorCode == 0 {
			id := a.sent.(*kmsg.EndTxnRequest).TransactionalID
			s.pollUntil(ctx, func() bool { return !s.isTransactionCompleting(ctx, id) })
		}
	}
}

func (s *brokerClient) pollUntil(ctx context.Context, done func() bool) {
	for end := time.Now().Add(stepLimit); !done() && time.Now().Before(end); {
		if sleepContext(ctx, retryEvery) != nil {
			return
		}
	}
}

// partitionCountsAfterRequest returns the new partition count of each topic that a request changed.
// The map keys are the real topic names, which include the test case's prefix.
func (s *brokerClient) partitionCountsAfterRequest(a requestResult) map[string]int32 {
	all := map[string]int32{}
	switch resp := a.response.(type) {
	case *kmsg.CreateTopicsResponse:
		req := a.sent.(*kmsg.CreateTopicsRequest)
		for _, t := range resp.Topics {
			if t.ErrorCode == 0 && !req.ValidateOnly {
				all[t.Topic] = anything
			}
		}
	case *kmsg.DeleteTopicsResponse:
		for _, t := range resp.Topics {
			if t.ErrorCode == 0 && t.Topic != nil {
				all[*t.Topic] = gone
			}
		}
	case *kmsg.CreatePartitionsResponse:
		req := a.sent.(*kmsg.CreatePartitionsRequest)
		for _, t := range resp.Topics { // The response may list the topics in another order.
			i := slices.IndexFunc(req.Topics, func(asked kmsg.CreatePartitionsRequestTopic) bool { return asked.Topic == t.Topic })
			if t.ErrorCode == 0 && !req.ValidateOnly && i >= 0 {
				all[t.Topic] = req.Topics[i].Count
			}
		}
	case *kmsg.MetadataResponse:
		for _, t := range resp.Topics { // A Metadata request may have auto-created the topic.
			if req := a.sent.(*kmsg.MetadataRequest); req.AllowAutoTopicCreation && t.Topic != nil && strings.HasPrefix(*t.Topic, s.view.prefix) {
				all[*t.Topic] = anything
			}
		}
	}
	return all
}

// allPartitionsAvailable reports whether a topic has the expected number of partitions and all are
// available. It also records the topic id.
func (s *brokerClient) allPartitionsAvailable(ctx context.Context, topic string, want int32) bool {
	req := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	resp, ok := s.roundTrip(ctx, req, false).response.(*kmsg.MetadataResponse)
	if !ok || len(resp.Topics) != 1 {
		return false
	}
	t := resp.Topics[0]
	if want == gone {
		return t.ErrorCode != 0
	}
	if t.ErrorCode != 0 || want != anything && int32(len(t.Partitions)) != want {
		return false
	}
	for _, p := range t.Partitions {
		if p.ErrorCode != 0 || !s.isPartitionAvailable(ctx, topic, p.Partition) {
			return false
		}
	}
	s.view.setTopic(strings.TrimPrefix(topic, s.view.prefix), t.TopicID)
	return true
}

func (s *brokerClient) isPartitionAvailable(ctx context.Context, topic string, partition int32) bool {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.ReplicaID = 7, -1
	rp := kmsg.NewListOffsetsRequestTopicPartition()
	rp.Partition, rp.Timestamp = partition, -1
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{rp}}}
	resp, ok := s.roundTrip(ctx, req, false).response.(*kmsg.ListOffsetsResponse)
	return ok && len(resp.Topics) == 1 && len(resp.Topics[0].Partitions) == 1 && resp.Topics[0].Partitions[0].ErrorCode == 0
}

// isTransactionCompleting reports whether a transaction is still waiting for its commit or abort markers to
// be written.
func (s *brokerClient) isTransactionCompleting(ctx context.Context, id string) bool {
	req := &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{id}}
	resp, ok := s.roundTrip(ctx, req, false).response.(*kmsg.DescribeTransactionsResponse)
	return ok && len(resp.TransactionStates) == 1 && strings.HasPrefix(resp.TransactionStates[0].State, "Prepare")
}

// cleanUp deletes the resources that the test case created, on a best-effort basis.
func (w *testCaseRun) cleanUp(ctx context.Context) {
	w.runOnBothBrokers(func(_ int, s *brokerClient) {
		s.conn = nil // Force a new connection, because the old one ended with the test case's context.
		for _, key := range slices.Sorted(maps.Keys(s.view.members)) {
			group, name, _ := strings.Cut(key, "/")
			s.leaveGroup(ctx, group, name)
		}
		s.abortOpenTransactions(ctx)
		groups := s.view.addTestCasePrefixes(slices.Concat(groupNames, []string{"!", "g9"})) // "!" is the empty group ID, which all test cases share.
		s.roundTrip(ctx, &kmsg.DeleteGroupsRequest{Version: 2, Groups: groups}, false)
		topics := s.view.addTestCasePrefixes(slices.Collect(maps.Keys(s.view.topics)))
		s.roundTrip(ctx, &kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 10000, TopicNames: topics}, false)
	})
}

// leaveGroup removes a member from its group, whether the group uses the classic or the consumer
// protocol.
func (s *brokerClient) leaveGroup(ctx context.Context, group, name string) {
	m := s.view.groupMemberByName(group, name)
	if m.id == "" {
		return
	}
	classic := &kmsg.LeaveGroupRequest{Version: 4, Group: s.view.addTestCasePrefix(group), Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.id}}}
	s.roundTrip(ctx, classic, false)
	next := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	next.Group, next.MemberID, next.MemberEpoch = s.view.addTestCasePrefix(group), m.id, -1
	s.roundTrip(ctx, next, false)
}

// abortOpenTransactions aborts the test case's open transactions by requesting a new producer epoch
// for each transactional ID.
func (s *brokerClient) abortOpenTransactions(ctx context.Context) {
	for _, name := range transactionalNames {
		if _, ok := s.view.producers[name]; !ok {
			continue
		}
		req := kmsg.NewPtrInitProducerIDRequest()
		req.Version, req.TransactionalID, req.TransactionTimeoutMillis = 2, new(s.view.addTestCasePrefix(name)), 60000
		s.pollUntil(ctx, func() bool {
			resp, ok := s.roundTrip(ctx, req, false).response.(*kmsg.InitProducerIDResponse)
			return !ok || resp.ErrorCode != 51
		})
	}
}
