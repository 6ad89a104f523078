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

	"github.com/moldau-broker/moldau/cmd/moldau/internal/console/records"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/console/ui"
)

// These limits shorten keys, values and headers in the list of records and on a record's detail
// page. Downloads are never shortened.
const (
	listFieldBytes, listKeyBytes, listHeaders = 200, 64, 3
	detailFieldBytes                          = 64 << 10
)

func recordsPage(v *userRequest) (ui.Page, error) {
	t, err := v.loadTopic()
	if err != nil {
		return ui.Page{}, err
	}
	if !v.showsRecords {
		return v.topicPage(t, v.produceDialog(t), ui.EmptyState(hiddenRecordsMessage)), nil
	}
	sel, err := v.selectRecords(t)
	var page records.Page
	if err == nil {
		v.narrowToPage(&sel)
		sel.Limit, sel.KeepBytes = rowsPerPage, listFieldBytes
		page, err = records.Scan(v.ctx, sel.fetch, sel.Query)
	}
	if err != nil {
		return v.topicPage(t, nil, v.recordsToolbar()), err
	}
	table := ui.NewTable("Records", "No records found.", "Offset", "Partition", "Time (UTC)", "Key", "Value", "Size")
	for _, r := range page.Records {
		table.AddRow(ui.Link(strconv.FormatInt(r.Offset, 10), v.recordURL(t.name, "record", r.Partition, r.Offset)), r.Partition, ui.Time(r.TimestampMs),
			renderFieldInline(r.Key.Truncate(listKeyBytes), sel.Filter.KeyFormat), valueCell(r, sel.Filter.ValueFormat), ui.Bytes(max(r.Key.Size, 0)+max(r.Value.Size, 0)))
	}
	if v.param("tail") != "" && page.RemainingOffsets() > 0 {
		table.AddRow(nil, nil, nil, nil, ui.Badge(ui.Warning, "The live tail skipped "+ui.Plural(page.RemainingOffsets(), "offset")), nil)
	}
	exportURL := topicURL(t.name) + "/export?" + v.request.URL.RawQuery
	actions := g.Group{
		g.If(sel.NewestFirst && v.param("end") == "", h.Button(h.ID("tail"), h.Class("needs-script"), h.Aria("pressed", "false"), g.Text("Live tail"))),
		ui.ButtonLink("Export JSON", withParams(exportURL, "format", "jsonl")), ui.ButtonLink("Export CSV", withParams(exportURL, "format", "csv")),
		v.produceDialog(t),
	}
	tailURL := v.currentURL("start", formatCursor(sel.Ranges, rangeEnd), "tail", "true")
	return v.topicPage(t, actions, v.recordsToolbar(),
		g.If(page.OutOfBudget, ui.Notice(ui.Neutral, "This page stopped reading early, to keep the load on the broker low. The next page continues from there.")),
		h.Div(h.ID("records"), h.Data("tail", tailURL), table), v.recordsFooter(page, sel.NewestFirst)), nil
}

func (v *userRequest) recordsToolbar() g.Node {
	return ui.Toolbar("Apply",
		ui.Input("From offset or time", "from", v.param("from"), h.Placeholder("newest"), suggestionListAttrs("starts")),
		suggestionList("starts", "newest", "beginning"),
		ui.Input("Partition", "partition", v.param("partition"), h.Type("number"), h.Min("0"), h.Placeholder("all")),
		ui.Input("Key contains", "key", v.param("key")),
		ui.Input("Value contains", "value", v.param("value"), h.Type("search")),
		ui.Input("Header", "header", v.param("header"), h.Placeholder("name=text")),
		v.keyValueFormatDropdowns(),
	)
}

func suggestionListAttrs(listID string) g.Node {
	return g.Group{g.Attr("list", listID), h.AutoComplete("off")}
}

// suggestionList returns an HTML datalist for an input field. It suggests the given log positions
// and some example times.
func suggestionList(id string, positions ...string) g.Node {
	positions = append(positions, "15m ago", "24h ago", time.Now().UTC().Format("2006-01-02 15:00"))
	return h.DataList(h.ID(id), g.Map(positions, func(p string) g.Node { return h.Option(h.Value(p)) }))
}

