package testcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Package testapi also returns the types in this file as HTTP responses. It builds their JSON schemas
// from the struct tags.

// NodeState describes a node.
type NodeState struct {
	Node    int    `json:"node"`
	Address string `json:"address" doc:"The HOST:PORT for clients."`
	State   string `json:"state" enum:"serving,paused,starting,down"`
}

// TopicState describes a topic.
type TopicState struct {
	Name       string           `json:"name"`
	Partitions []PartitionState `json:"partitions"`
}

// PartitionState describes a partition.
type PartitionState struct {
	Partition   int32   `json:"partition"`
	Leader      int     `json:"leader" doc:"The leading node, or -1."`
	Replicas    []int32 `json:"replicas"`
	InSync      []int32 `json:"inSync"`
	StartOffset int64   `json:"startOffset" doc:"-1 if the leader does not answer."`
	EndOffset   int64   `json:"endOffset" doc:"The high watermark; -1 if the leader does not answer."`
}

// GroupState describes a group of any type.
type GroupState struct {
	Group   string        `json:"group"`
	Type    string        `json:"type" doc:"classic, consumer, share or streams."`
	State   string        `json:"state" doc:"Kafka's name, such as Stable or Empty."`
	Members int           `json:"members"`
	Offsets []GroupOffset `json:"offsets"`

	coordinator int // The number of the node.
	members     []groupMember
}

