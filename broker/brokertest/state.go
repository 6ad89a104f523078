package brokertest

import "github.com/moldau-broker/moldau/broker/internal/harness/testcluster"

// TopicState describes a topic; see [Cluster.WaitForTopic].
type TopicState struct {
	Name       string
	Partitions []PartitionState // By their number.
}

// PartitionState describes a partition.
type PartitionState struct {
	Partition   int32
	Leader      int // The id of the leading node, or -1.
	Replicas    []int32
	InSync      []int32
	StartOffset int64 // -1 if the leader does not respond.
	EndOffset   int64 // The high watermark; -1 if the leader does not respond.
}

func newTopicState(t testcluster.TopicState) TopicState {
	return TopicState{t.Name, convertAll(t.Partitions, func(p testcluster.PartitionState) PartitionState { return PartitionState(p) })}
}

// GroupState describes a group of any type; see [Cluster.Group].
type GroupState struct {
	Group   string
	Type    string // One of classic, consumer, share and streams.
	State   string // Kafka's name, such as Stable or Empty.
	Members int
	Offsets []GroupOffset
}

// GroupOffset is a committed offset, or the start offset of a share group.
type GroupOffset struct {
	Topic     string
	Partition int32
	Offset    int64
	// Acknowledged means that a share group has finished all records. Its Offset can still be lower than the end.
	Acknowledged bool
}

// Offset returns the group's offset in a partition, or -1 if it has none.
func (g GroupState) Offset(topic string, partition int32) int64 {
	for _, o := range g.Offsets {
		if o.Topic == topic && o.Partition == partition {
			return o.Offset
		}
	}
	return -1
}

func newGroupState(g testcluster.GroupState) GroupState {
	offsets := convertAll(g.Offsets, func(o testcluster.GroupOffset) GroupOffset { return GroupOffset(o) })
	return GroupState{g.Group, g.Type, g.State, g.Members, offsets}
}
