package differential

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var groupActions = []action{
	{kmsg.JoinGroup, 6, (*generator).joinGroup},
	{kmsg.JoinGroup, 4, (*generator).joinAndSync},
	{kmsg.SyncGroup, 4, (*generator).syncGroup},
	{kmsg.Heartbeat, 3, (*generator).heartbeat},
	{kmsg.LeaveGroup, 2, (*generator).leaveGroup},
	{kmsg.DescribeGroups, 3, (*generator).describeGroups},
	{kmsg.ListGroups, 2, (*generator).listGroups},
	{kmsg.DeleteGroups, 2, (*generator).deleteGroups},
}

// randomGroup picks a random group name, usually from the given list.
func (g *generator) randomGroup(usual []string) string {
	switch {
	case g.oneIn(40):
		return "!"
	case g.oneIn(15):
		return pick(g, groupNames...)
	case g.oneIn(20):
		return "g9"
	}
	return pick(g, usual...)
}

// encodeSubscription encodes the subscription of a classic member.
func encodeSubscription(v *view, topics []string) []byte {
	m := kmsg.NewConsumerMemberMetadata()
	m.Version = 1
	for _, t := range topics {
		m.Topics = append(m.Topics, v.resolveName(t))
	}
	return m.AppendTo(nil)
}

// staticInstanceID returns the instance id of a static member, else nil.
func staticInstanceID(v *view, member string, static bool) *string {
	if !static {
		return nil
	}
	id := v.resolveName("static-" + member)
	return &id
}

func (g *generator) joinGroup() {
	g.join(g.randomGroup(classicNames), pick(g, memberNames...), g.oneIn(12))
}

// join adds the JoinGroup requests for one member to the test case. A member without an ID
// needs two requests (KIP-394).
func (g *generator) join(group, name string, static bool) {
	protocols := []string{"range"}
	if g.oneIn(4) {
		protocols = pick(g, []string{"range", "roundrobin"}, []string{"roundrobin"}, nil)
	}
	if g.oneIn(60) {
		protocols = []string{"range", "range"}
	}
	kind := "consumer"
	if g.oneIn(15) {
		kind = pick(g, "connect", "")
	}
	topics := unique(randomList(g, 2, func() string { return pick(g, topicNames...) }))
	junk, session, stranger := g.oneIn(20), int32(60000), g.oneIn(20)
	if g.oneIn(25) {
		session = pick(g, int32(1), 0, 10_000_000, -1)
	}
	build := func(v *view, version int16) kmsg.Request {
		req := kmsg.NewPtrJoinGroupRequest()
		req.Group, req.MemberID, req.ProtocolType = v.resolveName(group), v.member(group, name).id, kind
		if stranger {
			req.MemberID = v.resolveName("nobody")
		}
		req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = session, 60000
		if version >= 5 {
			req.InstanceID = staticInstanceID(v, name, static)
		}
		for _, p := range protocols {
			jp := kmsg.NewJoinGroupRequestProtocol()
			jp.Name, jp.Metadata = p, encodeSubscription(v, topics)
			if junk {
				jp.Metadata = []byte("junk")
			}
			req.Protocols = append(req.Protocols, jp)
		}
		return req
	}
	learn := func(v *view, resp kmsg.Response) {
		r := resp.(*kmsg.JoinGroupResponse)
		m := v.member(group, name)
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
	if !g.joined[group+"/"+name] && !g.oneIn(4) {
		times = 2
	}
	g.joined[group+"/"+name] = true
	version := g.randomVersion(kmsg.JoinGroup)
	if version < 4 || static {
		times = 1
	}
	for range times {
		g.addRequestWithVersion(kmsg.JoinGroup, version, build, learn)
	}
}

// joinAndSync adds the JoinGroup and SyncGroup requests of a complete rebalance to the test
// case.
func (g *generator) joinAndSync() {
	group := pick(g, classicNames...)
	members := memberNames[:1+g.IntN(2)]
	for _, m := range members {
		g.join(group, m, false)
	}
	if len(members) > 1 {
		g.join(group, members[0], false)
	}
	for _, m := range members {
		g.sync(group, m, 0)
	}
}

func (g *generator) syncGroup() {
	g.sync(g.randomGroup(classicNames), pick(g, memberNames...), g.randomOffByOne())
}

func (g *generator) sync(group, name string, off int32) {
	kind, protocol, static := "consumer", "range", g.oneIn(15)
	if g.oneIn(15) {
		kind, protocol = pick(g, "consumer", "connect"), pick(g, "range", "roundrobin")
	}
	bare := g.oneIn(20)
	g.addRequest(kmsg.SyncGroup, func(v *view, version int16) kmsg.Request {
		m := v.member(group, name)
		req := kmsg.NewPtrSyncGroupRequest()
		req.Group, req.MemberID, req.Generation = v.resolveName(group), m.id, m.generation+off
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
				a := kmsg.NewSyncGroupRequestGroupAssignment()
				a.MemberID, a.MemberAssignment = id, []byte("for "+v.memberName(id))
				req.GroupAssignment = append(req.GroupAssignment, a)
			}
			slices.SortFunc(req.GroupAssignment, func(a, b kmsg.SyncGroupRequestGroupAssignment) int {
				return slices.Compare(a.MemberAssignment, b.MemberAssignment)
			})
		}
		return req
	}, func(*view, kmsg.Response) {})
}

