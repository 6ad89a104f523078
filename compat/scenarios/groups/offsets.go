package groups

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// offsetsScenarios test fetching and deleting offsets that were committed.
var offsetsScenarios = []scenario.Scenario{
	{ID: "groups.offset-delete", Level: scenario.Core, Rule: "OffsetDelete deletes offsets of topics that the group is not subscribed to.", Sources: []string{"KIP-496"}, Run: testOffsetDelete},
	{ID: "groups.offset-delete.errors", Level: scenario.Core, Rule: "OffsetDelete returns GROUP_ID_NOT_FOUND for an unknown group, and NON_EMPTY_GROUP for a group with members of another protocol type than consumer.", Sources: []string{"KIP-496"}, Run: testOffsetDeleteErrors},
	{ID: "groups.offset-delete.partly", Level: scenario.Detail, Rule: "OffsetDelete returns each topic once with existing and missing partitions, and checks the group even if no partition exists.", Sources: []string{"KIP-496"}, Run: testOffsetDeleteWithMissingPartitions},
	{ID: "groups.offset-fetch.unknown", Level: scenario.Core, Rule: "OffsetFetch returns offset -1 and no error for a partition without a commit.", Sources: []string{"OffsetMetadataManager.java"}, Run: testOffsetFetchWithoutCommit},
	{ID: "groups.offset-fetch.all", Level: scenario.Core, Rule: "From version 2 OffsetFetch without topics returns all offsets of the group.", Sources: []string{"KIP-88"}, Run: testOffsetFetchAllTopics},
	{ID: "groups.offset-fetch.batch", Level: scenario.Core, Rule: "From version 8 OffsetFetch takes several groups.", Sources: []string{"KIP-709"}, Run: testOffsetFetchMultipleGroups},
	{ID: "groups.offset-fetch.stable", Level: scenario.Core, Rule: "Without a pending transaction RequireStable changes nothing.", Sources: []string{"KIP-447"}, Run: testOffsetFetchRequireStable},
	{ID: "groups.offset-fetch.unknown-id", Level: scenario.Core, Rule: "From version 10 OffsetFetch returns UNKNOWN_TOPIC_ID for an unknown topic id.", Sources: []string{"KIP-848"}, Since: "4.2", Run: testOffsetFetchUnknownTopicID},
	{ID: "groups.offset-fetch.member", Level: scenario.Detail, Rule: "OffsetFetch ignores a wrong member id for a classic group.", Sources: []string{"KIP-848"}, Since: "3.8", Run: testOffsetFetchIgnoresMemberID},
	{ID: "groups.offset-fetch.all-fields", Level: scenario.Detail, Rule: "In every version OffsetFetch returns every field of partitions with and without a commit.", Sources: []string{"OffsetMetadataManager.java"}, Run: testOffsetFetchResponse},
	{ID: "groups.offset-delete.all-fields", Level: scenario.Detail, Rule: "OffsetDelete returns a code for each partition, including one that does not exist.", Sources: []string{"KIP-496"}, Run: testOffsetDeleteResponse},
	{ID: "groups.offset-delete.nothing-left", Level: scenario.Detail, Rule: "OffsetDelete returns GROUP_ID_NOT_FOUND for an unknown group even if no requested partition exists.", Sources: []string{"KIP-496"}, Run: testOffsetDeleteUnknownGroupAndPartition},
	{ID: "groups.offset-delete.topic-once", Level: scenario.Detail, Rule: "OffsetDelete returns each topic once, with missing partitions first.", Sources: []string{"KIP-496"}, Run: testOffsetDeleteListsTopicOnce},
	{ID: "groups.offset-fetch.nothing-left", Level: scenario.Detail, Rule: "OffsetFetch rejects a wrong member of a consumer group even if no requested topic exists; otherwise it returns missing topics last.", Sources: []string{"KIP-848"}, Since: "4.2", Run: testOffsetFetchWithUnknownTopics},
}

