package console

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/service/console/ui"
)

const (
	groupsURL = ui.Root + "groups"
	// maxSearchedGroups is the maximum number of groups that the console checks to find a topic's
	// consumers. The limit is needed because each check loads the group's offsets.
	maxSearchedGroups = 1000
)

func groupURL(id string) string { return setQueryParams(groupsURL+"/details", "id", id) }
func groupID(gr *group) string  { return gr.id }

func (gr *group) displayName() string { return cmp.Or(strings.TrimSpace(gr.id), strconv.Quote(gr.id)) }

func groupsPage(v *userRequest) (ui.Page, error) {
	all, err := v.loadGroups()
	if err != nil {
		return ui.Page{}, err
	}
	all = filterAndSortByName(v, all, groupID)
	shown, pageLinks := paginate(v, all)
	_, err = v.loadOffsetsAndLags(shown...)
	v.warnIfLoadFailed("Some offsets", err)
	return ui.Page{Title: "Groups", Badges: renderCountBadge(len(all)), Content: g.Group{
		v.renderSearchBar("Group id"), ui.AutoRefreshRegion(renderGroupsTable(shown, "", "No groups found."), pageLinks),
	}}, nil
}

func topicConsumersPage(v *userRequest) (ui.Page, error) {
	t, err := v.loadTopic()
	if err != nil {
		return ui.Page{}, err
	}
	groups, err := v.loadGroups()
	if err != nil {
		return ui.Page{}, err
	}
	if groups = filterAndSortByName(v, groups, groupID); len(groups) > maxSearchedGroups {
		groups = groups[:maxSearchedGroups]
		v.notices = append(v.notices, ui.NoticeBox(ui.Warning, "Only the first "+ui.FormatCountWithNoun(maxSearchedGroups, "group")+" were checked. Search to check others."))
	}
	_, err = v.loadOffsetsAndLags(groups...)
	v.warnIfLoadFailed("Some offsets", err)
	shown, pageLinks := paginate(v, slices.DeleteFunc(groups, func(gr *group) bool { return !slices.Contains(gr.offsets.topicNames(), t.name) }))
	return v.newTopicDetailPage(t, nil, v.renderSearchBar("Group id"), renderGroupsTable(shown, t.name, "No groups with offsets in this topic found."), pageLinks), nil
}

// renderGroupsTable shows groups with their lag in one topic, or in all topics if topic is empty.
func renderGroupsTable(groups []*group, topic, emptyText string) g.Node {
	var largest int64
	for _, gr := range groups {
		if lag := gr.totalLag(topic); lag != nil {
			largest = max(largest, *lag)
		}
	}
	table := ui.NewTable("Groups", emptyText, "Group", "State", "Lag", "Type", "Topics")
	for _, gr := range groups {
		table.AddRow(ui.Link(gr.displayName(), groupURL(gr.id)), renderStateBadge(gr.state), renderLagBar(gr.totalLag(topic), largest), gr.kind, abbreviateNameList(gr.offsets.topicNames()))
	}
	return table
}

func renderLagBar(lag *int64, largest int64) g.Node {
	if lag == nil {
		return nil
	}
	return ui.InlineBarChart(*lag, largest)
}

func abbreviateNameList(names []string) string {
	const maxNames = 3
	if len(names) > maxNames {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
	}
	return strings.Join(names, ", ")
}

func groupPage(v *userRequest) (ui.Page, error) {
	gr, err := v.loadGroup()
	if err != nil {
		return ui.Page{}, err
	}
	described, err := v.describeGroup(gr)
	if err != nil {
		return ui.Page{}, err
	}
	ends, err := v.loadOffsetsAndLags(gr)
	v.warnIfLoadFailed("Offsets", err)
	members := ui.NewTable("Members", "This group has no members.", "Client", "Host", "Member id", "Instance id", "Partitions")
	for _, m := range described.Members {
		members.AddRow(m.Client, strings.TrimPrefix(m.Host, "/"), ui.MonospaceText(m.ID), m.Instance, len(m.Assigned))
	}
	return ui.Page{
		Title: gr.displayName(), Parents: []ui.NavLink{{Label: "Groups", URL: groupsURL}}, Badges: ui.Badge(ui.Neutral, gr.kind),
		Actions: g.If(v.mayChange, g.Group{
			ui.ButtonLink("Reset offsets", setQueryParams(groupsURL+"/reset", "id", gr.id)),
			ui.Dialog(ui.Bad, "Delete group", formActionURL("delete-group", "id", gr.id), h.P(g.Text("This deletes the group and its offsets. It cannot be undone."))),
		}),
		Content: g.Group{ui.AutoRefreshRegion(
			ui.StatCardRow(ui.StatCard("State", described.State), ui.StatCard("Lag", gr.totalLag("")), ui.StatCard("Members", len(described.Members)),
				ui.StatCard("Assignor", described.Assignor), ui.StatCard("Coordinator", fmt.Sprintf("Node %d", described.Coordinator.NodeID))),
			ui.Section("Offsets", v.renderGroupOffsetsTable(gr, described.Members, ends)), ui.Section("Members", members),
		)},
	}, nil
}

// renderGroupOffsetsTable renders a table with one row for each partition in which the group has an
// offset, or which is assigned to one of the members.
func (v *userRequest) renderGroupOffsetsTable(gr *group, members []client.GroupMember, ends int64ByPartition) g.Node {
	var largestLag int64
	clients := map[client.TopicPartition][]string{}
	for p := range gr.offsets {
		clients[p], largestLag = nil, max(largestLag, gr.lags[p])
	}
	for _, m := range members {
		for _, p := range m.Assigned {
			clients[p] = append(clients[p], m.Client)
		}
	}
	offsetLabel := "Committed"
	if gr.isShare() {
		offsetLabel = "Start offset"
	}
	table := ui.NewTable("Offsets", "This group has no offsets.", "Topic", "Partition", "Client", offsetLabel, "End offset", "Lag")
	shown, pageLinks := paginate(v, slices.SortedFunc(maps.Keys(clients), client.TopicPartition.Compare))
	for _, p := range shown {
		unread := setQueryParams(topicURL(p.Topic), "partition", strconv.Itoa(int(p.Partition)), "from", strconv.FormatInt(gr.offsets[p], 10))
		table.AddRow(ui.Link(p.Topic, unread), p.Partition, abbreviateNameList(clients[p]), gr.offsets.getOrNil(p), ends.getOrNil(p), renderLagBar(gr.lags.getOrNil(p), largestLag))
	}
	return g.Group{table, pageLinks}
}

func deleteGroup(v *userRequest) (string, error) {
	result, err := v.kafka.DeleteGroup(v.ctx, v.formValue("id"))
	return groupsURL, cmp.Or(err, result.Err)
}
