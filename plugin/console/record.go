package console

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"strconv"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/internal/client/serde"
	"github.com/moldau-broker/moldau/plugin/console/internal/records"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
)

// loadedRecord is one record of a topic.
type loadedRecord struct {
	records.Record

	topic   topic
	formats records.Filter      // It has no conditions.
	within  records.OffsetRange // The offsets that its partition has.
}

// loadRecord returns the record that the request parameters "partition" and "offset" select. It truncates the
// record's key, value and headers to keepBytes bytes each. If decode is false, it asks no registry.
func (v *userRequest) loadRecord(keepBytes int, decode bool) (loadedRecord, error) {
	return v.loadNeighbor("", keepBytes, decode)
}

// loadNeighbor is loadRecord for the "next" or the "previous" record. Compaction and transaction markers leave gaps, so the
// offset of that record is not known before.
func (v *userRequest) loadNeighbor(step string, keepBytes int, decode bool) (r loadedRecord, err error) {
	if r.topic, err = v.loadTopic(); err != nil {
		return r, err
	}
	offset, offsetErr := v.parseIntParam("offset", 64)
	sel, err := v.buildTopicRecordsQuery(r.topic)
	if err = cmp.Or(err, offsetErr, sel.checkPartitionsAvailable()); err != nil {
		return r, err
	}
	if r.formats = (records.Filter{KeyFormat: sel.Filter.KeyFormat, ValueFormat: sel.Filter.ValueFormat}); !decode {
		sel.Decoder = nil
	}
	r.within = sel.Ranges[0]
	wanted, missing := r.within, "There is no record at this offset. Retention or compaction may have removed it."
	switch step {
	case "next":
		wanted.Start, missing = max(wanted.Start, min(offset, wanted.End)+1), "No later record was found in this partition."
	case "previous":
		wanted.End, missing = min(wanted.End, offset), "No earlier record was found in this partition."
	default:
		wanted.Start, wanted.End = max(wanted.Start, offset), min(wanted.End-1, offset)+1
	}
	var page records.Page
	if wanted.Start < wanted.End {
		page, err = records.Scan(v.ctx, sel.fetch, records.Query{
			Ranges: []records.OffsetRange{wanted}, NewestFirst: step == "previous", Filter: r.formats, Decoder: sel.Decoder,
			Limit: 1, KeepBytes: keepBytes, BudgetBytes: records.DefaultBudgetBytes,
		})
	}
	if len(page.Records) == 0 && err == nil && (step == "next" || step == "previous") { // Stay at the record.
		v.notices = append(v.notices, ui.NoticeBox(ui.Neutral, missing))
		return v.loadNeighbor("", keepBytes, decode)
	} else if len(page.Records) == 0 {
		return r, cmp.Or(err, newHTTPError(http.StatusNotFound, "%s", missing))
	}
	r.Record = page.Records[0]
	return r, nil
}

// loadWholeRecord fails if a part of the record cannot be read.
func (v *userRequest) loadWholeRecord(decode bool) (loadedRecord, error) {
	r, err := v.loadRecord(records.MaxBatchBytes, decode)
	if r.Problem != "" {
		err = newHTTPError(http.StatusUnprocessableEntity, "%s", r.Problem)
	}
	return r, err
}

