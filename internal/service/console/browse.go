package console

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/internal/service/console/records"
	"github.com/moldau-broker/moldau/internal/service/console/ui"
)

// These limits shorten keys, values and headers in the list of records and on a record's detail
// page. Downloads are never shortened.
const (
	listFieldBytes, listHeaders = 200, 3
	detailFieldBytes            = 64 << 10
)

func recordListPage(v *userRequest) (ui.Page, error) {
	t, err := v.loadTopic()
	if err != nil {
		return ui.Page{}, err
	}
	if !v.showsRecords {
		return v.newTopicDetailPage(t, v.renderProduceDialog(t), ui.EmptyState(hiddenRecordsMessage)), nil
	}
	sel, err := v.buildTopicRecordsQuery(t)
	var list *recordList
	if err == nil {
		v.applyPagingParams(&sel)
		list = newRecordList(v, t, sel)
		err = list.takeStep(v.ctx, sel.fetch)
	}
	if err != nil {
		return v.newTopicDetailPage(t, nil, v.renderRecordFilterToolbar()), err
	}
	v.warnIfLoadFailed("Schemas", sel.Decoder.RegistryErr())
	isTail := v.formValue("tail") != ""
	isSearch := sel.Filter.HasConditions() && !isTail
	table := ui.NewTable("Records", describeEmptyList("records", sel.unavailablePartitions == 0), "Offset", "Partition", "Time (UTC)", "Key", "Value", "Size")
	for _, r := range list.step.Records {
		table.AddRow(list.renderRecordCells(r)...)
	}
	if skipped := list.step.CountRemainingOffsets(); isTail && skipped > 0 {
		table.AddRow(nil, nil, nil, nil, ui.Badge(ui.Warning, "The live tail skipped "+ui.FormatCountWithNoun(skipped, "offset")), nil)
	}
	if isSearch {
		table.LateRows = list.renderSearch(table)
	}
	exportURL := topicURL(t.name) + "/export?" + v.request.URL.RawQuery
	actions := g.Group{
		g.If(sel.NewestFirst && v.formValue("end") == "", h.Button(h.ID("tail"), h.Class("needs-script"), h.Aria("pressed", "false"), g.Text("Live tail"))),
		ui.ButtonLink("Export JSON", setQueryParams(exportURL, "format", "jsonl")), ui.ButtonLink("Export CSV", setQueryParams(exportURL, "format", "csv")),
		g.Iff(!isTail, func() g.Node { return v.renderProduceDialog(t) }),
	}
	tailURL := v.currentURL("start", formatPageCursor(sel.Ranges, offsetRangeEnd), "tail", "true")
	return v.newTopicDetailPage(t, actions, v.renderRecordFilterToolbar(), g.If(isSearch, ui.ProgressBar()),
		g.If(!isSearch && list.step.OutOfBudget && !list.isFinished(),
			ui.NoticeBox(ui.Neutral, "This page stopped reading early, to keep the load on the broker low. The next page continues from there.")),
		h.Div(h.ID("records"), h.Data("tail", tailURL), table), list.renderEnd()), nil
}

func (l *recordList) renderRecordCells(r records.Record) []any {
	return []any{
		ui.Link(strconv.FormatInt(r.Offset, 10), l.v.recordURL(l.topic.name, "record", r.Partition, r.Offset)), r.Partition, ui.Timestamp(r.TimestampMs),
		renderKeyOrValuePreview(r.Key.Truncate(listKeyBytes(r.Key)), l.query.Filter.KeyFormat), renderRecordValueCell(r, l.query.Filter.ValueFormat),
		ui.FormatBytes(max(r.Key.Size, 0) + max(r.Value.Size, 0)),
	}
}

// listKeyBytes returns how much of a key a list shows. JSON needs more room than a plain key.
func listKeyBytes(key records.KeyOrValue) int {
	if key.IsDecoded() {
		return listFieldBytes
	}
	return listFieldBytes / 3
}

func (v *userRequest) renderRecordFilterToolbar() g.Node {
	return v.renderToolbar("Apply",
		ui.Input("From offset or time", "from", v.formValue("from"), h.Placeholder("newest"), timeInputAttrs("starts")),
		renderOffsetDatalist("starts", "newest", "beginning"),
		ui.Input("Partition", "partition", v.formValue("partition"), h.Type("number"), h.Min("0"), h.Placeholder("all")),
		ui.Input("Key contains", "key", v.formValue("key")),
		ui.Input("Value contains", "value", v.formValue("value"), h.Type("search")),
		ui.Input("Field", "field", v.formValue("field"), h.Placeholder("city = Prague")),
		ui.Input("Header", "header", v.formValue("header"), h.Placeholder("name=text")),
		v.renderFormatDropdowns(),
	)
}