func testOffsetDelete(t *scenario.T) {
	group, a, b := t.NewGroupID(), t.CreateUniqueTopic(1), t.CreateUniqueTopic(1)
	m := t.JoinGroupAsConsumer(group, a)
	version := t.NewestAPIVersion(kmsg.OffsetCommit, 8)
	t.RequireNoErrorCode("commit", m.CommitOffset(version, a, 1))
	t.RequireNoErrorCode("commit", m.CommitOffset(version, b, 2))
	top, part := t.DeleteCommittedOffset(group, a, 0)
	t.RequireNoErrorCode("delete", top)
	t.RequireErrorCode("subscribed", part, kerr.GroupSubscribedToTopic)
	top, part = t.DeleteCommittedOffset(group, b, 0)
	t.RequireNoErrorCode("delete", top)
	t.RequireNoErrorCode("not subscribed", part)
	fetch := t.NewestAPIVersion(kmsg.OffsetFetch, 7)
	scenario.RequireEqual(t, "offset of the first", t.CommittedOffset(fetch, group, a, 0).Offset, 1)
	scenario.RequireEqual(t, "offset of the second", t.CommittedOffset(fetch, group, b, 0).Offset, -1)
	t.RequireNoErrorCode("leave", m.Leave())
	top, part = t.DeleteCommittedOffset(group, a, 0)
	t.RequireNoErrorCode("delete of an empty group", top)
	t.RequireNoErrorCode("delete of an empty group", part)
}

func testOffsetDeleteErrors(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	top, _ := t.DeleteCommittedOffset(t.NewGroupID(), topic, 0)
	t.RequireErrorCode("unknown group", top, kerr.GroupIDNotFound)
	m := t.JoinSingleMemberGroup(t.NewGroupID())
	top, _ = t.DeleteCommittedOffset(m.Group, topic, 0)
	t.RequireErrorCode("a group with members of another protocol type", top, kerr.NonEmptyGroup)
	group := t.NewGroupID()
	t.CommitOffsets(t.NewestAPIVersion(kmsg.OffsetCommit, 8), group, topic, scenario.OffsetToCommit{Offset: 5})
	_, part := t.DeleteCommittedOffset(group, t.UniqueName("missing"), 0)
	t.CheckDetails(func() { t.RequireErrorCode("unknown topic", part, kerr.UnknownTopicOrPartition) })
	_, part = t.DeleteCommittedOffset(group, topic, 5)
	t.CheckDetails(func() { t.RequireErrorCode("unknown partition", part, kerr.UnknownTopicOrPartition) })
}

