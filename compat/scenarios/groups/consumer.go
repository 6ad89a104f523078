package groups

import (
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// consumerScenarios test groups of the consumer protocol (KIP-848). Those that compare exact epochs, as a detail, run
// alone, because a broker may increase the epoch of every group when any topic is created.
var consumerScenarios = []scenario.Scenario{
	{ID: "groups.consumer.first-heartbeat", Level: scenario.Detail, Rule: "The first heartbeat returns INVALID_REQUEST if it has partitions, no rebalance timeout or no subscription, and UNSUPPORTED_ASSIGNOR for an unknown assignor; the group is not created then.", Sources: []string{"KIP-848"}, Since: "4.0", Run: testFirstHeartbeatValidation},
	{ID: "groups.consumer.reconcile", Level: scenario.Core, Rule: "A consumer group assigns a partition to a member only after its last owner has confirmed that it gave it up.", Sources: []string{"KIP-848"}, Since: "4.0", Alone: true, Run: testAssignmentReconciliation},
	{ID: "groups.consumer.epochs", Level: scenario.Core, Rule: "A heartbeat with a wrong epoch returns FENCED_MEMBER_EPOCH, except the previous epoch if the member owns only partitions of its assignment.", Sources: []string{"KIP-848"}, Since: "4.0", Alone: true, Run: testMemberEpochFencing},
	{ID: "groups.consumer.leave", Level: scenario.Core, Rule: "When a member leaves a consumer group, the others get its partitions; only a group without members can be deleted.", Sources: []string{"KIP-848"}, Since: "4.0", Alone: true, Run: testMemberLeavesConsumerGroup},
	{ID: "groups.consumer.static", Level: scenario.Core, Rule: "A static member that leaves with epoch -2 keeps its assignment for the next member with its instance id; while it is in the group, another one returns UNRELEASED_INSTANCE_ID.", Sources: []string{"KIP-848", "KIP-345"}, Since: "4.0", Alone: true, Run: testConsumerStaticMembership},
	{ID: "groups.consumer.rebalance-timeout", Level: scenario.Core, Rule: "A member that does not revoke its partitions within the rebalance timeout is removed from the consumer group.", Sources: []string{"KIP-848"}, Since: "4.0", Run: testConsumerRebalanceTimeout},
	{ID: "groups.consumer.session-expires", Level: scenario.Core, Rule: "A consumer group removes a member that sends no heartbeat within the session timeout.", Sources: []string{"KIP-848"}, Since: "4.0", Slow: true, Limit: 90 * time.Second, Run: testConsumerSessionExpires},
	{ID: "groups.consumer.assignor-votes", Level: scenario.Detail, Rule: "A consumer group uses the assignor that most members ask for, and uniform if several have as many votes.", Sources: []string{"KIP-848"}, Since: "4.0", Run: testAssignorChosenByMajority},
	{ID: "groups.consumer.new-topics", Level: scenario.Core, Rule: "A consumer group assigns new topics and partitions that match its subscription.", Sources: []string{"KIP-848"}, Since: "4.0", Alone: true, Run: testConsumerIsAssignedNewTopics},
	{ID: "groups.consumer.pattern", Level: scenario.Core, Rule: "A consumer group can subscribe to an RE2 pattern; an invalid pattern returns INVALID_REGULAR_EXPRESSION.", Sources: []string{"KIP-848"}, Since: "4.0", Limit: time.Minute, Run: testConsumerRegexSubscription},
	{ID: "groups.consumer.heartbeat-interval", Level: scenario.Core, Rule: "The heartbeat interval of a consumer group comes from the group's configs.", Sources: []string{"KIP-848"}, Since: "4.0", Run: testConsumerHeartbeatInterval},
	{ID: "groups.consumer.offsets", Level: scenario.Core, Rule: "Members of a consumer group commit and fetch offsets with their epoch; a wrong epoch returns STALE_MEMBER_EPOCH.", Sources: []string{"KIP-848"}, Since: "4.0", Run: testConsumerGroupOffsetCommit},
	{ID: "groups.consumer.classic-requests", Level: scenario.Detail, Rule: "A consumer group rejects classic members of another protocol type than consumer, and classic requests with the ids of its own members.", Sources: []string{"KIP-848"}, Since: "4.0", Run: testClassicRequestsToConsumerGroup},
	{ID: "groups.consumer.upgrade", Level: scenario.Core, Rule: "A classic group becomes a consumer group when a member joins with the consumer protocol, and a classic group again when the last such member leaves.", Sources: []string{"KIP-848"}, Since: "4.0", Run: testClassicToConsumerGroupUpgrade},
	{ID: "groups.consumer.all-fields", Level: scenario.Detail, Rule: "ConsumerGroupHeartbeat assigns partitions, and ConsumerGroupDescribe returns every field of the group.", Sources: []string{"KIP-848"}, Since: "4.0", Run: testConsumerGroupResponses},
	{ID: "groups.consumer.describe-empty-id", Level: scenario.Detail, Rule: "ConsumerGroupDescribe returns INVALID_GROUP_ID for an empty group id.", Sources: []string{"KIP-848"}, Since: "4.0", Run: testDescribeRejectsEmptyGroupID},
	{ID: "groups.consumer.commit-old-epoch", Level: scenario.Core, Rule: "A member can commit with an old epoch, but only for partitions that it has owned since that epoch.", Sources: []string{"KIP-1251"}, Since: "4.4", Run: testCommitWithOldMemberEpoch},
	{ID: "groups.consumer.assignment-interval", Level: scenario.Detail, Rule: "A consumer group computes no new assignment within consumer.assignment.interval.ms.", Sources: []string{"KIP-1263"}, Since: "4.4", Run: testAssignmentIntervalConfig},
	{ID: "groups.consumer.failed-upgrade", Level: scenario.Detail, Rule: "A failed upgrade of a classic group returns REBALANCE_IN_PROGRESS to the members that are waiting in JoinGroup.", Sources: []string{"GroupMetadataManager.java"}, Since: "4.0", Run: testFailedUpgradeReleasesMembers},
}

// testFirstHeartbeatValidation checks the validation of a member's first heartbeat. It sends a valid request
// and several variants that each contain one mistake.
func testFirstHeartbeatValidation(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	group := t.NewGroupID()
	sound := func(v int16) *kmsg.ConsumerGroupHeartbeatRequest {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group, req.RebalanceTimeoutMillis, req.SubscribedTopicNames = group, 5000, []string{topic}
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		if v >= 1 {
			req.MemberID = "member" // In version 0 the coordinator generates the id.
		}
		return req
	}
	t.ForEachAPIVersion(kmsg.ConsumerGroupHeartbeat, 0, 1, func(v int16) {
		for what, tc := range scenario.InOrder(map[string]struct {
			spoil func(*kmsg.ConsumerGroupHeartbeatRequest)
			want  *kerr.Error
		}{
			"partitions": {func(r *kmsg.ConsumerGroupHeartbeatRequest) {
				r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{{TopicID: t.TopicID(topic), Partitions: []int32{0}}}
			}, kerr.InvalidRequest},
			"no list of partitions": {func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.Topics = nil }, kerr.InvalidRequest},
			"no rebalance timeout":  {func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.RebalanceTimeoutMillis = -1 }, kerr.InvalidRequest},
			"no subscription":       {func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.SubscribedTopicNames = nil }, kerr.InvalidRequest},
			"an unknown assignor":   {func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.ServerAssignor = new("nope") }, kerr.UnsupportedAssignor},
		}) {
			req := sound(v)
			tc.spoil(req)
			resp := scenario.RoundTrip[*kmsg.ConsumerGroupHeartbeatResponse](t, v, req)
			t.RequireErrorCode(what, resp.ErrorCode, tc.want)
			t.CheckErrorMessage(resp.ErrorMessage, "")
			scenario.RequireEqual(t, what+": the group is listed", findListedGroup(t, t.NewestAPIVersion(kmsg.ListGroups, 5), group, nil, nil) != nil, false)
		}
	})
	t.ForEachAPIVersion(kmsg.ConsumerGroupHeartbeat, 0, 1, func(v int16) {
		resp := scenario.RoundTrip[*kmsg.ConsumerGroupHeartbeatResponse](t, v, sound(v))
		t.RequireNoErrorCode("a valid heartbeat", resp.ErrorCode)
		if resp.MemberID == nil {
			t.Fatalf("the response has no member id")
		}
		leave := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		leave.Group, leave.MemberID, leave.MemberEpoch, leave.RebalanceTimeoutMillis = group, *resp.MemberID, -1, -1
		t.RequireNoErrorCode("leave", scenario.RoundTrip[*kmsg.ConsumerGroupHeartbeatResponse](t, v, leave).ErrorCode)
	})
}

