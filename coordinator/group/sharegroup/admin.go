package sharegroup

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
)

// describeGroups handles ShareGroupDescribe (77), version 1, for this shard's groups.
func (gs *Groups) describeGroups(c group.Call, req *kmsg.ShareGroupDescribeRequest) *kmsg.ShareGroupDescribeResponse {
	resp := req.ResponseKind().(*kmsg.ShareGroupDescribeResponse)
	for _, id := range req.GroupIDs {
		described := kmsg.NewShareGroupDescribeResponseGroup()
		described.GroupID = id
		if g := gs.groups[id]; g == nil {
			described.ErrorCode, described.ErrorMessage = kerr.GroupIDNotFound.Code, new(explainMissingGroup(c, id))
		} else {
			described.GroupState, described.GroupEpoch, described.AssignmentEpoch = g.State(), g.epoch, g.assignmentEpoch
			described.Assignor, described.Members = assign.SimpleName, g.describeMembers(c)
		}
		resp.Groups = append(resp.Groups, described)
	}
	return resp
}

func (g *shareGroup) describeMembers(c group.Call) (members []kmsg.ShareGroupDescribeResponseGroupMember) {
	for _, id := range g.sortedMemberIDs() {
		m := g.members[id]
		described := kmsg.ShareGroupDescribeResponseGroupMember{
			MemberID: id, RackID: m.rack, MemberEpoch: m.epoch, ClientID: m.clientID, ClientHost: m.clientHost, SubscribedTopicNames: m.topics,
		}
		for _, topicID := range m.assigned.Topics() {
			if topic, ok := c.Cluster().TopicByID(topicID); ok {
				described.Assignment.TopicPartitions = append(described.Assignment.TopicPartitions,
					kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{TopicID: topicID, Topic: topic.Name, Partitions: m.assigned[topicID]})
			}
		}
		members = append(members, described)
	}
	return members
}

// InitializedPartitionsRequest asks for which partitions a group has a state. The reply is an
// assign.PartitionSet, which is empty if there is no such share group.
type InitializedPartitionsRequest struct{ Group string }

func (gs *Groups) listInitializedPartitions(id string) assign.PartitionSet {
	if g := gs.groups[id]; g != nil {
		return g.partitions.initializedPartitions()
	}
	return nil
}

func codeAndMessage(err *kerr.Error) (int16, *string) { return err.Code, new(err.Description) }

// requireEmptyGroup returns an error code and message unless the id is a share group without members.
func (gs *Groups) requireEmptyGroup(c group.Call, id string) (int16, *string) {
	switch g := gs.groups[id]; {
	case g == nil:
		return kerr.GroupIDNotFound.Code, new(explainMissingGroup(c, id))
	case !g.IsEmpty():
		return codeAndMessage(kerr.NonEmptyGroup)
	}
	return 0, nil
}

// OffsetsAlteration is the reply to AlterShareGroupOffsets. The Kafka response in it is valid only
// after the share coordinator has stored the new start offsets.
type OffsetsAlteration struct {
	Initialization

	Response *kmsg.AlterShareGroupOffsetsResponse
}