func testOffsetDeleteWithMissingPartitions(t *scenario.T) {
	group, topic, missing := t.NewGroupID(), t.CreateUniqueTopic(2), t.UniqueName("missing")
	t.CommitOffsets(t.NewestAPIVersion(kmsg.OffsetCommit, 8), group, topic, scenario.OffsetToCommit{Partition: 0, Offset: 5, Metadata: nil}, scenario.OffsetToCommit{Partition: 1, Offset: 6, Metadata: nil})
	asking := func(group string, topics ...string) *kmsg.OffsetDeleteRequest {
		req := &kmsg.OffsetDeleteRequest{Group: group}
		for _, name := range topics {
			req.Topics = append(req.Topics, kmsg.OffsetDeleteRequestTopic{Topic: name})
		}
		return req
	}
	name := func(rt *kmsg.OffsetDeleteRequestTopic, partitions ...int32) {
		for _, p := range partitions {
			rt.Partitions = append(rt.Partitions, kmsg.OffsetDeleteRequestTopicPartition{Partition: p})
		}
	}
	t.ForEachAPIVersion(kmsg.OffsetDelete, 0, 0, func(v int16) {
		req := asking(group, topic, missing)
		name(&req.Topics[0], 0, 9)
		name(&req.Topics[1], 0)
		resp := scenario.RoundTrip[*kmsg.OffsetDeleteResponse](t, v, req)
		t.RequireNoErrorCode("delete", resp.ErrorCode)
		codes := map[string]int16{}
		for _, rt := range resp.Topics {
			for _, p := range rt.Partitions {
				codes[fmt.Sprint(rt.Topic, "/", p.Partition)] = p.ErrorCode
			}
		}
		scenario.RequireEqual(t, "topics", len(resp.Topics), 2)
		scenario.RequireEqual(t, "partitions", len(codes), 3)
		t.RequireNoErrorCode("the existing partition", codes[topic+"/0"])
		t.RequireErrorCode("the missing partition", codes[topic+"/9"], kerr.UnknownTopicOrPartition)
		t.RequireErrorCode("the missing topic", codes[missing+"/0"], kerr.UnknownTopicOrPartition)
		fetch := t.NewestAPIVersion(kmsg.OffsetFetch, 7)
		scenario.RequireEqual(t, "the deleted offset", t.CommittedOffset(fetch, group, topic, 0).Offset, -1)
		scenario.RequireEqual(t, "the other offset", t.CommittedOffset(fetch, group, topic, 1).Offset, 6)

		req = asking(t.NewGroupID(), missing)
		name(&req.Topics[0], 0)
		resp = scenario.RoundTrip[*kmsg.OffsetDeleteResponse](t, v, req)
		t.RequireErrorCode("no such group, no such topic", resp.ErrorCode, kerr.GroupIDNotFound)
		scenario.RequireEqual(t, "topics", len(resp.Topics), 0)
	})
}

func testOffsetFetchWithoutCommit(t *scenario.T) {
	group, topic := t.NewGroupID(), t.CreateUniqueTopic(1)
	check := func(v int16) {
		got := t.CommittedOffset(v, group, topic, 0)
		t.RequireNoErrorCode("fetch", got.ErrorCode)
		scenario.RequireEqual(t, "offset", got.Offset, -1)
		t.CheckDetails(func() { t.RequireStringEqual("metadata", got.Metadata, "") })
		if v >= 5 {
			scenario.CheckDetail(t, "leader epoch", got.LeaderEpoch, -1)
		}
	}
	t.ForEachAPIVersion(kmsg.OffsetFetch, 1, 10, check) // The group does not exist.
	t.CommitOffsets(t.NewestAPIVersion(kmsg.OffsetCommit, 8), group, t.CreateUniqueTopic(1), scenario.OffsetToCommit{Offset: 1})
	t.ForEachAPIVersion(kmsg.OffsetFetch, 1, 10, check) // The group has offsets of another topic.
}

func testOffsetFetchAllTopics(t *scenario.T) {
	group, topic := t.NewGroupID(), t.CreateUniqueTopic(2)
	t.CommitOffsets(t.NewestAPIVersion(kmsg.OffsetCommit, 8), group, topic, scenario.OffsetToCommit{Partition: 0, Offset: 1}, scenario.OffsetToCommit{Partition: 1, Offset: 2})
	t.ForEachAPIVersion(kmsg.OffsetFetch, 2, 10, func(v int16) {
		req := &kmsg.OffsetFetchRequest{Group: group, Groups: []kmsg.OffsetFetchRequestGroup{{Group: group, MemberEpoch: -1}}}
		sum := int64(0)
		ps := t.SendOffsetFetch(v, req)
		for _, p := range ps {
			sum += p.Offset
		}
		scenario.RequireEqual(t, "partitions", len(ps), 2)
		scenario.RequireEqual(t, "sum of offsets", sum, 3)
	})
	t.ForEachAPIVersion(kmsg.OffsetFetch, 2, 7, func(v int16) {
		req := &kmsg.OffsetFetchRequest{Group: group, Topics: []kmsg.OffsetFetchRequestTopic{}}
		scenario.RequireEqual(t, "an empty list returns no offsets", len(t.SendOffsetFetch(v, req)), 0)
	})
}

