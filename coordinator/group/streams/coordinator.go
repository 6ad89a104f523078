package streams

import (
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group"
)

// Coordinator holds the streams groups of one shard. It implements group.Type, and only its shard may call it.
type Coordinator struct {
	brokerSetting func(name string) string
	groups        map[string]*streamsGroup
}

// New returns a coordinator without groups. brokerSetting returns the value of a setting whose name
// begins with group.streams.
func New(brokerSetting func(name string) string) *Coordinator {
	return &Coordinator{brokerSetting, make(map[string]*streamsGroup)}
}

// Name implements group.Type.
func (*Coordinator) Name() string { return "streams" }

// Group implements group.Type.
func (c *Coordinator) Group(id string) group.TypedGroup {
	if g := c.groups[id]; g != nil {
		return g
	}
	return nil
}

// Handle implements group.Type. The reply to StreamsGroupHeartbeat is a *HeartbeatReply.
func (c *Coordinator) Handle(call group.Call, id coordinator.RequestID, in any) bool {
	rq, _ := in.(group.Request)
	switch req := rq.Body.(type) {
	case *kmsg.StreamsGroupHeartbeatRequest:
		call.Reply(id, c.handleHeartbeat(call, rq, req))
		call.OnRejected(func(code int16) { call.Reply(id, NewHeartbeatErrorReply(req, code, nil)) })
	case *kmsg.StreamsGroupDescribeRequest:
		call.Reply(id, c.describeGroups(call, req))
	case *kmsg.StreamsGroupTopologyDescriptionUpdateRequest:
		resp := req.ResponseKind().(*kmsg.StreamsGroupTopologyDescriptionUpdateResponse)
		if err := c.storeDescription(call, req); err != nil {
			resp.ErrorCode, resp.ErrorMessage = err.Code, &err.Message
		}
		call.Reply(id, resp)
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

// OnTimer implements group.Type.
func (c *Coordinator) OnTimer(call group.Call, key any) {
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
		u.removeMember(m, string(timer.kind)+" timeout")
	}
	u.apply()
}

// OnLoaded implements group.Type. Every member gets a new session.
func (c *Coordinator) OnLoaded(call group.Call) {
	for _, id := range sortedKeys(c.groups) {
		g := c.groups[id]
		for _, memberID := range sortedKeys(g.members) {
			m := g.members[memberID]
			call.SetTimer(timerKey{sessionTimer, id, m.id}, c.getSettings(call, id).getDuration("session.timeout.ms"))
			if len(m.revoking) > 0 {
				call.SetTimer(timerKey{revocationTimer, id, m.id}, time.Duration(m.rebalanceTimeoutMs)*time.Millisecond)
			}
			if m.endpoint != nil {
				// Start the epoch from the current time, not from 0. Otherwise it could equal an epoch that a
				// member got from the previous coordinator, and that member would miss a change of the
				// endpoints.
				g.endpointsEpoch = int32(call.Now().UnixMilli() % math.MaxInt32)
			}
		}
	}
}

func (c *Coordinator) getSettings(call group.Call, groupID string) settings {
	return settings{call.Cluster().GroupConfig(groupID), c.brokerSetting}
}

func (c *Coordinator) findGroup(call group.Call, id string) (*streamsGroup, *group.APIError) {
	switch {
	case c.groups[id] != nil:
		return c.groups[id], nil
	case call.HasGroup(id):
		return nil, group.NewAPIError(kerr.GroupIDNotFound, "Group %s is not a streams group.", id)
	}
	return nil, group.NewAPIError(kerr.GroupIDNotFound, "Group %s not found.", id)
}
