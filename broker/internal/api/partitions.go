package api

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/coordinator/controller"
)

// errRecreated means that a topic was deleted and created again, and that either the
// replica or the image belongs to the old topic.
var errRecreated = fmt.Errorf("the topic was made again: %w", kerr.NotLeaderForPartition)

// clusterView looks up partitions and their leaders for one request, using a single metadata
// image.
type clusterView struct {
	env   *Env
	call  *Call
	image *controller.Image
}

func (e *Env) view(call *Call) clusterView {
	return clusterView{e, call, e.Image()}
}

// partition returns this broker's replica of a partition. The error is
// NOT_LEADER_OR_FOLLOWER if only other brokers have one.
func (v clusterView) partition(t *controller.Topic, n int32) (*replica.Partition, error) {
	if n < 0 || int(n) >= len(t.Partitions) {
		return nil, kerr.UnknownTopicOrPartition
	}
	p, err := v.env.Replicas.Partition(t.Name, n)
	switch {
	case isError[*replica.UnknownPartitionError](err):
		return nil, kerr.NotLeaderForPartition
	case err != nil:
		return nil, err
	case p.TopicID() != t.ID:
		return nil, errRecreated
	}
	return p, nil
}

// partitionByName is like partition, but takes the topic name.
func (v clusterView) partitionByName(topic string, n int32) (*replica.Partition, error) {
	t, ok := v.image.Topic(topic)
	if !ok {
		return nil, kerr.UnknownTopicOrPartition
	}
	return v.partition(t, n)
}

// leader returns the leader of a partition. It adds the address of that broker to nodes,
// unless it is there already (KIP-951).
func (v clusterView) leader(topic string, n int32, nodes []brokerAddress) (leaderHint, []brokerAddress) {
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
	if host, port, ok := v.env.endpoint(v.call.Conn, b); ok {
		nodes = append(nodes, brokerAddress{b.ID, host, port, b.Rack})
	}
	return hint, nodes
}
