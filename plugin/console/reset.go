package console

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
)

const (
	activeGroupMessage = "This group has members. Stop them first."
	allTopics          = "all topics" // No topic has this name, because it contains a space.
	// plannedOffsetFormat formats one planned offset as a line: topic, partition and new offset. The
	// preview page of an offset reset puts these lines into a hidden form field.
	plannedOffsetFormat = "%s %d %d\n"
)

// resetOffsetsPage shows the preview of an offset reset. The page's form submits the computed
// offsets, not a target such as "end". So the reset applies exactly the previewed offsets, even if
// new records arrive before the user submits the form.
func resetOffsetsPage(v *userRequest) (ui.Page, error) {
	gr, err := v.loadGroup()
	if err != nil {
		return ui.Page{}, err
	}
	if err := v.loadGroupOffsets(gr); err != nil {
		return ui.Page{}, err
	}
	page := ui.Page{Title: "Reset offsets", Parents: []ui.NavLink{{Label: "Groups", URL: groupsURL}, {Label: gr.displayName(), URL: groupURL(gr.id)}}}
	page.Content = g.Group{
		g.If(gr.state != "Empty", ui.NoticeBox(ui.Warning, activeGroupMessage)),
		g.If(v.formValue("edited") != "", ui.NoticeBox(ui.Warning, "Nothing was changed, because the fields were edited after the preview. This is their preview.")),
		v.renderToolbar("Preview", h.ID("reset"), ui.HiddenInput("id", gr.id),
			ui.Select("Topic", "topic", v.formValue("topic"), append([]string{allTopics}, gr.offsets.topicNames()...)...),
			ui.Input("Partition", "partition", v.formValue("partition"), h.Type("number"), h.Min("0"), h.Placeholder("all")),
			ui.Input("Reset to", "to", v.formValue("to"), h.Required(), h.Placeholder("beginning, end, an offset, +N, -N or a time"), timeInputAttrs("targets")),
			renderOffsetDatalist("targets", "beginning", "end")),
	}
	if v.formValue("to") == "" {
		page.Content = append(page.Content, ui.EmptyState("Choose where the group resumes consuming. Nothing changes until you apply the preview."))
		return page, nil
	}
	plan, err := v.planOffsetReset(gr)
	if err != nil {
		return page, err
	}
	var partitions []client.TopicPartition
	for _, change := range plan {
		partitions = append(partitions, change.Partition)
	}
	starts, ends := v.loadOffsetsAtTimestamp(partitions, client.Earliest), v.loadOffsetsAtTimestamp(partitions, client.Latest)
	if v.offsetsFailed {
		return page, newHTTPError(http.StatusServiceUnavailable, "The effect of the reset is not known. Try again.")
	}
	// skipped returns how many records the group would never read, or as a negative number how many it would read again.
	// An offset outside the log counts from the nearest record, and a missing offset from the first one.
	skipped := func(c client.PartitionOffsetReset) int64 {
		return c.To - min(max(c.From, starts[c.Partition]), ends[c.Partition])
	}
	table := ui.NewTable("Preview", "No partition is selected.", "Topic", "Partition", "From", "To", "Effect")
	shown, pageLinks := paginate(v, plan)
	for _, change := range shown {
		p := change.Partition
		table.AddRow(p.Topic, p.Partition, gr.offsets.getOrNil(p), change.To, renderOffsetChange(skipped(change)))
	}
	var planned strings.Builder
	var skips, repeats int64
	for _, change := range plan {
		fmt.Fprintf(&planned, plannedOffsetFormat, change.Partition.Topic, change.Partition.Partition, change.To)
		skips, repeats = skips+max(skipped(change), 0), repeats+max(-skipped(change), 0)
	}
	if at, ok := parseTime(strings.TrimPrefix(strings.TrimSpace(v.formValue("to")), "-"), time.Now()); ok {
		page.Content = append(page.Content, ui.StatCardRow(ui.StatCard("The group resumes at (UTC)", ui.Timestamp(at.UnixMilli()))))
	}
	// The button belongs to the form with the fields, so that the action can tell whether they were edited since.
	apply := h.Button(h.Class("primary"), g.Attr("form", "reset"), h.FormMethod("post"),
		h.FormAction(formActionURL("reset-offsets", "id", gr.id, "previewed", v.describeResetFields(), ui.FormID, rand.Text())),
		h.Name("offsets"), h.Value(planned.String()), g.Text("Apply these offsets"))
	summary := fmt.Sprintf("Nothing has changed yet. In %s, the group would skip %s and read %s again.",
		ui.FormatCountWithNoun(len(plan), "partition"), ui.FormatCountWithNoun(skips, "record"), ui.FormatCountWithNoun(repeats, "record"))
	page.Content = append(page.Content, table, pageLinks, ui.Footer(summary, g.If(v.mayChange && len(plan) > 0, apply)))
	return page, nil
}

