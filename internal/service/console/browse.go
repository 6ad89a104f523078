package console

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/internal/service/console/records"
	"github.com/moldau-broker/moldau/internal/service/console/ui"
)

// These limits shorten keys, values and headers in the list of records and on a record's detail
// page. Downloads are never shortened.
const (
	listFieldBytes, listKeyBytes, listHeaders = 200, 64, 3
	detailFieldBytes                          = 64 << 10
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
	var page records.Page
	if err == nil {
		v.applyPagingParams(&sel)
		sel.Limit, sel.KeepBytes = rowsPerPage, listFieldBytes
		page, err = records.Scan(v.ctx, sel.fetch, sel.Query)
	}
	if err != nil {
		return v.newTopicDetailPage(t, nil, v.renderRecordFilterToolbar()), err
	}
	table := ui.NewTable("Records", "No records found.", "Offset", "Partition", "Time (UTC)", "Key", "Value", "Size")
	for _, r := range page.Records {
		table.AddRow(ui.Link(strconv.FormatInt(r.Offset, 10), v.recordURL(t.name, "record", r.Partition, r.Offset)), r.Partition, ui.Timestamp(r.TimestampMs),
			renderKeyOrValuePreview(r.Key.Truncate(listKeyBytes), sel.Filter.KeyFormat), renderRecordValueCell(r, sel.Filter.ValueFormat), ui.FormatBytes(max(r.Key.Size, 0)+max(r.Value.Size, 0)))
	}
	if v.formValue("tail") != "" && page.CountRemainingOffsets() > 0 {
		table.AddRow(nil, nil, nil, nil, ui.Badge(ui.Warning, "The live tail skipped "+ui.FormatCountWithNoun(page.CountRemainingOffsets(), "offset")), nil)
	}
	exportURL := topicURL(t.name) + "/export?" + v.request.URL.RawQuery
	actions := g.Group{
		g.If(sel.NewestFirst && v.formValue("end") == "", h.Button(h.ID("tail"), h.Class("needs-script"), h.Aria("pressed", "false"), g.Text("Live tail"))),
		ui.ButtonLink("Export JSON", setQueryParams(exportURL, "format", "jsonl")), ui.ButtonLink("Export CSV", setQueryParams(exportURL, "format", "csv")),
		v.renderProduceDialog(t),
	}
	tailURL := v.currentURL("start", formatPageCursor(sel.Ranges, offsetRangeEnd), "tail", "true")
	return v.newTopicDetailPage(t, actions, v.renderRecordFilterToolbar(),
		g.If(page.OutOfBudget, ui.NoticeBox(ui.Neutral, "This page stopped reading early, to keep the load on the broker low. The next page continues from there.")),
		h.Div(h.ID("records"), h.Data("tail", tailURL), table), v.renderRecordPagination(page, sel.NewestFirst)), nil
}

func (v *userRequest) renderRecordFilterToolbar() g.Node {
	return ui.Toolbar("Apply",
		ui.Input("From offset or time", "from", v.formValue("from"), h.Placeholder("newest"), autocompleteAttrs("starts")),
		renderOffsetDatalist("starts", "newest", "beginning"),
		ui.Input("Partition", "partition", v.formValue("partition"), h.Type("number"), h.Min("0"), h.Placeholder("all")),
		ui.Input("Key contains", "key", v.formValue("key")),
		ui.Input("Value contains", "value", v.formValue("value"), h.Type("search")),
		ui.Input("Header", "header", v.formValue("header"), h.Placeholder("name=text")),
		v.renderFormatDropdowns(),
	)
}

func autocompleteAttrs(listID string) g.Node {
	return g.Group{g.Attr("list", listID), h.AutoComplete("off")}
}

// renderOffsetDatalist returns an HTML datalist for an input field. It suggests the given log positions
// and some example times.
func renderOffsetDatalist(id string, positions ...string) g.Node {
	positions = append(positions, "15m ago", "24h ago", time.Now().UTC().Format("2006-01-02 15:00"))
	return h.DataList(h.ID(id), g.Map(positions, func(p string) g.Node { return h.Option(h.Value(p)) }))
}

func (v *userRequest) renderFormatDropdowns() g.Node {
	formats := []records.DisplayFormat{records.Auto, records.Text, records.JSON, records.Integer, records.Float, records.Hex, records.Base64}
	return g.Group{
		ui.Select("Key as", "key-as", records.DisplayFormat(v.formValue("key-as")), formats...),
		ui.Select("Value as", "value-as", records.DisplayFormat(v.formValue("value-as")), formats...),
	}
}

