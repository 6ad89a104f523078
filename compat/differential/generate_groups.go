package differential

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var groupActions = []weightedFuzzAction{
	{kmsg.JoinGroup, 6, (*requestGenerator).generateRandomJoinGroup},
	{kmsg.JoinGroup, 4, (*requestGenerator).generateRebalance},
	{kmsg.SyncGroup, 4, (*requestGenerator).generateRandomSyncGroup},
	{kmsg.Heartbeat, 3, (*requestGenerator).generateHeartbeat},
	{kmsg.LeaveGroup, 2, (*requestGenerator).generateLeaveGroup},
	{kmsg.DescribeGroups, 3, (*requestGenerator).generateDescribeGroups},
	{kmsg.ListGroups, 2, (*requestGenerator).generateListGroups},
	{kmsg.DeleteGroups, 2, (*requestGenerator).generateDeleteGroups},
}

// randomGroupID picks a random group name, usually from the given list.
func (g *requestGenerator) randomGroupID(usual []string) string {
	switch {
	case g.oneInNChance(40):
		return "!"
	case g.oneInNChance(15):
		return pickRandom(g, groupNames...)
	case g.oneInNChance(20):
		return "g9"
	}
	return pickRandom(g, usual...)
}

// encodeSubscription encodes a topic subscription for a JoinGroup request of the classic group
// protocol.
func encodeSubscription(v *brokerState, topics []string) []byte {
	m := kmsg.NewConsumerMemberMetadata()
	m.Version, m.Topics = 1, v.addTestCasePrefixes(topics)
	return m.AppendTo(nil)
}

// staticInstanceID returns the group instance ID of the member if static is true. Otherwise it
// returns nil.
func staticInstanceID(v *brokerState, member string, static bool) *string {
	if !static {
		return nil
	}
	return new(v.addTestCasePrefix("static-" + member))
}

func (g *requestGenerator) generateRandomJoinGroup() {
	g.generateJoinGroup(g.randomGroupID(classicNames), pickRandom(g, memberNames...), g.oneInNChance(12))
}

// generateJoinGroup adds the JoinGroup requests for one member to the test case. A member without an ID
// needs two requests (KIP-394).
func (g *requestGenerator) generateJoinGroup(group, name string, static bool) {
	protocols := []string{"range"}
	if g.oneInNChance(4) {
		protocols = pickRandom(g, []string{"range", "roundrobin"}, []string{"roundrobin"}, nil)
	}
	if g.oneInNChance(60) {
		protocols = []string{"range", "range"}
	}
	kind := "consumer"
	if g.oneInNChance(15) {
		kind = pickRandom(g, "connect", "")
	}
	topics := removeDuplicates(randomList(g, 2, func() string { return pickRandom(g, topicNames...) }))
	junk, session, stranger := g.oneInNChance(20), int32(60000), g.oneInNChance(20)
	if g.oneInNChance(25) {
		session = pickRandom(g, int32(1), 0, 10_000_000, -1)
	}
	build := func(v *brokerState, version int16) kmsg.Request {
		req := kmsg.NewPtrJoinGroupRequest()
		req.Group, req.MemberID, req.ProtocolType = v.addTestCasePrefix(group), v.groupMemberByName(group, name).id, kind
		if stranger {
			req.MemberID = v.addTestCasePrefix("nobody")
		}
		req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = session, 60000
		if version >= 5 {
			req.InstanceID = staticInstanceID(v, name, static)
		}
		for _, p := range protocols {
			jp := kmsg.JoinGroupRequestProtocol{Name: p, Metadata: encodeSubscription(v, topics)}
			if junk {
				jp.Metadata = []byte("junk")
			}
			req.Protocols = append(req.Protocols, jp)
		}
		return req
	}
	learn := func(v *brokerState, resp kmsg.Response) {
		r := resp.(*kmsg.JoinGroupResponse)
		m := v.groupMemberByName(group, name)
		switch r.ErrorCode {
		case 79: // MEMBER_ID_REQUIRED.
			m.id = r.MemberID
		case 0:
			m.id, m.generation, m.leader = r.MemberID, r.Generation, r.LeaderID == r.MemberID
			m.others = nil
			for _, o := range r.Members {
				m.others = append(m.others, o.MemberID)
			}
			slices.Sort(m.others)
		default:
			return
		}
		v.members[group+"/"+name] = m
	}
	times := 1
	if !g.joined[group+"/"+name] && !g.oneInNChance(4) {
		times = 2
	}
	g.joined[group+"/"+name] = true
	version := g.randomAPIVersion(kmsg.JoinGroup)
	if version < 4 || static {
		times = 1
	}
	for range times {
		g.appendRequestStepAtVersion(kmsg.JoinGroup, version, build, learn)
	}
}

// generateRebalance adds the JoinGroup and SyncGroup requests of a complete rebalance to the test
// case.
func (g *requestGenerator) generateRebalance() {
	group := pickRandom(g, classicNames...)
	members := memberNames[:1+g.IntN(2)]
	for _, m := range members {
		g.generateJoinGroup(group, m, false)
	}
	if len(members) > 1 {
		g.generateJoinGroup(group, members[0], false)
	}
	for _, m := range members {
		g.generateSyncGroup(group, m, 0)
	}
}

func (g *requestGenerator) generateRandomSyncGroup() {
	g.generateSyncGroup(g.randomGroupID(classicNames), pickRandom(g, memberNames...), g.randomOffByOneError())
}

