package client

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// DescribeShareGroupMembers describes a share group (KIP-932) and its members. One partition may be
// assigned to several members.
func (cl *Client) DescribeShareGroupMembers(ctx context.Context, name string) (Group, error) {
	coordinator := cl.FindGroupCoordinators(ctx, name)[name]
	if coordinator.Err != nil {
		return Group{}, coordinator.Err
	}
	resp, err := SendRequest[*kmsg.ShareGroupDescribeResponse](ctx, cl, &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{name}})
	if err != nil || len(resp.Groups) != 1 {
		return Group{}, cmp.Or(err, errors.New("the coordinator did not describe the share group"))
	}
	g := resp.Groups[0]
	group := Group{Name: name, IsShare: true, State: g.GroupState, Assignor: g.Assignor, Epoch: &g.GroupEpoch, TargetEpoch: &g.AssignmentEpoch}
	group.Coordinator.NodeID, group.Coordinator.Host, group.Coordinator.Port = coordinator.NodeID, coordinator.Host, coordinator.Port
	for _, m := range g.Members {
		member := GroupMember{ID: m.MemberID, Client: m.ClientID, Host: m.ClientHost, Epoch: &m.MemberEpoch, Subscribed: m.SubscribedTopicNames}
		for _, t := range m.Assignment.TopicPartitions {
			for _, p := range t.Partitions {
				member.Assigned = append(member.Assigned, TopicPartition{t.Topic, p})
			}
		}
		slices.SortFunc(member.Assigned, TopicPartition.Compare)
		group.Members = append(group.Members, member)
	}
	return group, ErrorFromCode(g.ErrorCode, g.ErrorMessage)
}

// DescribeStreamsGroupMembers describes a streams group (KIP-1071) and its members. It reports the
// input partitions of a member's active tasks as that member's assigned partitions.
func (cl *Client) DescribeStreamsGroupMembers(ctx context.Context, name string) (Group, error) {
	coordinator := cl.FindGroupCoordinators(ctx, name)[name]
	if coordinator.Err != nil {
		return Group{}, coordinator.Err
	}
	req := &kmsg.StreamsGroupDescribeRequest{Groups: []string{name}}
	resp, err := req.RequestWith(ctx, cl.Raw.Broker(int(coordinator.NodeID)))
	if err != nil || len(resp.Groups) != 1 {
		return Group{}, cmp.Or(err, errors.New("the coordinator did not describe the streams group"))
	}
	g := resp.Groups[0]
	inputTopics := map[string][]string{}
	if g.Topology != nil {
		for _, s := range g.Topology.Subtopologies {
			inputTopics[s.SubtopologyID] = s.SourceTopics
			for _, t := range s.RepartitionSourceTopics {
				inputTopics[s.SubtopologyID] = append(inputTopics[s.SubtopologyID], t.Topic)
			}
		}
	}
	group := Group{Name: name, State: g.State, Assignor: stringOrEmpty(g.AssignorName)}
	group.Coordinator.NodeID = coordinator.NodeID
	for _, m := range g.Members {
		member := GroupMember{ID: m.MemberID, Instance: stringOrEmpty(m.InstanceID), Client: m.ClientID, Host: m.ClientHost}
		for _, tasks := range m.Assignment.ActiveTasks {
			for _, topic := range inputTopics[tasks.SubtopologyID] {
				for _, p := range tasks.Partitions {
					member.Assigned = append(member.Assigned, TopicPartition{topic, p})
				}
			}
		}
		group.Members = append(group.Members, member)
	}
	return group, ErrorFromCode(g.ErrorCode, g.ErrorMessage)
}
