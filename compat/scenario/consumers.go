package scenario

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ConsumerGroupMember is a member of a consumer group (KIP-848).
type ConsumerGroupMember struct {
	t         *T
	Conn      *Conn
	group, ID string
	Instance  *string
	Topics    []string
	Regex     *string
	Assignor  *string
	Rebalance int32 // Rebalance timeout in ms.
	Epoch     int32
	Has       []kmsg.ConsumerGroupHeartbeatRequestTopic

	PreviousEpoch int32 // The epoch before Heartbeat last changed it.
}

// NewConsumerGroupMember returns a member that has not joined yet. It leaves the group at the end of
// the scenario.
func (t *T) NewConsumerGroupMember(group, id string, topics ...string) *ConsumerGroupMember {
	t.NewestAPIVersion(kmsg.ConsumerGroupHeartbeat, 1)
	m := &ConsumerGroupMember{t: t, Conn: t.Dial(), group: group, ID: id, Topics: topics, Rebalance: 30000}
	t.Cleanup(func() {
		m.Conn = t.Dial()
		m.TryHeartbeat(func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = -1 })
	})
	return m
}

// heartbeatVersion returns the ConsumerGroupHeartbeat version to use. It is at least 1, the first
// version in which members generate their own ID.
func (m *ConsumerGroupMember) heartbeatVersion() int16 {
	return max(1, m.t.NewestAPIVersion(kmsg.ConsumerGroupHeartbeat, 1))
}

// TryHeartbeat sends a heartbeat with all fields set, and returns the response without checking the
// error code. The optional callback can modify the request before it is sent.
func (m *ConsumerGroupMember) TryHeartbeat(change func(r *kmsg.ConsumerGroupHeartbeatRequest)) *kmsg.ConsumerGroupHeartbeatResponse {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group, req.MemberID, req.MemberEpoch, req.InstanceID = m.group, m.ID, m.Epoch, m.Instance
	req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.SubscribedTopicRegex, req.ServerAssignor = m.Rebalance, m.Topics, m.Regex, m.Assignor
	req.Topics = append([]kmsg.ConsumerGroupHeartbeatRequestTopic{}, m.Has...)
	if change != nil {
		change(req)
	}
	return RoundTripOnConn[*kmsg.ConsumerGroupHeartbeatResponse](m.t, m.Conn, m.heartbeatVersion(), req)
}

// Heartbeat sends a heartbeat, which must succeed, and returns the assignment in the response, or
// nil. Call AcceptAssignment to make the member accept the assignment.
func (m *ConsumerGroupMember) Heartbeat() (told *kmsg.ConsumerGroupHeartbeatResponseAssignment) {
	resp := m.TryHeartbeat(nil)
	m.t.RequireNoErrorCode("heartbeat of "+m.ID, resp.ErrorCode)
	if resp.MemberEpoch != m.Epoch {
		m.PreviousEpoch, m.Epoch = m.Epoch, resp.MemberEpoch
	}
	return resp.Assignment
}

// AcceptAssignment accepts an assignment, so that later heartbeats report its partitions as owned. A nil
// assignment changes nothing.
func (m *ConsumerGroupMember) AcceptAssignment(told *kmsg.ConsumerGroupHeartbeatResponseAssignment) {
	if told == nil {
		return
	}
	m.Has = nil
	for _, rt := range told.Topics {
		m.Has = append(m.Has, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: rt.TopicID, Partitions: rt.Partitions})
	}
}

// OwnedPartitionCount returns how many partitions the member owns.
func (m *ConsumerGroupMember) OwnedPartitionCount() (n int) {
	for _, rt := range m.Has {
		n += len(rt.Partitions)
	}
	return n
}

// HeartbeatUntilStable makes all members send heartbeats and accept their assignments. It returns
// when each member owns the expected number of partitions and all members have the same epoch.
func HeartbeatUntilStable(t *T, members []*ConsumerGroupMember, want ...int) {
	t.WaitUntil(fmt.Sprint("members with ", want, " partitions"), func() bool {
		var have []int
		one := true
		for _, m := range members {
			m.AcceptAssignment(m.Heartbeat())
			have = append(have, m.OwnedPartitionCount())
			one = one && m.Epoch == members[0].Epoch
		}
		return one && slices.Equal(have, want)
	})
}

// Leave leaves the group. Pass epoch -1 to leave permanently, or -2 for a static member that
// will rejoin.
func (m *ConsumerGroupMember) Leave(epoch int32) {
	resp := m.TryHeartbeat(func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = epoch })
	m.t.RequireNoErrorCode("leave of "+m.ID, resp.ErrorCode)
	RequireEqual(m.t, "epoch in the response to leaving", resp.MemberEpoch, epoch)
	m.Has = nil
}

// RequireHeartbeatError sends a heartbeat and fails the scenario unless the broker rejects it with
// the expected error.
func (m *ConsumerGroupMember) RequireHeartbeatError(what string, want *kerr.Error, change func(r *kmsg.ConsumerGroupHeartbeatRequest)) {
	m.t.RequireErrorCode(what, m.TryHeartbeat(change).ErrorCode, want)
}

// DescribeConsumerGroup describes a consumer group.
func (t *T) DescribeConsumerGroup(group string) kmsg.ConsumerGroupDescribeResponseGroup {
	req := &kmsg.ConsumerGroupDescribeRequest{Groups: []string{group}}
	g := RequireOneElement(t, "groups", RoundTrip[*kmsg.ConsumerGroupDescribeResponse](t, t.NewestAPIVersion(kmsg.ConsumerGroupDescribe, 1), req).Groups)
	t.RequireNoErrorCode("ConsumerGroupDescribe", g.ErrorCode)
	return g
}
