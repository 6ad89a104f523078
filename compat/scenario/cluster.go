package scenario

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// These internal topics store the state of groups and transactions. Their partition leaders are the
// coordinators.
const (
	OffsetsTopic      = "__consumer_offsets"
	TransactionsTopic = "__transaction_state"
)

// prepareLimit is the timeout for preparing a cluster for the scenarios, and for restoring it
// afterwards.
const prepareLimit = 2 * time.Minute

func (t *TargetBroker) hasMultipleBrokers() bool { return len(t.brokers) > 1 }

// BecomeSoleCoordinator makes the broker under test the coordinator of all groups and transactions
// in its cluster. It does nothing if the cluster has only one broker.
//
// The returned function undo restores the replica assignments of the internal topics. The caller must
// call undo even if err is not nil.
func (t *TargetBroker) BecomeSoleCoordinator(ctx context.Context) (undo func(context.Context) error, err error) {
	if !t.hasMultipleBrokers() {
		return func(context.Context) error { return nil }, nil
	}
	t.barrier = nil // After a reset of the cluster, the marker topic is gone.
	marker := "compat-" + t.run + "-marker"
	before := map[string]ReplicaAssignment{}
	undo = func(ctx context.Context) error {
		t.barrier = nil
		return t.runAsScenario(ctx, func(s *T) {
			s.DeleteTopicOnCleanup(marker)
			for topic, assignment := range before {
				s.reassignAndElectLeaders(topic, assignment)
			}
		})
	}
	return undo, t.runAsScenario(ctx, func(s *T) {
		created := RoundTrip[*kmsg.CreateTopicsResponse](s, s.NewestAPIVersion(kmsg.CreateTopics, 5), NewCreateTopicsRequest(marker, 1))
		s.RequireNoErrorCode("create "+marker, RequireOneElement(s, "topics", created.Topics).ErrorCode)
		s.RunOnEachBroker(func() { s.WaitUntil(marker, func() bool { return s.TopicExists(marker) }) })
		t.barrier = &metadataPropagationWaiter{topic: marker, busy: make(chan struct{}, 1)}
		for keyType, topic := range []string{OffsetsTopic, TransactionsTopic} {
			s.WaitForCoordinator(int8(keyType), marker) // Looking up a coordinator creates the internal topic.
			before[topic] = ReplicaAssignment{}
			for _, p := range s.PartitionMetadata(topic) {
				before[topic][p.Partition] = p.Replicas
			}
		}
		s.MoveCoordinatorsToCurrentBroker()
	})
}

// runAsScenario runs a setup or teardown function as an unnamed scenario and returns its failure as an
// error.
func (t *TargetBroker) runAsScenario(ctx context.Context, steps func(*T)) error {
	return Execute(ctx, t, Scenario{Limit: prepareLimit, Run: steps}).Err()
}

// WaitForCoordinator waits until a key has a coordinator, and returns the coordinator's node id.
// keyType is 0 for a group id and 1 for a transactional id.
func (t *T) WaitForCoordinator(keyType int8, key string) int32 {
	req := &kmsg.FindCoordinatorRequest{CoordinatorType: keyType, CoordinatorKey: key}
	resp := RetryWhileCoordinatorBusy(t, t.NewestAPIVersion(kmsg.FindCoordinator, 3), req, func(r *kmsg.FindCoordinatorResponse) []int16 { return []int16{r.ErrorCode} })
	t.RequireNoErrorCode("FindCoordinator", resp.ErrorCode)
	return resp.NodeID
}

// MoveCoordinatorsToCurrentBroker makes the current broker (see SetCurrentBroker) the coordinator of
// all groups and transactions. It waits until that broker has loaded their state.
func (t *T) MoveCoordinatorsToCurrentBroker() {
	t.MovePartitionLeaders(OffsetsTopic, t.node)
	t.MovePartitionLeaders(TransactionsTopic, t.node)
	RetryWhileCoordinatorBusy(t, 0, kmsg.NewPtrListGroupsRequest(), func(r *kmsg.ListGroupsResponse) []int16 { return []int16{r.ErrorCode} })
	if t.HasAPIVersion(kmsg.ListTransactions, 0) {
		RetryWhileCoordinatorBusy(t, 0, kmsg.NewPtrListTransactionsRequest(), func(r *kmsg.ListTransactionsResponse) []int16 { return []int16{r.ErrorCode} })
	}
}
