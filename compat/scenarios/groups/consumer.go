package groups

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// consumerScenarios test groups of the consumer protocol (KIP-848).
var consumerScenarios = []scenario.Scenario{
	{ID: "groups.consumer.first-heartbeat", Says: "The first heartbeat returns INVALID_REQUEST if it has partitions, no rebalance timeout or no subscription, and UNSUPPORTED_ASSIGNOR for an unknown assignor; the group is not created then.", Refs: []string{"KIP-848", "franz-go kfake@0013f780", "case G17"}, Since: "4.0", Run: firstHeartbeat},
	{ID: "groups.consumer.reconcile", Says: "A consumer group assigns a partition to a member only after its last owner has confirmed that it gave it up.", Refs: []string{"KIP-848"}, Since: "4.0", Run: consumerReconcile},
	{ID: "groups.consumer.epochs", Says: "A heartbeat with a wrong epoch returns FENCED_MEMBER_EPOCH, except the previous epoch if the member owns only partitions of its assignment.", Refs: []string{"KIP-848"}, Since: "4.0", Run: consumerEpochs},
	{ID: "groups.consumer.leave", Says: "When a member leaves a consumer group, the others get its partitions; only a group without members can be deleted.", Refs: []string{"KIP-848"}, Since: "4.0", Run: consumerLeave},
	{ID: "groups.consumer.static", Says: "A static member that leaves with epoch -2 keeps its assignment for the next member with its instance id; while it is in the group, another one returns UNRELEASED_INSTANCE_ID.", Refs: []string{"KIP-848", "KIP-345"}, Since: "4.0", Run: consumerStaticMembership},
	{ID: "groups.consumer.rebalance-timeout", Says: "A member that does not revoke its partitions within the rebalance timeout is removed from the consumer group.", Refs: []string{"KIP-848"}, Since: "4.0", Run: consumerRebalanceTimeout},
	{ID: "groups.consumer.session-expires", Says: "A consumer group removes a member that sends no heartbeat within the session timeout.", Refs: []string{"KIP-848"}, Since: "4.0", Slow: true, Limit: 90 * time.Second, Run: consumerSessionExpires},
	{ID: "groups.consumer.assignor-votes", Says: "A consumer group uses the assignor that most members ask for, and uniform if several have as many votes.", Refs: []string{"KIP-848"}, Since: "4.0", Run: consumerAssignorVotes},
	{ID: "groups.consumer.new-topics", Says: "A consumer group gets new topics and partitions that match its subscription.", Refs: []string{"KIP-848"}, Since: "4.0", Run: consumerNewTopics},
	{ID: "groups.consumer.pattern", Says: "A consumer group can subscribe to an RE2 pattern; an invalid pattern returns INVALID_REGULAR_EXPRESSION.", Refs: []string{"KIP-848"}, Since: "4.0", Limit: time.Minute, Run: consumerRegexSubscription},
	{ID: "groups.consumer.heartbeat-interval", Says: "The heartbeat interval of a consumer group comes from the group's configs.", Refs: []string{"KIP-848"}, Since: "4.0", Run: consumerHeartbeatInterval},
	{ID: "groups.consumer.offsets", Says: "Members of a consumer group commit and fetch offsets with their epoch; a wrong epoch returns STALE_MEMBER_EPOCH, and commits before version 9 UNSUPPORTED_VERSION.", Refs: []string{"KIP-848"}, Since: "4.0", Run: consumerOffsets},
	{ID: "groups.consumer.classic-requests", Says: "A consumer group rejects classic members of another protocol type than consumer, and classic requests with the ids of its own members.", Refs: []string{"KIP-848"}, Since: "4.0", Run: consumerClassicRequests},
	{ID: "groups.consumer.upgrade", Says: "A classic group becomes a consumer group when a member joins with the consumer protocol, and a classic group again when the last such member leaves.", Refs: []string{"KIP-848"}, Since: "4.0", Run: consumerUpgrade},
	{ID: "groups.consumer.whole-answer", Says: "ConsumerGroupHeartbeat assigns partitions, and ConsumerGroupDescribe returns every field of the group.", Refs: []string{"KIP-848"}, Since: "4.0", Run: checkConsumerGroupResponses},
	{ID: "groups.consumer.describe-empty-id", Says: "ConsumerGroupDescribe returns INVALID_GROUP_ID for an empty group id.", Refs: []string{"KIP-848"}, Since: "3.8", Run: describeEmptyGroupID}, // Found by a differential run, which compares Moldau with Kafka.
}

