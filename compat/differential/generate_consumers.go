package differential

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var consumerActions = []action{
	{kmsg.ConsumerGroupHeartbeat, 12, (*generator).consumerHeartbeat},
	{kmsg.ConsumerGroupDescribe, 4, (*generator).consumerDescribe},
}

func (g *generator) consumerHeartbeat() {
	group, name := g.randomGroup(consumerNames), pick(g, memberNames[:2]...)
	key := group + "/" + name
	join := !g.joined[key] || g.oneIn(8)
	leave := !join && g.oneIn(6)
	g.joined[key] = !leave
	off := g.randomOffByOne()
	topics := unique(randomList(g, 2, func() string { return pick(g, topicNames...) }))
	subscribe, own := join || g.oneIn(4), g.oneIn(2)
	var assignor *string
	if g.oneIn(12) {
		assignor = pick(g, new("range"), new("uniform"), new("odd"))
	}
	static, regex, timeout := g.oneIn(10), g.oneIn(10), int32(60000)
	if g.oneIn(20) {
		timeout = pick(g, int32(-1), 0)
	}
	g.addRequest(kmsg.ConsumerGroupHeartbeat, func(v *view, version int16) kmsg.Request {
		m := v.member(group, name)
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis = v.resolveName(group), m.id, m.generation+off, -1
		if m.id == "" && version >= 1 {
			req.MemberID = v.resolveName(name) // From version 1 members choose their own id.
		}
		req.InstanceID = staticInstanceID(v, name, static)
		switch {
		case join:
			req.MemberEpoch, req.RebalanceTimeoutMillis = 0, timeout
			req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			req.ServerAssignor = assignor
		case leave:
			req.MemberEpoch = -1
			if static {
				req.MemberEpoch = -2
			}
			return req
		case own:
			req.Topics = slices.Clone(m.owned)
		}
		if subscribe {
			req.SubscribedTopicNames = []string{}
			for _, t := range topics {
				req.SubscribedTopicNames = append(req.SubscribedTopicNames, v.resolveName(t))
			}
		}
		if regex && version >= 1 {
			pattern := v.resolveName("t.*")
			req.SubscribedTopicNames, req.SubscribedTopicRegex = nil, &pattern
		}
		return req
	}, func(v *view, resp kmsg.Response) {
		r := resp.(*kmsg.ConsumerGroupHeartbeatResponse)
		if r.ErrorCode != 0 || r.MemberID == nil {
			return
		}
		if r.MemberEpoch < 0 {
			delete(v.members, key)
			return
		}
		m := v.member(group, name)
		m.id, m.generation = *r.MemberID, r.MemberEpoch
		if r.Assignment != nil {
			m.owned = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			for _, t := range r.Assignment.Topics {
				m.owned = append(m.owned, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
			}
			slices.SortFunc(m.owned, func(a, b kmsg.ConsumerGroupHeartbeatRequestTopic) int {
				return slices.Compare([]byte(v.topicIDSymbol(a.TopicID)), []byte(v.topicIDSymbol(b.TopicID)))
			})
		}
		v.members[key] = m
	})
}

// topicIDSymbol returns the symbolic name of a topic ID.
func (v *view) topicIDSymbol(id [16]byte) string { return v.symbolicName("topic", string(id[:])) }

func (g *generator) consumerDescribe() {
	names := unique(randomList(g, 2, func() string { return g.randomGroup(consumerNames) }))
	operations := g.oneIn(5)
	g.addRequest(kmsg.ConsumerGroupDescribe, func(v *view, _ int16) kmsg.Request {
		req := kmsg.NewPtrConsumerGroupDescribeRequest()
		req.IncludeAuthorizedOperations = operations
		for _, n := range names {
			req.Groups = append(req.Groups, v.resolveName(n))
		}
		return req
	}, nil)
}