func testAssignmentReconciliation(t *scenario.T) {
	topic, group := t.CreateUniqueTopic(4), t.NewGroupID()
	a, b := t.NewConsumerGroupMember(group, "a", topic), t.NewConsumerGroupMember(group, "b", topic)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a}, 4)
	first := a.Epoch
	if told := b.Heartbeat(); told != nil && len(told.Topics) > 0 {
		t.Fatalf("the second member got %s at once", scenario.FormatValue(told))
	}
	scenario.CheckDetail(t, "epoch of the second member", b.Epoch, first+1)
	told := a.Heartbeat()
	scenario.RequireEqual(t, "epoch of the first member before it revokes", a.Epoch, first)
	if told := b.Heartbeat(); told != nil && len(told.Topics) > 0 {
		t.Fatalf("the second member got %s before the first revoked it", scenario.FormatValue(told))
	}
	scenario.CheckDetail(t, "state", t.DescribeConsumerGroup(group).State, "Reconciling")
	a.AcceptAssignment(told)
	scenario.RequireEqual(t, "target assignment of the first member", a.OwnedPartitionCount(), 2)
	a.AcceptAssignment(a.Heartbeat())
	scenario.CheckDetail(t, "epoch of the first member", a.Epoch, first+1)
	b.AcceptAssignment(b.Heartbeat())
	scenario.RequireEqual(t, "partitions of the second member", b.OwnedPartitionCount(), 2)
	parts := slices.Concat(a.Has[0].Partitions, b.Has[0].Partitions)
	slices.Sort(parts)
	scenario.RequireEqualLists(t, "partitions of both members", parts, []int32{0, 1, 2, 3})
	g := t.DescribeConsumerGroup(group)
	scenario.CheckDetail(t, "state", g.State, "Stable")
	scenario.CheckDetail(t, "epoch", g.Epoch, first+1)
	scenario.CheckDetail(t, "epoch of the assignment", g.AssignmentEpoch, first+1)
}