// memberName returns the symbolic name of a member ID.
func (v *view) memberName(id string) string { return v.normaliseString(id, "MemberID").text }

func (g *generator) heartbeat() {
	group, name, off, static := g.randomGroup(classicNames), pick(g, memberNames...), g.randomOffByOne(), g.oneIn(12)
	g.addRequest(kmsg.Heartbeat, func(v *view, version int16) kmsg.Request {
		m := v.member(group, name)
		req := kmsg.NewPtrHeartbeatRequest()
		req.Group, req.MemberID, req.Generation = v.resolveName(group), m.id, m.generation+off
		if version >= 3 {
			req.InstanceID = staticInstanceID(v, name, static)
		}
		return req
	}, nil)
}

func (g *generator) leaveGroup() {
	group, static := g.randomGroup(classicNames), g.oneIn(6)
	names := unique(randomList(g, 2, func() string { return pick(g, memberNames...) }))
	for _, n := range names {
		delete(g.joined, group+"/"+n)
	}
	g.addRequest(kmsg.LeaveGroup, func(v *view, version int16) kmsg.Request {
		req := kmsg.NewPtrLeaveGroupRequest()
		req.Group = v.resolveName(group)
		for _, n := range names {
			if version < 3 {
				req.MemberID = v.member(group, n).id
				break
			}
			m := kmsg.NewLeaveGroupRequestMember()
			m.MemberID, m.InstanceID = v.member(group, n).id, staticInstanceID(v, n, static)
			if static {
				m.MemberID = ""
			}
			req.Members = append(req.Members, m)
		}
		return req
	}, func(v *view, resp kmsg.Response) {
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

func (g *generator) describeGroups() {
	names := unique(randomList(g, 2, func() string { return g.randomGroup(classicNames) }))
	operations := g.oneIn(5)
	g.addRequest(kmsg.DescribeGroups, func(v *view, _ int16) kmsg.Request {
		req := kmsg.NewPtrDescribeGroupsRequest()
		req.IncludeAuthorizedOperations = operations
		for _, n := range names {
			req.Groups = append(req.Groups, v.resolveName(n))
		}
		return req
	}, nil)
}

func (g *generator) listGroups() {
	var states, types []string
	if g.oneIn(2) {
		states = randomList(g, 2, func() string {
			return pick(g, "Stable", "Empty", "PreparingRebalance", "CompletingRebalance", "Dead", "stable", "Odd", "Reconciling", "Assigning")
		})
	}
	if g.oneIn(3) {
		types = randomList(g, 2, func() string { return pick(g, "classic", "consumer", "Consumer", "odd") })
	}
	g.addRequest(kmsg.ListGroups, func(_ *view, version int16) kmsg.Request {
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

func (g *generator) deleteGroups() {
	names := unique(randomList(g, 2, func() string { return g.randomGroup(groupNames) }))
	g.addRequest(kmsg.DeleteGroups, func(v *view, _ int16) kmsg.Request {
		req := kmsg.NewPtrDeleteGroupsRequest()
		for _, n := range names {
			req.Groups = append(req.Groups, v.resolveName(n))
		}
		return req
	}, nil)
}
