package groups

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// commitScenarios test committing offsets.
var commitScenarios = []scenario.Scenario{
	{ID: "groups.commit.versions", Level: scenario.Core, Rule: "Every version of OffsetFetch returns what any version of OffsetCommit has committed.", Sources: []string{"OffsetMetadataManager.java"}, Run: testCommitInAllAPIVersions},
	{ID: "groups.commit.metadata", Level: scenario.Core, Rule: "OffsetFetch returns the metadata of a commit.", Sources: []string{"OffsetMetadataManager.java"}, Run: testOffsetCommitMetadata},
	{ID: "groups.commit.backwards", Level: scenario.Core, Rule: "A commit may go backwards or past the end of the log.", Sources: []string{"OffsetMetadataManager.java"}, Run: testCommittedOffsetCanGoBackwards},
	{ID: "groups.commit.metadata-too-large", Level: scenario.Detail, Rule: "Metadata longer than offset.metadata.max.bytes returns OFFSET_METADATA_TOO_LARGE for this partition only.", Sources: []string{"OffsetMetadataManager.java"}, Run: testCommitMetadataTooLarge},
	{ID: "groups.commit.unknown-topic", Level: scenario.Core, Rule: "A commit returns UNKNOWN_TOPIC_OR_PARTITION for unknown topics and partitions, and UNKNOWN_TOPIC_ID from version 10.", Sources: []string{"KIP-848"}, Run: testCommitUnknownTopic},
	{ID: "groups.commit.generation-of-none", Level: scenario.Detail, Rule: "A commit with a generation to a group that does not exist returns ILLEGAL_GENERATION, and GROUP_ID_NOT_FOUND from version 9.", Sources: []string{"OffsetMetadataManager.java"}, Since: "4.0", Run: testCommitWithGenerationToUnknownGroup},
	{ID: "groups.commit.member", Level: scenario.Core, Rule: "A commit of a member needs the right member id and generation.", Sources: []string{"OffsetMetadataManager.java"}, Run: testCommitChecksMemberAndGeneration},
	{ID: "groups.commit.completing", Level: scenario.Core, Rule: "A commit between JoinGroup and SyncGroup returns REBALANCE_IN_PROGRESS.", Sources: []string{"OffsetMetadataManager.java"}, Run: testCommitWhileCompletingRebalance},
	{ID: "groups.commit.preparing", Level: scenario.Core, Rule: "A commit before all members have joined again succeeds.", Sources: []string{"OffsetMetadataManager.java"}, Run: testCommitWhilePreparingRebalance},
	{ID: "groups.commit.empty-group-id", Level: scenario.Detail, Rule: "Offsets can be committed with an empty group id, although no member can join that group.", Sources: []string{"KIP-289"}, Run: testCommitWithEmptyGroupID},
	{ID: "groups.commit.leader-epoch", Level: scenario.Core, Rule: "OffsetFetch returns the leader epoch of a commit.", Sources: []string{"KIP-320"}, Run: testCommitStoresLeaderEpoch},
	{ID: "groups.commit.no-topics", Level: scenario.Detail, Rule: "A commit without topics returns no topics.", Sources: []string{"OffsetMetadataManager.java"}, Run: testCommitWithoutTopics},
	{ID: "groups.commit.all-fields", Level: scenario.Detail, Rule: "In every version OffsetCommit returns a code for each partition, including one that does not exist.", Sources: []string{"OffsetMetadataManager.java"}, Run: testOffsetCommitResponse},
	{ID: "groups.commit.rejected-makes-group", Level: scenario.Detail, Rule: "A commit creates its group even if all its offsets are rejected because of their metadata.", Sources: []string{"OffsetMetadataManager.java"}, Since: "4.0", Run: testRejectedCommitCreatesGroup},
}

func testCommitInAllAPIVersions(t *scenario.T) {
	group, topic := t.NewGroupID(), t.CreateUniqueTopic(1)
	offset := int64(100)
	t.ForEachAPIVersion(kmsg.OffsetCommit, 1, 10, func(v int16) {
		offset++
		t.RequireNoErrorCode("commit", scenario.RequireOneElement(t, "partitions", t.CommitOffsets(v, group, topic, scenario.OffsetToCommit{Offset: offset, Metadata: new(strconv.FormatInt(offset, 10))})))
		got := t.CommittedOffset(t.NewestAPIVersion(kmsg.OffsetFetch, 7), group, topic, 0)
		scenario.RequireEqual(t, "offset", got.Offset, offset)
	})
	t.ForEachAPIVersion(kmsg.OffsetFetch, 1, 10, func(v int16) {
		got := t.CommittedOffset(v, group, topic, 0)
		t.RequireNoErrorCode("fetch", got.ErrorCode)
		scenario.RequireEqual(t, "offset", got.Offset, offset)
		t.RequireStringEqual("metadata", got.Metadata, strconv.FormatInt(offset, 10))
		if v >= 5 {
			scenario.CheckDetail(t, "leader epoch", got.LeaderEpoch, -1)
		}
	})
}