func testMemberEpochFencing(t *scenario.T) {
	topic, group := t.CreateUniqueTopic(2), t.NewGroupID()
	a, b := t.NewConsumerGroupMember(group, "a", topic), t.NewConsumerGroupMember(group, "b", topic)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a}, 2)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a, b}, 1, 1)
	previous := a.PreviousEpoch
	at := func(epoch int32, has ...kmsg.ConsumerGroupHeartbeatRequestTopic) func(r *kmsg.ConsumerGroupHeartbeatRequest) {
		return func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch, r.Topics = epoch, has }
	}
	other := kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID(topic), Partitions: []int32{0, 1}}
	a.RequireHeartbeatError("a larger epoch", kerr.FencedMemberEpoch, at(a.Epoch+1, a.Has...))
	a.RequireHeartbeatError("the previous epoch with unassigned partitions", kerr.FencedMemberEpoch, at(previous, other))
	t.CheckDetails(func() {
		a.RequireHeartbeatError("the previous epoch without a list of partitions", kerr.FencedMemberEpoch, at(previous))
	})
	resp := a.TryHeartbeat(at(previous, a.Has...))
	t.RequireNoErrorCode("the previous epoch after a lost response", resp.ErrorCode)
	if resp.MemberEpoch < a.Epoch {
		t.Fatalf("epoch in the response: got %d, want at least %d", resp.MemberEpoch, a.Epoch)
	}
	scenario.CheckDetail(t, "epoch in the response", resp.MemberEpoch, a.Epoch)
	a.Epoch = resp.MemberEpoch
	nobody := t.NewConsumerGroupMember(group, "nobody", topic)
	nobody.RequireHeartbeatError("an unknown member", kerr.UnknownMemberID, at(1))
	missing := t.NewConsumerGroupMember(t.UniqueName("missing"), "a", topic)
	t.CheckDetails(func() { missing.RequireHeartbeatError("an unknown group", kerr.GroupIDNotFound, at(1)) })
	t.CheckDetails(func() { a.RequireHeartbeatError("no epoch", kerr.InvalidRequest, at(-3)) })
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a, b}, 1, 1)
	// A member that lost its state can join again with epoch 0 and get a full assignment. The request
	// is invalid if it still lists owned partitions.
	again := a.TryHeartbeat(at(0))
	t.CheckDetails(func() {
		t.RequireErrorCode("joining again without a list of partitions", again.ErrorCode, kerr.InvalidRequest)
	})
	a.Epoch, a.Has = 0, nil
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a, b}, 1, 1)
}

func testMemberLeavesConsumerGroup(t *scenario.T) {
	topic, group := t.CreateUniqueTopic(2), t.NewGroupID()
	a, b := t.NewConsumerGroupMember(group, "a", topic), t.NewConsumerGroupMember(group, "b", topic)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a}, 2)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a, b}, 1, 1)
	epoch := a.Epoch
	b.Leave(-1)
	b.RequireHeartbeatError("the member that has left", kerr.UnknownMemberID, func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = epoch })
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a}, 2)
	scenario.CheckDetail(t, "epoch after a member has left", a.Epoch, epoch+1)
	t.RequireErrorCode("delete the group", deleteGroup(t, t.NewestAPIVersion(kmsg.DeleteGroups, 2), group), kerr.NonEmptyGroup)
	a.Leave(-1)
	g := t.DescribeConsumerGroup(group)
	scenario.RequireEqual(t, "state", g.State, "Empty")
	scenario.RequireEqual(t, "members", len(g.Members), 0)
	listed := findListedGroup(t, t.NewestAPIVersion(kmsg.ListGroups, 5), group, nil, []string{"consumer"})
	if listed == nil {
		t.Fatalf("the empty group is not listed")
	}
	t.RequireNoErrorCode("delete the empty group", deleteGroup(t, t.NewestAPIVersion(kmsg.DeleteGroups, 2), group))
	scenario.RequireEqual(t, "the group is listed", findListedGroup(t, t.NewestAPIVersion(kmsg.ListGroups, 5), group, nil, nil) != nil, false)
}

