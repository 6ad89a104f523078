package groups

import (
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// describeScenarios test listing and describing groups.
var describeScenarios = []scenario.Scenario{
	{ID: "groups.describe.unknown", Level: scenario.Core, Rule: "DescribeGroups returns the state Dead for an unknown group, and GROUP_ID_NOT_FOUND from version 6.", Sources: []string{"KIP-1043"}, Run: testDescribeUnknownGroup},
	{ID: "groups.describe.stable", Level: scenario.Core, Rule: "DescribeGroups returns the protocol, members and assignments of a stable group.", Sources: []string{"GroupMetadataManager.java"}, Run: testDescribeStableGroup},
	{ID: "groups.describe.rebalancing", Level: scenario.Detail, Rule: "While a group rebalances, DescribeGroups returns its members without metadata and assignments.", Sources: []string{"GroupMetadataManager.java"}, Run: testDescribeRebalancingGroup},
	{ID: "groups.describe.operations", Level: scenario.Detail, Rule: "From version 3 DescribeGroups returns authorized operations if the request asks for them.", Sources: []string{"KIP-430"}, Since: "4.0", Run: testDescribeAuthorizedOperations},
	{ID: "groups.list.all", Level: scenario.Core, Rule: "ListGroups returns each group with its protocol type, from version 4 with its state and from version 5 with its type.", Sources: []string{"GroupMetadataManager.java"}, Run: testListAllGroups},
	{ID: "groups.list.states", Level: scenario.Core, Rule: "ListGroups returns only the groups in the requested states.", Sources: []string{"KIP-518"}, Run: testListGroupsStateFilter},
	{ID: "groups.list.types", Level: scenario.Core, Rule: "ListGroups filters by type and ignores upper and lower case.", Sources: []string{"KIP-848"}, Since: "3.8", Run: testListGroupsTypeFilter},
	{ID: "groups.describe.all-fields", Level: scenario.Detail, Rule: "In every version DescribeGroups returns the state, the protocol and every field of the members.", Sources: []string{"GroupMetadataManager.java"}, Since: "4.0", Run: testDescribeGroupsResponse},
	{ID: "groups.list.all-fields", Level: scenario.Detail, Rule: "ListGroups returns the protocol type, state and type of the groups that match the filters.", Sources: []string{"KIP-518", "KIP-848"}, Run: testListGroupsResponse},
}

func testDescribeUnknownGroup(t *scenario.T) {
	group := t.NewGroupID()
	t.ForEachAPIVersion(kmsg.DescribeGroups, 0, 6, func(v int16) {
		g := t.DescribeGroup(v, group)
		scenario.RequireEqual(t, "state", g.State, "Dead")
		scenario.RequireEqual(t, "members", len(g.Members), 0)
		scenario.CheckDetail(t, "protocol type", g.ProtocolType, "")
		if v >= 6 {
			t.RequireErrorCode("describe", g.ErrorCode, kerr.GroupIDNotFound)
			t.CheckErrorMessage(g.ErrorMessage, group)
		} else {
			t.RequireNoErrorCode("describe", g.ErrorCode)
		}
	})
}

func testDescribeStableGroup(t *scenario.T) {
	m := t.JoinSingleMemberGroup(t.NewGroupID())
	t.ForEachAPIVersion(kmsg.DescribeGroups, 0, 6, func(v int16) {
		g := t.DescribeGroup(v, m.Group)
		t.RequireNoErrorCode("describe", g.ErrorCode)
		scenario.RequireEqual(t, "state", g.State, "Stable")
		scenario.RequireEqual(t, "protocol type", g.ProtocolType, "compat")
		scenario.RequireEqual(t, "protocol", g.Protocol, "range")
		dm := scenario.RequireOneElement(t, "members", g.Members)
		scenario.RequireEqual(t, "member", dm.MemberID, m.ID)
		scenario.RequireEqual(t, "client id", dm.ClientID, "moldau-compat")
		scenario.CheckDetail(t, "the client host begins with a slash", strings.HasPrefix(dm.ClientHost, "/"), true)
		scenario.RequireEqual(t, "metadata", string(dm.ProtocolMetadata), "metadata of range")
		scenario.RequireEqual(t, "assignment", string(dm.MemberAssignment), "assigned to "+m.ID)
		if v >= 4 && dm.InstanceID != nil {
			t.Fatalf("instance id %q of a dynamic member", *dm.InstanceID)
		}
	})
}

func testDescribeRebalancingGroup(t *scenario.T) {
	m := t.NewClassicGroupMember(t.NewGroupID()).LeaveOnCleanup()
	m.Join()
	// Kafka answers JoinGroup before the new group's record is replicated. DescribeGroups shows the
	// group only after the replication.
	t.WaitUntil("the group to exist", func() bool { return t.DescribeGroup(0, m.Group).State != "Dead" })
	t.ForEachAPIVersion(kmsg.DescribeGroups, 0, 6, func(v int16) {
		g := t.DescribeGroup(v, m.Group)
		scenario.RequireEqual(t, "state", g.State, "CompletingRebalance")
		scenario.RequireEqual(t, "protocol", g.Protocol, "")
		dm := scenario.RequireOneElement(t, "members", g.Members)
		scenario.RequireEqual(t, "metadata", len(dm.ProtocolMetadata), 0)
		scenario.RequireEqual(t, "assignment", len(dm.MemberAssignment), 0)
	})
}

func testDescribeAuthorizedOperations(t *scenario.T) {
	m := t.JoinSingleMemberGroup(t.NewGroupID())
	t.ForEachAPIVersion(kmsg.DescribeGroups, 3, 6, func(v int16) {
		req := &kmsg.DescribeGroupsRequest{Groups: []string{m.Group}}
		g := scenario.RequireOneElement(t, "groups", scenario.RoundTrip[*kmsg.DescribeGroupsResponse](t, v, req).Groups)
		scenario.RequireEqual(t, "not asked for", g.AuthorizedOperations, math.MinInt32)
		req.IncludeAuthorizedOperations = true
		g = scenario.RequireOneElement(t, "groups", scenario.RoundTrip[*kmsg.DescribeGroupsResponse](t, v, req).Groups)
		// The bits stand for the operations read, delete, describe, describe configs and alter
		// configs.
		scenario.RequireEqual(t, "operations", g.AuthorizedOperations, 1<<3|1<<6|1<<8|1<<10|1<<11)
	})
}

// findListedGroup returns a group from ListGroups, or nil if it is not in the response.
func findListedGroup(t *scenario.T, version int16, group string, states, types []string) *kmsg.ListGroupsResponseGroup {
	req := &kmsg.ListGroupsRequest{StatesFilter: states, TypesFilter: types}
	resp := scenario.RoundTrip[*kmsg.ListGroupsResponse](t, version, req)
	t.RequireNoErrorCode("ListGroups", resp.ErrorCode)
	for _, g := range resp.Groups {
		if g.Group == group {
			return &g
		}
	}
	return nil
}

func testListAllGroups(t *scenario.T) {
	m := t.JoinSingleMemberGroup(t.NewGroupID())
	simple, topic := t.NewGroupID(), t.CreateUniqueTopic(1)
	t.CommitOffsets(t.NewestAPIVersion(kmsg.OffsetCommit, 8), simple, topic, scenario.OffsetToCommit{Offset: 1})
	t.ForEachAPIVersion(kmsg.ListGroups, 0, 5, func(v int16) {
		for group, want := range scenario.InOrder(map[string][2]string{m.Group: {"compat", "Stable"}, simple: {"", "Empty"}}) {
			g := findListedGroup(t, v, group, nil, nil)
			if g == nil {
				t.Fatalf("%s is not listed", group)
			}
			scenario.RequireEqual(t, "protocol type", g.ProtocolType, want[0])
			if v >= 4 {
				scenario.RequireEqual(t, "state", g.GroupState, want[1])
			}
			if v >= 5 {
				scenario.RequireEqual(t, "type", g.GroupType, "classic")
			}
		}
	})
}

func testListGroupsStateFilter(t *scenario.T) {
	m, empty := t.JoinSingleMemberGroup(t.NewGroupID()), t.NewGroupID()
	t.CommitOffsets(t.NewestAPIVersion(kmsg.OffsetCommit, 8), empty, t.CreateUniqueTopic(1), scenario.OffsetToCommit{Offset: 1})
	t.ForEachAPIVersion(kmsg.ListGroups, 4, 5, func(v int16) {
		for filter, want := range scenario.InOrder(map[string]bool{"Stable": true, "Empty": false}) {
			scenario.RequireEqual(t, "listed as "+filter, findListedGroup(t, v, m.Group, []string{filter}, nil) != nil, want)
		}
		for filter, want := range scenario.InOrder(map[string]bool{"stable": true, "STABLE": true, "Nonsense": false}) {
			scenario.CheckDetail(t, "listed as "+filter, findListedGroup(t, v, m.Group, []string{filter}, nil) != nil, want)
		}
		scenario.RequireEqual(t, "listed as Empty or Stable", findListedGroup(t, v, m.Group, []string{"Empty", "Stable"}, nil) != nil, true)
		scenario.RequireEqual(t, "the empty group listed as Empty", findListedGroup(t, v, empty, []string{"Empty"}, nil) != nil, true)
		req := &kmsg.ListGroupsRequest{StatesFilter: []string{"Empty"}}
		for _, g := range scenario.RoundTrip[*kmsg.ListGroupsResponse](t, v, req).Groups {
			scenario.RequireEqual(t, "state of "+g.Group+", listed as Empty", g.GroupState, "Empty")
		}
	})
}

func testListGroupsTypeFilter(t *scenario.T) {
	m := t.JoinSingleMemberGroup(t.NewGroupID())
	t.ForEachAPIVersion(kmsg.ListGroups, 5, 5, func(v int16) {
		for filter, want := range scenario.InOrder(map[string]bool{"classic": true, "Classic": true, "consumer": false, "share": false}) {
			scenario.RequireEqual(t, "listed as "+filter, findListedGroup(t, v, m.Group, nil, []string{filter}) != nil, want)
		}
	})
}

// groupOperations is the AuthorizedOperations bit mask for a group. It contains read, delete,
// describe, describe configs and alter configs.
const groupOperations = 1<<3 | 1<<6 | 1<<8 | 1<<10 | 1<<11

func testDescribeGroupsResponse(t *scenario.T) {
	m := t.NewClassicGroupMember(t.NewGroupID())
	m.Instance = new(t.UniqueName("instance"))
	m.JoinAndSync()
	missing := t.UniqueName("missing")
	t.ForEachAPIVersion(kmsg.DescribeGroups, 0, 6, func(v int16) {
		req := &kmsg.DescribeGroupsRequest{Groups: []string{m.Group, missing}}
		describe := func() *kmsg.DescribeGroupsResponse {
			got := scenario.RoundTrip[*kmsg.DescribeGroupsResponse](t, v, req)
			scenario.SortBy(got.Groups, func(g kmsg.DescribeGroupsResponseGroup) string { return g.Group })
			return got
		}
		got := describe()
		scenario.RequireEqual(t, "groups", len(got.Groups), 2)
		host := scenario.RequireOneElement(t, "members", got.Groups[0].Members).ClientHost
		if !strings.HasPrefix(host, "/") || len(host) < 2 {
			t.Fatalf("host of a member: %q", host)
		}
		stable := scenario.BuildWithDefaults(func(g *kmsg.DescribeGroupsResponseGroup) {
			g.Group, g.State, g.ProtocolType, g.Protocol = m.Group, "Stable", m.Kind, "range"
			g.Members = []kmsg.DescribeGroupsResponseGroupMember{scenario.BuildWithDefaults(func(gm *kmsg.DescribeGroupsResponseGroupMember) {
				gm.MemberID, gm.InstanceID, gm.ClientID, gm.ClientHost = m.ID, m.Instance, "moldau-compat", host
				gm.ProtocolMetadata, gm.MemberAssignment = []byte("metadata of range"), []byte("assigned to "+m.ID)
			})}
			g.AuthorizedOperations = math.MinInt32
		})
		dead := scenario.BuildWithDefaults(func(g *kmsg.DescribeGroupsResponseGroup) {
			g.Group, g.State, g.AuthorizedOperations = missing, "Dead", math.MinInt32
			if v >= 6 {
				g.ErrorCode, g.ErrorMessage = kerr.GroupIDNotFound.Code, new("Group "+missing+" not found.")
			}
		})
		want := &kmsg.DescribeGroupsResponse{Groups: []kmsg.DescribeGroupsResponseGroup{stable, dead}}
		scenario.RequireEqualFields(t, "without operations", got, want)
		if v >= 3 {
			req.IncludeAuthorizedOperations = true
			want.Groups[0].AuthorizedOperations = groupOperations
			if v < 6 {
				want.Groups[1].AuthorizedOperations = groupOperations
			}
			scenario.RequireEqualFields(t, "with operations", describe(), want)
		}
	})
}

func testListGroupsResponse(t *scenario.T) {
	m := t.JoinSingleMemberGroup(t.NewGroupID())
	empty := t.NewGroupID()
	topic := t.CreateUniqueTopic(1)
	t.CommitOffsets(t.NewestAPIVersion(kmsg.OffsetCommit, 8), empty, topic, scenario.OffsetToCommit{Offset: 1})
	t.ForEachAPIVersion(kmsg.ListGroups, 0, 5, func(v int16) {
		list := func(what string, states, types []string, want ...kmsg.ListGroupsResponseGroup) {
			req := &kmsg.ListGroupsRequest{StatesFilter: states, TypesFilter: types}
			got := scenario.RoundTrip[*kmsg.ListGroupsResponse](t, v, req)
			got.Groups = slices.DeleteFunc(got.Groups, func(g kmsg.ListGroupsResponseGroup) bool { return g.Group != m.Group && g.Group != empty })
			resp := &kmsg.ListGroupsResponse{Groups: want}
			for _, r := range []*kmsg.ListGroupsResponse{got, resp} {
				scenario.SortBy(r.Groups, func(g kmsg.ListGroupsResponseGroup) string { return g.Group })
			}
			if len(got.Groups) == 0 {
				got.Groups = nil // The decoder returns an empty list as nil.
			}
			scenario.RequireEqualFields(t, what, got, resp)
		}
		stable := kmsg.ListGroupsResponseGroup{Group: m.Group, ProtocolType: m.Kind, GroupState: "Stable", GroupType: "classic"}
		simple := scenario.BuildWithDefaults(func(g *kmsg.ListGroupsResponseGroup) { g.Group, g.GroupState, g.GroupType = empty, "Empty", "classic" })
		list("all", nil, nil, stable, simple)
		if v >= 4 {
			list("stable ones", []string{"stable"}, nil, stable)
			list("two states", []string{"Stable", "Empty"}, nil, stable, simple)
			list("an unknown state", []string{"Dead"}, nil)
		}
		if v >= 5 {
			list("classic ones", nil, []string{"Classic"}, stable, simple)
			list("consumer groups", nil, []string{"consumer"})
			list("empty classic groups", []string{"Empty"}, []string{"classic"}, simple)
		}
	})
}
