package streams

import (
	"cmp"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/group/streams/internal/sticky"
	"github.com/moldau-broker/moldau/coordinator/group/streams/topology"
)

// Values of TopologyDescriptionStatus.
const (
	descriptionNotStored = 1
	descriptionAvailable = 3
)

// describeGroups handles StreamsGroupDescribe (89), versions 0 and 1.
func (c *Coordinator) describeGroups(call group.PluginContext, req *kmsg.StreamsGroupDescribeRequest) *kmsg.StreamsGroupDescribeResponse {
	resp := req.ResponseKind().(*kmsg.StreamsGroupDescribeResponse)
	for _, id := range req.Groups {
		out := kmsg.NewStreamsGroupDescribeResponseGroup()
		out.Group = id
		if g, err := c.findGroup(call, id); err != nil {
			out.ErrorCode, out.ErrorMessage = err.Code, &err.Message
		} else {
			g.fillDescribeResponse(&out, req.IncludeTopologyDescription)
		}
		resp.Groups = append(resp.Groups, out)
	}
	return resp
}

func (g *streamsGroup) fillDescribeResponse(out *kmsg.StreamsGroupDescribeResponseGroup, includeDescription bool) {
	out.State, out.Epoch, out.AssignmentEpoch, out.AssignorName = g.State(), g.epoch, g.targetEpoch, new(sticky.Name)
	subtopologies := []kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology{}
	for _, id := range sortedKeys(g.topology.byID) {
		s := g.topology.byID[id]
		subtopologies = append(subtopologies, kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology{
			SubtopologyID:           id,
			SourceTopics:            slices.Sorted(slices.Values(s.SourceTopics)),
			RepartitionSinkTopics:   slices.Sorted(slices.Values(s.RepartitionSinkTopics)),
			StateChangelogTopics:    g.describeInternalTopics(s.StateChangelogTopics),
			RepartitionSourceTopics: g.describeInternalTopics(s.RepartitionSourceTopics),
		})
	}
	out.Topology = &kmsg.StreamsGroupDescribeResponseGroupTopology{Epoch: g.topology.Epoch, Subtopologies: subtopologies}
	for _, id := range sortedKeys(g.members) {
		out.Members = append(out.Members, g.describeMember(g.members[id]))
	}
	if includeDescription {
		out.TopologyDescriptionStatus = descriptionNotStored
		if out.TopologyDescription = g.description.decodeDescription(); out.TopologyDescription != nil {
			out.TopologyDescriptionStatus = descriptionAvailable
		}
	}
}

// describeInternalTopics returns a copy of topics, sorted by name. If all topics that the topology
// needs are ready, it also fills in the partition counts.
func (g *streamsGroup) describeInternalTopics(topics []kmsg.TopicInfo) []kmsg.TopicInfo {
	topics = slices.SortedFunc(slices.Values(topics), func(a, b kmsg.TopicInfo) int { return cmp.Compare(a.Topic, b.Topic) })
	if g.plan != nil && g.plan.Problem == nil {
		for i, t := range topics {
			topics[i].NumPartitions = g.plan.Partitions[t.Topic]
		}
	}
	return topics
}

func (g *streamsGroup) describeMember(m member) kmsg.StreamsGroupDescribeResponseGroupMember {
	offsets := g.reportedOffsets[m.id]
	out := kmsg.StreamsGroupDescribeResponseGroupMember{
		MemberID: m.id, MemberEpoch: m.epoch, InstanceID: m.instanceID, RackID: m.rackID,
		ClientID: m.clientID, ClientHost: m.clientHost, TopologyEpoch: m.topologyEpoch, ProcessID: m.processID,
		UserEndpoint: (*kmsg.StreamsGroupDescribeResponseGroupMemberUserEndpoint)(m.endpoint),
		TaskOffsets:  describeTaskOffsets(offsets.current), TaskEndOffsets: describeTaskOffsets(offsets.end),
		Assignment: m.assigned.toAssignment(), TargetAssignment: g.targets[m.id].toAssignment(),
	}
	for _, key := range sortedKeys(m.tags) {
		out.ClientTags = append(out.ClientTags, kmsg.StreamsGroupDescribeResponseGroupMemberClientTag{Key: key, Value: m.tags[key]})
	}
	return out
}

func describeTaskOffsets(offsets map[topology.Task]int64) (list []kmsg.TaskOffset) {
	for _, t := range slices.SortedFunc(maps.Keys(offsets), topology.Task.Compare) {
		list = append(list, kmsg.TaskOffset{SubtopologyID: t.Subtopology, Partition: t.Partition, Offset: offsets[t]})
	}
	return list
}