func testOffsetFetchMultipleGroups(t *scenario.T) {
	a, b, topic := t.NewGroupID(), t.NewGroupID(), t.CreateUniqueTopic(1)
	version := t.NewestAPIVersion(kmsg.OffsetCommit, 8)
	t.CommitOffsets(version, a, topic, scenario.OffsetToCommit{Offset: 1})
	t.CommitOffsets(version, b, topic, scenario.OffsetToCommit{Offset: 2})
	t.ForEachAPIVersion(kmsg.OffsetFetch, 8, 10, func(v int16) {
		req := t.NewOffsetFetchRequest(v, a, topic, 0)
		req.Groups = append(req.Groups, t.NewOffsetFetchRequest(v, b, topic, 0).Groups...)
		resp := scenario.RoundTrip[*kmsg.OffsetFetchResponse](t, v, req)
		got := map[string]int64{}
		for _, g := range resp.Groups {
			t.RequireNoErrorCode(g.Group, g.ErrorCode)
			got[g.Group] = scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", g.Topics).Partitions).Offset
		}
		scenario.RequireEqual(t, "groups", len(got), 2)
		scenario.RequireEqual(t, "first", got[a], 1)
		scenario.RequireEqual(t, "second", got[b], 2)
	})
}

func testOffsetFetchRequireStable(t *scenario.T) {
	group, topic := t.NewGroupID(), t.CreateUniqueTopic(1)
	t.CommitOffsets(t.NewestAPIVersion(kmsg.OffsetCommit, 8), group, topic, scenario.OffsetToCommit{Offset: 1})
	t.ForEachAPIVersion(kmsg.OffsetFetch, 7, 10, func(v int16) {
		req := t.NewOffsetFetchRequest(v, group, topic, 0)
		req.RequireStable = true
		p := scenario.RequireOneElement(t, "partitions", t.SendOffsetFetch(v, req))
		t.RequireNoErrorCode("fetch", p.ErrorCode)
		scenario.RequireEqual(t, "offset", p.Offset, 1)
	})
}

func testOffsetFetchUnknownTopicID(t *scenario.T) {
	group, topic := t.NewGroupID(), t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.OffsetFetch, 10, 10, func(v int16) {
		req := t.NewOffsetFetchRequest(v, group, topic, 0)
		req.Groups[0].Topics[0].TopicID = [16]byte{7}
		t.RequireErrorCode("fetch", scenario.RequireOneElement(t, "partitions", t.SendOffsetFetch(v, req)).ErrorCode, kerr.UnknownTopicID)
	})
}

func testOffsetFetchIgnoresMemberID(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	m := t.JoinSingleMemberGroup(t.NewGroupID())
	t.RequireNoErrorCode("commit", m.CommitOffset(t.NewestAPIVersion(kmsg.OffsetCommit, 8), topic, 4))
	t.ForEachAPIVersion(kmsg.OffsetFetch, 9, 10, func(v int16) {
		for id, epoch := range scenario.InOrder(map[string]int32{m.ID: m.Generation, "nobody": math.MaxInt32}) {
			req := t.NewOffsetFetchRequest(v, m.Group, topic, 0)
			req.Groups[0].MemberID, req.Groups[0].MemberEpoch = &id, epoch
			scenario.RequireEqual(t, "offset", scenario.RequireOneElement(t, "partitions", t.SendOffsetFetch(v, req)).Offset, 4)
		}
	})
}

