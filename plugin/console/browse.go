package console

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/internal/client/recordtext"
	"github.com/moldau-broker/moldau/internal/client/serde"
	"github.com/moldau-broker/moldau/plugin/console/internal/records"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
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
	columns, columnsErr := v.parseColumns()
	var list *recordList
	if err = cmp.Or(err, columnsErr); err == nil {
		v.applyPagingParams(&sel)
		list = newRecordList(v, t, sel, columns)
		err = list.takeStep(v.ctx, sel.fetch)
	}
	if err != nil {
		return v.newTopicDetailPage(t, nil, v.renderRecordFilterToolbar()), err
	}
	v.warnIfLoadFailed("Schemas", sel.Decoder.RegistryErr())
	isTail := v.formValue("tail") != ""
	isSearch := sel.Filter.HasConditions() && !isTail
	headings := []string{"Offset", "Partition", "Time (UTC)", "Key"}
	for _, c := range columns {
		headings = append(headings, c.Name)
	}
	table := ui.NewTable("Records", describeEmptyList("records", sel.unavailablePartitions == 0), append(headings, "Value", "Size")...)
	for _, r := range list.step.Records {
		table.AddRow(list.renderRecordCells(r)...)
	}
	if skipped := list.step.CountRemainingOffsets(); isTail && skipped > 0 {
		table.AddRow(append(make([]any, len(headings)), ui.Badge(ui.Warning, "The live tail skipped "+ui.FormatCountWithNoun(skipped, "offset")), nil)...)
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
		h.Div(h.ID("records"), h.Data("tail", tailURL), h.Data("topic-id", t.id.String()), table), list.renderEnd()), nil
}

// maxColumns limits the fields that a list shows as columns, and so the size of the page.
const maxColumns = 8

func (v *userRequest) parseColumns() ([]serde.Column, error) {
	columns, err := serde.ParseColumns(v.formValue("columns"))
	switch {
	case err != nil:
		return nil, newFieldError("columns", "%v.", err)
	case len(columns) > maxColumns:
		return nil, newFieldError("columns", "Name at most %d fields.", maxColumns)
	}
	return columns, nil
}

func (l *recordList) renderRecordCells(r records.Record) []any {
	url := l.v.recordURL(l.topic.name, "record", r.Partition, r.Offset)
	cells := []any{
		ui.Link(strconv.FormatInt(r.Offset, 10), url), r.Partition, ui.Timestamp(r.TimestampMs),
		renderKeyOrValuePreview(r.Key.Truncate(listKeyBytes(r.Key)), l.query.Filter.KeyFormat),
	}
	for _, c := range l.columns {
		cells = append(cells, renderColumn(c, r))
	}
	return append(cells, renderValueCell(r, l.query.Filter.ValueFormat, url), ui.FormatBytes(max(r.Key.Size, 0)+max(r.Value.Size, 0)))
}

func renderColumn(c serde.Column, r records.Record) g.Node {
	key, value := r.Key.Shown(), r.Value.Shown()
	text := strings.Join(c.Values(key.Bytes, value.Bytes), ", ")
	if len(text) > listFieldBytes/2 || text == "" && (key.IsTruncated() || value.IsTruncated()) { // The field may be in the part that was not read.
		text = text[:min(len(text), listFieldBytes/2)] + "…"
	}
	return h.Span(h.Class("field"), h.Data("name", c.Name), ui.SanitizedText(text))
}

// listKeyBytes returns how much of a key a list shows. JSON needs more room than a plain key.
func listKeyBytes(key records.KeyOrValue) int {
	if key.IsDecoded() {
		return listFieldBytes
	}
	return listFieldBytes / 3
}

func (v *userRequest) renderRecordFilterToolbar() g.Node {
	return g.Group{v.renderToolbar("Apply",
		ui.Input("From offset or time", "from", v.formValue("from"), h.Placeholder("newest"), timeInputAttrs("starts")),
		renderOffsetDatalist("starts", "newest", "beginning"),
		ui.Input("Partition", "partition", v.formValue("partition"), h.Type("number"), h.Min("0"), h.Placeholder("all")),
		ui.Input("Key contains", "key", v.formValue("key")),
		ui.Input("Value contains", "value", v.formValue("value"), h.Type("search")),
		ui.Input("Header", "header", v.formValue("header"), h.Placeholder("name=text")),
		v.renderFormatDropdowns(),
		ui.Input("Filter by field", "field", v.formValue("field"), h.Placeholder("customer.city = Prague and total >= 100")),
		ui.Input("Show fields as columns", "columns", v.formValue("columns"), h.Placeholder("customer.city, total")),
	), renderFilterHelp()}
}

// filterHelp has examples of conditions, and what they select.
var filterHelp = [][2]string{
	{"customer.city = Prague", "A nested field. The other operators are !=, <, <=, > and >=."},
	{"city = 'New York'", "Text with spaces needs quotes."},
	{"note ~ gift", "The field contains this text."},
	{"items.sku = A1", "Any element of an array. items.0.sku is the first one."},
	{"key:id = 7", "A field of the key."},
	{"vip = true and (total >= 100 or not coupon)", "Several conditions. A field name on its own matches if the field exists and is not null."},
}

func renderFilterHelp() g.Node {
	return h.Details(h.Class("help"), h.Summary(g.Text("How to write conditions")),
		h.Dl(g.Map(filterHelp, func(row [2]string) g.Node { return g.Group{h.Dt(h.Code(g.Text(row[0]))), h.Dd(g.Text(row[1]))} })))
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

// renderValueCell returns one line of the value, which opens in place. The script then loads the record from url.
func renderValueCell(r records.Record, format records.DisplayFormat, url string) g.Node {
	if r.Problem != "" {
		return ui.NoticeBox(ui.Warning, r.Problem)
	}
	var notes []string
	var schema string
	if d := r.Value.Decoded; d != nil && d.Err != nil {
		notes = append(notes, fmt.Sprintf("Not decoded, because %.200s", d.Err))
	} else if d != nil && d.ID != "" {
		schema = d.Format + ", schema " + d.ID
	}
	for _, header := range r.Headers[:min(len(r.Headers), listHeaders)] {
		value, _ := header.Value.Truncate(listFieldBytes).Decode(records.Auto)
		notes = append(notes, fmt.Sprintf("%.40s: %.60s", header.Key.Bytes, value))
	}
	if more := len(r.Headers) - listHeaders; more > 0 {
		notes = append(notes, fmt.Sprintf("%d more", more))
	}
	return g.Group{
		h.Details(h.Data("record", url), h.Summary(renderKeyOrValuePreview(r.Value.Truncate(listFieldBytes), format)), g.If(schema != "", h.Small(ui.TruncatedText(schema)))),
		g.If(r.Outcome != records.Committed, renderStateBadge(string(r.Outcome))),
		g.If(notes != nil, h.Small(ui.TruncatedText(strings.Join(notes, " · ")))),
	}
}

func (sel topicRecordsQuery) checkPartitionsAvailable() error {
	if sel.unavailablePartitions > 0 {
		return newHTTPError(http.StatusServiceUnavailable, "No leader is responding for %s.", ui.FormatCountWithNoun(sel.unavailablePartitions, "partition"))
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
	extension, format := ".jsonl", recordtext.ExportJSON
	if v.formValue("format") == "csv" {
		extension, format = ".csv", recordtext.ExportCSV
	}
	return fileDownload{t.name + extension, func(w io.Writer) error {
		err := records.Export(v.ctx, sel.fetch, sel.Query, format, w)
		if errors.Is(err, serde.ErrRegistry) {
			return &registryFailure{err}
		}
		return err
	}}, err
}