func (g *requestGenerator) generateSyncGroup(group, name string, off int32) {
	kind, protocol, static := "consumer", "range", g.oneInNChance(15)
	if g.oneInNChance(15) {
		kind, protocol = pickRandom(g, "consumer", "connect"), pickRandom(g, "range", "roundrobin")
	}
	bare := g.oneInNChance(20)
	g.appendRequestStep(kmsg.SyncGroup, func(v *brokerState, version int16) kmsg.Request {
		m := v.groupMemberByName(group, name)
		req := &kmsg.SyncGroupRequest{Group: v.addTestCasePrefix(group), MemberID: m.id, Generation: m.generation + off}
		if version >= 3 {
			req.InstanceID = staticInstanceID(v, name, static)
		}
		if !bare {
			req.ProtocolType, req.Protocol = &kind, &protocol
		}
		if m.leader {
			// Each broker generates different member IDs, which sort differently. To keep the
			// requests comparable, each assignment contains the member's symbolic name, and
			// the list is sorted by that name.
			for _, id := range m.others {
				a := kmsg.SyncGroupRequestGroupAssignment{MemberID: id, MemberAssignment: []byte("for " + v.normaliseMemberID(id))}
				req.GroupAssignment = append(req.GroupAssignment, a)
			}
			slices.SortFunc(req.GroupAssignment, func(a, b kmsg.SyncGroupRequestGroupAssignment) int {
				return slices.Compare(a.MemberAssignment, b.MemberAssignment)
			})
		}
		return req
	}, nil)
}

// normaliseMemberID returns the symbolic name of a member ID.
func (v *brokerState) normaliseMemberID(id string) string {
	return v.normaliseString(id, "MemberID").text
}

func (g *requestGenerator) generateHeartbeat() {
	group, name, off, static := g.randomGroupID(classicNames), pickRandom(g, memberNames...), g.randomOffByOneError(), g.oneInNChance(12)
	g.appendRequestStep(kmsg.Heartbeat, func(v *brokerState, version int16) kmsg.Request {
		m := v.groupMemberByName(group, name)
		req := &kmsg.HeartbeatRequest{Group: v.addTestCasePrefix(group), MemberID: m.id, Generation: m.generation + off}
		if version >= 3 {
			req.InstanceID = staticInstanceID(v, name, static)
		}
		return req
	}, nil)
}

func (g *requestGenerator) generateLeaveGroup() {
	group, static := g.randomGroupID(classicNames), g.oneInNChance(6)
	names := removeDuplicates(randomList(g, 2, func() string { return pickRandom(g, memberNames...) }))
	for _, n := range names {
		delete(g.joined, group+"/"+n)
	}
	g.appendRequestStep(kmsg.LeaveGroup, func(v *brokerState, version int16) kmsg.Request {
		req := &kmsg.LeaveGroupRequest{Group: v.addTestCasePrefix(group)}
		for _, n := range names {
			if version < 3 {
				req.MemberID = v.groupMemberByName(group, n).id
				break
			}
			m := kmsg.LeaveGroupRequestMember{MemberID: v.groupMemberByName(group, n).id, InstanceID: staticInstanceID(v, n, static)}
			if static {
				m.MemberID = ""
			}
			req.Members = append(req.Members, m)
		}
		return req
	}, func(v *brokerState, resp kmsg.Response) {
		r := resp.(*kmsg.LeaveGroupResponse)
		for i, n := range names {
			if r.ErrorCode == 0 && (i >= len(r.Members) || r.Members[i].ErrorCode == 0) {
				delete(v.members, group+"/"+n)
			}
			if i >= len(r.Members) {
				break
			}
		}
	})
}

func (g *requestGenerator) generateDescribeGroups() {
	names := removeDuplicates(randomList(g, 2, func() string { return g.randomGroupID(classicNames) }))
	operations := g.oneInNChance(5)
	g.appendRequestStep(kmsg.DescribeGroups, func(v *brokerState, _ int16) kmsg.Request {
		return &kmsg.DescribeGroupsRequest{Groups: v.addTestCasePrefixes(names), IncludeAuthorizedOperations: operations}
	}, nil)
}

func (g *requestGenerator) generateListGroups() {
	var states, types []string
	if g.oneInNChance(2) {
		states = randomList(g, 2, func() string {
			return pickRandom(g, "Stable", "Empty", "PreparingRebalance", "CompletingRebalance", "Dead", "stable", "Odd", "Reconciling", "Assigning")
		})
	}
	if g.oneInNChance(3) {
		types = randomList(g, 2, func() string { return pickRandom(g, "classic", "consumer", "Consumer", "odd") })
	}
	g.appendRequestStep(kmsg.ListGroups, func(_ *brokerState, version int16) kmsg.Request {
		req := kmsg.NewPtrListGroupsRequest()
		if version >= 4 {
			req.StatesFilter = states
		}
		if version >= 5 {
			req.TypesFilter = types
		}
		return req
	}, nil)
}

func (g *requestGenerator) generateDeleteGroups() {
	names := removeDuplicates(randomList(g, 2, func() string { return g.randomGroupID(groupNames) }))
	g.appendRequestStep(kmsg.DeleteGroups, func(v *brokerState, _ int16) kmsg.Request {
		return &kmsg.DeleteGroupsRequest{Groups: v.addTestCasePrefixes(names)}
	}, nil)
}