func testOffsetCommitMetadata(t *scenario.T) {
	group, topic := t.NewGroupID(), t.CreateUniqueTopic(3)
	version := t.NewestAPIVersion(kmsg.OffsetCommit, 8)
	t.CommitOffsets(version, group, topic,
		scenario.OffsetToCommit{Partition: 0, Offset: 1, Metadata: new("x")}, scenario.OffsetToCommit{Partition: 1, Offset: 1, Metadata: nil}, scenario.OffsetToCommit{Partition: 2, Offset: 1, Metadata: new("")})
	t.ForEachAPIVersion(kmsg.OffsetFetch, 1, 10, func(v int16) {
		for p, want := range []string{"x", "", ""} {
			got := t.CommittedOffset(v, group, topic, int32(p)).Metadata
			scenario.RequireEqual(t, "metadata", scenario.ValueOrDefault(got, ""), want)
			t.CheckDetails(func() { t.RequireStringEqual("metadata", got, want) })
		}
	})
}

func testCommittedOffsetCanGoBackwards(t *scenario.T) {
	group, topic := t.NewGroupID(), t.CreateUniqueTopic(1)
	version := t.NewestAPIVersion(kmsg.OffsetCommit, 8)
	for _, offset := range []int64{10, 4, 1 << 40, 0} {
		t.RequireNoErrorCode("commit", scenario.RequireOneElement(t, "partitions", t.CommitOffsets(version, group, topic, scenario.OffsetToCommit{Offset: offset})))
		scenario.RequireEqual(t, "offset", t.CommittedOffset(t.NewestAPIVersion(kmsg.OffsetFetch, 7), group, topic, 0).Offset, offset)
	}
}

func testCommitMetadataTooLarge(t *scenario.T) {
	group, topic := t.NewGroupID(), t.CreateUniqueTopic(2)
	t.ForEachAPIVersion(kmsg.OffsetCommit, 1, 10, func(v int16) {
		req := t.NewOffsetCommitRequest(v, group, topic,
			scenario.OffsetToCommit{Partition: 0, Offset: 7, Metadata: new(strings.Repeat("x", 4097))}, scenario.OffsetToCommit{Partition: 1, Offset: 8, Metadata: new(strings.Repeat("y", 4096))})
		codes := map[int32]int16{} // The order of the partitions depends on Kafka's release.
		for _, p := range scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.OffsetCommitResponse](t, v, req).Topics).Partitions {
			codes[p.Partition] = p.ErrorCode
		}
		scenario.RequireEqual(t, "partitions", len(codes), 2)
		t.RequireErrorCode("4097 bytes", codes[0], kerr.OffsetMetadataTooLarge)
		t.RequireNoErrorCode("4096 bytes", codes[1])
	})
	fetch := t.NewestAPIVersion(kmsg.OffsetFetch, 7)
	scenario.RequireEqual(t, "refused", t.CommittedOffset(fetch, group, topic, 0).Offset, -1)
	scenario.RequireEqual(t, "taken", t.CommittedOffset(fetch, group, topic, 1).Offset, 8)
}

func testCommitUnknownTopic(t *scenario.T) {
	group, topic := t.NewGroupID(), t.CreateUniqueTopic(1)
	missing := t.UniqueName("missing")
	t.ForEachAPIVersion(kmsg.OffsetCommit, 1, 9, func(v int16) {
		t.RequireErrorCode("topic", scenario.RequireOneElement(t, "partitions", t.CommitOffsets(v, group, missing, scenario.OffsetToCommit{Offset: 1})), kerr.UnknownTopicOrPartition)
	})
	t.ForEachAPIVersion(kmsg.OffsetCommit, 1, 10, func(v int16) {
		codes := t.CommitOffsets(v, group, topic, scenario.OffsetToCommit{Partition: 7, Offset: 1}, scenario.OffsetToCommit{Partition: 0, Offset: 2})
		scenario.RequireEqual(t, "partitions", len(codes), 2)
		t.RequireErrorCode("partition 7", codes[0], kerr.UnknownTopicOrPartition)
		t.RequireNoErrorCode("partition 0", codes[1])
	})
	t.ForEachAPIVersion(kmsg.OffsetCommit, 10, 10, func(v int16) {
		req := t.NewOffsetCommitRequest(v, group, topic, scenario.OffsetToCommit{Offset: 1})
		req.Topics[0].TopicID = [16]byte{7}
		t.RequireErrorCode("id", scenario.RequireOneElement(t, "partitions", t.SendOffsetCommit(v, req)), kerr.UnknownTopicID)
	})
}