func testConsumerStaticMembership(t *scenario.T) {
	topic, group := t.CreateUniqueTopic(2), t.NewGroupID()
	a, b := t.NewConsumerGroupMember(group, "a", topic), t.NewConsumerGroupMember(group, "b", topic)
	a.Instance = new("instance-a")
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a}, 2)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a, b}, 1, 1)
	epoch, had := a.Epoch, scenario.FormatValue(a.Has)

	second := t.NewConsumerGroupMember(group, "second", topic)
	second.Instance = a.Instance
	second.RequireHeartbeatError("another member with the same instance id", kerr.UnreleasedInstanceID, nil)
	t.CheckDetails(func() {
		a.RequireHeartbeatError("the member under another instance id", kerr.UnknownMemberID, func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.InstanceID = new("instance-b") })
	})

	a.Leave(-2)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{b}, 1) // The partition of the static member stays reserved.
	scenario.CheckDetail(t, "epoch of the other member", b.Epoch, epoch)
	second.AcceptAssignment(second.Heartbeat())
	scenario.CheckDetail(t, "epoch of the member that comes back", second.Epoch, epoch)
	scenario.RequireEqual(t, "partitions after it came back", scenario.FormatValue(second.Has), had)
	a.RequireHeartbeatError("the old member id", kerr.FencedInstanceID, nil)
	second.Leave(-1)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{b}, 2)
}

func testConsumerRebalanceTimeout(t *scenario.T) {
	topic, group := t.CreateUniqueTopic(2), t.NewGroupID()
	a, b := t.NewConsumerGroupMember(group, "a", topic), t.NewConsumerGroupMember(group, "b", topic)
	// Longer than any pause between two heartbeats on a busy machine. Otherwise a broker that restarts its timer at
	// each heartbeat would pass by chance.
	a.Rebalance = 3000
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a}, 2)
	t.WaitUntil("the second member to own all partitions", func() bool {
		if resp := a.TryHeartbeat(nil); resp.ErrorCode == 0 {
			a.Epoch = resp.MemberEpoch // The member is told to revoke partitions but deliberately keeps them.
		}
		b.AcceptAssignment(b.Heartbeat())
		return b.OwnedPartitionCount() == 2
	})
	a.RequireHeartbeatError("the member that did not revoke", kerr.UnknownMemberID, nil)
	scenario.RequireEqual(t, "members", len(t.DescribeConsumerGroup(group).Members), 1)
}

func testConsumerSessionExpires(t *scenario.T) {
	topic, group := t.CreateUniqueTopic(2), t.NewGroupID()
	a, b := t.NewConsumerGroupMember(group, "a", topic), t.NewConsumerGroupMember(group, "b", topic)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a}, 2)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a, b}, 1, 1)
	began := time.Now()
	t.WaitUntil("the removal of the silent member", func() bool { // From now on b sends no heartbeats.
		a.AcceptAssignment(a.Heartbeat())
		return a.OwnedPartitionCount() == 2
	})
	// The default of group.consumer.session.timeout.ms is 45 s. Allow a shorter time, because
	// member b sent its last heartbeat before the measurement began.
	t.CheckDetails(func() {
		if took := time.Since(began); took < 30*time.Second {
			t.Fatalf("the silent member was removed after %v", took)
		}
	})
	b.RequireHeartbeatError("the silent member", kerr.UnknownMemberID, nil)
}

func testAssignorChosenByMajority(t *scenario.T) {
	a, b, group := t.CreateUniqueTopic(1), t.CreateUniqueTopic(1), t.NewGroupID()
	probe := t.NewConsumerGroupMember(group, "probe", a, b) // Used to wait until the coordinator knows the new topics.
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{probe}, 2)
	probe.Leave(-1)
	for i, tc := range []struct{ asks, want string }{
		{"range", "range"}, {"uniform", "uniform"}, {"range", "range"}, {"uniform", "uniform"}, {"uniform", "uniform"},
	} {
		m := t.NewConsumerGroupMember(group, string(rune('a'+i)), a, b)
		m.Assignor = &tc.asks
		m.Heartbeat()
		g := t.DescribeConsumerGroup(group)
		scenario.RequireEqual(t, "members", len(g.Members), i+1)
		scenario.RequireEqual(t, "assignor of "+scenario.FormatValue(i+1)+" members", g.AssignorName, tc.want)
		var most int // There are two topics with one partition each. The range assignor gives both to the first member.
		for _, gm := range g.Members {
			most = max(most, len(gm.TargetAssignment.TopicPartitions))
		}
		if i > 0 {
			scenario.RequireEqual(t, "topics of one member of "+scenario.FormatValue(i+1), most, map[string]int{"range": 2, "uniform": 1}[tc.want])
		}
	}
}