func testOffsetFetchResponse(t *scenario.T) {
	group, topic, other, missing := t.NewGroupID(), t.CreateUniqueTopic(2), t.CreateUniqueTopic(1), t.UniqueName("missing")
	req := t.NewOffsetCommitRequest(8, group, topic, scenario.OffsetToCommit{Offset: 5, Metadata: new("m")})
	req.Topics[0].Partitions[0].LeaderEpoch = 3
	t.RequireNoErrorCode("commit", scenario.RequireOneElement(t, "partitions", t.SendOffsetCommit(t.NewestAPIVersion(kmsg.OffsetCommit, 8), req)))
	t.ForEachAPIVersion(kmsg.OffsetFetch, 1, 10, func(v int16) {
		type told struct {
			partition, epoch int32
			offset           int64
			metadata         string
			code             int16
		}
		answer := func(group string, topics map[string][]told) *kmsg.OffsetFetchResponse {
			want := kmsg.NewPtrOffsetFetchResponse()
			rg := kmsg.OffsetFetchResponseGroup{Group: group}
			for name, parts := range topics {
				old, rt := kmsg.NewOffsetFetchResponseTopic(), kmsg.NewOffsetFetchResponseGroupTopic()
				old.Topic, rt.Topic = name, name
				if v >= 10 { // Older versions have no topic id; setting one would change the sort order.
					rt.TopicID = [16]byte{7, 7}
					if name != missing {
						rt.TopicID = t.TopicID(name)
					}
				}
				for _, p := range parts {
					old.Partitions = append(old.Partitions, kmsg.OffsetFetchResponseTopicPartition{Partition: p.partition, Offset: p.offset, LeaderEpoch: p.epoch, Metadata: &p.metadata, ErrorCode: p.code})
					rt.Partitions = append(rt.Partitions, kmsg.OffsetFetchResponseGroupTopicPartition{Partition: p.partition, Offset: p.offset, LeaderEpoch: p.epoch, Metadata: &p.metadata, ErrorCode: p.code})
				}
				want.Topics, rg.Topics = append(want.Topics, old), append(rg.Topics, rt)
			}
			if v >= 8 {
				want.Topics, want.Groups = nil, []kmsg.OffsetFetchResponseGroup{rg}
			}
			return sortOffsetFetchResponse(want)
		}
		fetch := t.NewOffsetFetchRequest(v, group, topic, 0, 1, 2)
		if v < 8 {
			for _, name := range []string{other, missing} {
				fetch.Topics = append(fetch.Topics, kmsg.OffsetFetchRequestTopic{Topic: name, Partitions: []int32{0}})
			}
		} else {
			fetch.Groups[0].Topics = append(fetch.Groups[0].Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: other, TopicID: t.TopicID(other), Partitions: []int32{0}},
				kmsg.OffsetFetchRequestGroupTopic{Topic: missing, TopicID: [16]byte{7, 7}, Partitions: []int32{0}})
		}
		code := int16(0)
		if v >= 10 {
			code = kerr.UnknownTopicID.Code
		}
		scenario.RequireEqualFields(t, "some", sortOffsetFetchResponse(scenario.RoundTrip[*kmsg.OffsetFetchResponse](t, v, fetch)), answer(group, map[string][]told{
			topic:   {{offset: 5, epoch: 3, metadata: "m"}, {partition: 1, offset: -1, epoch: -1}, {partition: 2, offset: -1, epoch: -1}},
			other:   {{offset: -1, epoch: -1}},
			missing: {{offset: -1, epoch: -1, code: code}},
		}))
		if v < 2 {
			return
		}
		all := t.NewOffsetFetchRequest(v, group, topic)
		if all.Topics = nil; v >= 8 {
			all.Groups[0].Topics = nil
		}
		scenario.RequireEqualFields(t, "all", sortOffsetFetchResponse(scenario.RoundTrip[*kmsg.OffsetFetchResponse](t, v, all)), answer(group, map[string][]told{topic: {{offset: 5, epoch: 3, metadata: "m"}}}))
	})
}

