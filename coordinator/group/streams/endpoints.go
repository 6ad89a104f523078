package streams

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/group/streams/topology"
)

type (
	endpointPartitions = kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint
	activePartitions   = kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointActivePartition
	standbyPartitions  = kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointStandbyPartition
)

// listEndpoints returns the input partitions of each member that has an endpoint. Applications use
// the list to send an interactive query to the process that has the state for a key.
func (g *streamsGroup) listEndpoints() []endpointPartitions {
	list := []endpointPartitions{}
	for _, id := range sortedKeys(g.members) {
		m := g.members[id]
		if m.endpoint == nil {
			continue
		}
		e := endpointPartitions{UserEndpoint: *m.endpoint, ActivePartitions: g.listInputPartitions(m.assigned.toTaskIDs(active))}
		for _, p := range g.listInputPartitions(m.assigned.toTaskIDs(standby, warmup)) {
			e.StandbyPartitions = append(e.StandbyPartitions, standbyPartitions(p))
		}
		list = append(list, e)
	}
	return list
}

func (g *streamsGroup) listInputPartitions(tasks []kmsg.TaskIDs) (list []activePartitions) {
	for _, ids := range tasks {
		topics := topology.InputTopics(g.topology.byID[ids.SubtopologyID])
		slices.Sort(topics)
		for _, topic := range slices.Compact(topics) {
			// Leave out the partition numbers that this topic does not have. A subtopology has more
			// tasks than this topic has partitions if another input topic is larger.
			if end, _ := slices.BinarySearch(ids.Partitions, g.plan.Partitions[topic]); end > 0 {
				list = append(list, activePartitions{Topic: topic, Partitions: ids.Partitions[:end]})
			}
		}
	}
	return list
}
