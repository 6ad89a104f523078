package differential

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var consumerActions = []weightedFuzzAction{
	{kmsg.ConsumerGroupHeartbeat, 12, (*requestGenerator).generateConsumerGroupHeartbeat},
	{kmsg.ConsumerGroupDescribe, 4, (*requestGenerator).generateConsumerGroupDescribe},
}

func (g *requestGenerator) generateConsumerGroupHeartbeat() {
	group, name := g.randomGroupID(consumerNames), pickRandom(g, memberNames[:2]...)
	key := group + "/" + name
	join := !g.joined[key] || g.oneInNChance(8)
	leave := !join && g.oneInNChance(6)
	g.joined[key] = !leave
	off := g.randomOffByOneError()
	topics := removeDuplicates(randomList(g, 2, func() string { return pickRandom(g, topicNames...) }))
	subscribe, own := join || g.oneInNChance(4), g.oneInNChance(2)
	var assignor *string
	if g.oneInNChance(12) {
		assignor = pickRandom(g, new("range"), new("uniform"), new("odd"))
	}
	static, regex, timeout := g.oneInNChance(10), g.oneInNChance(10), int32(60000)
	if g.oneInNChance(20) {
		timeout = pickRandom(g, int32(-1), 0)
	}
	g.appendRequestStep(kmsg.ConsumerGroupHeartbeat, func(v *brokerState, version int16) kmsg.Request {
		m := v.groupMemberByName(group, name)
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis = v.addTestCasePrefix(group), m.id, m.generation+off, -1
		if m.id == "" && version >= 1 {
			req.MemberID = v.addTestCasePrefix(name) // From version 1 members choose their own id.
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
			req.SubscribedTopicNames = v.addTestCasePrefixes(topics)
		}
		if regex && version >= 1 {
			req.SubscribedTopicNames, req.SubscribedTopicRegex = nil, new(v.addTestCasePrefix("t.*"))
		}
		return req
	}, func(v *brokerState, resp kmsg.Response) {
		r := resp.(*kmsg.ConsumerGroupHeartbeatResponse)
		if r.ErrorCode != 0 || r.MemberID == nil {
			return
		}
		if r.MemberEpoch < 0 {
			delete(v.members, key)
			return
		}
		m := v.groupMemberByName(group, name)
		m.id, m.generation = *r.MemberID, r.MemberEpoch
		if r.Assignment != nil {
			m.owned = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			for _, t := range r.Assignment.Topics {
				m.owned = append(m.owned, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
			}
			slices.SortFunc(m.owned, func(a, b kmsg.ConsumerGroupHeartbeatRequestTopic) int {
				return strings.Compare(v.normaliseTopicID(a.TopicID), v.normaliseTopicID(b.TopicID))
			})
		}
		v.members[key] = m
	})
}

// normaliseTopicID returns the symbolic name of a topic ID.
func (v *brokerState) normaliseTopicID(id [16]byte) string {
	return v.normaliseBrokerAssignedID("topic", string(id[:]))
}

func (g *requestGenerator) generateConsumerGroupDescribe() {
	names := removeDuplicates(randomList(g, 2, func() string { return g.randomGroupID(consumerNames) }))
	operations := g.oneInNChance(5)
	g.appendRequestStep(kmsg.ConsumerGroupDescribe, func(v *brokerState, _ int16) kmsg.Request {
		return &kmsg.ConsumerGroupDescribeRequest{Groups: v.addTestCasePrefixes(names), IncludeAuthorizedOperations: operations}
	}, nil)
}
