package sharegroup

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// describeGroups handles ShareGroupDescribe (77), version 1, for this shard's groups.
func (gs *Manager) describeGroups(c group.PluginContext, req *kmsg.ShareGroupDescribeRequest) *kmsg.ShareGroupDescribeResponse {
	resp := req.ResponseKind().(*kmsg.ShareGroupDescribeResponse)
	for _, id := range req.GroupIDs {
		described := kmsg.NewShareGroupDescribeResponseGroup()
		described.GroupID = id
		if g := gs.groups[id]; g == nil {
			described.ErrorCode, described.ErrorMessage = kerr.GroupIDNotFound.Code, new(groupNotFoundMessage(c, id))
		} else {
			described.GroupState, described.GroupEpoch, described.AssignmentEpoch = g.State(), g.epoch, g.assignmentEpoch
			described.Assignor, described.Members = assign.SimpleName, g.describeMembers(c)
		}
		resp.Groups = append(resp.Groups, described)
	}
	return resp
}

func (g *shareGroup) describeMembers(c group.PluginContext) (members []kmsg.ShareGroupDescribeResponseGroupMember) {
	for _, id := range g.sortedMemberIDs() {
		m := g.members[id]
		described := kmsg.ShareGroupDescribeResponseGroupMember{
			MemberID: id, RackID: m.rack, MemberEpoch: m.epoch, ClientID: m.clientID, ClientHost: m.clientHost, SubscribedTopicNames: m.topics,
		}
		for _, topicID := range m.assigned.Topics() {
			if topic, ok := c.ClusterMetadata().TopicByID(topicID); ok {
				described.Assignment.TopicPartitions = append(described.Assignment.TopicPartitions,
					kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{TopicID: topicID, Topic: topic.Name, Partitions: m.assigned[topicID]})
			}
		}
		members = append(members, described)
	}
	return members
}

// ListInitializedPartitionsRequest asks for the partitions whose state a share group has initialized at
// the share coordinator. The reply is an assign.PartitionSet. It is empty if the share group does not
// exist.
type ListInitializedPartitionsRequest struct{ Group string }

func (gs *Manager) listInitializedPartitions(id string) assign.PartitionSet {
	if g := gs.groups[id]; g != nil {
		return g.partitions.initializedPartitions()
	}
	return nil
}

func errorCodeAndMessage(err *kerr.Error) (int16, *string) { return err.Code, new(err.Description) }

// requireEmptyGroup returns an error code and message unless the id is a share group without members.
func (gs *Manager) requireEmptyGroup(c group.PluginContext, id string) (int16, *string) {
	switch g := gs.groups[id]; {
	case g == nil:
		return kerr.GroupIDNotFound.Code, new(groupNotFoundMessage(c, id))
	case !g.IsEmpty():
		return errorCodeAndMessage(kerr.NonEmptyGroup)
	}
	return 0, nil
}

// AlterOffsetsPlan is the reply to AlterShareGroupOffsets. The Kafka response in it is valid only
// after the share coordinator has stored the new start offsets.
type AlterOffsetsPlan struct {
	InitializeShareStateRequest

	Response *kmsg.AlterShareGroupOffsetsResponse
}