func testConsumerIsAssignedNewTopics(t *scenario.T) {
	group, now, later := t.NewGroupID(), t.CreateUniqueTopic(1), t.UniqueName("later")
	m := t.NewConsumerGroupMember(group, "a", now, later)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{m}, 1)
	epoch := m.Epoch
	t.CreateTopic(later, 1)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{m}, 2)
	scenario.CheckDetail(t, "epoch with the new topic", m.Epoch, epoch+1)
	t.RequireNoErrorCode("more partitions", t.CreatePartitions(t.NewestAPIVersion(kmsg.CreatePartitions, 3), now, 3, nil).ErrorCode)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{m}, 4)
	scenario.CheckDetail(t, "epoch with the new partitions", m.Epoch, epoch+2)
	t.RequireNoErrorCode("delete", t.DeleteTopic(later))
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{m}, 3)
	m.Topics = []string{later}
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{m}, 0)
}

func testConsumerRegexSubscription(t *scenario.T) {
	prefix, group := t.UniqueName("p"), t.NewGroupID()
	for _, name := range []string{"-one", "-two", "-not"} {
		t.CreateTopic(prefix+name, 1)
	}
	m := t.NewConsumerGroupMember(group, "a")
	m.Topics = []string{}
	m.Regex = new(prefix + "-(one")
	m.RequireHeartbeatError("no pattern", kerr.InvalidRegularExpression, nil)
	m.Regex = new(prefix + "-(one|two)")
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{m}, 2)
	g := t.DescribeConsumerGroup(group)
	scenario.RequireEqual(t, "the pattern", *scenario.RequireOneElement(t, "members", g.Members).SubscribedTopicRegex, *m.Regex)
	m.Regex = new("")
	m.Topics = []string{prefix + "-not"}
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{m}, 1)
	scenario.RequireEqual(t, "topic of its partition", m.Has[0].TopicID, t.TopicID(prefix+"-not"))
}

func testConsumerHeartbeatInterval(t *scenario.T) {
	topic, group := t.CreateUniqueTopic(1), t.NewGroupID()
	m := t.NewConsumerGroupMember(group, "a", topic)
	first := m.TryHeartbeat(nil)
	t.RequireNoErrorCode("join", first.ErrorCode)
	m.Epoch = first.MemberEpoch
	kind := kmsg.ConfigResourceTypeGroupConfig
	t.RequireNoErrorCode("alter", t.AlterConfigs(1, kind, group, scenario.NewSetConfigChange("consumer.heartbeat.interval.ms", "7000")).ErrorCode)
	t.ResetConfigsOnCleanup(1, kind, group, "consumer.heartbeat.interval.ms")
	t.WaitUntil("the interval", func() bool { return m.TryHeartbeat(nil).HeartbeatIntervalMillis == 7000 })
	t.CheckDetails(func() {
		t.RequireErrorCode("an interval that is too short", t.AlterConfigs(1, kind, group, scenario.NewSetConfigChange("consumer.heartbeat.interval.ms", "1")).ErrorCode, kerr.InvalidConfig)
	})
}

func testConsumerGroupOffsetCommit(t *scenario.T) {
	topic, group := t.CreateUniqueTopic(1), t.NewGroupID()
	a, b := t.NewConsumerGroupMember(group, "a", topic), t.NewConsumerGroupMember(group, "b", topic)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a}, 1)
	old := a.Epoch
	b.Heartbeat()
	t.WaitUntil("the first member to reach the new epoch", func() bool { a.AcceptAssignment(a.Heartbeat()); return a.Epoch > old })
	t.ForEachAPIVersion(kmsg.OffsetCommit, 2, 10, func(v int16) {
		var served *kerr.Error
		stale := kerr.StaleMemberEpoch
		if v < 9 {
			served, stale = kerr.UnsupportedVersion, kerr.UnsupportedVersion
		}
		for _, tc := range []struct {
			what  string
			id    string
			epoch int32
			want  *kerr.Error
		}{
			{"as it is", a.ID, a.Epoch, served},
			{"a larger epoch", a.ID, a.Epoch + 1, stale},
			{"an unknown member", "nobody", a.Epoch, kerr.UnknownMemberID},
			{"with an unknown member id", "", -1, kerr.UnknownMemberID},
		} {
			req := t.NewOffsetCommitRequest(v, group, topic, scenario.OffsetToCommit{Offset: int64(v)})
			req.Generation, req.MemberID = tc.epoch, tc.id
			code := scenario.RequireOneElement(t, "partitions", t.SendOffsetCommit(v, req))
			if v < 9 { // No member of a consumer group uses these versions.
				t.CheckDetails(func() { t.RequireErrorCode("commit, "+tc.what, code, tc.want) })
			} else {
				t.RequireErrorCode("commit, "+tc.what, code, tc.want)
			}
		}
	})
	t.ForEachAPIVersion(kmsg.OffsetFetch, 9, 10, func(v int16) {
		for _, tc := range []struct {
			what  string
			id    string
			epoch int32
			want  *kerr.Error
		}{
			{"as it is", a.ID, a.Epoch, nil},
			{"a larger epoch", a.ID, a.Epoch + 1, kerr.StaleMemberEpoch},
			{"an older epoch", a.ID, a.Epoch - 1, kerr.StaleMemberEpoch},
			{"an unknown member", "nobody", a.Epoch, kerr.UnknownMemberID},
			{"with an unknown member id", "", -1, nil},
		} {
			req := t.NewOffsetFetchRequest(v, group, topic, 0)
			req.Groups[0].MemberEpoch = tc.epoch
			if tc.id != "" {
				req.Groups[0].MemberID = &tc.id
			}
			t.RequireErrorCode("fetch, "+tc.what, scenario.RequireOneElement(t, "groups", scenario.RoundTrip[*kmsg.OffsetFetchResponse](t, v, req).Groups).ErrorCode, tc.want)
		}
	})
}