// firstHeartbeat checks the validation of a member's first heartbeat. It sends a valid request
// and several variants that each contain one mistake.
func firstHeartbeat(t *scenario.T) {
	topic := t.Topic(1)
	group := t.Group()
	sound := func(v int16) *kmsg.ConsumerGroupHeartbeatRequest {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group, req.RebalanceTimeoutMillis, req.SubscribedTopicNames = group, 5000, []string{topic}
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		if v >= 1 {
			req.MemberID = "member" // In version 0 the coordinator generates the id.
		}
		return req
	}
	t.Each(kmsg.ConsumerGroupHeartbeat, 0, 1, func(v int16) {
		for what, tc := range map[string]struct {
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
		} {
			req := sound(v)
			tc.spoil(req)
			resp := scenario.Ask[*kmsg.ConsumerGroupHeartbeatResponse](t, v, req)
			t.Code(what, resp.ErrorCode, tc.want)
			if resp.ErrorMessage == nil || *resp.ErrorMessage == "" {
				t.Fatalf("%s: there is no error message", what)
			}
			scenario.Equal(t, what+": the group is listed", listedGroup(t, t.Newest(kmsg.ListGroups, 5), group, nil, nil) != nil, false)
		}
	})
	t.Each(kmsg.ConsumerGroupHeartbeat, 0, 1, func(v int16) {
		resp := scenario.Ask[*kmsg.ConsumerGroupHeartbeatResponse](t, v, sound(v))
		t.OK("a valid heartbeat", resp.ErrorCode)
		if resp.MemberID == nil {
			t.Fatalf("the response has no member id")
		}
		leave := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		leave.Group, leave.MemberID, leave.MemberEpoch, leave.RebalanceTimeoutMillis = group, *resp.MemberID, -1, -1
		t.OK("leave", scenario.Ask[*kmsg.ConsumerGroupHeartbeatResponse](t, v, leave).ErrorCode)
	})
}

func consumerReconcile(t *scenario.T) {
	topic, group := t.Topic(4), t.Group()
	a, b := t.ConsumerMember(group, "a", topic), t.ConsumerMember(group, "b", topic)
	scenario.SettleAll(t, []*scenario.ConsumerMember{a}, 4)
	first := a.Epoch
	if told := b.Beat(); told != nil && len(told.Topics) > 0 {
		t.Fatalf("the second member got %s at once", scenario.Plain(told))
	}
	scenario.Equal(t, "epoch of the second member", b.Epoch, first+1)
	told := a.Beat()
	scenario.Equal(t, "epoch of the first member before it revokes", a.Epoch, first)
	if told := b.Beat(); told != nil && len(told.Topics) > 0 {
		t.Fatalf("the second member got %s before the first revoked it", scenario.Plain(told))
	}
	scenario.Equal(t, "state", t.DescribeConsumers(group).State, "Reconciling")
	a.Take(told)
	scenario.Equal(t, "target assignment of the first member", a.Holds(), 2)
	a.Take(a.Beat())
	scenario.Equal(t, "epoch of the first member", a.Epoch, first+1)
	b.Take(b.Beat())
	scenario.Equal(t, "partitions of the second member", b.Holds(), 2)
	parts := slices.Concat(a.Has[0].Partitions, b.Has[0].Partitions)
	slices.Sort(parts)
	scenario.EqualLists(t, "partitions of both members", parts, []int32{0, 1, 2, 3})
	g := t.DescribeConsumers(group)
	scenario.Equal(t, "state", g.State, "Stable")
	scenario.Equal(t, "epoch", g.Epoch, first+1)
	scenario.Equal(t, "epoch of the assignment", g.AssignmentEpoch, first+1)
}

