package client

import (
	"context"
	"fmt"
	"slices"

	"github.com/moldau-broker/moldau/protocol/config"
)

// CheckMayGetPartitions refuses new partitions that brokers accept, as those of Kafka do, although they do harm.
func (cl *Client) CheckMayGetPartitions(ctx context.Context, topics ...string) error {
	if i := slices.IndexFunc(topics, config.IsCoordinatorTopic); i >= 0 {
		return fmt.Errorf("the topic %s cannot get more partitions: their number decides where the state of each group or transaction is, "+
			"so the brokers would no longer find that state", topics[i])
	}
	moves, _ := cl.ListReassignments(ctx) // The user may lack the right.
	for _, m := range moves {
		if slices.Contains(topics, m.Topic) && len(m.Removing) > 0 {
			return fmt.Errorf("%s is being reassigned, so new partitions could get as many replicas as its old and new ones "+
				"together; wait until `moldau cluster` shows no reassignment of this topic", m.TopicPartition())
		}
	}
	return nil
}