// GroupOffset is a committed offset, or the start offset of a share group.
type GroupOffset struct {
	Topic        string `json:"topic"`
	Partition    int32  `json:"partition"`
	Offset       int64  `json:"offset"`
	Acknowledged bool   `json:"acknowledged,omitzero" doc:"A share group has finished all records. Its stored offset can still be lower than the end."`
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

// TransactionState describes the newest transaction of a transactional id.
type TransactionState struct {
	TransactionalID string `json:"transactionalId"`
	State           string `json:"state" doc:"Kafka's name, such as Ongoing, CompleteCommit or CompleteAbort."`
}

// DescribeNodes describes all nodes.
func (c *Cluster) DescribeNodes() []NodeState {
	var out []NodeState
	for _, n := range c.nodes {
		s := NodeState{Node: n.id, Address: c.advertisedAddress(n, 0), State: "serving"}
		if strings.HasPrefix(s.Address, ":") {
			s.Address = "localhost" + s.Address
		}
		switch p := c.findRunningBroker(n.id); {
		case p == nil || p.HasStopped():
			s.State = "down"
		case n.pause.isPaused():
			s.State = "paused"
		case !p.IsServing():
			s.State = "starting"
		}
		out = append(out, s)
	}
	return out
}

// ListTopics returns the sorted names of all topics except the internal ones.
func (c *Cluster) ListTopics(ctx context.Context) ([]string, error) {
	resp, err := sendTypedRequest[*kmsg.MetadataResponse](ctx, c, c.chooseNodeForRequest(), kmsg.NewPtrMetadataRequest())
	if err != nil {
		return nil, err
	}
	names := []string{}
	for _, t := range resp.Topics {
		if !t.IsInternal {
			names = append(names, *t.Topic)
		}
	}
	slices.Sort(names)
	return names, nil
}

// DescribeTopic describes a topic. It does not wait for leaders.
func (c *Cluster) DescribeTopic(ctx context.Context, topic string) (TopicState, error) {
	t, err := c.readTopicMetadata(ctx, topic)
	if err != nil {
		return TopicState{}, fmt.Errorf("topic %s: %w", topic, err)
	}
	state := TopicState{Name: topic, Partitions: make([]PartitionState, len(t.Partitions))}
	for _, p := range t.Partitions {
		leader := c.brokerIDToNodeNumber(p.Leader)
		start, end, err := c.listOffsetRange(ctx, leader, topic, p.Partition)
		if err != nil || !slices.Contains(c.availableNodeIDs(), leader) {
			start, end = -1, -1
		}
		state.Partitions[p.Partition] = PartitionState{p.Partition, leader, p.Replicas, append([]int32{}, p.ISR...), start, end}
	}
	return state, nil
}

// ListGroups returns the sorted names of the groups on all nodes that run.
func (c *Cluster) ListGroups(ctx context.Context) ([]string, error) {
	names := []string{}
	for _, node := range c.availableNodeIDsOrNode1() {
		resp, err := sendTypedRequest[*kmsg.ListGroupsResponse](ctx, c, node, kmsg.NewPtrListGroupsRequest())
		if err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
		if err != nil {
			return nil, err
		}
		for _, listed := range resp.Groups {
			names = append(names, listed.Group)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// DescribeGroup describes a group. It asks all nodes instead of sending FindCoordinator, because that
// request would create the topic __consumer_offsets.
func (c *Cluster) DescribeGroup(ctx context.Context, group string) (GroupState, error) {
	var failure error
	for _, node := range c.availableNodeIDsOrNode1() {
		resp, err := sendTypedRequest[*kmsg.ListGroupsResponse](ctx, c, node, kmsg.NewPtrListGroupsRequest())
		if err != nil || resp.ErrorCode != 0 {
			if failure = err; err == nil {
				failure = kerr.ErrorForCode(resp.ErrorCode)
			}
			continue
		}
		for _, listed := range resp.Groups {
			if listed.Group == group {
				g := GroupState{Group: group, Type: strings.ToLower(listed.GroupType), Offsets: []GroupOffset{}, coordinator: node}
				err := errors.Join(c.readGroupMembers(ctx, node, &g), c.readGroupOffsets(ctx, node, &g))
				slices.SortFunc(g.Offsets, func(a, b GroupOffset) int {
					return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
				})
				return g, err
			}
		}
	}
	return GroupState{}, cmp.Or(failure, error(NotFoundError("there is no group "+group)))
}

// readGroupMembers fills in the state of a group and its members.
func (c *Cluster) readGroupMembers(ctx context.Context, node int, g *GroupState) error {
	ids := []string{g.Group}
	var req kmsg.Request = &kmsg.DescribeGroupsRequest{Groups: ids}
	switch g.Type {
	case "consumer":
		req = &kmsg.ConsumerGroupDescribeRequest{Groups: ids}
	case "share":
		req = &kmsg.ShareGroupDescribeRequest{GroupIDs: ids}
	case "streams":
		req = &kmsg.StreamsGroupDescribeRequest{Groups: ids}
	}
	resp, err := sendTypedRequest[kmsg.Response](ctx, c, node, req)
	var code int16
	switch r := resp.(type) {
	case *kmsg.DescribeGroupsResponse:
		code, g.State = r.Groups[0].ErrorCode, r.Groups[0].State
		for _, m := range r.Groups[0].Members {
			g.members = append(g.members, groupMember{m.MemberID, m.ClientID, m.InstanceID})
		}
	case *kmsg.ConsumerGroupDescribeResponse:
		code, g.State = r.Groups[0].ErrorCode, r.Groups[0].State
		for _, m := range r.Groups[0].Members {
			g.members = append(g.members, groupMember{m.MemberID, m.ClientID, m.InstanceID})
		}
	case *kmsg.ShareGroupDescribeResponse:
		code, g.State = r.Groups[0].ErrorCode, r.Groups[0].GroupState
		for _, m := range r.Groups[0].Members {
			g.members = append(g.members, groupMember{m.MemberID, m.ClientID, nil})
		}
	case *kmsg.StreamsGroupDescribeResponse:
		code, g.State = r.Groups[0].ErrorCode, r.Groups[0].State
		for _, m := range r.Groups[0].Members {
			g.members = append(g.members, groupMember{m.MemberID, m.ClientID, m.InstanceID})
		}
	}
	g.Members = len(g.members)
	return errors.Join(err, kerr.ErrorForCode(code))
}

func (c *Cluster) readGroupOffsets(ctx context.Context, node int, g *GroupState) error {
	if g.Type == "share" {
		return c.readShareGroupOffsets(ctx, node, g)
	}
	req := &kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{{Group: g.Group, MemberEpoch: -1}}}
	resp, err := sendTypedRequest[*kmsg.OffsetFetchResponse](ctx, c, node, req)
	if err != nil {
		return err
	}
	metadata, err := sendTypedRequest[*kmsg.MetadataResponse](ctx, c, node, kmsg.NewPtrMetadataRequest())
	if err != nil {
		return err
	}
	names := map[kafkaid.ID]string{}
	for _, t := range metadata.Topics {
		names[t.TopicID] = *t.Topic
	}
	for _, t := range resp.Groups[0].Topics {
		for _, p := range t.Partitions {
			g.Offsets = append(g.Offsets, GroupOffset{cmp.Or(t.Topic, names[t.TopicID]), p.Partition, p.Offset, false})
		}
	}
	return kerr.ErrorForCode(resp.Groups[0].ErrorCode)
}

func (c *Cluster) readShareGroupOffsets(ctx context.Context, node int, g *GroupState) error {
	req := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: g.Group}}}
	resp, err := sendTypedRequest[*kmsg.DescribeShareGroupOffsetsResponse](ctx, c, node, req)
	if err != nil {
		return err
	}
	for _, t := range resp.Groups[0].Topics {
		for _, p := range t.Partitions {
			g.Offsets = append(g.Offsets, GroupOffset{t.Topic, p.Partition, p.StartOffset, p.ErrorCode == 0 && p.Lag == 0})
		}
	}
	return kerr.ErrorForCode(resp.Groups[0].ErrorCode)
}

// DescribeTransaction describes the newest transaction of a transactional id.
func (c *Cluster) DescribeTransaction(ctx context.Context, id string) (TransactionState, error) {
	var failure error = NotFoundError("no node knows the transactional id " + id)
	for _, node := range c.availableNodeIDsOrNode1() {
		resp, err := sendTypedRequest[*kmsg.DescribeTransactionsResponse](ctx, c, node, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{id}})
		if err != nil {
			failure = err
		} else if t := resp.TransactionStates[0]; t.ErrorCode == 0 {
			return TransactionState{id, t.State}, nil
		}
	}
	return TransactionState{}, failure
}
