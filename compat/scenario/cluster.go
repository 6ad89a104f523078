package scenario

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The leaders of these topics are the coordinators of groups and of transactions.
const (
	OffsetsTopic      = "__consumer_offsets"
	TransactionsTopic = "__transaction_state"
)

// prepareLimit bounds the preparation of a cluster, and also its undoing.
const prepareLimit = 2 * time.Minute

func (t *Target) severalBrokers() bool { return len(t.brokers) > 1 }

// Prepare makes one broker of a cluster ready for scenarios: the broker becomes the coordinator
// of all groups and transactions. undo restores the assignments of the internal topics; call it
// also after an error. With a single broker both do nothing.
func (t *Target) Prepare(ctx context.Context) (undo func(context.Context) error, err error) {
	if !t.severalBrokers() {
		return func(context.Context) error { return nil }, nil
	}
	marker := "compat-" + t.run + "-marker"
	before := map[string]Assignment{}
	undo = func(ctx context.Context) error {
		t.barrier = nil
		return t.do(ctx, func(s *T) {
			s.DeleteTopicAtEnd(marker)
			for topic, assignment := range before {
				s.place(topic, assignment)
			}
		})
	}
	return undo, t.do(ctx, func(s *T) {
		s.OK("create "+marker, s.TryCreateTopic(s.Newest(kmsg.CreateTopics, 5), CreateTopicRequest(marker, 1)).ErrorCode)
		s.OnEachBroker(func() { s.Until(marker, func() bool { return s.TopicExists(marker) }) })
		t.barrier = &barrier{topic: marker, busy: make(chan struct{}, 1)}
		for keyType, topic := range []string{OffsetsTopic, TransactionsTopic} {
			s.Coordinator(int8(keyType), marker) // Creates the topic.
			before[topic] = Assignment{}
			for _, p := range s.Partitions(topic) {
				before[topic][p.Partition] = p.Replicas
			}
		}
		s.GatherCoordinators()
	})
}

// do runs steps that belong to no scenario.
func (t *Target) do(ctx context.Context, steps func(*T)) error {
	if end := Play(ctx, t, Scenario{Limit: prepareLimit, Run: steps}); end.Why != "" {
		return errors.New(end.Why)
	}
	return nil
}

// Coordinator waits until a group (key type 0) or a transactional id (1) has a coordinator, and
// returns its node id.
func (t *T) Coordinator(keyType int8, key string) int32 {
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.CoordinatorType, req.CoordinatorKey = keyType, key
	resp := RetryBusy(t, t.Newest(kmsg.FindCoordinator, 3), req, func(r *kmsg.FindCoordinatorResponse) []int16 { return []int16{r.ErrorCode} })
	t.OK("FindCoordinator", resp.ErrorCode)
	return resp.NodeID
}

// GatherCoordinators makes the broker the coordinator of all groups and transactions, and waits
// until it has loaded them.
func (t *T) GatherCoordinators() {
	t.MoveLeaders(OffsetsTopic, t.node)
	t.MoveLeaders(TransactionsTopic, t.node)
	RetryBusy(t, 0, kmsg.NewPtrListGroupsRequest(), func(r *kmsg.ListGroupsResponse) []int16 { return []int16{r.ErrorCode} })
	if t.Has(kmsg.ListTransactions, 0) {
		RetryBusy(t, 0, kmsg.NewPtrListTransactionsRequest(), func(r *kmsg.ListTransactionsResponse) []int16 { return []int16{r.ErrorCode} })
	}
}