func (v *userRequest) renderRecordPagination(page records.Page, newestFirst bool) g.Node {
	first := g.If(v.formValue("start")+v.formValue("end") != "", ui.ButtonLink("First page", v.currentURL("start", "", "end", "")))
	switch rest := page.CountRemainingOffsets(); {
	case rest == 0:
		return ui.Footer("", first)
	case newestFirst:
		return ui.Footer(ui.FormatCountWithNoun(rest, "older offset"), first, ui.ButtonLink("Older", v.currentURL("end", formatPageCursor(page.Rest, offsetRangeEnd))))
	default:
		return ui.Footer(ui.FormatCountWithNoun(rest, "newer offset"), first, ui.ButtonLink("Newer", v.currentURL("start", formatPageCursor(page.Rest, offsetRangeStart))))
	}
}

func (v *userRequest) recordURL(topic, view string, partition int32, offset int64) string {
	return setQueryParams(topicURL(topic)+"/"+view, "partition", strconv.Itoa(int(partition)), "offset", strconv.FormatInt(offset, 10),
		"key-as", v.formValue("key-as"), "value-as", v.formValue("value-as"))
}

func renderKeyOrValuePreview(f records.KeyOrValue, format records.DisplayFormat) g.Node {
	switch f.Size {
	case -1:
		return ui.MutedText("null")
	case 0:
		return ui.MutedText("empty")
	}
	text, used := f.Decode(format)
	return h.Code(g.If(used == records.Hex, ui.MutedText("0x")), ui.TruncatedText(text), g.If(f.IsTruncated(), ui.MutedText("…")))
}

func renderRecordValueCell(r records.Record, format records.DisplayFormat) g.Node {
	if r.Problem != "" {
		return ui.NoticeBox(ui.Warning, r.Problem)
	}
	var headers []string
	for _, header := range r.Headers[:min(len(r.Headers), listHeaders)] {
		value, _ := header.Value.Decode(records.Auto)
		headers = append(headers, fmt.Sprintf("%.40s: %.60s", header.Key.Bytes, value))
	}
	if more := len(r.Headers) - listHeaders; more > 0 {
		headers = append(headers, fmt.Sprintf("%d more", more))
	}
	return g.Group{
		renderKeyOrValuePreview(r.Value, format), g.If(r.Outcome != records.Committed, renderStateBadge(string(r.Outcome))),
		g.If(headers != nil, h.Small(ui.TruncatedText(strings.Join(headers, " · ")))),
	}
}

// loadRecord returns the record that the request parameters "partition" and "offset" select. It
// truncates the record's key, value and headers to keepBytes bytes each.
func (v *userRequest) loadRecord(keepBytes int) (t topic, r records.Record, err error) {
	if t, err = v.loadTopic(); err != nil {
		return t, r, err
	}
	offset, offsetErr := v.parseIntParam("offset", 64)
	sel, err := v.buildTopicRecordsQuery(t)
	if err = cmp.Or(err, offsetErr, sel.checkPartitionsAvailable()); err != nil {
		return t, r, err
	}
	var page records.Page
	if only := sel.Ranges[0]; offset >= only.Start && offset < only.End {
		only.Start, only.End = offset, offset+1
		page, err = records.Scan(v.ctx, sel.fetch, records.Query{Ranges: []records.OffsetRange{only}, Limit: 1, KeepBytes: keepBytes})
	}
	if len(page.Records) == 0 {
		return t, r, cmp.Or(err, newHTTPError(http.StatusNotFound, "There is no record at this offset. Retention or compaction may have removed it."))
	}
	return t, page.Records[0], nil
}

func (sel topicRecordsQuery) checkPartitionsAvailable() error {
	if sel.unavailablePartitions > 0 {
		return newHTTPError(http.StatusServiceUnavailable, "No leader answers for %s.", ui.FormatCountWithNoun(sel.unavailablePartitions, "partition"))
	}
	return nil
}