func sortOffsetFetchResponse(resp *kmsg.OffsetFetchResponse) *kmsg.OffsetFetchResponse {
	scenario.SortBy(resp.Topics, func(rt kmsg.OffsetFetchResponseTopic) string { return rt.Topic })
	for _, rt := range resp.Topics {
		scenario.SortBy(rt.Partitions, func(p kmsg.OffsetFetchResponseTopicPartition) int32 { return p.Partition })
	}
	for _, g := range resp.Groups {
		slices.SortFunc(g.Topics, func(a, b kmsg.OffsetFetchResponseGroupTopic) int {
			return cmp.Or(cmp.Compare(len(a.Partitions), len(b.Partitions)), slices.Compare(a.TopicID[:], b.TopicID[:]), cmp.Compare(a.Topic, b.Topic))
		})
		for _, rt := range g.Topics {
			scenario.SortBy(rt.Partitions, func(p kmsg.OffsetFetchResponseGroupTopicPartition) int32 { return p.Partition })
		}
	}
	return resp
}

func testOffsetDeleteResponse(t *scenario.T) {
	group, topic, missing := t.NewGroupID(), t.CreateUniqueTopic(2), t.UniqueName("missing")
	version := t.NewestAPIVersion(kmsg.OffsetCommit, 8)
	t.CommitOffsets(version, group, topic, scenario.OffsetToCommit{Offset: 5}, scenario.OffsetToCommit{Partition: 1, Offset: 6})
	req := &kmsg.OffsetDeleteRequest{Group: group}
	topics := map[string][]int32{topic: {0, 2, -1}, missing: {0}}
	for name, partitions := range scenario.InOrder(topics) {
		rt := kmsg.OffsetDeleteRequestTopic{Topic: name}
		for _, n := range partitions {
			rt.Partitions = append(rt.Partitions, kmsg.OffsetDeleteRequestTopicPartition{Partition: n})
		}
		req.Topics = append(req.Topics, rt)
	}
	empty := t.UniqueName("missing") // A topic requested without partitions is returned only if it does not exist.
	for _, name := range []string{t.CreateUniqueTopic(1), empty} {
		req.Topics = append(req.Topics, kmsg.OffsetDeleteRequestTopic{Topic: name})
	}
	want := kmsg.NewPtrOffsetDeleteResponse()
	unknown := kerr.UnknownTopicOrPartition.Code
	for name, codes := range scenario.InOrder(map[string]map[int32]int16{topic: {0: 0, 2: unknown, -1: unknown}, missing: {0: unknown}, empty: nil}) {
		rt := kmsg.OffsetDeleteResponseTopic{Topic: name}
		for n, code := range codes {
			rt.Partitions = append(rt.Partitions, kmsg.OffsetDeleteResponseTopicPartition{Partition: n, ErrorCode: code})
		}
		want.Topics = append(want.Topics, rt)
	}
	got := scenario.RoundTrip[*kmsg.OffsetDeleteResponse](t, 0, req)
	for _, r := range []*kmsg.OffsetDeleteResponse{got, want} {
		scenario.SortBy(r.Topics, func(rt kmsg.OffsetDeleteResponseTopic) string { return rt.Topic })
		for _, rt := range r.Topics {
			scenario.SortBy(rt.Partitions, func(p kmsg.OffsetDeleteResponseTopicPartition) int32 { return p.Partition })
		}
	}
	scenario.RequireEqualFields(t, "OffsetDelete", got, want)
	scenario.RequireEqual(t, "the deleted offset", t.CommittedOffset(t.NewestAPIVersion(kmsg.OffsetFetch, 7), group, topic, 0).Offset, -1)
	scenario.RequireEqual(t, "the remaining offset", t.CommittedOffset(t.NewestAPIVersion(kmsg.OffsetFetch, 7), group, topic, 1).Offset, 6)
}