// beginAlterOffsets handles AlterShareGroupOffsets (91), version 0. If the group does not exist,
// beginAlterOffsets creates it.
func (gs *Manager) beginAlterOffsets(c group.PluginContext, req *kmsg.AlterShareGroupOffsetsRequest) AlterOffsetsPlan {
	resp := req.ResponseKind().(*kmsg.AlterShareGroupOffsetsResponse)
	if c.HasGroup(req.GroupID) {
		if resp.ErrorCode, resp.ErrorMessage = gs.requireEmptyGroup(c, req.GroupID); resp.ErrorCode != 0 {
			return AlterOffsetsPlan{Response: resp}
		}
	}
	g, offsets := gs.groups[req.GroupID], StartOffsetsByPartition{}
	for _, rt := range req.Topics {
		topic, _ := c.ClusterMetadata().Topic(rt.Topic)
		result := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: rt.Topic, TopicID: topic.ID}
		for _, rp := range rt.Partitions {
			p := kmsg.AlterShareGroupOffsetsResponseTopicPartition{Partition: rp.Partition}
			switch {
			case rp.Partition < 0 || rp.Partition >= topic.Partitions:
				p.ErrorCode, p.ErrorMessage = errorCodeAndMessage(kerr.UnknownTopicOrPartition)
			case g != nil && g.isShareStateDeleteInFlight(topic.ID, c.Now()):
				p.ErrorCode, p.ErrorMessage = kerr.CoordinatorLoadInProgress.Code, new("The offsets of this topic are being deleted. Try again.")
			default:
				offsets.set(topic.ID, rp.Partition, rp.StartOffset)
			}
			result.Partitions = append(result.Partitions, p)
		}
		resp.Topics = append(resp.Topics, result)
	}
	if len(offsets) == 0 {
		return AlterOffsetsPlan{Response: resp}
	}
	if g == nil || offsets.hasTopicMissingIn(g.partitions) {
		if err := c.AdmitOffsets(req.GroupID); err != nil {
			resp.ErrorCode, resp.ErrorMessage, resp.Topics = err.Code, &err.Message, nil
			return AlterOffsetsPlan{Response: resp}
		}
	}
	if g == nil {
		g = gs.createGroup(c, req.GroupID)
	}
	return AlterOffsetsPlan{gs.beginInitializeShareState(c, g, offsets), resp}
}

// DeleteOffsetsPlan is the group coordinator's reply to DeleteShareGroupOffsets. The caller must
// delete the listed partition states before it sends the response to the client.
type DeleteOffsetsPlan struct {
	DeleteShareStateRequest

	Response *kmsg.DeleteShareGroupOffsetsResponse
}

// beginDeleteOffsets handles DeleteShareGroupOffsets (92), version 0. As in Kafka, the response lists
// the topics with errors last.
func (gs *Manager) beginDeleteOffsets(c group.PluginContext, req *kmsg.DeleteShareGroupOffsetsRequest) DeleteOffsetsPlan {
	resp := req.ResponseKind().(*kmsg.DeleteShareGroupOffsetsResponse)
	if resp.ErrorCode, resp.ErrorMessage = gs.requireEmptyGroup(c, req.GroupID); resp.ErrorCode != 0 {
		return DeleteOffsetsPlan{Response: resp}
	}
	g := gs.groups[req.GroupID]
	var ids []kafkaid.ID
	var deleted, failed []kmsg.DeleteShareGroupOffsetsResponseTopic
	for _, rt := range req.Topics {
		result := kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: rt.Topic}
		topic, exists := c.ClusterMetadata().Topic(rt.Topic)
		if _, hasState := g.partitions[topic.ID]; !hasState {
			if result.ErrorCode, result.ErrorMessage = errorCodeAndMessage(kerr.UnknownTopicOrPartition); exists {
				result.ErrorMessage = new("There is no offset information to delete.")
			}
			failed = append(failed, result)
		} else if !slices.Contains(ids, topic.ID) {
			result.TopicID, ids = topic.ID, append(ids, topic.ID)
			deleted = append(deleted, result)
		}
	}
	deletion := gs.beginDeleteShareState(c, g, ids)
	if resp.ErrorCode = deletion.ErrorCode; resp.ErrorCode == 0 {
		resp.Topics = slices.Concat(deleted, failed)
	}
	return DeleteOffsetsPlan{deletion, resp}
}

// BeginGroupDeletionRequest asks which partition states must be deleted before DeleteGroups removes a
// group. The reply is a DeleteShareStateRequest. If the group is a share group without members, the reply
// lists all its topics. Otherwise the reply lists no topics.
type BeginGroupDeletionRequest struct{ Group string }

func (gs *Manager) beginGroupDeletion(c group.PluginContext, id string) DeleteShareStateRequest {
	g := gs.groups[id]
	switch {
	case g == nil:
		return DeleteShareStateRequest{}
	case !g.IsEmpty():
		// The group has members, so reject the deletion now. Otherwise the last member could leave
		// before DeleteGroups checks the group again. The group would then be deleted, but its state
		// would remain at the share coordinator. The epochs in that state would fence a new group
		// with the same id.
		return DeleteShareStateRequest{ErrorCode: kerr.NonEmptyGroup.Code}
	}
	return gs.beginDeleteShareState(c, g, g.partitions.sortedTopicIDs(func(topicInitializationStatus) bool { return true }))
}
