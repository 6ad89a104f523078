package console

import (
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	g "maragu.dev/gomponents"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
)

const (
	topicsURL  = ui.Root + "topics"
	rateWindow = 5 * time.Minute
)

func topicURL(name string) string { return topicsURL + "/" + url.PathEscape(name) }

func topicsPage(v *userRequest) (ui.Page, error) {
	all, err := v.loadTopics()
	if err != nil {
		return ui.Page{}, err
	}
	all = slices.DeleteFunc(all, func(t topic) bool { return t.isInternal && v.formValue("internal") != "shown" })
	all = filterAndSortByName(v, all, func(t topic) string { return t.name })
	switch v.formValue("sort") {
	case "size":
		sortLargestFirst(all, v.loadPartitionSizes(all...).sum)
	case "partitions":
		sortLargestFirst(all, func(t topic) *int64 { return new(int64(len(t.partitions))) })
	}
	shown, pageLinks := paginate(v, all)
	measured := limitTopicsByTotalPartitions(shown)
	partitions := onlinePartitions(measured...)
	ends, sizes := v.loadOffsetsAtTimestamp(partitions, client.Latest), v.loadPartitionSizes(measured...)
	counts := v.loadOffsetsAtTimestamp(partitions, client.Earliest).subtractFromEndOffsets(ends)
	recent := v.loadOffsetsAtTimestamp(partitions[:min(len(partitions), maxTimeLookups)], time.Now().Add(-rateWindow).UnixMilli()).subtractFromEndOffsets(ends)
	table := ui.NewTable("Topics", "No topics found.", "Topic", "State", "Partitions", "Replicas", "Offsets", "Size", "Rate (5 min)")
	v.addSortLinks(table, "Topic", "Partitions", "Size")
	table.HideOnPhones("Partitions", "Replicas", "Rate (5 min)")
	for _, t := range shown {
		var rate any
		if n := recent.sum(t); n != nil {
			rate = ui.FormatRate(float64(*n) / rateWindow.Seconds())
		}
		table.AddRow(ui.Link(t.name, topicURL(t.name)), renderStateBadge(t.worstPartitionHealth()), len(t.partitions), len(t.partitions[0].Replicas),
			counts.sum(t), formatSizeOrNil(sizes.sum(t)), rate)
	}
	return ui.Page{
		Title: "Topics", Badges: renderCountBadge(len(all)), Actions: v.renderFormUnlessReadOnly(newCreateTopicForm()),
		Content: g.Group{
			v.renderSearchBar("Name", ui.Select("Internal topics", "internal", v.formValue("internal"), "hidden", "shown")),
			table, pageLinks,
		},
	}, nil
}

// maxMeasuredPartitions is the maximum number of partitions for which the topic list page loads
// record counts and sizes. It limits the page's CPU time, because each partition needs three lookups.
const maxMeasuredPartitions = 5000

// limitTopicsByTotalPartitions selects the topics for which the topic list page shows record counts and
// sizes. It skips a topic if adding it would bring the total number of partitions above
// maxMeasuredPartitions.
func limitTopicsByTotalPartitions(topics []topic) (selected []topic) {
	left := maxMeasuredPartitions
	for _, t := range topics {
		if len(t.partitions) <= left {
			selected, left = append(selected, t), left-len(t.partitions)
		}
	}
	return selected
}

func renderCountBadge(n int) g.Node { return ui.Badge(ui.Neutral, string(ui.FormatCount(n))) }

func formatSizeOrNil(size *int64) any {
	if size == nil {
		return nil
	}
	return ui.FormatBytes(*size)
}

// worstPartitionHealth returns the worst state of the topic's partitions.
func (t topic) worstPartitionHealth() string {
	worst := 0
	states := []string{"in sync", "replica silent", "under-replicated", "no response", "offline"}
	for _, p := range t.partitions {
		for i, applies := range []bool{true, slices.ContainsFunc(p.ISR, t.brokers.isSilent), len(p.ISR) < len(p.Replicas), !t.isOnline(p), p.Leader < 0} {
			if applies {
				worst = max(worst, i)
			}
		}
	}
	return states[worst]
}