func testClassicRequestsToConsumerGroup(t *scenario.T) {
	topic, group := t.CreateUniqueTopic(1), t.NewGroupID()
	m := t.NewConsumerGroupMember(group, "a", topic)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{m}, 1)
	classic := t.NewClassicGroupMember(group)
	t.ForEachAPIVersion(kmsg.JoinGroup, 0, 9, func(v int16) {
		t.RequireErrorCode("join with another protocol type", classic.TryJoin(v).ErrorCode, kerr.InconsistentGroupProtocol)
	})
	classic.ID, classic.Generation = "nobody", m.Epoch
	t.RequireErrorCode("sync of an unknown member", classic.Sync(nil).ErrorCode, kerr.UnknownMemberID)
	t.RequireErrorCode("heartbeat of an unknown member", classic.HeartbeatAtNewestVersion(), kerr.UnknownMemberID)
	t.RequireErrorCode("leave of an unknown member", classic.Leave(), kerr.UnknownMemberID)
	classic.ID = m.ID
	t.RequireErrorCode("classic heartbeat with the id of a consumer member", classic.HeartbeatAtNewestVersion(), kerr.UnknownMemberID)
	t.ForEachAPIVersion(kmsg.DescribeGroups, 0, 6, func(v int16) {
		g := t.DescribeGroup(v, group)
		if v >= 6 {
			t.RequireErrorCode("describe as a classic group", g.ErrorCode, kerr.GroupIDNotFound)
		} else {
			t.RequireNoErrorCode("describe as a classic group", g.ErrorCode)
		}
		scenario.RequireEqual(t, "state", g.State, "Dead")
	})
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{m}, 1)
}

func testClassicToConsumerGroupUpgrade(t *scenario.T) {
	topic, group := t.CreateUniqueTopic(2), t.NewGroupID()
	listedType := func() string {
		if g := findListedGroup(t, 5, group, nil, nil); g != nil {
			return g.GroupType
		}
		return "not listed"
	}
	classic := t.NewClassicGroupMember(group).LeaveOnCleanup()
	classic.Kind = "consumer"
	classic.Metadata = func(string) []byte {
		s := kmsg.NewConsumerMemberMetadata()
		s.Topics = []string{topic}
		return s.AppendTo(nil)
	}
	assignment := kmsg.NewConsumerMemberAssignment()
	assignment.Topics = []kmsg.ConsumerMemberAssignmentTopic{{Topic: topic, Partitions: []int32{0, 1}}}
	classic.Join()
	t.RequireNoErrorCode("sync", classic.Sync(map[string]string{classic.ID: string(assignment.AppendTo(nil))}).ErrorCode)
	scenario.RequireEqual(t, "type at first", listedType(), "classic")
	m := t.NewConsumerGroupMember(group, "new", topic)
	m.Heartbeat()
	scenario.RequireEqual(t, "type with a member of the consumer protocol", listedType(), "consumer")
	g := t.DescribeConsumerGroup(group)
	kinds := map[string]int8{}
	for _, gm := range g.Members {
		kinds[gm.MemberID] = gm.MemberType
	}
	scenario.RequireEqual(t, "member types", scenario.FormatValue([]int8{kinds[classic.ID], kinds["new"]}), scenario.FormatValue([]int8{0, 1}))
	scenario.RequireEqual(t, "members", len(kinds), 2)

	t.WaitUntil("the classic member to see the rebalance", func() bool { return classic.HeartbeatAtNewestVersion() == kerr.RebalanceInProgress.Code })
	classic.Join()
	t.RequireNoErrorCode("its sync", classic.Sync(nil).ErrorCode)
	t.WaitUntil("one partition for the new member", func() bool {
		m.AcceptAssignment(m.Heartbeat())
		if classic.HeartbeatAtNewestVersion() == kerr.RebalanceInProgress.Code {
			classic.Join()
			t.RequireNoErrorCode("its sync", classic.Sync(nil).ErrorCode)
		}
		return m.OwnedPartitionCount() == 1
	})
	m.Leave(-1)
	scenario.RequireEqual(t, "type after it has left", listedType(), "classic")
	t.WaitUntil("the classic member to see the second rebalance", func() bool { return classic.HeartbeatAtNewestVersion() == kerr.RebalanceInProgress.Code })
	resp := classic.Join()
	scenario.RequireEqual(t, "members of the classic group", len(resp.Members), 1)
	t.RequireNoErrorCode("sync of the classic member", classic.Sync(map[string]string{classic.ID: "x"}).ErrorCode)
	scenario.RequireEqual(t, "state", t.GroupState(group), "Stable")
}