func testOffsetDeleteUnknownGroupAndPartition(t *scenario.T) {
	top, _ := t.DeleteCommittedOffset(t.NewGroupID(), t.UniqueName("missing"), 0)
	t.RequireErrorCode("unknown group and topic", top, kerr.GroupIDNotFound)
	top, _ = t.DeleteCommittedOffset(t.NewGroupID(), t.CreateUniqueTopic(1), 7)
	t.RequireErrorCode("unknown group and partition", top, kerr.GroupIDNotFound)
}

func testOffsetDeleteListsTopicOnce(t *scenario.T) {
	group, topic := t.NewGroupID(), t.CreateUniqueTopic(1)
	t.CommitOffsets(t.NewestAPIVersion(kmsg.OffsetCommit, 8), group, topic, scenario.OffsetToCommit{Offset: 5})
	req := &kmsg.OffsetDeleteRequest{Group: group}
	rt := kmsg.OffsetDeleteRequestTopic{Topic: topic}
	for _, n := range []int32{0, 7} {
		rt.Partitions = append(rt.Partitions, kmsg.OffsetDeleteRequestTopicPartition{Partition: n})
	}
	req.Topics = append(req.Topics, rt)
	resp := scenario.RoundTrip[*kmsg.OffsetDeleteResponse](t, 0, req)
	t.RequireNoErrorCode("delete", resp.ErrorCode)
	parts := scenario.RequireOneElement(t, "topics", resp.Topics).Partitions
	scenario.RequireEqual(t, "partitions", len(parts), 2)
	scenario.RequireEqual(t, "the first", parts[0].Partition, 7)
	t.RequireErrorCode("the first", parts[0].ErrorCode, kerr.UnknownTopicOrPartition)
	t.RequireNoErrorCode("the other", parts[1].ErrorCode)
}

func testOffsetFetchWithUnknownTopics(t *scenario.T) {
	group, topic := t.NewGroupID(), t.CreateUniqueTopic(1)
	join := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	join.Group, join.MemberID, join.RebalanceTimeoutMillis, join.SubscribedTopicNames = group, "member", 5000, []string{topic}
	join.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	joined := scenario.RoundTrip[*kmsg.ConsumerGroupHeartbeatResponse](t, 1, join)
	t.RequireNoErrorCode("join", joined.ErrorCode)
	fetch := func(member string, ids ...[16]byte) kmsg.OffsetFetchResponseGroup {
		req := t.NewOffsetFetchRequest(10, group, topic, 0)
		rg := &req.Groups[0]
		rg.MemberID, rg.MemberEpoch, rg.Topics = &member, joined.MemberEpoch, nil
		for _, id := range ids {
			rg.Topics = append(rg.Topics, kmsg.OffsetFetchRequestGroupTopic{TopicID: id, Partitions: []int32{0}})
		}
		return scenario.RequireOneElement(t, "groups", scenario.RoundTrip[*kmsg.OffsetFetchResponse](t, 10, req).Groups)
	}
	missing := [16]byte{7}
	got := fetch("nobody", missing)
	t.RequireErrorCode("a wrong member", got.ErrorCode, kerr.UnknownMemberID)
	scenario.RequireEqual(t, "topics", len(got.Topics), 0)
	got = fetch("member", missing)
	t.RequireNoErrorCode("the member", got.ErrorCode)
	t.RequireErrorCode("its topic", scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", got.Topics).Partitions).ErrorCode, kerr.UnknownTopicID)
	got = fetch("member", missing, t.TopicID(topic))
	t.RequireNoErrorCode("the member", got.ErrorCode)
	scenario.RequireEqual(t, "topics", len(got.Topics), 2)
	scenario.RequireEqual(t, "the last topic", got.Topics[1].TopicID, missing)

	join.MemberEpoch, join.RebalanceTimeoutMillis, join.SubscribedTopicNames, join.Topics = -1, -1, nil, nil
	t.RequireNoErrorCode("leave", scenario.RoundTrip[*kmsg.ConsumerGroupHeartbeatResponse](t, 1, join).ErrorCode)
}