// describeResetFields returns a text that differs if the user has edited a field of the reset.
func (v *userRequest) describeResetFields() string {
	return cmp.Or(v.formValue("topic"), allTopics) + "/" + v.formValue("partition") + "/" + strings.TrimSpace(v.formValue("to"))
}

// planOffsetReset leaves out the partitions without a leader, and says so on the page.
func (v *userRequest) planOffsetReset(gr *group) (plan []client.PartitionOffsetReset, _ error) {
	names := gr.offsets.topicNames()
	if name := cmp.Or(v.formValue("topic"), allTopics); name != allTopics {
		names = []string{name}
	}
	partition, err := v.parseIntParam("partition", 32)
	if err != nil || len(names) == 0 {
		return nil, err
	}
	target := removeThousandsSeparators(strings.TrimSpace(v.formValue("to")))
	if at, ok := parseTime(target, time.Now()); ok {
		target = at.Format(time.RFC3339Nano)
	}
	topics, err := v.loadTopics(names...)
	planMore := func(names []string, partitions ...int32) {
		more, failure := v.kafka.PlanTopicsReset(v.ctx, names, gr.offsets, target, partitions...)
		plan, err = append(plan, more...), cmp.Or(err, failure)
	}
	var whole, offline []string
	for _, t := range topics {
		var online []int32
		for _, p := range t.partitions {
			switch {
			case partition >= 0 && int64(p.Partition) != partition:
			case t.isOnline(p):
				online = append(online, p.Partition)
			default:
				offline = append(offline, t.topicPartition(p.Partition).String())
			}
		}
		if len(online) == len(t.partitions) { // These topics share their requests.
			whole = append(whole, t.name)
		} else if len(online) > 0 {
			planMore([]string{t.name}, online...)
		}
	}
	if len(whole) > 0 {
		planMore(whole)
	}
	if len(offline) > 0 {
		v.notices = append(v.notices, ui.NoticeBox(ui.Warning, "These partitions have no reachable leader, so their offsets stay as they are: "+units.Abridge(offline)+"."))
	}
	if errors.Is(err, client.ErrInvalidResetTarget) {
		return nil, newFieldError("to", "Offsets cannot be reset to %q: %v.", target, err)
	}
	slices.SortFunc(plan, func(a, b client.PartitionOffsetReset) int { return a.Partition.Compare(b.Partition) })
	return plan, err
}

func renderOffsetChange(skipped int64) g.Node {
	switch {
	case skipped < 0:
		return ui.Badge(ui.Warning, "reads "+ui.FormatCountWithNoun(-skipped, "record")+" again")
	case skipped > 0:
		return ui.Badge(ui.Bad, "skips "+ui.FormatCountWithNoun(skipped, "record"))
	}
	return ui.MutedText("skips no record")
}

// errOutdatedPreview means that an action has changed nothing, and returns the URL of a new preview.
var errOutdatedPreview = errors.New("the fields were edited after the preview")

func resetOffsets(v *userRequest) (string, error) {
	if v.request.Form.Has("to") && v.formValue("previewed") != v.describeResetFields() {
		return setQueryParams(groupsURL+"/reset", "id", v.formValue("id"), "topic", v.formValue("topic"), "partition", v.formValue("partition"),
			"to", v.formValue("to"), "edited", "true"), errOutdatedPreview
	}
	gr, err := v.loadGroup()
	if err != nil {
		return "", err
	}
	offsets := int64ByPartition{}
	for line := range strings.SplitSeq(strings.TrimSpace(v.formValue("offsets")), "\n") {
		var c client.PartitionOffsetReset
		if _, err := fmt.Sscanf(line, plannedOffsetFormat, &c.Partition.Topic, &c.Partition.Partition, &c.To); err != nil || c.To < 0 {
			return "", newHTTPError(http.StatusBadRequest, "The offsets in the form are not valid. Open the preview again.")
		}
		offsets[c.Partition] = c.To
	}
	if gr.isShare() {
		return groupURL(gr.id), v.kafka.AlterShareOffsets(v.ctx, gr.id, offsets)
	}
	return groupURL(gr.id), v.kafka.AlterCommittedOffsets(v.ctx, gr.id, offsets)
}