func testCommitWithGenerationToUnknownGroup(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.OffsetCommit, 2, 10, func(v int16) {
		m := t.NewClassicGroupMember(t.NewGroupID())
		m.Generation, m.ID = 5, "someone"
		want := kerr.IllegalGeneration
		if v >= 9 {
			want = kerr.GroupIDNotFound
		}
		t.RequireErrorCode("commit", m.CommitOffset(v, topic, 1), want)
	})
}

func testCommitChecksMemberAndGeneration(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	m := t.JoinSingleMemberGroup(t.NewGroupID())
	t.ForEachAPIVersion(kmsg.OffsetCommit, 2, 10, func(v int16) {
		t.RequireNoErrorCode("member", m.CommitOffset(v, topic, 3))
		other := *m
		other.Generation++
		t.RequireErrorCode("wrong generation", other.CommitOffset(v, topic, 4), kerr.IllegalGeneration)
		other = *m
		other.ID = "nobody"
		t.RequireErrorCode("unknown member", other.CommitOffset(v, topic, 4), kerr.UnknownMemberID)
		t.RequireErrorCode("nobody", scenario.RequireOneElement(t, "partitions", t.CommitOffsets(v, m.Group, topic, scenario.OffsetToCommit{Offset: 4})), kerr.UnknownMemberID)
	})
	scenario.RequireEqual(t, "offset", t.CommittedOffset(t.NewestAPIVersion(kmsg.OffsetFetch, 7), m.Group, topic, 0).Offset, 3)
}

func testCommitWhileCompletingRebalance(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	m := t.NewClassicGroupMember(t.NewGroupID()).LeaveOnCleanup()
	m.Join()
	t.ForEachAPIVersion(kmsg.OffsetCommit, 2, 10, func(v int16) {
		t.RequireErrorCode("commit", m.CommitOffset(v, topic, 3), kerr.RebalanceInProgress)
	})
}

func testCommitWhilePreparingRebalance(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	leader, follower := t.JoinAndSyncTwoMembers(t.NewGroupID())
	p := leader.SendJoin()
	t.WaitUntil("the rebalance", func() bool { return follower.HeartbeatAtNewestVersion() == kerr.RebalanceInProgress.Code })
	t.RequireNoErrorCode("commit", follower.CommitOffset(t.NewestAPIVersion(kmsg.OffsetCommit, 8), topic, 9))
	q := follower.SendJoin()
	leader.AwaitJoinResponse(p)
	follower.AwaitJoinResponse(q)
	scenario.RequireEqual(t, "offset", t.CommittedOffset(t.NewestAPIVersion(kmsg.OffsetFetch, 7), leader.Group, topic, 0).Offset, 9)
}

// testCommitWithEmptyGroupID checks that offsets can be committed with an empty group id. Kafka
// rejects an empty id in JoinGroup, Heartbeat and SyncGroup, but not in OffsetCommit (see Kafka's
// GroupCoordinatorService.isGroupIdNotEmpty).
func testCommitWithEmptyGroupID(t *scenario.T) {
	t.NewGroupID()
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.OffsetCommit, 2, 10, func(v int16) {
		t.RequireNoErrorCode("commit", scenario.RequireOneElement(t, "partitions", t.CommitOffsets(v, "", topic, scenario.OffsetToCommit{Offset: int64(v)})))
		scenario.RequireEqual(t, "offset", t.CommittedOffset(t.NewestAPIVersion(kmsg.OffsetFetch, 7), "", topic, 0).Offset, int64(v))
	})
}

func testCommitStoresLeaderEpoch(t *scenario.T) {
	group, topic := t.NewGroupID(), t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.OffsetCommit, 6, 10, func(v int16) {
		req := t.NewOffsetCommitRequest(v, group, topic, scenario.OffsetToCommit{Offset: 1})
		req.Topics[0].Partitions[0].LeaderEpoch = int32(v)
		t.RequireNoErrorCode("commit", scenario.RequireOneElement(t, "partitions", t.SendOffsetCommit(v, req)))
		t.ForEachAPIVersion(kmsg.OffsetFetch, 5, 10, func(f int16) {
			scenario.RequireEqual(t, "leader epoch", t.CommittedOffset(f, group, topic, 0).LeaderEpoch, int32(v))
		})
	})
}