// beginOffsetsAlteration handles AlterShareGroupOffsets (91), version 0. It creates a missing group.
func (gs *Groups) beginOffsetsAlteration(c group.Call, req *kmsg.AlterShareGroupOffsetsRequest) OffsetsAlteration {
	resp := req.ResponseKind().(*kmsg.AlterShareGroupOffsetsResponse)
	if c.HasGroup(req.GroupID) {
		if resp.ErrorCode, resp.ErrorMessage = gs.requireEmptyGroup(c, req.GroupID); resp.ErrorCode != 0 {
			return OffsetsAlteration{Response: resp}
		}
	}
	g, offsets := gs.groups[req.GroupID], StartOffsets{}
	for _, rt := range req.Topics {
		topic, _ := c.Cluster().Topic(rt.Topic)
		result := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: rt.Topic, TopicID: topic.ID}
		for _, rp := range rt.Partitions {
			p := kmsg.AlterShareGroupOffsetsResponseTopicPartition{Partition: rp.Partition}
			switch {
			case rp.Partition < 0 || rp.Partition >= topic.Partitions:
				p.ErrorCode, p.ErrorMessage = codeAndMessage(kerr.UnknownTopicOrPartition)
			case g != nil && g.isDeletionRunning(topic.ID, c.Now()):
				p.ErrorCode, p.ErrorMessage = kerr.CoordinatorLoadInProgress.Code, new("The offsets of this topic are being deleted. Try again.")
			default:
				offsets.set(topic.ID, rp.Partition, rp.StartOffset)
			}
			result.Partitions = append(result.Partitions, p)
		}
		resp.Topics = append(resp.Topics, result)
	}
	if len(offsets) == 0 {
		return OffsetsAlteration{Response: resp}
	}
	if g == nil {
		g = gs.createGroup(c, req.GroupID)
	}
	return OffsetsAlteration{gs.beginInitialization(c, g, offsets), resp}
}

// OffsetsDeletion is the group coordinator's reply to DeleteShareGroupOffsets. The caller must
// delete the listed partition states before it sends the response to the client.
type OffsetsDeletion struct {
	Deletion

	Response *kmsg.DeleteShareGroupOffsetsResponse
}

// beginOffsetsDeletion handles DeleteShareGroupOffsets (92), version 0. As in Kafka, topics with
// errors come last.
func (gs *Groups) beginOffsetsDeletion(c group.Call, req *kmsg.DeleteShareGroupOffsetsRequest) OffsetsDeletion {
	resp := req.ResponseKind().(*kmsg.DeleteShareGroupOffsetsResponse)
	if resp.ErrorCode, resp.ErrorMessage = gs.requireEmptyGroup(c, req.GroupID); resp.ErrorCode != 0 {
		return OffsetsDeletion{Response: resp}
	}
	g := gs.groups[req.GroupID]
	var ids []assign.TopicID
	var deleted, failed []kmsg.DeleteShareGroupOffsetsResponseTopic
	for _, rt := range req.Topics {
		result := kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: rt.Topic}
		topic, exists := c.Cluster().Topic(rt.Topic)
		if _, hasState := g.partitions[topic.ID]; !hasState {
			if result.ErrorCode, result.ErrorMessage = codeAndMessage(kerr.UnknownTopicOrPartition); exists {
				result.ErrorMessage = new("There is no offset information to delete.")
			}
			failed = append(failed, result)
		} else if !slices.Contains(ids, topic.ID) {
			result.TopicID, ids = topic.ID, append(ids, topic.ID)
			deleted = append(deleted, result)
		}
	}
	deletion := gs.beginDeletion(c, g, ids)
	if resp.ErrorCode = deletion.ErrorCode; resp.ErrorCode == 0 {
		resp.Topics = slices.Concat(deleted, failed)
	}
	return OffsetsDeletion{deletion, resp}
}

// GroupDeletionRequest asks which partition states must be deleted before DeleteGroups removes a
// group. The reply is a Deletion. It lists all topics of an empty share group, and no topics for
// any other group.
type GroupDeletionRequest struct{ Group string }

func (gs *Groups) beginGroupDeletion(c group.Call, id string) Deletion {
	g := gs.groups[id]
	switch {
	case g == nil:
		return Deletion{}
	case !g.IsEmpty():
		// Reject the deletion now. Otherwise the last member could leave before the next step, and the
		// group would be deleted while its state remains at the share coordinator. The epochs in that
		// state would fence a new group with the same id.
		return Deletion{ErrorCode: kerr.NonEmptyGroup.Code}
	}
	return gs.beginDeletion(c, g, g.partitions.sortedTopicIDs(func(topicInitState) bool { return true }))
}