func (v *userRequest) keyValueFormatDropdowns() g.Node {
	formats := []records.Format{records.Auto, records.Text, records.JSON, records.Integer, records.Float, records.Hex, records.Base64}
	return g.Group{
		ui.Select("Key as", "key-as", records.Format(v.param("key-as")), formats...),
		ui.Select("Value as", "value-as", records.Format(v.param("value-as")), formats...),
	}
}

func (v *userRequest) recordsFooter(page records.Page, newestFirst bool) g.Node {
	first := g.If(v.param("start")+v.param("end") != "", ui.ButtonLink("First page", v.currentURL("start", "", "end", "")))
	switch rest := page.RemainingOffsets(); {
	case rest == 0:
		return ui.Footer("", first)
	case newestFirst:
		return ui.Footer(ui.Plural(rest, "older offset"), first, ui.ButtonLink("Older", v.currentURL("end", formatCursor(page.Rest, rangeEnd))))
	default:
		return ui.Footer(ui.Plural(rest, "newer offset"), first, ui.ButtonLink("Newer", v.currentURL("start", formatCursor(page.Rest, rangeStart))))
	}
}

func (v *userRequest) recordURL(topic, view string, partition int32, offset int64) string {
	return withParams(topicURL(topic)+"/"+view, "partition", strconv.Itoa(int(partition)), "offset", strconv.FormatInt(offset, 10),
		"key-as", v.param("key-as"), "value-as", v.param("value-as"))
}

func renderFieldInline(f records.Field, format records.Format) g.Node {
	switch f.Size {
	case -1:
		return ui.MutedText("null")
	case 0:
		return ui.MutedText("empty")
	}
	text, used := f.Decode(format)
	return h.Code(g.If(used == records.Hex, ui.MutedText("0x")), ui.Text(text), g.If(f.IsTruncated(), ui.MutedText("…")))
}

func valueCell(r records.Record, format records.Format) g.Node {
	if r.Problem != "" {
		return ui.Notice(ui.Warning, r.Problem)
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
		renderFieldInline(r.Value, format), g.If(r.Outcome != records.Committed, stateBadge(string(r.Outcome))),
		g.If(headers != nil, h.Small(ui.Text(strings.Join(headers, " · ")))),
	}
}

// loadRecord returns the record that the parameters "partition" and "offset" name.
func (v *userRequest) loadRecord(keepBytes int) (t topic, r records.Record, err error) {
	if t, err = v.loadTopic(); err != nil {
		return t, r, err
	}
	offset, offsetErr := v.numberParam("offset", 64)
	sel, err := v.selectRecords(t)
	if err = cmp.Or(err, offsetErr, sel.requireAllPartitions()); err != nil {
		return t, r, err
	}
	var page records.Page
	if only := sel.Ranges[0]; offset >= only.Start && offset < only.End {
		only.Start, only.End = offset, offset+1
		page, err = records.Scan(v.ctx, sel.fetch, records.Query{Ranges: []records.Range{only}, Limit: 1, KeepBytes: keepBytes})
	}
	if len(page.Records) == 0 {
		return t, r, cmp.Or(err, newRefusal(http.StatusNotFound, "There is no record at this offset. Retention or compaction may have removed it."))
	}
	return t, page.Records[0], nil
}

func (sel recordSelection) requireAllPartitions() error {
	if sel.unavailablePartitions > 0 {
		return newRefusal(http.StatusServiceUnavailable, "No leader answers for %s.", ui.Plural(sel.unavailablePartitions, "partition"))
	}
	return nil
}

