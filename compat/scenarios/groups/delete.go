package groups

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// deleteScenarios test DeleteGroups.
var deleteScenarios = []scenario.Scenario{
	{ID: "groups.delete", Level: scenario.Core, Rule: "DeleteGroups deletes empty groups and rejects groups with members and unknown groups.", Sources: []string{"KIP-229"}, Run: testDeleteGroups},
	{ID: "groups.delete.offsets-gone", Level: scenario.Core, Rule: "DeleteGroups deletes the offsets of the group.", Sources: []string{"KIP-229"}, Run: testDeleteGroupRemovesOffsets},
	{ID: "groups.topic-deleted", Level: scenario.Core, Rule: "Deleting a topic deletes the offsets committed for it.", Sources: []string{"OffsetMetadataManager.java"}, Run: testDeleteTopicRemovesOffsets},
	{ID: "groups.delete.all-fields", Level: scenario.Detail, Rule: "DeleteGroups returns a code for each group once, and does not change groups with members.", Sources: []string{"KIP-229"}, Run: testDeleteGroupsResponse},
}

func deleteGroup(t *scenario.T, version int16, group string) int16 {
	req := &kmsg.DeleteGroupsRequest{Groups: []string{group}}
	g := scenario.RequireOneElement(t, "groups", scenario.RoundTrip[*kmsg.DeleteGroupsResponse](t, version, req).Groups)
	scenario.RequireEqual(t, "group", g.Group, group)
	return g.ErrorCode
}

func testDeleteGroups(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.DeleteGroups, 0, 3, func(v int16) {
		m := t.JoinSingleMemberGroup(t.NewGroupID())
		t.RequireErrorCode("not empty", deleteGroup(t, v, m.Group), kerr.NonEmptyGroup)
		t.RequireNoErrorCode("leave", m.Leave())
		t.RequireNoErrorCode("empty", deleteGroup(t, v, m.Group))
		t.RequireErrorCode("gone", deleteGroup(t, v, m.Group), kerr.GroupIDNotFound)
		scenario.RequireEqual(t, "state", t.GroupState(m.Group), "Dead")
	})
}

func testDeleteGroupRemovesOffsets(t *scenario.T) {
	group, topic := t.NewGroupID(), t.CreateUniqueTopic(1)
	t.CommitOffsets(t.NewestAPIVersion(kmsg.OffsetCommit, 8), group, topic, scenario.OffsetToCommit{Offset: 5})
	t.RequireNoErrorCode("delete", deleteGroup(t, t.NewestAPIVersion(kmsg.DeleteGroups, 1), group))
	scenario.RequireEqual(t, "offset", t.CommittedOffset(t.NewestAPIVersion(kmsg.OffsetFetch, 7), group, topic, 0).Offset, -1)
}

func testDeleteTopicRemovesOffsets(t *scenario.T) {
	group, topic := t.NewGroupID(), t.CreateUniqueTopic(1)
	t.CommitOffsets(t.NewestAPIVersion(kmsg.OffsetCommit, 8), group, topic, scenario.OffsetToCommit{Offset: 5})
	t.RequireNoErrorCode("delete the topic", t.DeleteTopic(topic))
	fetch := t.NewestAPIVersion(kmsg.OffsetFetch, 7)
	t.WaitUntil("the offset to be deleted", func() bool { return t.CommittedOffset(fetch, group, topic, 0).Offset == -1 })
}

func testDeleteGroupsResponse(t *scenario.T) {
	m, missing, topic := t.JoinSingleMemberGroup(t.NewGroupID()), t.UniqueName("missing"), t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.DeleteGroups, 0, 3, func(v int16) {
		empty := t.NewGroupID()
		t.CommitOffsets(t.NewestAPIVersion(kmsg.OffsetCommit, 8), empty, topic, scenario.OffsetToCommit{Offset: 1})
		req := &kmsg.DeleteGroupsRequest{Groups: []string{m.Group, missing, empty, empty, missing}}
		want := kmsg.NewPtrDeleteGroupsResponse()
		for group, code := range scenario.InOrder(map[string]int16{m.Group: kerr.NonEmptyGroup.Code, missing: kerr.GroupIDNotFound.Code, empty: 0}) {
			want.Groups = append(want.Groups, kmsg.DeleteGroupsResponseGroup{Group: group, ErrorCode: code})
		}
		got := scenario.RoundTrip[*kmsg.DeleteGroupsResponse](t, v, req)
		for _, r := range []*kmsg.DeleteGroupsResponse{got, want} {
			scenario.SortBy(r.Groups, func(g kmsg.DeleteGroupsResponseGroup) string { return g.Group })
		}
		scenario.RequireEqualFields(t, "DeleteGroups", got, want)
		scenario.RequireEqual(t, "state of the group with a member", t.GroupState(m.Group), "Stable")
	})
}
