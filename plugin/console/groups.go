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
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
)

const (
	groupsURL = ui.Root + "groups"
	// maxSearchedGroups is the maximum number of groups that the console checks to find a topic's
	// consumers, or to sort by lag. The limit is needed because each check loads the group's offsets.
	maxSearchedGroups = 1000
)

func groupURL(id string) string { return setQueryParams(groupsURL+"/details", "id", id) }
func groupID(gr *group) string  { return gr.id }

func (gr *group) displayName() string { return cmp.Or(strings.TrimSpace(gr.id), strconv.Quote(gr.id)) }

func groupsPage(v *userRequest) (ui.Page, error) {
	all, isComplete, err := v.loadGroups()
	if err != nil {
		return ui.Page{}, err
	}
	all = filterAndSortByName(v, all, groupID)
	count, byLag := len(all), v.formValue("sort") == "lag"
	if byLag {
		all = v.loadLagsOfAllGroups(all, "")
	}
	shown, pageLinks := paginate(v, all)
	if !byLag {
		_, _, err = v.loadOffsetsAndLags(shown)
		v.warnIfLoadFailed("Some offsets", err)
	}
	return ui.Page{Title: "Groups", Badges: g.If(isComplete, renderCountBadge(count)), Content: g.Group{
		v.renderSearchBar("Group id"), ui.AutoRefreshRegion(v.renderGroupsTable(shown, "", describeEmptyList("groups", isComplete)), pageLinks),
	}}, nil
}

// loadLagsOfAllGroups returns the groups with their lags, but at most maxSearchedGroups. If the user wants it,
// they are sorted by their lag in one topic, or in all topics if topic is empty.
func (v *userRequest) loadLagsOfAllGroups(groups []*group, topic string) []*group {
	if len(groups) > maxSearchedGroups {
		groups = groups[:maxSearchedGroups]
		v.notices = append(v.notices, ui.NoticeBox(ui.Warning, "Only the first "+ui.FormatCountWithNoun(maxSearchedGroups, "group")+" were checked. Search to check others."))
	}
	_, _, err := v.loadOffsetsAndLags(groups)
	if v.warnIfLoadFailed("Some offsets", err); v.formValue("sort") == "lag" {
		sortLargestFirst(groups, func(gr *group) *int64 { return gr.totalLag(topic) })
	}
	return groups
}

func topicConsumersPage(v *userRequest) (ui.Page, error) {
	t, err := v.loadTopic()
	if err != nil {
		return ui.Page{}, err
	}
	groups, isComplete, err := v.loadGroups()
	if err != nil {
		return ui.Page{}, err
	}
	groups = slices.DeleteFunc(v.loadLagsOfAllGroups(filterAndSortByName(v, groups, groupID), t.name), func(gr *group) bool {
		isComplete = isComplete && gr.hasAllOffsets
		return !slices.Contains(gr.offsets.topicNames(), t.name)
	})
	shown, pageLinks := paginate(v, groups)
	table := v.renderGroupsTable(shown, t.name, describeEmptyList("groups with offsets in this topic", isComplete))
	return v.newTopicDetailPage(t, nil, v.renderSearchBar("Group id"), table, pageLinks), nil
}

// renderGroupsTable shows groups with their lag in one topic, or in all topics if topic is empty.
func (v *userRequest) renderGroupsTable(groups []*group, topic, emptyText string) g.Node {
	var largest int64
	for _, gr := range groups {
		if lag := gr.totalLag(topic); lag != nil {
			largest = max(largest, *lag)
		}
	}
	table := ui.NewTable("Groups", emptyText, "Group", "State", "Lag", "Type", "Topics")
	v.addSortLinks(table, "Group", "Lag")
	for _, gr := range groups {
		var lag g.Node
		if total := gr.totalLag(topic); total != nil {
			lag = g.Group{renderLagBar(total, largest), renderUncommittedNote(gr.countUncommitted(topic))}
		} else if gr.hasAllOffsets && len(gr.offsets) == 0 {
			lag = ui.Badge(ui.Warning, "no offsets")
		}
		table.AddRow(ui.Link(gr.displayName(), groupURL(gr.id)), renderStateBadge(gr.state), lag, gr.kind, abbreviateNameList(gr.offsets.topicNames()))
	}
	return table
}

