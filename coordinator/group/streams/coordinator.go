package streams

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group"
)

// Coordinator holds the streams groups of one group coordinator shard (one partition of
// __consumer_offsets). It implements group.ProtocolPlugin. Only that shard may call it.
type Coordinator struct {
	brokerSetting func(name string) string
	groups        map[string]*streamsGroup
}

// New returns a Coordinator without groups. The Coordinator calls brokerSetting to read the broker
// configs "group.streams.*" by their full names.
func New(brokerSetting func(name string) string) *Coordinator {
	return &Coordinator{brokerSetting, make(map[string]*streamsGroup)}
}

// Name implements group.ProtocolPlugin.
func (*Coordinator) Name() string { return "streams" }

// Group implements group.ProtocolPlugin.
func (c *Coordinator) Group(id string) group.PluginGroup {
	if g := c.groups[id]; g != nil {
		return g
	}
	return nil
}

// Handle implements group.ProtocolPlugin. The reply to StreamsGroupHeartbeat is a *HeartbeatReply.
func (c *Coordinator) Handle(call group.PluginContext, id coordinator.RequestID, in any) bool {
	rq, _ := in.(group.ClientRequest)
	switch req := rq.Body.(type) {
	case *kmsg.StreamsGroupHeartbeatRequest:
		call.QueueReply(id, c.handleHeartbeat(call, rq, req))
		call.OnAppendRejected(func(code int16) { call.QueueReply(id, NewHeartbeatErrorReply(req, code, nil)) })
	case *kmsg.StreamsGroupDescribeRequest:
		call.QueueReply(id, c.describeGroups(call, req))
	case *kmsg.StreamsGroupTopologyDescriptionUpdateRequest:
		resp := req.ResponseKind().(*kmsg.StreamsGroupTopologyDescriptionUpdateResponse)
		if err := c.storeTopologyDescription(call, req); err != nil {
			resp.ErrorCode, resp.ErrorMessage = err.Code, &err.Message
		}
		call.QueueReply(id, resp)
	default:
		return false
	}
	return true
}

type timerKind string

const (
	sessionTimer      timerKind = "session"
	revocationTimer   timerKind = "rebalance"
	initialDelayTimer timerKind = "initial delay"
)

type timerKey struct {
	kind          timerKind
	group, member string
}

// OnTimer implements group.ProtocolPlugin.
func (c *Coordinator) OnTimer(call group.PluginContext, key any) {
	timer := key.(timerKey)
	g := c.groups[timer.group]
	if g == nil {
		return
	}
	u := c.beginUpdate(call, g)
	if timer.kind == initialDelayTimer {
		if u.inInitialDelay = false; u.plan != nil && !u.IsEmpty() {
			u.updateTargetAssignment()
		}
	} else if m, ok := g.members[timer.member]; ok {
		reason := group.ReasonExpired
		if timer.kind == revocationTimer {
			reason = group.ReasonNotRevoked
		}
		u.removeMember(m, reason)
	}
	u.applyAndQueueRecords()
}

// OnLoaded implements group.ProtocolPlugin. It starts the session timer of every member.
func (c *Coordinator) OnLoaded(call group.PluginContext) {
	for _, id := range sortedKeys(c.groups) {
		g := c.groups[id]
		for _, memberID := range sortedKeys(g.members) {
			m := g.members[memberID]
			call.SetTimer(timerKey{sessionTimer, id, m.id}, c.getGroupSettings(call, id).getDuration("session.timeout.ms"))
			if len(m.revoking) > 0 {
				call.SetTimer(timerKey{revocationTimer, id, m.id}, time.Duration(m.rebalanceTimeoutMs)*time.Millisecond)
			}
		}
	}
}

func (c *Coordinator) getGroupSettings(call group.PluginContext, groupID string) groupSettings {
	return groupSettings{call.ClusterMetadata().GroupConfig(groupID), c.brokerSetting}
}

func (c *Coordinator) findGroup(call group.PluginContext, id string) (*streamsGroup, *group.APIError) {
	switch {
	case c.groups[id] != nil:
		return c.groups[id], nil
	case call.HasGroup(id):
		return nil, group.NewAPIError(kerr.GroupIDNotFound, "Group %s is not a streams group.", id)
	}
	return nil, group.NewAPIError(kerr.GroupIDNotFound, "Group %s not found.", id)
}
