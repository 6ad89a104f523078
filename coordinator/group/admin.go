package group

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
)

// Names of the built-in group types, as ListGroups reports them. Other types, such as share groups,
// get their name from ProtocolPlugin.Name.
const (
	classicType  = "classic"
	consumerType = "consumer"
)

// describeNotFound is the first DescribeGroups version that returns an error for a missing
// group. Older versions return a group in the state Dead.
const describeNotFound = 6

// listGroups handles ListGroups (16), versions 0 to 5, for this shard's groups.
func (s *Shard) listGroups(t coordinator.RequestID, req *kmsg.ListGroupsRequest) {
	resp := req.ResponseKind().(*kmsg.ListGroupsResponse)
	wantsState, wantsType := newCaseInsensitiveFilter(req.StatesFilter), newCaseInsensitiveFilter(req.TypesFilter)
	for _, id := range sortedKeys(s.groups) {
		g := s.findGroupForReadOnlyRequest(id)
		if g == nil {
			continue
		}
		state, typ, protocol := g.stateAndTypesForListGroups()
		// As in Kafka, the filter for the streams group state NotReady is spelled "not_ready".
		if wantsState(strings.Replace(state, "NotReady", "not_ready", 1)) && wantsType(typ) {
			resp.Groups = append(resp.Groups, kmsg.ListGroupsResponseGroup{
				Group: id, ProtocolType: protocol, GroupState: state, GroupType: typ,
			})
		}
	}
	s.queueReply(t, resp)
}

// stateAndTypesForListGroups returns the group's state, group type and protocol type for a ListGroups response.
func (g *group) stateAndTypesForListGroups() (state, typ, protocol string) {
	switch {
	case g.consumers != nil:
		return g.consumers.stateName(), consumerType, consumerProtocol
	case g.typed != nil:
		return g.typed.State(), g.typeName, g.typeName
	}
	return g.state.String(), classicType, g.protocolType
}

// newCaseInsensitiveFilter returns a function that reports whether a name is in the list, ignoring case. An
// empty list accepts all names.
func newCaseInsensitiveFilter(names []string) func(string) bool {
	set := map[string]bool{}
	for _, name := range names {
		set[strings.ToLower(strings.TrimSpace(name))] = true
	}
	return func(name string) bool { return len(set) == 0 || set[strings.ToLower(name)] }
}

// describeGroups handles DescribeGroups (15), versions 0 to 6, for this shard's groups. The
// protocol and the members' metadata are only shown for a stable group.
func (s *Shard) describeGroups(t coordinator.RequestID, req *kmsg.DescribeGroupsRequest) {
	resp := req.ResponseKind().(*kmsg.DescribeGroupsResponse)
	resp.Groups = make([]kmsg.DescribeGroupsResponseGroup, 0, len(req.Groups))
	members := 0
	for _, id := range req.Groups {
		if members >= maxAnswerElements {
			break
		}
		og := kmsg.NewDescribeGroupsResponseGroup()
		og.Group = id
		g := s.findGroupForReadOnlyRequest(id)
		if g == nil || !g.isClassic() {
			og.State = "Dead"
			if req.Version >= describeNotFound {
				og.ErrorCode = kerr.GroupIDNotFound.Code
				og.ErrorMessage = new("Group " + id + " not found.")
				if g != nil {
					og.ErrorMessage = new("Group " + id + " is not a classic group.")
				}
			}
			resp.Groups = append(resp.Groups, og)
			continue
		}
		og.State, og.ProtocolType = g.state.String(), g.protocolType
		if g.state == stable {
			og.Protocol = *g.protocol
		}
		for _, m := range g.members {
			om := kmsg.DescribeGroupsResponseGroupMember{
				MemberID: m.id, InstanceID: m.instance, ClientID: m.clientID, ClientHost: m.clientHost,
				ProtocolMetadata: []byte{}, MemberAssignment: m.assignment,
			}
			if g.state == stable {
				om.ProtocolMetadata = g.memberProtocolMetadata(m)
			}
			og.Members = append(og.Members, om)
		}
		members += len(og.Members)
		resp.Groups = append(resp.Groups, og)
	}
	s.queueReply(t, resp)
}

// deleteGroups handles DeleteGroups (42), versions 0 to 3, for this shard's groups. It deletes
// a group and its offsets in one batch, so that replaying the log never finds a partly deleted
// group.
func (s *Shard) deleteGroups(t coordinator.RequestID, req *kmsg.DeleteGroupsRequest) {
	resp := req.ResponseKind().(*kmsg.DeleteGroupsResponse)
	seen := make(map[string]bool)
	for _, id := range req.Groups {
		if seen[id] {
			continue
		}
		seen[id] = true
		g := s.groups[id]
		switch {
		case g == nil:
			resp.Groups = append(resp.Groups, newDeleteGroupResult(id, kerr.GroupIDNotFound.Code))
		case !g.isEmpty():
			resp.Groups = append(resp.Groups, newDeleteGroupResult(id, kerr.NonEmptyGroup.Code))
		default:
			for _, k := range g.allOffsetKeys() {
				s.queueRecords(offsetTombstone(k))
			}
			s.queueRecords(g.tombstones()...)
			for _, member := range sortedKeys(g.pendingJoin) {
				s.cancelTimer(timerKey{sessionTimer, id, member})
			}
			s.undo = func(int16, error) {} // If the append fails, the group still exists and keeps its timers.
			resp.Groups = append(resp.Groups, newDeleteGroupResult(id, 0))
		}
	}
	s.queueReply(t, resp)
}

func newDeleteGroupResult(id string, code int16) kmsg.DeleteGroupsResponseGroup {
	og := kmsg.NewDeleteGroupsResponseGroup()
	og.Group, og.ErrorCode = id, code
	return og
}

// isEmpty reports whether the group has no members.
func (g *group) isEmpty() bool {
	if g.typed != nil {
		return g.typed.IsEmpty()
	}
	if g.consumers != nil {
		return len(g.consumers.members) == 0
	}
	return g.state == empty
}

// tombstones returns the tombstones that delete the group's metadata records. They do not
// delete its committed offsets.
func (g *group) tombstones() []coordinator.Record {
	if g.typed != nil {
		return g.typed.Tombstones()
	}
	if g.consumers != nil {
		return g.consumers.tombstones(g.id)
	}
	return []coordinator.Record{groupTombstone(g.id)}
}