// renderUncommittedNote says that a lag leaves out partitions.
func renderUncommittedNote(count int) g.Node {
	return g.If(count > 0, h.Small(h.Class("caveat"), g.Text("and "+ui.FormatCountWithNoun(count, "partition")+" without an offset")))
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

// formatPartitions returns a text such as "orders 0, 2; payments 1".
func formatPartitions(partitions []client.TopicPartition) string {
	byTopic := client.GroupByTopic(partitions)
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(byTopic)) {
		numbers := strings.Trim(fmt.Sprint(slices.Sorted(slices.Values(byTopic[name]))), "[]")
		parts = append(parts, name+" "+strings.ReplaceAll(numbers, " ", ", "))
	}
	return strings.Join(parts, "; ")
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
	assigned := int64ByPartition{}
	for _, m := range described.Members {
		for _, p := range m.Assigned {
			assigned[p] = 0
		}
	}
	topics, ends, err := v.loadOffsetsAndLags([]*group{gr}, assigned.topicNames()...)
	v.warnIfLoadFailed("Offsets", err)
	v.warnOfBlockingTransactions(gr, assigned)
	if idle := described.DescribeIdleMembers(); idle != "" {
		v.notices = append(v.notices, ui.NoticeBox(ui.Neutral, asSentence(idle)))
	}
	offsets, uncommitted := v.renderGroupOffsetsTable(gr, described.Members, topics, ends)
	members := ui.NewTable("Members", "This group has no members.", "Client", "Host", "Member id", "Instance id", "Partitions")
	members.HideOnPhones("Instance id")
	for _, m := range described.Members {
		members.AddRow(m.Client, strings.TrimPrefix(m.Host, "/"), ui.MonospaceText(m.ID), m.Instance, formatPartitions(m.Assigned))
	}
	return ui.Page{
		Title: gr.displayName(), Parents: []ui.NavLink{{Label: "Groups", URL: groupsURL}}, Badges: ui.Badge(ui.Neutral, gr.kind),
		Actions: g.If(v.mayChange, g.Group{
			ui.ButtonLink("Reset offsets", setQueryParams(groupsURL+"/reset", "id", gr.id)),
			ui.Form{Tone: ui.Bad, Label: "Delete group", URL: formActionURL("delete-group", "id", gr.id), Fields: g.Group{h.P(g.Text("This deletes the group and its offsets. It cannot be undone."))}}.AsDialog(),
		}),
		Content: g.Group{ui.AutoRefreshRegion(
			ui.StatCardRow(ui.StatCard("State", described.State), ui.StatCard("Lag", gr.totalLag(""), renderUncommittedNote(uncommitted)), ui.StatCard("Members", len(described.Members)),
				ui.StatCard("Assignor", described.Assignor), ui.StatCard("Coordinator", fmt.Sprintf("Node %d", described.Coordinator.NodeID))),
			ui.Section("Offsets", offsets), ui.Section("Members", members), v.renderRebalances(gr.id),
		)},
	}, nil
}

// renderGroupOffsetsTable renders a table with one row for each partition of the group's topics. It also returns
// how many of them have no offset.
func (v *userRequest) renderGroupOffsetsTable(gr *group, members []client.GroupMember, topics []topic, ends int64ByPartition) (_ g.Node, uncommitted int) {
	var largestLag int64
	clients := map[client.TopicPartition][]string{}
	for _, t := range topics {
		for _, p := range t.partitions {
			clients[t.topicPartition(p.Partition)] = nil
		}
	}
	for p := range gr.offsets {
		clients[p], largestLag = nil, max(largestLag, gr.lags[p])
	}
	namesakes := map[string]int{}
	for _, m := range members {
		namesakes[m.Client]++
	}
	for _, m := range members {
		name := m.Client
		if namesakes[name] > 1 { // Many clients keep their library's default id. The ends of member ids are random.
			name = fmt.Sprintf("%s …%s at %s", name, m.ID[max(len(m.ID)-6, 0):], strings.TrimPrefix(m.Host, "/"))
		}
		for _, p := range m.Assigned {
			clients[p] = append(clients[p], name)
		}
	}
	offsetLabel := "Committed"
	if gr.isShare() {
		offsetLabel = "Start offset"
	}
	emptyText := "The offsets of this group are currently unavailable."
	if gr.hasAllOffsets {
		emptyText, uncommitted = "This group has no offsets.", len(clients)-len(gr.offsets)
	}
	table := ui.NewTable("Offsets", emptyText, "Topic", "Partition", "Client", offsetLabel, "End offset", "Lag")
	v.addSortLinks(table, "Topic", "Lag")
	table.HideOnPhones(offsetLabel, "End offset")
	all := slices.SortedFunc(maps.Keys(clients), client.TopicPartition.Compare)
	if v.formValue("sort") == "lag" {
		sortLargestFirst(all, gr.lags.getOrNil)
	}
	shown, pageLinks := paginate(v, all)
	for _, p := range shown {
		lag := renderLagBar(gr.lags.getOrNil(p), largestLag)
		if gr.hasAllOffsets && gr.offsets.getOrNil(p) == nil {
			lag = ui.Badge(ui.Warning, "no offset")
		} else if end, ok := ends[p]; ok && gr.offsets[p] > end {
			lag = g.Group{lag, h.Small(h.Class("caveat"), g.Text("beyond the end by "+ui.FormatCountWithNoun(gr.offsets[p]-end, "offset")))}
		} else if gr.deleted[p] > 0 {
			lag = g.Group{lag, h.Small(h.Class("caveat"), g.Text(ui.FormatCountWithNoun(gr.deleted[p], "offset")+" deleted unread"))}
		}
		unread := setQueryParams(topicURL(p.Topic), "partition", strconv.Itoa(int(p.Partition)), "from", strconv.FormatInt(gr.offsets[p], 10))
		table.AddRow(ui.Link(p.Topic, unread), p.Partition, abbreviateNameList(clients[p]), gr.offsets.getOrNil(p), ends.getOrNil(p), lag)
	}
	return g.Group{table, pageLinks}, uncommitted
}

func deleteGroup(v *userRequest) (string, error) {
	if _, err := v.findGroupCoordinator(v.formValue("id")); err != nil {
		return "", err
	}
	result, err := v.kafka.DeleteGroup(v.ctx, v.formValue("id"))
	return groupsURL, cmp.Or(err, result.Err)
}
