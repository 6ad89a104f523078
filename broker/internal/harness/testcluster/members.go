package testcluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	brokernode "github.com/moldau-broker/moldau/broker/internal/node"
)

// groupMember identifies a member of a group of any type.
type groupMember struct {
	id, clientID string
	instance     *string // The group.instance.id of a static member.
}

// leaveEpoch is the member epoch in the heartbeat with which a member leaves its group.
const leaveEpoch = -1

// Evict implements brokertest.Cluster.Evict.
func (c *Cluster) Evict(ctx context.Context, group, name string) error {
	g, err := c.DescribeGroup(ctx, group)
	if err != nil {
		return err
	}
	var clients []string
	for _, m := range g.members {
		if m.id == name || m.clientID == name || m.instance != nil && *m.instance == name {
			return c.removeMember(ctx, g, m)
		}
		clients = append(clients, m.clientID)
	}
	slices.Sort(clients)
	return NotFoundError(fmt.Sprintf("group %s has no member %q; the client ids of its members are %q", group, name, clients))
}

// Rebalance implements brokertest.Cluster.Rebalance.
func (c *Cluster) Rebalance(ctx context.Context, group string) error {
	g, err := c.DescribeGroup(ctx, group)
	switch {
	case err != nil:
		return err
	case len(g.members) == 0:
		return fmt.Errorf("group %s has no members; wait until it is stable", group)
	case g.Type == "classic":
		p := c.findRunningBroker(g.coordinator)
		if p == nil {
			return errDown
		}
		return brokernode.ForceRebalance(ctx, p.node, group)
	}
	for _, m := range g.members {
		err = errors.Join(err, c.removeMember(ctx, g, m))
	}
	return err
}

// removeMember sends the request with which the member would leave its group.
func (c *Cluster) removeMember(ctx context.Context, g GroupState, m groupMember) error {
	var req kmsg.Request
	switch g.Type {
	case "share":
		req = &kmsg.ShareGroupHeartbeatRequest{GroupID: g.Group, MemberID: m.id, MemberEpoch: leaveEpoch}
	case "streams":
		beat := kmsg.NewPtrStreamsGroupHeartbeatRequest()
		beat.Group, beat.MemberID, beat.MemberEpoch, beat.InstanceID = g.Group, m.id, leaveEpoch, m.instance
		req = beat
	default:
		req = &kmsg.LeaveGroupRequest{
			Group: g.Group, Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.id, InstanceID: m.instance, Reason: new("the test evicted it")}},
		}
	}
	resp, err := sendTypedRequest[kmsg.Response](ctx, c, g.coordinator, req)
	if err == nil {
		err = kerr.ErrorForCode(firstErrorCode(resp))
	}
	return err
}