func testConsumerGroupResponses(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.ConsumerGroupHeartbeat, 0, 1, func(v int16) {
		group, topic := t.NewGroupID(), t.CreateUniqueTopic(2)
		probe := t.NewConsumerGroupMember(group, "probe", topic) // Used to wait until the coordinator knows the new topic.
		scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{probe}, 2)
		probe.Leave(-1)
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group, req.MemberID, req.MemberEpoch = group, "a-"+group, 0
		if v == 0 {
			req.MemberID = ""
		}
		req.InstanceID, req.RackID = new("i-"+group), new("here")
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.ServerAssignor = 45000, []string{topic}, new("range")
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		got := scenario.RoundTrip[*kmsg.ConsumerGroupHeartbeatResponse](t, v, req)
		if v == 0 {
			if got.MemberID == nil || len(*got.MemberID) != 22 {
				t.Fatalf("member id: got %s", scenario.FormatValue(got.MemberID))
			}
			req.MemberID = *got.MemberID
		}
		interval := t.ConfigValue(kmsg.ConfigResourceTypeBroker, t.CurrentBrokerIDString(), "group.consumer.heartbeat.interval.ms")
		scenario.RequireEqual(t, "heartbeat interval", strconv.Itoa(int(got.HeartbeatIntervalMillis)), interval)
		epoch := got.MemberEpoch
		if epoch < 1 {
			t.Fatalf("member epoch: got %d", epoch)
		}
		want := scenario.BuildPtrWithDefaults(func(r *kmsg.ConsumerGroupHeartbeatResponse) {
			r.MemberID, r.MemberEpoch, r.HeartbeatIntervalMillis = &req.MemberID, epoch, got.HeartbeatIntervalMillis
			r.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{Topics: []kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{
				{TopicID: t.TopicID(topic), Partitions: []int32{0, 1}},
			}}
		})
		scenario.RequireEqualFields(t, "the first heartbeat", got, want)
		leave := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		leave.Group, leave.MemberID, leave.MemberEpoch, leave.InstanceID, leave.RebalanceTimeoutMillis = group, req.MemberID, -1, req.InstanceID, -1
		left := false
		t.Cleanup(func() {
			if !left {
				scenario.RoundTripOnConn[*kmsg.ConsumerGroupHeartbeatResponse](t, t.Dial(), v, leave)
			}
		})

		beat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		beat.Group, beat.MemberID, beat.MemberEpoch, beat.InstanceID, beat.RebalanceTimeoutMillis = group, req.MemberID, epoch, req.InstanceID, -1
		beat.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{{TopicID: t.TopicID(topic), Partitions: []int32{0, 1}}}
		want.Assignment = nil
		scenario.RequireEqualFields(t, "the second", scenario.RoundTrip[*kmsg.ConsumerGroupHeartbeatResponse](t, v, beat), want)
		t.ForEachAPIVersion(kmsg.ConsumerGroupDescribe, 0, 1, func(dv int16) { checkConsumerGroupDescription(t, dv, req, epoch) })
		scenario.RequireEqualFields(t, "the last", scenario.RoundTrip[*kmsg.ConsumerGroupHeartbeatResponse](t, v, leave), &kmsg.ConsumerGroupHeartbeatResponse{
			MemberID: &req.MemberID, MemberEpoch: -1,
		})
		left = true
	})
}

