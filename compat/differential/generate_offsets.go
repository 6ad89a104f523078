package differential

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var offsetActions = []weightedFuzzAction{
	{kmsg.OffsetCommit, 6, (*requestGenerator).generateOffsetCommit},
	{kmsg.OffsetFetch, 6, (*requestGenerator).generateOffsetFetch},
	{kmsg.OffsetDelete, 2, (*requestGenerator).generateOffsetDelete},
}

func (g *requestGenerator) generateOffsetCommit() {
	group, places := g.randomGroupID(groupNames), g.randomTopicPartitions(3)
	as, off, offset := "", g.randomOffByOneError(), g.Int64N(30)
	if g.oneInNChance(2) {
		as = pickRandom(g, memberNames...)
	}
	if g.oneInNChance(20) {
		offset = -1
	}
	metadata := g.randomNullableString("said")
	if g.oneInNChance(15) {
		metadata = new(strings.Repeat("m", 5000))
	}
	retention, epoch := pickRandom(g, int64(-1), -1, 1000), pickRandom(g, int32(-1), 0, 3)
	g.appendRequestStep(kmsg.OffsetCommit, func(v *brokerState, version int16) kmsg.Request {
		req := &kmsg.OffsetCommitRequest{Group: v.addTestCasePrefix(group), Generation: -1, RetentionTimeMillis: -1}
		if version <= 4 {
			req.RetentionTimeMillis = retention
		}
		if as != "" {
			m := v.groupMemberByName(group, as)
			req.MemberID, req.Generation = m.id, m.generation+off
		}
		for _, topic := range v.dedupeUnknownTopics(distinctTopics(places), version >= 10) {
			t := kmsg.NewOffsetCommitRequestTopic()
			t.Topic, t.TopicID = v.topicNameOrID(topic, version >= 10)
			for _, n := range partitionsOfTopic(places, topic) {
				p := kmsg.NewOffsetCommitRequestTopicPartition()
				p.Partition, p.Offset, p.Metadata, p.LeaderEpoch = n, offset, metadata, epoch
				t.Partitions = append(t.Partitions, p)
			}
			req.Topics = append(req.Topics, t)
		}
		return req
	}, nil)
}

func (g *requestGenerator) generateOffsetFetch() {
	groups := removeDuplicates(randomList(g, 2, func() string { return g.randomGroupID(groupNames) }))
	places, all, stable := g.randomTopicPartitions(3), g.oneInNChance(4), g.oneInNChance(2)
	as, off := "", g.randomOffByOneError()
	if g.oneInNChance(5) {
		as = pickRandom(g, memberNames...)
	}
	g.appendRequestStep(kmsg.OffsetFetch, func(v *brokerState, version int16) kmsg.Request {
		req := &kmsg.OffsetFetchRequest{RequireStable: stable && version >= 7}
		if version < 8 {
			req.Group = v.addTestCasePrefix(groups[0])
			for _, topic := range distinctTopics(places) {
				t := kmsg.OffsetFetchRequestTopic{Topic: v.addTestCasePrefix(topic), Partitions: partitionsOfTopic(places, topic)}
				req.Topics = append(req.Topics, t)
			}
			if all && version >= 2 {
				req.Topics = nil
			}
			return req
		}
		for _, name := range groups {
			r := kmsg.OffsetFetchRequestGroup{Group: v.addTestCasePrefix(name), MemberEpoch: -1}
			if as != "" && version >= 9 {
				m := v.groupMemberByName(name, as)
				r.MemberID, r.MemberEpoch = &m.id, m.generation+off
			}
			for _, topic := range v.dedupeUnknownTopics(distinctTopics(places), version >= 10) {
				t := kmsg.OffsetFetchRequestGroupTopic{Partitions: partitionsOfTopic(places, topic)}
				t.Topic, t.TopicID = v.topicNameOrID(topic, version >= 10)
				r.Topics = append(r.Topics, t)
			}
			if all {
				r.Topics = nil
			}
			req.Groups = append(req.Groups, r)
		}
		return req
	}, nil)
}

func (g *requestGenerator) generateOffsetDelete() {
	group, places := g.randomGroupID(groupNames), g.randomTopicPartitions(2)
	g.appendRequestStep(kmsg.OffsetDelete, func(v *brokerState, _ int16) kmsg.Request {
		req := &kmsg.OffsetDeleteRequest{Group: v.addTestCasePrefix(group)}
		for _, topic := range distinctTopics(places) {
			t := kmsg.OffsetDeleteRequestTopic{Topic: v.addTestCasePrefix(topic)}
			for _, n := range partitionsOfTopic(places, topic) {
				t.Partitions = append(t.Partitions, kmsg.OffsetDeleteRequestTopicPartition{Partition: n})
			}
			req.Topics = append(req.Topics, t)
		}
		return req
	}, nil)
}