func recordDetailPage(v *userRequest) (ui.Page, error) {
	t, r, err := v.loadRecord(detailFieldBytes)
	if err != nil {
		return ui.Page{}, err
	}
	headers := ui.NewTable("Headers", "", "Name", "Value")
	for _, header := range r.Headers {
		headers.AddRow(renderKeyOrValuePreview(header.Key.Truncate(listFieldBytes), records.Auto), renderKeyOrValuePreview(header.Value.Truncate(4*listFieldBytes), records.Auto))
	}
	downloadURL := v.recordURL(t.name, "download", r.Partition, r.Offset)
	return ui.Page{
		Title: fmt.Sprintf("Offset %d", r.Offset), Badges: renderStateBadge(string(r.Outcome)),
		Parents: []ui.NavLink{{Label: "Topics", URL: topicsURL}, {Label: t.name, URL: topicURL(t.name)}},
		Actions: ui.ButtonLink("Read from here", setQueryParams(topicURL(t.name), "partition", v.formValue("partition"), "from", v.formValue("offset"))),
		Content: g.Group{
			g.If(r.Problem != "", ui.NoticeBox(ui.Warning, r.Problem)),
			ui.StatCardRow(ui.StatCard("Time (UTC)", ui.Timestamp(r.TimestampMs)), ui.StatCard("Partition", r.Partition), ui.StatCard("Compression", r.Codec.String())),
			ui.Toolbar("Apply", ui.HiddenInput("partition", v.formValue("partition")), ui.HiddenInput("offset", v.formValue("offset")), v.renderFormatDropdowns()),
			renderKeyOrValueSection("Key", r.Key, records.DisplayFormat(v.formValue("key-as")), setQueryParams(downloadURL, "field", "key")),
			renderKeyOrValueSection("Value", r.Value, records.DisplayFormat(v.formValue("value-as")), downloadURL),
			g.If(len(r.Headers) > 0, ui.Section("Headers", headers)),
		},
	}, nil
}

func renderKeyOrValueSection(title string, f records.KeyOrValue, format records.DisplayFormat, downloadURL string) g.Node {
	if f.Size <= 0 {
		return ui.Section(title, h.Pre(h.Class("card"), renderKeyOrValuePreview(f, format)))
	}
	text, used := f.Decode(format)
	content, size := ui.SanitizedText(text), ui.FormatBytes(f.Size)
	switch used {
	case records.JSON:
		content = ui.HighlightedJSON(text)
	case records.Hex:
		content = g.Text(hex.Dump(f.Bytes))
	}
	if f.IsTruncated() {
		size = "first " + ui.FormatBytes(len(f.Bytes)) + " of " + size
	}
	return ui.Section(title, h.Pre(h.Class("card "+string(used)), h.TabIndex("0"), content),
		ui.MutedText(fmt.Sprintf("%s, %s", used, size)), ui.ButtonLink("Download "+strings.ToLower(title), downloadURL))
}

func downloadRecordKeyOrValue(v *userRequest) (fileDownload, error) {
	t, r, err := v.loadRecord(records.MaxBatchBytes)
	if r.Problem != "" {
		err = newHTTPError(http.StatusUnprocessableEntity, "%s", r.Problem)
	}
	name, field := "value", r.Value
	if v.formValue("field") == "key" {
		name, field = "key", r.Key
	}
	return fileDownload{fmt.Sprintf("%s-%d-%d-%s.bin", t.name, r.Partition, r.Offset, name), func(w io.Writer) error {
		_, err := w.Write(field.Bytes)
		return err
	}}, err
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
		return records.Export(v.ctx, sel.fetch, sel.Ranges, sel.Filter, newWriter(w))
	}}, err
}

func (v *userRequest) renderProduceDialog(t topic) g.Node {
	return g.If(!t.isInternal, v.renderDialogUnlessReadOnly(ui.Neutral, "Produce", formActionURL("produce", "topic", t.name),
		ui.Input("Key", "key", "", h.Placeholder("null")), ui.TextArea("Value", "value", "null (a tombstone)"),
		ui.TextArea("Headers, one per line", "headers", "name=value"),
		ui.Input("Partition", "partition", "", h.Type("number"), h.Min("0"), h.Max(strconv.Itoa(len(t.partitions)-1)), h.Placeholder("Chosen by the key"))))
}

func produceRecord(v *userRequest) (string, error) {
	partition, partitionErr := v.parseIntParam("partition", 32)
	headers, err := parseNameValueLines(v.formValue("headers"))
	if err = cmp.Or(err, partitionErr); err != nil {
		return "", err
	}
	record := &kgo.Record{Topic: v.formValue("topic"), Partition: int32(partition)}
	// An empty form field leaves the key or value nil, which is produced as null. Browsers send line
	// breaks as CR LF, so they are converted to LF in the value.
	record.Key = append(record.Key, v.formValue("key")...)
	record.Value = append(record.Value, strings.ReplaceAll(v.formValue("value"), "\r\n", "\n")...)
	for _, pair := range headers {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: pair[0], Value: []byte(pair[1])})
	}
	// Turn off idempotence, because an idempotent producer would ignore the timeout. Turn off retries
	// too, because they could then write duplicates.
	opts := []kgo.Opt{kgo.DisableIdempotentWrite(), kgo.RecordRetries(0)}
	if partition >= 0 {
		opts = append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	}
	producer, err := v.user.newClient(v.node, opts...)
	if err != nil {
		return "", err
	}
	defer producer.Close()
	return topicURL(record.Topic), producer.Raw.ProduceSync(v.ctx, record).FirstErr()
}