// timeInputAttrs belong to a field that accepts a time. The script adds the offset of the local time zone.
func timeInputAttrs(listID string) g.Node {
	return g.Group{g.Attr("list", listID), h.AutoComplete("off"), g.Attr("data-time")}
}

// renderOffsetDatalist returns an HTML datalist for an input field. It suggests the given log positions
// and some example times.
func renderOffsetDatalist(id string, positions ...string) g.Node {
	positions = append(positions, "15m ago", "7d ago", time.Now().UTC().Format(time.DateOnly)+" 00:00")
	return h.DataList(h.ID(id), g.Map(positions, func(p string) g.Node { return h.Option(h.Value(p)) }))
}

func (v *userRequest) renderFormatDropdowns() g.Node {
	formats := []records.DisplayFormat{records.Auto, records.Text, records.JSON, records.Integer, records.Float, records.Hex, records.Base64}
	return g.Group{
		ui.Select("Key as", "key-as", records.DisplayFormat(v.formValue("key-as")), formats...),
		ui.Select("Value as", "value-as", records.DisplayFormat(v.formValue("value-as")), formats...),
	}
}

func (v *userRequest) recordURL(topic, view string, partition int32, offset int64) string {
	return setQueryParams(topicURL(topic)+"/"+view, "partition", strconv.Itoa(int(partition)), "offset", strconv.FormatInt(offset, 10),
		"key-as", v.formValue("key-as"), "value-as", v.formValue("value-as"))
}

func renderKeyOrValuePreview(f records.KeyOrValue, format records.DisplayFormat) g.Node {
	switch f.Shown().Size {
	case -1:
		return ui.MutedText("null")
	case 0:
		return ui.MutedText("empty")
	}
	text, used := f.Decode(format)
	return h.Code(g.If(used == records.Hex, ui.MutedText("0x")), ui.TruncatedText(text), g.If(f.Shown().IsTruncated(), ui.MutedText("…")))
}

func renderRecordValueCell(r records.Record, format records.DisplayFormat) g.Node {
	if r.Problem != "" {
		return ui.NoticeBox(ui.Warning, r.Problem)
	}
	var notes []string
	if d := r.Value.Decoded; d != nil && d.Err != nil {
		notes = append(notes, fmt.Sprintf("Not decoded, because %.200s", d.Err))
	} else if d != nil && d.ID != "" {
		notes = append(notes, d.Format+", schema "+d.ID)
	}
	for _, header := range r.Headers[:min(len(r.Headers), listHeaders)] {
		value, _ := header.Value.Decode(records.Auto)
		notes = append(notes, fmt.Sprintf("%.40s: %.60s", header.Key.Bytes, value))
	}
	if more := len(r.Headers) - listHeaders; more > 0 {
		notes = append(notes, fmt.Sprintf("%d more", more))
	}
	return g.Group{
		renderKeyOrValuePreview(r.Value, format), g.If(r.Outcome != records.Committed, renderStateBadge(string(r.Outcome))),
		g.If(notes != nil, h.Small(ui.TruncatedText(strings.Join(notes, " · ")))),
	}
}

func (sel topicRecordsQuery) checkPartitionsAvailable() error {
	if sel.unavailablePartitions > 0 {
		return newHTTPError(http.StatusServiceUnavailable, "No leader answers for %s.", ui.FormatCountWithNoun(sel.unavailablePartitions, "partition"))
	}
	return nil
}

func exportRecords(v *userRequest) (fileDownload, error) {
	t, err := v.loadTopic()
	if err != nil {
		return fileDownload{}, err
	}
	sel, err := v.buildTopicRecordsQuery(t)
	if err = cmp.Or(err, sel.checkPartitionsAvailable()); err != nil {
		return fileDownload{}, err
	}
	// Fetch once now, because an authorization error cannot be reported after the download has begun.
	_, err = sel.fetch(v.ctx, sel.Ranges[0].Partition, sel.Ranges[0].End, 1)
	extension, newWriter := ".jsonl", records.NewJSONLinesWriter
	if v.formValue("format") == "csv" {
		extension, newWriter = ".csv", records.NewCSVWriter
	}
	return fileDownload{t.name + extension, func(w io.Writer) error {
		return records.Export(v.ctx, sel.fetch, sel.Query, newWriter(w))
	}}, err
}
