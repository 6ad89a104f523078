package client

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Reassignment is a move of a partition that is in progress (KIP-455).
type Reassignment struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Replicas  []int32 `json:"replicas"` // The old and the new ones.
	Adding    []int32 `json:"adding"`
	Removing  []int32 `json:"removing"`
}

// TopicPartition returns the partition that moves.
func (r Reassignment) TopicPartition() TopicPartition { return TopicPartition{r.Topic, r.Partition} }

// From returns the replicas before the move.
func (r Reassignment) From() []int32 { return r.without(r.Adding) }

// To returns the replicas after the move.
func (r Reassignment) To() []int32 { return r.without(r.Removing) }

func (r Reassignment) without(dropped []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(r.Replicas), func(id int32) bool { return slices.Contains(dropped, id) })
}

// ListReassignments returns all moves in progress, sorted by partition. The active controller answers, so
// the list can be newer than a broker's metadata.
func (cl *Client) ListReassignments(ctx context.Context) (moves []Reassignment, _ error) {
	resp, err := sendToAnyBroker[*kmsg.ListPartitionReassignmentsResponse](ctx, cl, kmsg.NewPtrListPartitionReassignmentsRequest())
	if err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			moves = append(moves, Reassignment{t.Topic, p.Partition, p.Replicas, append([]int32{}, p.AddingReplicas...), append([]int32{}, p.RemovingReplicas...)})
		}
	}
	slices.SortFunc(moves, func(a, b Reassignment) int { return a.TopicPartition().Compare(b.TopicPartition()) })
	return moves, ErrorFromCode(resp.ErrorCode, resp.ErrorMessage)
}

// Reassign starts to move partitions to the given replicas. Nil replicas cancel a move. It returns the
// errors of the partitions that the controller refuses.
//
// Without mayResize, the controller refuses to change a replication factor (KIP-860). Brokers before
// Kafka 4.1 ignore that.
func (cl *Client) Reassign(ctx context.Context, targets map[TopicPartition][]int32, mayResize bool) (map[TopicPartition]error, error) {
	if len(targets) == 0 {
		return nil, nil
	}
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.AllowReplicationFactorChange = mayResize
	for topic, numbers := range GroupByTopic(slices.Collect(maps.Keys(targets))) {
		t := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: topic}
		for _, n := range numbers {
			t.Partitions = append(t.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: n, Replicas: targets[TopicPartition{topic, n}]})
		}
		req.Topics = append(req.Topics, t)
	}
	resp, err := sendToAnyBroker[*kmsg.AlterPartitionAssignmentsResponse](ctx, cl, req)
	if err != nil {
		return nil, err
	}
	refused := map[TopicPartition]error{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := ErrorFromCode(p.ErrorCode, p.ErrorMessage); err != nil {
				refused[TopicPartition{t.Topic, p.Partition}] = err
			}
		}
	}
	return refused, ErrorFromCode(resp.ErrorCode, resp.ErrorMessage)
}

// ElectPreferredLeaders asks the controller to let the first replica of each partition lead. A partition
// whose first replica is not in sync keeps its leader.
func (cl *Client) ElectPreferredLeaders(ctx context.Context, partitions []TopicPartition) error {
	if len(partitions) == 0 {
		return nil
	}
	req := kmsg.NewPtrElectLeadersRequest()
	for topic, numbers := range GroupByTopic(partitions) {
		req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{Topic: topic, Partitions: numbers})
	}
	resp, err := sendToAnyBroker[*kmsg.ElectLeadersResponse](ctx, cl, req)
	if err != nil {
		return err
	}
	return ErrorFromCode(resp.ErrorCode, nil)
}

// MoveProgress says how much of a partition its new replicas have.
type MoveProgress struct {
	Reassignment

	// Bytes is what all new replicas must copy together, and Copied is what they have. Both are 0 if
	// no broker tells the size.
	Bytes  int64 `json:"bytes"`
	Copied int64 `json:"copied"`
}

// MeasureMoves asks the brokers how far the moves are. A broker that does not answer counts as empty.
func (cl *Client) MeasureMoves(ctx context.Context, moves []Reassignment) []MoveProgress {
	var brokers []int32
	var partitions []TopicPartition
	for _, m := range moves {
		brokers, partitions = append(brokers, m.Replicas...), append(partitions, m.TopicPartition())
	}
	disks, _ := cl.DescribeDisks(ctx, brokers, partitions)
	progress := make([]MoveProgress, len(moves))
	for i, m := range moves {
		var size int64
		for _, id := range m.From() {
			size = max(size, disks[id].Replicas[m.TopicPartition()].Bytes)
		}
		progress[i] = MoveProgress{Reassignment: m, Bytes: size * int64(len(m.Adding))}
		for _, id := range m.Adding {
			progress[i].Copied += min(size, disks[id].Replicas[m.TopicPartition()].Bytes)
		}
	}
	return progress
}

// GroupByTopic returns the numbers of the partitions for each topic.
func GroupByTopic(partitions []TopicPartition) map[string][]int32 {
	byTopic := map[string][]int32{}
	for _, p := range partitions {
		byTopic[p.Topic] = append(byTopic[p.Topic], p.Partition)
	}
	return byTopic
}
