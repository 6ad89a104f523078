package api

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
)

// errRecreated means that a topic was deleted and created again. Either the local replica or the
// metadata image still refers to the old topic.
var errRecreated = fmt.Errorf("the topic was made again: %w", kerr.NotLeaderForPartition)

// partitionLookup looks up partitions and their leaders for one request, using a single metadata
// image.
type partitionLookup struct {
	env   *HandlerEnv
	call  *rpc.Request
	image *controller.Image
}

func (e *HandlerEnv) newPartitionLookup(call *rpc.Request) partitionLookup {
	return partitionLookup{e, call, e.Image()}
}

// localReplica returns this broker's replica of a partition. The error is
// NOT_LEADER_OR_FOLLOWER if only other brokers have one.
func (v partitionLookup) localReplica(t *controller.Topic, n int32) (*replica.Partition, error) {
	if n < 0 || int(n) >= len(t.Partitions) {
		return nil, kerr.UnknownTopicOrPartition
	}
	p, err := v.env.Replicas.Partition(t.Name, n)
	switch {
	case isErrorOfType[*replica.UnknownPartitionError](err):
		return nil, kerr.NotLeaderForPartition
	case err != nil:
		return nil, err
	case p.ID().TopicID != t.ID:
		return nil, errRecreated
	}
	return p, nil
}

// localReplicaByTopicName looks up a topic by name and returns this broker's replica of partition
// n.
func (v partitionLookup) localReplicaByTopicName(topic string, n int32) (*replica.Partition, error) {
	t, ok := v.image.Topic(topic)
	if !ok {
		return nil, kerr.UnknownTopicOrPartition
	}
	return v.localReplica(t, n)
}

// findLeader returns the leader of a partition (KIP-951). It also appends the leader's address to
// the nodes slice, unless the slice already contains it.
func (v partitionLookup) findLeader(topic string, n int32, nodes []brokerAddress) (leaderHint, []brokerAddress) {
	p, ok := v.image.Partition(topic, n)
	if !ok {
		return noLeader, nodes
	}
	hint := leaderHint{p.Leader, p.LeaderEpoch}
	for _, have := range nodes {
		if have.id == p.Leader {
			return hint, nodes
		}
	}
	b, ok := v.image.Broker(p.Leader)
	if !ok || b.Fenced {
		return hint, nodes
	}
	if host, port, ok := v.env.advertisedEndpoint(v.call.Conn, b); ok {
		nodes = append(nodes, brokerAddress{b.ID, host, port, b.Rack})
	}
	return hint, nodes
}