func consumerEpochs(t *scenario.T) {
	topic, group := t.Topic(2), t.Group()
	a, b := t.ConsumerMember(group, "a", topic), t.ConsumerMember(group, "b", topic)
	scenario.SettleAll(t, []*scenario.ConsumerMember{a}, 2)
	scenario.SettleAll(t, []*scenario.ConsumerMember{a, b}, 1, 1)
	at := func(epoch int32, has ...kmsg.ConsumerGroupHeartbeatRequestTopic) func(r *kmsg.ConsumerGroupHeartbeatRequest) {
		return func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch, r.Topics = epoch, has }
	}
	other := kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID(topic), Partitions: []int32{0, 1}}
	a.Refused("a larger epoch", kerr.FencedMemberEpoch, at(a.Epoch+1, a.Has...))
	a.Refused("the previous epoch with unassigned partitions", kerr.FencedMemberEpoch, at(a.Epoch-1, other))
	a.Refused("the previous epoch without a list of partitions", kerr.FencedMemberEpoch, at(a.Epoch-1))
	resp := a.TryBeat(at(a.Epoch-1, a.Has...))
	t.OK("the previous epoch after a lost response", resp.ErrorCode)
	scenario.Equal(t, "epoch in the answer", resp.MemberEpoch, a.Epoch)
	nobody := t.ConsumerMember(group, "nobody", topic)
	nobody.Refused("an unknown member", kerr.UnknownMemberID, at(1))
	missing := t.ConsumerMember(t.Name("missing"), "a", topic)
	missing.Refused("an unknown group", kerr.GroupIDNotFound, at(1))
	a.Refused("no epoch", kerr.InvalidRequest, at(-3))
	scenario.SettleAll(t, []*scenario.ConsumerMember{a, b}, 1, 1)
	// A member that lost its state joins again with epoch 0 and gets a full assignment.
	again := a.TryBeat(at(0))
	t.Code("joining again without a list of partitions", again.ErrorCode, kerr.InvalidRequest)
	a.Epoch, a.Has = 0, nil
	scenario.SettleAll(t, []*scenario.ConsumerMember{a, b}, 1, 1)
}

func consumerLeave(t *scenario.T) {
	topic, group := t.Topic(2), t.Group()
	a, b := t.ConsumerMember(group, "a", topic), t.ConsumerMember(group, "b", topic)
	scenario.SettleAll(t, []*scenario.ConsumerMember{a}, 2)
	scenario.SettleAll(t, []*scenario.ConsumerMember{a, b}, 1, 1)
	epoch := a.Epoch
	b.Leave(-1)
	b.Refused("the member that has left", kerr.UnknownMemberID, func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = epoch })
	scenario.SettleAll(t, []*scenario.ConsumerMember{a}, 2)
	scenario.Equal(t, "epoch after a member has left", a.Epoch, epoch+1)
	t.Code("delete the group", deleteGroup(t, t.Newest(kmsg.DeleteGroups, 2), group), kerr.NonEmptyGroup)
	a.Leave(-1)
	g := t.DescribeConsumers(group)
	scenario.Equal(t, "state", g.State, "Empty")
	scenario.Equal(t, "members", len(g.Members), 0)
	listed := listedGroup(t, t.Newest(kmsg.ListGroups, 5), group, nil, []string{"consumer"})
	if listed == nil {
		t.Fatalf("the empty group is not listed")
	}
	t.OK("delete the empty group", deleteGroup(t, t.Newest(kmsg.DeleteGroups, 2), group))
	scenario.Equal(t, "the group is listed", listedGroup(t, t.Newest(kmsg.ListGroups, 5), group, nil, nil) != nil, false)
}