func (v *userRequest) renderReplicaBadges(replicas, inSync []int32) g.Node {
	return g.Map(replicas, func(id int32) g.Node {
		switch {
		case !slices.Contains(inSync, id):
			return ui.Badge(ui.Bad, fmt.Sprintf("%d out of sync", id))
		case v.brokers.isSilent(id):
			return ui.Badge(ui.Bad, fmt.Sprintf("%d no response", id))
		}
		return ui.Badge(ui.Neutral, strconv.Itoa(int(id)))
	})
}

// topicParents returns the links above a page that belongs to the tab of a topic with this path.
func topicParents(name, path string) []ui.NavLink {
	return []ui.NavLink{{Label: "Topics", URL: topicsURL}, {Label: name, URL: topicURL(name) + path}}
}

// newTopicDetailPage returns a page with the tabs of a topic.
func (v *userRequest) newTopicDetailPage(t topic, actions g.Node, content ...g.Node) ui.Page {
	tab := func(label, path string) ui.NavLink {
		return ui.NavLink{Label: label, URL: topicURL(t.name) + path, Current: v.request.URL.Path == topicURL(t.name)+path}
	}
	tabs := []ui.NavLink{tab("Records", ""), tab("Partitions", "/partitions"), tab("Consumers", "/consumers"), tab("Configuration", "/configuration")}
	return ui.Page{
		Title: t.name, Parents: []ui.NavLink{{Label: "Topics", URL: topicsURL}}, Badges: renderStateBadge(t.worstPartitionHealth()), Actions: actions,
		Content: append(g.Group{ui.Tabs(tabs)}, content...),
	}
}

func partitionsPage(v *userRequest) (ui.Page, error) {
	t, err := v.loadTopic()
	if err != nil {
		return ui.Page{}, err
	}
	starts, ends := v.loadOffsetsAtTimestamp(onlinePartitions(t), client.Earliest), v.loadOffsetsAtTimestamp(onlinePartitions(t), client.Latest)
	counts, sizes := starts.subtractFromEndOffsets(ends), v.loadPartitionSizes(t)
	table := ui.NewTable("Partitions", "", "Partition", "Leader", "Replicas", "First offset", "End offset", "Offsets", "Size")
	table.HideOnPhones("Leader", "First offset", "End offset")
	v.addSortLinks(table, "Partition", "Offsets", "Size")
	sorted := slices.Clone(t.partitions)
	if numbers, ok := map[string]int64ByPartition{"offsets": counts, "size": sizes}[v.formValue("sort")]; ok {
		sortLargestFirst(sorted, func(p kmsg.MetadataResponseTopicPartition) *int64 {
			return numbers.getOrNil(t.topicPartition(p.Partition))
		})
	}
	shown, pageLinks := paginate(v, sorted)
	for _, p := range shown {
		id, number, leader := t.topicPartition(p.Partition), strconv.Itoa(int(p.Partition)), g.Textf("Node %d", p.Leader)
		if p.Leader < 0 {
			leader = renderStateBadge("offline")
		}
		table.AddRow(ui.Link(number, setQueryParams(topicURL(t.name), "partition", number)), leader, v.renderReplicaBadges(p.Replicas, p.ISR),
			starts.getOrNil(id), ends.getOrNil(id), counts.getOrNil(id), formatSizeOrNil(sizes.getOrNil(id)))
	}
	var chart g.Node
	if rates := v.loadRecordRateHistory(t, ends, time.Hour); rates != nil {
		chart = ui.StatCardRow(ui.StatCard("Records in", ui.FormatRate(rates[len(rates)-1]), ui.Sparkline(rates, "last hour, by record timestamps", ui.FormatRate)))
	}
	return v.newTopicDetailPage(t, v.renderFormUnlessReadOnly(newAddPartitionsForm(t.name, len(t.partitions))),
		ui.StatCardRow(ui.StatCard("Partitions", len(t.partitions)), ui.StatCard("Offsets", counts.sum(t)), ui.StatCard("Size", formatSizeOrNil(sizes.sum(t)))),
		chart, table, pageLinks), nil
}