// checkConsumerGroupDescription checks the ConsumerGroupDescribe response for a group with one member.
func checkConsumerGroupDescription(t *scenario.T, version int16, joined *kmsg.ConsumerGroupHeartbeatRequest, epoch int32) {
	topic, missing := joined.SubscribedTopicNames[0], t.UniqueName("missing")
	req := &kmsg.ConsumerGroupDescribeRequest{Groups: []string{joined.Group, missing}, IncludeAuthorizedOperations: true}
	got := scenario.RoundTrip[*kmsg.ConsumerGroupDescribeResponse](t, version, req)
	scenario.SortBy(got.Groups, func(g kmsg.ConsumerGroupDescribeResponseGroup) string { return g.Group })
	scenario.RequireEqual(t, "groups", len(got.Groups), 2)
	host := scenario.RequireOneElement(t, "members", got.Groups[0].Members).ClientHost
	assigned := kmsg.Assignment{TopicPartitions: []kmsg.AssignmentTopicPartition{{TopicID: t.TopicID(topic), Topic: topic, Partitions: []int32{0, 1}}}}
	want := &kmsg.ConsumerGroupDescribeResponse{Groups: []kmsg.ConsumerGroupDescribeResponseGroup{
		scenario.BuildWithDefaults(func(g *kmsg.ConsumerGroupDescribeResponseGroup) {
			g.Group, g.State, g.Epoch, g.AssignmentEpoch, g.AssignorName = joined.Group, "Stable", epoch, epoch, "range"
			g.AuthorizedOperations = groupOperations
			g.Members = []kmsg.ConsumerGroupDescribeResponseGroupMember{scenario.BuildWithDefaults(func(m *kmsg.ConsumerGroupDescribeResponseGroupMember) {
				m.MemberID, m.InstanceID, m.RackID, m.MemberEpoch = joined.MemberID, joined.InstanceID, joined.RackID, epoch
				m.ClientID, m.ClientHost, m.SubscribedTopics = "moldau-compat", host, []string{topic}
				m.SubscribedTopicRegex = new("")
				m.Assignment, m.TargetAssignment, m.MemberType = assigned, assigned, 1
			})}
		}),
		scenario.BuildWithDefaults(func(g *kmsg.ConsumerGroupDescribeResponseGroup) {
			g.Group, g.ErrorCode, g.ErrorMessage = missing, kerr.GroupIDNotFound.Code, new("Group "+missing+" not found.")
			g.AuthorizedOperations = math.MinInt32
		}),
	}}
	scenario.RequireEqualFields(t, "ConsumerGroupDescribe", got, want)
}

func testDescribeRejectsEmptyGroupID(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.ConsumerGroupDescribe, 0, 1, func(v int16) {
		req := &kmsg.ConsumerGroupDescribeRequest{Groups: []string{""}}
		g := scenario.RequireOneElement(t, "groups", scenario.RoundTrip[*kmsg.ConsumerGroupDescribeResponse](t, v, req).Groups)
		t.RequireErrorCode("describe", g.ErrorCode, kerr.InvalidGroupID)
	})
}

func testCommitWithOldMemberEpoch(t *scenario.T) {
	topic, group := t.CreateUniqueTopic(2), t.NewGroupID()
	a, b := t.NewConsumerGroupMember(group, "a", topic), t.NewConsumerGroupMember(group, "b", topic)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a}, 2)
	firstEpoch := a.Epoch
	commit := func(partition int32) int16 {
		req := t.NewOffsetCommitRequest(9, group, topic, scenario.OffsetToCommit{Partition: partition, Offset: 1})
		req.MemberID, req.Generation = a.ID, firstEpoch
		return t.SendOffsetCommit(9, req)[0]
	}
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a, b}, 1, 1)
	kept, lost := a.Has[0].Partitions[0], b.Has[0].Partitions[0]
	t.RequireErrorCode("the partition of the other member", commit(lost), kerr.StaleMemberEpoch)
	b.Leave(-1)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a}, 2)
	t.RequireErrorCode("the partition that has returned", commit(lost), kerr.StaleMemberEpoch)
	t.RequireNoErrorCode("the partition that has stayed", commit(kept))
}

func testAssignmentIntervalConfig(t *scenario.T) {
	topic, group := t.CreateUniqueTopic(2), t.NewGroupID()
	t.SetConfigsAndWait(kmsg.ConfigResourceTypeGroupConfig, group, "consumer.assignment.interval.ms=15000")
	a, b := t.NewConsumerGroupMember(group, "a", topic), t.NewConsumerGroupMember(group, "b", topic)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a}, 2)
	b.Heartbeat()
	scenario.RequireEqual(t, "epoch of the second member", b.Epoch, a.Epoch)
	scenario.RequireEqual(t, "state", t.DescribeConsumerGroup(group).State, "Assigning")
	t.SetConfigsAndWait(kmsg.ConfigResourceTypeGroupConfig, group, "consumer.assignment.interval.ms=0")
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{a, b}, 1, 1)
}

func testFailedUpgradeReleasesMembers(t *scenario.T) {
	t.RequireAPIs(kmsg.ConsumerGroupHeartbeat)
	topic, group := t.CreateUniqueTopic(1), t.NewGroupID()
	first, second := t.NewClassicGroupMember(group), t.NewClassicGroupMember(group)
	for _, m := range []*scenario.ClassicGroupMember{first, second} {
		m.Kind, m.Rebalance = "consumer", 60_000 // Their metadata is not a valid subscription, so the upgrade fails.
		m.LeaveOnCleanup()
	}
	first.JoinAndSync()
	waiting := second.SendJoin()
	t.WaitUntil("a rebalance", func() bool { return first.HeartbeatAtNewestVersion() == kerr.RebalanceInProgress.Code })
	t.NewConsumerGroupMember(group, "new", topic).RequireHeartbeatError("upgrade", kerr.GroupIDNotFound, nil)
	resp := scenario.ReceiveResponse[*kmsg.JoinGroupResponse](t, second.Conn, waiting)
	t.RequireErrorCode("the waiting JoinGroup", resp.ErrorCode, kerr.RebalanceInProgress)
}