func consumerStaticMembership(t *scenario.T) {
	topic, group := t.Topic(2), t.Group()
	a, b := t.ConsumerMember(group, "a", topic), t.ConsumerMember(group, "b", topic)
	a.Instance = new("instance-a")
	scenario.SettleAll(t, []*scenario.ConsumerMember{a}, 2)
	scenario.SettleAll(t, []*scenario.ConsumerMember{a, b}, 1, 1)
	epoch, had := a.Epoch, scenario.Plain(a.Has)

	second := t.ConsumerMember(group, "second", topic)
	second.Instance = a.Instance
	second.Refused("another member with the same instance id", kerr.UnreleasedInstanceID, nil)
	a.Refused("the member under another instance id", kerr.UnknownMemberID, func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.InstanceID = new("instance-b") })

	a.Leave(-2)
	scenario.SettleAll(t, []*scenario.ConsumerMember{b}, 1) // The partition of the static member stays reserved.
	scenario.Equal(t, "epoch of the other member", b.Epoch, epoch)
	second.Take(second.Beat())
	scenario.Equal(t, "epoch of the member that comes back", second.Epoch, epoch)
	scenario.Equal(t, "partitions after it came back", scenario.Plain(second.Has), had)
	a.Refused("the old member id", kerr.FencedInstanceID, nil)
	second.Leave(-1)
	scenario.SettleAll(t, []*scenario.ConsumerMember{b}, 2)
}

func consumerRebalanceTimeout(t *scenario.T) {
	topic, group := t.Topic(2), t.Group()
	a, b := t.ConsumerMember(group, "a", topic), t.ConsumerMember(group, "b", topic)
	a.Rebalance = 300
	scenario.SettleAll(t, []*scenario.ConsumerMember{a}, 2)
	t.Until("the second member to own all partitions", func() bool {
		if resp := a.TryBeat(nil); resp.ErrorCode == 0 {
			a.Epoch = resp.MemberEpoch // The member is told to revoke partitions but deliberately keeps them.
		}
		b.Take(b.Beat())
		return b.Holds() == 2
	})
	a.Refused("the member that did not revoke", kerr.UnknownMemberID, nil)
	scenario.Equal(t, "members", len(t.DescribeConsumers(group).Members), 1)
}

func consumerSessionExpires(t *scenario.T) {
	topic, group := t.Topic(2), t.Group()
	a, b := t.ConsumerMember(group, "a", topic), t.ConsumerMember(group, "b", topic)
	scenario.SettleAll(t, []*scenario.ConsumerMember{a}, 2)
	scenario.SettleAll(t, []*scenario.ConsumerMember{a, b}, 1, 1)
	began := time.Now()
	for a.Holds() < 2 { // From now on b sends no heartbeats.
		a.Take(a.Beat())
		t.Pause(time.Second)
	}
	// The default of group.consumer.session.timeout.ms is 45 s. Allow a shorter time, because
	// member b sent its last heartbeat before the measurement began.
	if took := time.Since(began); took < 30*time.Second {
		t.Fatalf("the silent member was removed after %v", took)
	}
	b.Refused("the silent member", kerr.UnknownMemberID, nil)
}

