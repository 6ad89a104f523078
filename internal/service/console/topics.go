package console

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/service/console/ui"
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
	if v.formValue("sort") == "size" {
		sizes := make(map[string]int64, len(all))
		for p, size := range v.loadPartitionSizes(all...) {
			sizes[p.Topic] += size
		}
		slices.SortStableFunc(all, func(a, b topic) int { return cmp.Compare(sizes[b.name], sizes[a.name]) })
	}
	shown, pageLinks := paginate(v, all)
	measured := limitTopicsByTotalPartitions(shown)
	partitions := onlinePartitions(measured...)
	ends, sizes := v.loadOffsetsAtTimestamp(partitions, client.Latest), v.loadPartitionSizes(measured...)
	counts := v.loadOffsetsAtTimestamp(partitions, client.Earliest).subtractFromEndOffsets(ends)
	recent := v.loadOffsetsAtTimestamp(partitions[:min(len(partitions), maxTimeLookups)], time.Now().Add(-rateWindow).UnixMilli()).subtractFromEndOffsets(ends)
	table := ui.NewTable("Topics", "No topics found.", "Topic", "State", "Partitions", "Replicas", "Records", "Size", "Rate (5 min)")
	for _, t := range shown {
		var rate any
		if n := recent.sum(t); n != nil {
			rate = ui.FormatRate(float64(*n) / rateWindow.Seconds())
		}
		table.AddRow(ui.Link(t.name, topicURL(t.name)), renderStateBadge(t.worstPartitionHealth()), len(t.partitions), len(t.partitions[0].Replicas),
			counts.sum(t), formatSizeOrNil(sizes.sum(t)), rate)
	}
	positiveNumber := g.Group{h.Type("number"), h.Min("1"), h.Placeholder("The broker's default")}
	return ui.Page{
		Title: "Topics", Badges: renderCountBadge(len(all)),
		Actions: v.renderDialogUnlessReadOnly(ui.Neutral, "Create topic", formActionURL("create-topic"), ui.Input("Name", "topic", "", h.Required()),
			ui.Input("Partitions", "partitions", "", positiveNumber), ui.Input("Replicas", "replicas", "", positiveNumber),
			ui.TextArea("Settings, one per line", "settings", "cleanup.policy=compact")),
		Content: g.Group{
			v.renderSearchBar("Name", ui.Select("Sort by", "sort", v.formValue("sort"), "name", "size"), ui.Select("Internal topics", "internal", v.formValue("internal"), "hidden", "shown")),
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

func partitionHealth(leader int32, replicas, inSync []int32) string {
	switch {
	case leader < 0:
		return "offline"
	case len(inSync) < len(replicas):
		return "under-replicated"
	}
	return "in sync"
}

// worstPartitionHealth returns the worst state of the topic's partitions.
func (t topic) worstPartitionHealth() string {
	worst := "in sync"
	for _, p := range t.partitions {
		if worst == "in sync" || p.Leader < 0 {
			worst = partitionHealth(p.Leader, p.Replicas, p.ISR)
		}
	}
	return worst
}

func renderReplicaBadges(replicas, inSync []int32) g.Node {
	return g.Map(replicas, func(id int32) g.Node {
		if !slices.Contains(inSync, id) {
			return ui.Badge(ui.Bad, fmt.Sprintf("%d out of sync", id))
		}
		return ui.Badge(ui.Neutral, strconv.Itoa(int(id)))
	})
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
	table := ui.NewTable("Partitions", "", "Partition", "Leader", "Replicas", "First offset", "End offset", "Records", "Size")
	shown, pageLinks := paginate(v, t.partitions)
	for _, p := range shown {
		id, number, leader := t.topicPartition(p.Partition), strconv.Itoa(int(p.Partition)), g.Textf("Node %d", p.Leader)
		if p.Leader < 0 {
			leader = renderStateBadge("offline")
		}
		table.AddRow(ui.Link(number, setQueryParams(topicURL(t.name), "partition", number)), leader, renderReplicaBadges(p.Replicas, p.ISR),
			starts.getOrNil(id), ends.getOrNil(id), counts.getOrNil(id), formatSizeOrNil(sizes.getOrNil(id)))
	}
	var chart g.Node
	if rates := v.loadRecordRateHistory(t, ends, time.Hour); rates != nil {
		chart = ui.StatCardRow(ui.StatCard("Records in", ui.FormatRate(rates[len(rates)-1]), ui.Sparkline(rates, "last hour, by record timestamps", ui.FormatRate)))
	}
	add := v.renderDialogUnlessReadOnly(ui.Neutral, "Add partitions", formActionURL("add-partitions", "topic", t.name),
		ui.MutedText("Keys then map to other partitions. Partitions cannot be removed."),
		ui.Input("New total", "partitions", "", h.Type("number"), h.Min(strconv.Itoa(len(t.partitions)+1)), h.Required()))
	return v.newTopicDetailPage(t, add,
		ui.StatCardRow(ui.StatCard("Partitions", len(t.partitions)), ui.StatCard("Records", counts.sum(t)), ui.StatCard("Size", formatSizeOrNil(sizes.sum(t)))),
		chart, table, pageLinks), nil
}

// parseNameValueLines parses lines of the form NAME=VALUE.
func parseNameValueLines(text string) (pairs [][2]string, _ error) {
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			pairs = append(pairs, [2]string{strings.TrimSpace(name), strings.TrimSpace(value)})
		} else if name != "" {
			return nil, newHTTPError(http.StatusBadRequest, "Write %q as name=value.", name)
		}
	}
	return pairs, nil
}

func createTopic(v *userRequest) (string, error) {
	partitions, partitionsErr := v.parseIntParam("partitions", 32)
	replicas, replicasErr := v.parseIntParam("replicas", 16)
	pairs, settingsErr := parseNameValueLines(v.formValue("settings"))
	if err := cmp.Or(partitionsErr, replicasErr, settingsErr); err != nil {
		return "", err
	}
	settings := map[string]*string{}
	for _, pair := range pairs {
		settings[pair[0]] = &pair[1]
	}
	result, err := v.kafka.CreateTopic(v.ctx, int32(partitions), int16(replicas), settings, v.formValue("topic"))
	// Redirect to the topic list. The new topic's own page would fail until the partition leaders are
	// ready.
	return setQueryParams(topicsURL, "search", v.formValue("topic")), wrapWithBrokerMessage(err, result.ErrMessage)
}

func deleteTopic(v *userRequest) (string, error) {
	if v.formValue("confirmation") != v.formValue("topic") {
		return "", newHTTPError(http.StatusBadRequest, "The topic was not deleted, because the typed name is not the name of the topic.")
	}
	result, err := v.kafka.DeleteTopic(v.ctx, v.formValue("topic"))
	return topicsURL, wrapWithBrokerMessage(err, result.ErrMessage)
}

func addPartitions(v *userRequest) (string, error) {
	total, err := v.parseIntParam("partitions", 32)
	if err != nil {
		return "", err
	}
	name := v.formValue("topic")
	results, err := v.kafka.UpdatePartitions(v.ctx, max(int(total), 0), name)
	return topicURL(name) + "/partitions", cmp.Or(err, wrapWithBrokerMessage(results[name].Err, results[name].ErrMessage))
}