func recordDetailPage(v *userRequest) (ui.Page, error) {
	r, err := v.loadNeighbor(v.formValue("step"), detailFieldBytes, true)
	if err != nil {
		return ui.Page{}, err
	}
	headers := ui.NewTable("Headers", "", "Name", "Value")
	for _, header := range r.Headers {
		headers.AddRow(renderKeyOrValuePreview(header.Key.Truncate(listFieldBytes), records.Auto), renderKeyOrValuePreview(header.Value.Truncate(4*listFieldBytes), records.Auto))
	}
	name, maySend := r.topic.name, v.mayChange && r.Problem == "" && !r.topic.isInternal
	_, isEditable := v.fillProduceForm(r)
	offset, url := strconv.FormatInt(r.Offset, 10), v.recordURL(name, "record", r.Partition, r.Offset)
	return ui.Page{
		Title: fmt.Sprintf("Offset %d", r.Offset), Badges: renderStateBadge(string(r.Outcome)), Parents: topicParents(name, ""),
		Actions: g.Group{
			g.If(r.Offset > r.within.Start, ui.ButtonLink("Previous", setQueryParams(url, "step", "previous"))),
			g.If(r.Offset+1 < r.within.End, ui.ButtonLink("Next", setQueryParams(url, "step", "next"))),
			ui.ButtonLink("Read from here", setQueryParams(topicURL(name), "partition", v.formValue("partition"), "from", offset)),
			ui.CopyButton("Copy record", setQueryParams(v.recordURL(name, "download", r.Partition, r.Offset), "part", "record")),
			g.If(maySend && isEditable, ui.ButtonLink("Edit and send", v.recordURL(name, "edit", r.Partition, r.Offset))),
			g.If(maySend, v.newSendAgainForm(name, offset, r.Outcome).AsDialog()),
		},
		Content: g.Group{
			g.If(r.Problem != "", ui.NoticeBox(ui.Warning, r.Problem)),
			ui.StatCardRow(ui.StatCard("Time (UTC)", ui.Timestamp(r.TimestampMs)), ui.StatCard("Partition", r.Partition), ui.StatCard("Compression", r.Codec.String())),
			ui.Toolbar("Apply", ui.HiddenInput("partition", v.formValue("partition")), ui.HiddenInput("offset", offset), v.renderFormatDropdowns()),
			h.Div(h.ID("record"), h.Data("outcome", string(r.Outcome)), v.renderKeyOrValueSection("Key", r, serde.Key), v.renderKeyOrValueSection("Value", r, serde.Value),
				g.If(len(r.Headers) > 0, ui.Section("Headers", headers))),
		},
	}, nil
}

func (v *userRequest) renderKeyOrValueSection(title string, r loadedRecord, part serde.Part) g.Node {
	f, format := *r.Field(part), r.formats.Format(part)
	if f.Shown().Size <= 0 {
		return ui.Section(title, h.Pre(h.Class("card"), renderKeyOrValuePreview(f, format)))
	}
	text, used := f.Decode(format)
	content, summary := ui.SanitizedText(text), fmt.Sprintf("%s, %s", used, ui.FormatBytes(f.Size))
	switch used {
	case records.JSON:
		content = ui.HighlightedJSON(text)
	case records.Hex:
		content = g.Text(hex.Dump(f.Bytes))
	}
	var problem, schemaLink g.Node
	if f.IsDecoded() {
		summary = fmt.Sprintf("%s, %s", f.Decoded.Format, ui.FormatBytes(f.Size))
		schemaLink = g.If(f.Decoded.ID != "" && v.hasRegistry(),
			ui.Link("Schema "+f.Decoded.ID, setQueryParams(schemasURL+"/id", "id", f.Decoded.ID, "subject", part.Subject(r.topic.name))))
	} else if f.Decoded != nil {
		problem = ui.NoticeBox(ui.Warning, fmt.Sprintf("The %v looks encoded, but is shown as it is, because %v.", part, f.Decoded.Err))
	}
	if shown := f.Shown(); shown.IsTruncated() {
		summary += fmt.Sprintf(", shown: first %s of %s", ui.FormatBytes(len(shown.Bytes)), ui.FormatBytes(shown.Size))
	}
	url := setQueryParams(v.recordURL(r.topic.name, "download", r.Partition, r.Offset), "part", part.String())
	return ui.Section(title, g.Group{problem, h.Pre(h.Class("card "+string(used)), h.TabIndex("0"), content)},
		ui.MutedText(summary), schemaLink, ui.CopyButton("Copy "+part.String(), setQueryParams(url, "shown", "true")), ui.ButtonLink("Download "+part.String(), url))
}

// downloadRecordPart returns the bytes of the key or the value, as the parameter "part" says. With the parameter
// "shown" it returns the text that the pages show. The part "record" is the record's line in an export.
func downloadRecordPart(v *userRequest) (fileDownload, error) {
	part, asText := serde.Value, v.formValue("shown") != "" || v.formValue("part") == "record"
	if v.formValue("part") == "key" {
		part = serde.Key
	}
	r, err := v.loadWholeRecord(asText)
	name := fmt.Sprintf("%s-%d-%d", r.topic.name, r.Partition, r.Offset)
	if v.formValue("part") == "record" {
		return fileDownload{name + ".json", func(w io.Writer) error {
			_, err := w.Write(records.AppendJSONLine(nil, r.Record, r.formats))
			return err
		}}, err
	}
	content, extension := r.Field(part).Bytes, "bin"
	if asText {
		text, _ := r.Field(part).Decode(r.formats.Format(part))
		content, extension = []byte(text), "txt"
	}
	return fileDownload{fmt.Sprintf("%s-%v.%s", name, part, extension), func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	}}, err
}