func consumerAssignorVotes(t *scenario.T) {
	a, b, group := t.Topic(1), t.Topic(1), t.Group()
	probe := t.ConsumerMember(group, "probe", a, b) // Used to wait until the coordinator knows the new topics.
	scenario.SettleAll(t, []*scenario.ConsumerMember{probe}, 2)
	probe.Leave(-1)
	for i, tc := range []struct{ asks, want string }{
		{"range", "range"}, {"uniform", "uniform"}, {"range", "range"}, {"uniform", "uniform"}, {"uniform", "uniform"},
	} {
		m := t.ConsumerMember(group, string(rune('a'+i)), a, b)
		m.Assignor = &tc.asks
		m.Beat()
		g := t.DescribeConsumers(group)
		scenario.Equal(t, "members", len(g.Members), i+1)
		scenario.Equal(t, "assignor of "+scenario.Plain(i+1)+" members", g.AssignorName, tc.want)
		var most int // There are two topics with one partition each. The range assignor gives both to the first member.
		for _, gm := range g.Members {
			most = max(most, len(gm.TargetAssignment.TopicPartitions))
		}
		if i > 0 {
			scenario.Equal(t, "topics of one member of "+scenario.Plain(i+1), most, map[string]int{"range": 2, "uniform": 1}[tc.want])
		}
	}
}

func consumerNewTopics(t *scenario.T) {
	group, now, later := t.Group(), t.Topic(1), t.Name("later")
	m := t.ConsumerMember(group, "a", now, later)
	scenario.SettleAll(t, []*scenario.ConsumerMember{m}, 1)
	epoch := m.Epoch
	t.CreateTopic(later, 1)
	scenario.SettleAll(t, []*scenario.ConsumerMember{m}, 2)
	scenario.Equal(t, "epoch with the new topic", m.Epoch, epoch+1)
	t.OK("more partitions", t.CreatePartitions(t.Newest(kmsg.CreatePartitions, 3), now, 3, nil).ErrorCode)
	scenario.SettleAll(t, []*scenario.ConsumerMember{m}, 4)
	scenario.Equal(t, "epoch with the new partitions", m.Epoch, epoch+2)
	t.OK("delete", t.DeleteTopic(later))
	scenario.SettleAll(t, []*scenario.ConsumerMember{m}, 3)
	m.Topics = []string{later}
	scenario.SettleAll(t, []*scenario.ConsumerMember{m}, 0)
}

func consumerRegexSubscription(t *scenario.T) {
	prefix, group := t.Name("p"), t.Group()
	for _, name := range []string{"-one", "-two", "-not"} {
		t.CreateTopic(prefix+name, 1)
	}
	m := t.ConsumerMember(group, "a")
	m.Topics = []string{}
	m.Regex = new(prefix + "-(one")
	m.Refused("no pattern", kerr.InvalidRegularExpression, nil)
	m.Regex = new(prefix + "-(one|two)")
	scenario.SettleAll(t, []*scenario.ConsumerMember{m}, 2)
	g := t.DescribeConsumers(group)
	scenario.Equal(t, "the pattern", *scenario.One(t, "members", g.Members).SubscribedTopicRegex, *m.Regex)
	m.Regex = new("")
	m.Topics = []string{prefix + "-not"}
	scenario.SettleAll(t, []*scenario.ConsumerMember{m}, 1)
	scenario.Equal(t, "topic of its partition", m.Has[0].TopicID, t.TopicID(prefix+"-not"))
}

func consumerHeartbeatInterval(t *scenario.T) {
	topic, group := t.Topic(1), t.Group()
	m := t.ConsumerMember(group, "a", topic)
	first := m.TryBeat(nil)
	t.OK("join", first.ErrorCode)
	m.Epoch = first.MemberEpoch
	kind := kmsg.ConfigResourceTypeGroupConfig
	t.OK("alter", t.Alter(1, kind, group, scenario.Set("consumer.heartbeat.interval.ms", "7000")).ErrorCode)
	t.UnsetAtEnd(1, kind, group, "consumer.heartbeat.interval.ms")
	t.Until("the interval", func() bool { return m.TryBeat(nil).HeartbeatIntervalMillis == 7000 })
	t.Code("an interval that is too short", t.Alter(1, kind, group, scenario.Set("consumer.heartbeat.interval.ms", "1")).ErrorCode, kerr.InvalidConfig)
}