func recordPage(v *userRequest) (ui.Page, error) {
	t, r, err := v.loadRecord(detailFieldBytes)
	if err != nil {
		return ui.Page{}, err
	}
	headers := ui.NewTable("Headers", "", "Name", "Value")
	for _, header := range r.Headers {
		headers.AddRow(renderFieldInline(header.Key.Truncate(listFieldBytes), records.Auto), renderFieldInline(header.Value.Truncate(4*listFieldBytes), records.Auto))
	}
	downloadURL := v.recordURL(t.name, "download", r.Partition, r.Offset)
	return ui.Page{
		Title: fmt.Sprintf("Offset %d", r.Offset), Badges: stateBadge(string(r.Outcome)),
		Parents: []ui.NavLink{{Label: "Topics", URL: topicsURL}, {Label: t.name, URL: topicURL(t.name)}},
		Actions: ui.ButtonLink("Read from here", withParams(topicURL(t.name), "partition", v.param("partition"), "from", v.param("offset"))),
		Content: g.Group{
			g.If(r.Problem != "", ui.Notice(ui.Warning, r.Problem)),
			ui.Stats(ui.StatCard("Time (UTC)", ui.Time(r.TimestampMs)), ui.StatCard("Partition", r.Partition), ui.StatCard("Compression", r.Codec.String())),
			ui.Toolbar("Apply", ui.HiddenInput("partition", v.param("partition")), ui.HiddenInput("offset", v.param("offset")), v.keyValueFormatDropdowns()),
			keyOrValueSection("Key", r.Key, records.Format(v.param("key-as")), withParams(downloadURL, "field", "key")),
			keyOrValueSection("Value", r.Value, records.Format(v.param("value-as")), downloadURL),
			g.If(len(r.Headers) > 0, ui.Section("Headers", headers)),
		},
	}, nil
}

func keyOrValueSection(title string, f records.Field, format records.Format, downloadURL string) g.Node {
	if f.Size <= 0 {
		return ui.Section(title, h.Pre(h.Class("card"), renderFieldInline(f, format)))
	}
	text, used := f.Decode(format)
	content, size := ui.LongText(text), ui.Bytes(f.Size)
	switch used {
	case records.JSON:
		content = ui.JSON(text)
	case records.Hex:
		content = g.Text(hex.Dump(f.Bytes))
	}
	if f.IsTruncated() {
		size = "first " + ui.Bytes(len(f.Bytes)) + " of " + size
	}
	return ui.Section(title, h.Pre(h.Class("card "+string(used)), h.TabIndex("0"), content),
		ui.MutedText(fmt.Sprintf("%s, %s", used, size)), ui.ButtonLink("Download "+strings.ToLower(title), downloadURL))
}

func downloadField(v *userRequest) (fileDownload, error) {
	t, r, err := v.loadRecord(records.MaxBatchBytes)
	if r.Problem != "" {
		err = newRefusal(http.StatusUnprocessableEntity, "%s", r.Problem)
	}
	name, field := "value", r.Value
	if v.param("field") == "key" {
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
	sel, err := v.selectRecords(t)
	if err = cmp.Or(err, sel.requireAllPartitions()); err != nil {
		return fileDownload{}, err
	}
	// Fetch once now, because an authorization error cannot be reported after the download has begun.
	_, err = sel.fetch(v.ctx, sel.Ranges[0].Partition, sel.Ranges[0].End, 1)
	extension, newWriter := ".jsonl", records.NewJSONLinesWriter
	if v.param("format") == "csv" {
		extension, newWriter = ".csv", records.NewCSVWriter
	}
	return fileDownload{t.name + extension, func(w io.Writer) error {
		return records.Export(v.ctx, sel.fetch, sel.Ranges, sel.Filter, newWriter(w))
	}}, err
}

func (v *userRequest) produceDialog(t topic) g.Node {
	return g.If(!t.isInternal, v.dialogUnlessReadOnly(ui.Neutral, "Produce", actionURL("produce", "topic", t.name),
		ui.Input("Key", "key", "", h.Placeholder("null")), ui.TextArea("Value", "value", "null (a tombstone)"),
		ui.TextArea("Headers, one per line", "headers", "name=value"),
		ui.Input("Partition", "partition", "", h.Type("number"), h.Min("0"), h.Max(strconv.Itoa(len(t.partitions)-1)), h.Placeholder("Chosen by the key"))))
}

func produceRecord(v *userRequest) (string, error) {
	partition, partitionErr := v.numberParam("partition", 32)
	headers, err := parsePairs(v.param("headers"))
	if err = cmp.Or(err, partitionErr); err != nil {
		return "", err
	}
	record := &kgo.Record{Topic: v.param("topic"), Partition: int32(partition)}
	// An empty form field leaves the key or value nil, which is produced as null. Browsers send line
	// breaks as CR LF, so they are converted to LF in the value.
	record.Key = append(record.Key, v.param("key")...)
	record.Value = append(record.Value, strings.ReplaceAll(v.param("value"), "\r\n", "\n")...)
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
