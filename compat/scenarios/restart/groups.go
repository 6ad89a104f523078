package restart

import (
	"cmp"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// groupsScenarios test groups after a restart.
var groupsScenarios = []scenario.Scenario{
	{ID: "restart.offsets", Level: scenario.Core, Rule: "After a restart committed offsets and their metadata exist, and deleted ones do not.", Sources: []string{"OffsetMetadataManager.java"}, Restarts: true, Run: testOffsetsSurviveRestart},
	{ID: "restart.group", Level: scenario.Core, Rule: "After a restart the members of a classic group continue in the same generation with the same assignment.", Sources: []string{"GroupMetadataManager.java", "KAFKA-8500"}, Restarts: true, Run: testClassicGroupSurvivesRestart},
	{ID: "restart.consumer-group", Level: scenario.Core, Rule: "After a restart the members of a consumer group continue in the same epoch with the same assignment.", Sources: []string{"KIP-848"}, Since: "4.0", Restarts: true, Run: testConsumerGroupSurvivesRestart},
}

func testOffsetsSurviveRestart(t *scenario.T) {
	group, topic := t.NewGroupID(), t.CreateUniqueTopic(3)
	version := t.NewestAPIVersion(kmsg.OffsetCommit, 8)
	for partition, metadata := range []*string{new("what it means"), new(""), new("gone")} {
		t.RequireNoErrorCode("commit", scenario.RequireOneElement(t, "partitions", t.CommitOffsets(version, group, topic, scenario.OffsetToCommit{Partition: int32(partition), Offset: int64(10 + partition), Metadata: metadata})))
	}
	top, part := t.DeleteCommittedOffset(group, topic, 2)
	t.RequireNoErrorCode("delete", top)
	t.RequireNoErrorCode("delete", part)
	t.RestartBroker()
	fetch := t.NewestAPIVersion(kmsg.OffsetFetch, 7)
	t.WaitUntil("the coordinator", func() bool {
		return !scenario.IsCoordinatorBusy(scenario.RoundTrip[*kmsg.OffsetFetchResponse](t, fetch, t.NewOffsetFetchRequest(fetch, group, topic, 0)).ErrorCode)
	})
	for partition, want := range []string{"10 what it means", "11 ", "-1 "} {
		got := t.CommittedOffset(fetch, group, topic, int32(partition))
		scenario.CheckDetail(t, "the metadata is null", got.Metadata == nil, false)
		metadata := *cmp.Or(got.Metadata, new(""))
		scenario.RequireEqual(t, fmt.Sprint("partition ", partition), fmt.Sprint(got.Offset, " ", metadata), want)
	}
}

func testClassicGroupSurvivesRestart(t *scenario.T) {
	group := t.NewGroupID()
	leader, follower := t.JoinAndSyncTwoMembers(group)
	alone := t.NewClassicGroupMember(t.NewGroupID())
	alone.Instance = new("instance")
	alone.JoinAndSync()
	t.RestartBroker()
	for _, m := range []*scenario.ClassicGroupMember{leader, follower, alone} {
		m.Conn = t.Dial()
		t.WaitUntil("the coordinator", func() bool { // Use DescribeGroups, because Heartbeat returns no error while the coordinator loads.
			return !scenario.IsCoordinatorBusy(t.DescribeGroup(t.NewestAPIVersion(kmsg.DescribeGroups, 5), m.Group).ErrorCode)
		})
		t.RequireNoErrorCode("heartbeat", m.HeartbeatAtNewestVersion())
	}
	g := t.DescribeGroup(t.NewestAPIVersion(kmsg.DescribeGroups, 5), group)
	scenario.RequireEqual(t, "state", g.State, "Stable")
	assigned := map[string]string{}
	for _, m := range g.Members {
		assigned[m.MemberID] = string(m.MemberAssignment)
	}
	scenario.RequireEqual(t, "assignment of the leader", assigned[leader.ID], "for the leader")
	scenario.RequireEqual(t, "assignment of the follower", assigned[follower.ID], "for the follower")
	scenario.RequireEqual(t, "members", len(assigned), 2)

	again := t.NewClassicGroupMember(alone.Group)
	again.Instance = alone.Instance
	again.LeaveOnCleanup()
	again.Join()
	scenario.RequireEqual(t, "generation of the static member after it came back", again.Generation, alone.Generation)
	scenario.RequireEqual(t, "its assignment", string(again.Sync(nil).MemberAssignment), "assigned to "+alone.ID)
}

func testConsumerGroupSurvivesRestart(t *scenario.T) {
	topic, group := t.CreateUniqueTopic(4), t.NewGroupID()
	a, b := t.NewConsumerGroupMember(group, "a", topic), t.NewConsumerGroupMember(group, "b", topic)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a}, 4)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a, b}, 2, 2)
	epoch, had := a.Epoch, scenario.FormatValue(a.Has)
	t.RestartBroker()
	for _, m := range []*scenario.ConsumerGroupMember{a, b} {
		m.Conn = t.Dial()
		var resp *kmsg.ConsumerGroupHeartbeatResponse
		t.WaitUntil("the coordinator", func() bool { resp = m.TryHeartbeat(nil); return !scenario.IsCoordinatorBusy(resp.ErrorCode) })
		t.RequireNoErrorCode("heartbeat", resp.ErrorCode)
		scenario.RequireEqual(t, "epoch", resp.MemberEpoch, epoch)
	}
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a, b}, 2, 2)
	scenario.RequireEqual(t, "partitions of the first member", scenario.FormatValue(a.Has), had)
	g := t.DescribeConsumerGroup(group)
	scenario.RequireEqual(t, "state", g.State, "Stable")
	scenario.RequireEqual(t, "epoch of the group", g.Epoch, epoch)
}