func consumerOffsets(t *scenario.T) {
	topic, group := t.Topic(1), t.Group()
	a, b := t.ConsumerMember(group, "a", topic), t.ConsumerMember(group, "b", topic)
	scenario.SettleAll(t, []*scenario.ConsumerMember{a}, 1)
	old := a.Epoch
	b.Beat()
	t.Until("the first member to reach the new epoch", func() bool { a.Take(a.Beat()); return a.Epoch > old })
	t.Each(kmsg.OffsetCommit, 2, 10, func(v int16) {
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
			req := t.CommitRequest(v, group, topic, scenario.Committing{Offset: int64(v)})
			req.Generation, req.MemberID = tc.epoch, tc.id
			t.Code("commit, "+tc.what, scenario.One(t, "partitions", t.CommitCodes(v, req)), tc.want)
		}
	})
	t.Each(kmsg.OffsetFetch, 9, 10, func(v int16) {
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
			req := t.OffsetFetchRequest(v, group, topic, 0)
			req.Groups[0].MemberEpoch = tc.epoch
			if tc.id != "" {
				req.Groups[0].MemberID = &tc.id
			}
			t.Code("fetch, "+tc.what, scenario.One(t, "groups", scenario.Ask[*kmsg.OffsetFetchResponse](t, v, req).Groups).ErrorCode, tc.want)
		}
	})
}

func consumerClassicRequests(t *scenario.T) {
	topic, group := t.Topic(1), t.Group()
	m := t.ConsumerMember(group, "a", topic)
	scenario.SettleAll(t, []*scenario.ConsumerMember{m}, 1)
	classic := t.Member(group)
	t.Each(kmsg.JoinGroup, 0, 9, func(v int16) {
		t.Code("join with another protocol type", classic.TryJoin(v).ErrorCode, kerr.InconsistentGroupProtocol)
	})
	classic.ID, classic.Generation = "nobody", m.Epoch
	t.Code("sync of an unknown member", classic.Sync(nil).ErrorCode, kerr.UnknownMemberID)
	t.Code("heartbeat of an unknown member", classic.Beat(), kerr.UnknownMemberID)
	t.Code("leave of an unknown member", classic.Leave(), kerr.UnknownMemberID)
	classic.ID = m.ID
	t.Code("classic heartbeat with the id of a consumer member", classic.Beat(), kerr.UnknownMemberID)
	t.Each(kmsg.DescribeGroups, 0, 6, func(v int16) {
		g := t.DescribeGroup(v, group)
		if v >= 6 {
			t.Code("describe as a classic group", g.ErrorCode, kerr.GroupIDNotFound)
		} else {
			t.OK("describe as a classic group", g.ErrorCode)
		}
		scenario.Equal(t, "state", g.State, "Dead")
	})
	scenario.SettleAll(t, []*scenario.ConsumerMember{m}, 1)
}