func testCommitWithoutTopics(t *scenario.T) {
	group := t.NewGroupID()
	t.ForEachAPIVersion(kmsg.OffsetCommit, 2, 10, func(v int16) {
		req := kmsg.NewPtrOffsetCommitRequest()
		req.Group, req.Generation = group, -1
		scenario.RequireEqual(t, "topics", len(scenario.RoundTrip[*kmsg.OffsetCommitResponse](t, v, req).Topics), 0)
	})
}

func testOffsetCommitResponse(t *scenario.T) {
	group, topic, missing := t.NewGroupID(), t.CreateUniqueTopic(2), t.UniqueName("missing")
	t.ForEachAPIVersion(kmsg.OffsetCommit, 1, 10, func(v int16) {
		req := t.NewOffsetCommitRequest(v, group, topic, scenario.OffsetToCommit{Offset: 1}, scenario.OffsetToCommit{Partition: 1, Offset: 2}, scenario.OffsetToCommit{Partition: 2}, scenario.OffsetToCommit{Partition: -1})
		gone := kmsg.OffsetCommitRequestTopic{Topic: missing, TopicID: [16]byte{7, 7}, Partitions: req.Topics[0].Partitions[:1]}
		req.Topics = append(req.Topics, gone)
		got := scenario.RoundTrip[*kmsg.OffsetCommitResponse](t, v, req)
		unknown, missed := kerr.UnknownTopicOrPartition.Code, kerr.UnknownTopicOrPartition.Code
		if v >= 10 {
			missed = kerr.UnknownTopicID.Code
		}
		answered := func(topic string, id [16]byte, codes map[int32]int16) kmsg.OffsetCommitResponseTopic {
			rt := kmsg.OffsetCommitResponseTopic{Topic: topic, TopicID: id}
			for _, n := range slices.Sorted(maps.Keys(codes)) {
				rt.Partitions = append(rt.Partitions, kmsg.OffsetCommitResponseTopicPartition{Partition: n, ErrorCode: codes[n]})
			}
			return rt
		}
		want := &kmsg.OffsetCommitResponse{Topics: []kmsg.OffsetCommitResponseTopic{
			answered(topic, t.TopicID(topic), map[int32]int16{-1: unknown, 0: 0, 1: 0, 2: unknown}),
			answered(missing, [16]byte{7, 7}, map[int32]int16{0: missed}),
		}}
		for _, r := range []*kmsg.OffsetCommitResponse{got, want} {
			scenario.SortBy(r.Topics, func(rt kmsg.OffsetCommitResponseTopic) int { return len(rt.Partitions) })
			for _, rt := range r.Topics {
				scenario.SortBy(rt.Partitions, func(p kmsg.OffsetCommitResponseTopicPartition) int32 { return p.Partition })
			}
		}
		scenario.RequireEqualFields(t, "OffsetCommit", got, want)
	})
}

func testRejectedCommitCreatesGroup(t *scenario.T) {
	group, topic := t.NewGroupID(), t.CreateUniqueTopic(1)
	long := strings.Repeat("x", 4097)
	t.ForEachAPIVersion(kmsg.OffsetCommit, 1, 10, func(v int16) {
		refused := func() {
			code := scenario.RequireOneElement(t, "partitions", t.CommitOffsets(v, group, topic, scenario.OffsetToCommit{Partition: 0, Offset: 7, Metadata: &long}))
			t.RequireErrorCode("4097 bytes", code, kerr.OffsetMetadataTooLarge)
		}
		refused()
		version := t.NewestAPIVersion(kmsg.DeleteGroups, 1)
		t.RequireNoErrorCode("delete", deleteGroup(t, version, group))
		t.RequireErrorCode("delete again", deleteGroup(t, version, group), kerr.GroupIDNotFound)
		refused()
		top, _ := t.DeleteCommittedOffset(group, topic, 0)
		t.RequireNoErrorCode("delete offsets", top)
		of := t.NewOffsetCommitRequest(v, group, topic, scenario.OffsetToCommit{Offset: 1})
		of.MemberID, of.Generation = "nobody", 1
		t.RequireErrorCode("of a generation", scenario.RequireOneElement(t, "partitions", t.SendOffsetCommit(v, of)), kerr.UnknownMemberID)
		t.RequireNoErrorCode("delete", deleteGroup(t, version, group))
	})
}