func consumerUpgrade(t *scenario.T) {
	topic, group := t.Topic(2), t.Group()
	version := t.Newest(kmsg.ListGroups, 5)
	classic := t.Member(group).LeaveAtEnd()
	classic.Kind = "consumer"
	classic.Metadata = func(string) []byte {
		s := kmsg.NewConsumerMemberMetadata()
		s.Topics = []string{topic}
		return s.AppendTo(nil)
	}
	assignment := kmsg.NewConsumerMemberAssignment()
	assignment.Topics = []kmsg.ConsumerMemberAssignmentTopic{{Topic: topic, Partitions: []int32{0, 1}}}
	classic.Join()
	t.OK("sync", classic.Sync(map[string]string{classic.ID: string(assignment.AppendTo(nil))}).ErrorCode)
	scenario.Equal(t, "type at first", listedGroup(t, version, group, nil, nil).GroupType, "classic")
	m := t.ConsumerMember(group, "new", topic)
	m.Beat()
	scenario.Equal(t, "type with a member of the consumer protocol", listedGroup(t, version, group, nil, nil).GroupType, "consumer")
	g := t.DescribeConsumers(group)
	kinds := map[string]int8{}
	for _, gm := range g.Members {
		kinds[gm.MemberID] = gm.MemberType
	}
	scenario.Equal(t, "member types", scenario.Plain([]int8{kinds[classic.ID], kinds["new"]}), scenario.Plain([]int8{0, 1}))
	scenario.Equal(t, "members", len(kinds), 2)

	t.Until("the classic member to see the rebalance", func() bool { return classic.Beat() == kerr.RebalanceInProgress.Code })
	classic.Join()
	t.OK("its sync", classic.Sync(nil).ErrorCode)
	t.Until("one partition for the new member", func() bool {
		m.Take(m.Beat())
		if classic.Beat() == kerr.RebalanceInProgress.Code {
			classic.Join()
			t.OK("its sync", classic.Sync(nil).ErrorCode)
		}
		return m.Holds() == 1
	})
	m.Leave(-1)
	scenario.Equal(t, "type after it has left", listedGroup(t, version, group, nil, nil).GroupType, "classic")
	t.Until("the classic member to see the second rebalance", func() bool { return classic.Beat() == kerr.RebalanceInProgress.Code })
	resp := classic.Join()
	scenario.Equal(t, "members of the classic group", len(resp.Members), 1)
	t.OK("sync of the classic member", classic.Sync(map[string]string{classic.ID: "x"}).ErrorCode)
	scenario.Equal(t, "state", t.GroupState(group), "Stable")
}

func checkConsumerGroupResponses(t *scenario.T) {
	t.Each(kmsg.ConsumerGroupHeartbeat, 0, 1, func(v int16) {
		group, topic := t.Group(), t.Topic(2)
		probe := t.ConsumerMember(group, "probe", topic) // Used to wait until the coordinator knows the new topic.
		scenario.SettleAll(t, []*scenario.ConsumerMember{probe}, 2)
		probe.Leave(-1)
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group, req.MemberID, req.MemberEpoch = group, "a-"+group, 0
		if v == 0 {
			req.MemberID = ""
		}
		req.InstanceID, req.RackID = new("i-"+group), new("here")
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.ServerAssignor = 45000, []string{topic}, new("range")
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		got := scenario.Ask[*kmsg.ConsumerGroupHeartbeatResponse](t, v, req)
		if v == 0 {
			if got.MemberID == nil || len(*got.MemberID) != 22 {
				t.Fatalf("member id: got %s", scenario.Plain(got.MemberID))
			}
			req.MemberID = *got.MemberID
		}
		interval := t.Setting(kmsg.ConfigResourceTypeBroker, t.NodeName(), "group.consumer.heartbeat.interval.ms")
		scenario.Equal(t, "heartbeat interval", strconv.Itoa(int(got.HeartbeatIntervalMillis)), interval)
		epoch := got.MemberEpoch
		if epoch < 1 {
			t.Fatalf("member epoch: got %d", epoch)
		}
		want := scenario.FilledPtr(func(r *kmsg.ConsumerGroupHeartbeatResponse) {
			r.MemberID, r.MemberEpoch, r.HeartbeatIntervalMillis = &req.MemberID, epoch, got.HeartbeatIntervalMillis
			r.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{Topics: []kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{
				{TopicID: t.TopicID(topic), Partitions: []int32{0, 1}},
			}}
		})
		scenario.EqualFields(t, "the first heartbeat", got, want)
		leave := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		leave.Group, leave.MemberID, leave.MemberEpoch, leave.InstanceID, leave.RebalanceTimeoutMillis = group, req.MemberID, -1, req.InstanceID, -1
		left := false
		t.Cleanup(func() {
			if !left {
				scenario.AskOn[*kmsg.ConsumerGroupHeartbeatResponse](t, t.Dial(), v, leave)
			}
		})

		beat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		beat.Group, beat.MemberID, beat.MemberEpoch, beat.InstanceID, beat.RebalanceTimeoutMillis = group, req.MemberID, epoch, req.InstanceID, -1
		beat.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{{TopicID: t.TopicID(topic), Partitions: []int32{0, 1}}}
		want.Assignment = nil
		scenario.EqualFields(t, "the second", scenario.Ask[*kmsg.ConsumerGroupHeartbeatResponse](t, v, beat), want)
		t.Each(kmsg.ConsumerGroupDescribe, 0, 1, func(dv int16) { checkConsumerGroupDescription(t, dv, req, epoch) })
		scenario.EqualFields(t, "the last", scenario.Ask[*kmsg.ConsumerGroupHeartbeatResponse](t, v, leave), scenario.FilledPtr(func(r *kmsg.ConsumerGroupHeartbeatResponse) {
			r.MemberID, r.MemberEpoch = &req.MemberID, -1
		}))
		left = true
	})
}

// checkConsumerGroupDescription checks the ConsumerGroupDescribe response for a group with one member.
func checkConsumerGroupDescription(t *scenario.T, version int16, joined *kmsg.ConsumerGroupHeartbeatRequest, epoch int32) {
	topic, missing := joined.SubscribedTopicNames[0], t.Name("missing")
	req := kmsg.NewPtrConsumerGroupDescribeRequest()
	req.Groups, req.IncludeAuthorizedOperations = []string{joined.Group, missing}, true
	got := scenario.Ask[*kmsg.ConsumerGroupDescribeResponse](t, version, req)
	slices.SortFunc(got.Groups, func(a, b kmsg.ConsumerGroupDescribeResponseGroup) int { return cmp.Compare(a.Group, b.Group) })
	scenario.Equal(t, "groups", len(got.Groups), 2)
	host := scenario.One(t, "members", got.Groups[0].Members).ClientHost
	assigned := kmsg.Assignment{TopicPartitions: []kmsg.AssignmentTopicPartition{{TopicID: t.TopicID(topic), Topic: topic, Partitions: []int32{0, 1}}}}
	want := &kmsg.ConsumerGroupDescribeResponse{Groups: []kmsg.ConsumerGroupDescribeResponseGroup{
		scenario.Filled(func(g *kmsg.ConsumerGroupDescribeResponseGroup) {
			g.Group, g.State, g.Epoch, g.AssignmentEpoch, g.AssignorName = joined.Group, "Stable", epoch, epoch, "range"
			g.AuthorizedOperations = groupOperations
			g.Members = []kmsg.ConsumerGroupDescribeResponseGroupMember{scenario.Filled(func(m *kmsg.ConsumerGroupDescribeResponseGroupMember) {
				m.MemberID, m.InstanceID, m.RackID, m.MemberEpoch = joined.MemberID, joined.InstanceID, joined.RackID, epoch
				m.ClientID, m.ClientHost, m.SubscribedTopics = "moldau-compat", host, []string{topic}
				m.SubscribedTopicRegex = new("")
				m.Assignment, m.TargetAssignment, m.MemberType = assigned, assigned, 1
			})}
		}),
		scenario.Filled(func(g *kmsg.ConsumerGroupDescribeResponseGroup) {
			g.Group, g.ErrorCode, g.ErrorMessage = missing, kerr.GroupIDNotFound.Code, new("Group "+missing+" not found.")
			g.AuthorizedOperations = math.MinInt32
		}),
	}}
	scenario.EqualFields(t, "ConsumerGroupDescribe", got, want)
}

func describeEmptyGroupID(t *scenario.T) {
	t.Each(kmsg.ConsumerGroupDescribe, 0, 1, func(v int16) {
		req := kmsg.NewPtrConsumerGroupDescribeRequest()
		req.Groups = []string{""}
		g := scenario.One(t, "groups", scenario.Ask[*kmsg.ConsumerGroupDescribeResponse](t, v, req).Groups)
		t.Code("describe", g.ErrorCode, kerr.InvalidGroupID)
	})
}
