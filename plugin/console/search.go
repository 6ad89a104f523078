package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/internal/client/serde"
	"github.com/moldau-broker/moldau/internal/slots"
	"github.com/moldau-broker/moldau/plugin/console/internal/records"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
)

const progressInterval = 200 * time.Millisecond

// recordList reads the records of one page. Without a filter, it takes one step of a scan. With a filter it is a
// search, which goes on until the page is full or the topic ends.
//
// The first step runs before the page is written, so that its errors get their HTTP status. The other steps run
// while the page is written, and add rows to its table. So a search needs no script and no state in the broker,
// and it stops when the browser stops loading.
type recordList struct {
	v       *userRequest
	topic   topic
	query   topicRecordsQuery // Its ranges are those that scanner reads.
	columns []serde.Column
	scanner *records.Scanner
	step    records.Page // The newest one.

	totalOffsets int64
	found        int
	unsearched   records.Unsearched // Of the earlier scanners.
	err          error              // Why a search has ended early.
}

func newRecordList(v *userRequest, t topic, query topicRecordsQuery, columns []serde.Column) *recordList {
	query.Limit, query.KeepBytes = rowsPerPage, listFieldBytes
	if len(columns) > 0 {
		query.KeepBytes = detailFieldBytes
	}
	l := &recordList{v: v, topic: t, query: query, columns: columns, scanner: records.NewScanner(query.Query), step: records.Page{Rest: query.Ranges}}
	l.totalOffsets = l.countRemainingOffsets()
	return l
}

func (l *recordList) countRemainingOffsets() int64 {
	return l.step.CountRemainingOffsets() + records.Page{Rest: l.query.laterRanges}.CountRemainingOffsets()
}

func (l *recordList) isFinished() bool {
	return l.found == rowsPerPage || l.countRemainingOffsets() == 0
}

func (l *recordList) takeStep(ctx context.Context, fetch records.FetchFunc) (err error) {
	if l.step.CountRemainingOffsets() == 0 && len(l.query.laterRanges) > 0 {
		l.query.Ranges, l.query.laterRanges = splitRanges(l.query.laterRanges)
		l.query.Limit, l.unsearched = rowsPerPage-l.found, l.unsearched.Plus(l.step.Unsearched)
		l.scanner = records.NewScanner(l.query.Query)
	}
	l.step, err = l.scanner.Next(ctx, fetch)
	l.found += len(l.step.Records)
	return err
}

// nextPageURL returns the URL of the page that reads what is left, or "" if nothing is left.
func (l *recordList) nextPageURL() string {
	rest, first := l.step.Rest, ""
	if l.countRemainingOffsets() == 0 {
		return ""
	} else if l.step.CountRemainingOffsets() == 0 {
		return l.v.currentURL("first", strconv.Itoa(int(l.query.laterRanges[0].Partition)), "start", "", "end", "")
	}
	if rest[0].Partition >= maxBrowsedPartitions {
		first = strconv.Itoa(int(rest[0].Partition))
	}
	if l.query.NewestFirst {
		return l.v.currentURL("first", first, "start", "", "end", formatPageCursor(rest, offsetRangeEnd))
	}
	return l.v.currentURL("first", first, "end", "", "start", formatPageCursor(rest, offsetRangeStart))
}

// renderSearch returns the rest of a search as rows of the table. Rendering it runs the search.
func (l *recordList) renderSearch(table *ui.Table) g.Node {
	return g.NodeFunc(func(w io.Writer) error {
		if !l.isFinished() {
			l.err = l.search(w, table)
		}
		return ui.ProgressUpdate(l.progress(true)).Render(w)
	})
}

func (l *recordList) search(w io.Writer, table *ui.Table) error {
	v := l.v
	ctx, cancel := context.WithTimeout(v.request.Context(), downloadTimeout)
	defer cancel()
	defer v.closeRegistry()
	report := func() error { return cmp.Or(ui.ProgressUpdate(l.progress(false)).Render(w), v.body.sendNow()) }
	if err := report(); err != nil {
		return err
	}
	return runInSlot(ctx, v.downloads, cmp.Or(v.user.name, slots.ClientOf(v.request.RemoteAddr)), func() error {
		cl, err := v.user.newClient(v.node, v.brokers.silentAddresses())
		if err != nil {
			return err
		}
		defer cl.Close()
		fetch, reportedAt := l.topic.newFetchFunc(cl), time.Now()
		for err == nil && !l.isFinished() {
			err = l.takeStep(ctx, fetch)
			for _, r := range l.step.Records {
				err = cmp.Or(err, table.RenderRow(l.renderRecordCells(r)...).Render(w))
			}
			if len(l.step.Records) > 0 || time.Since(reportedAt) >= progressInterval {
				err, reportedAt = cmp.Or(err, report()), time.Now()
			}
		}
		return err
	})
}

func (l *recordList) progress(isFinal bool) ui.Progress {
	searched := l.totalOffsets - l.countRemainingOffsets()
	found := "Found " + ui.FormatCountWithNoun(l.found, "record")
	if l.found == 0 && searched == l.totalOffsets {
		found = "No records found"
	}
	text := fmt.Sprintf("%s in %s of %s", found, ui.FormatCount(searched), ui.FormatCountWithNoun(l.totalOffsets, "offset"))
	if !l.v.isFirstPage() {
		text += " after the previous page"
	}
	if l.query.unavailablePartitions > 0 {
		text += ", without " + ui.FormatCountWithNoun(l.query.unavailablePartitions, "unavailable partition")
	}
	return ui.Progress{Done: float64(searched+1) / float64(l.totalOffsets+1), Text: text + ".", ContinueURL: l.nextPageURL(), IsFinal: isFinal}
}

func (v *userRequest) isFirstPage() bool {
	return v.formValue("start")+v.formValue("end")+v.formValue("first") == ""
}

// renderEnd returns what follows the table. It is computed when it is rendered, because a search ends only then.
func (l *recordList) renderEnd() g.Node {
	return g.NodeFunc(func(w io.Writer) error {
		var out g.Group
		warnIf := func(condition bool, text string) { out = append(out, g.If(condition, ui.NoticeBox(ui.Warning, text))) }
		if errors.Is(l.err, context.DeadlineExceeded) {
			warnIf(true, "The search reached its time limit. The next page continues from there.")
		} else if l.err != nil {
			out = append(out, ui.NoticeBox(ui.Bad, fmt.Sprintf("The search has ended early: %v. The next page continues from there.", l.err)))
		}
		unsearched := l.unsearched.Plus(l.step.Unsearched)
		warnIf(unsearched.Truncated > 0, fmt.Sprintf("The search saw only the first %s of %s keys or values. An export searches all bytes.",
			ui.FormatBytes(records.MaxSearchBytes), ui.FormatCount(unsearched.Truncated)))
		warnIf(unsearched.Undecoded > 0, fmt.Sprintf("The search saw %s keys or values only as bytes. The first was not decoded, because %v.",
			ui.FormatCount(unsearched.Undecoded), unsearched.FirstErr))
		unseen, compared := l.scanner.UnseenFields()
		warnIf(compared > 0 && len(unseen) > 0 && l.found == 0,
			"None of the "+ui.FormatCountWithNoun(compared, "searched record")+" has the field "+strings.Join(unseen, " or ")+".")
		label := "Newer"
		if l.query.NewestFirst {
			label = "Older"
		}
		var summary string
		if rest := l.countRemainingOffsets(); rest > 0 {
			summary = ui.FormatCountWithNoun(rest, strings.ToLower(label)+" offset")
		}
		return append(out,
			g.If(l.query.Filter.HasConditions(), h.P(h.Class("without-script"), g.Text(l.progress(true).Text))),
			ui.Footer(summary, g.If(!l.v.isFirstPage(), ui.ButtonLink("First page", l.v.currentURL("start", "", "end", "", "first", ""))),
				g.If(summary != "", ui.ButtonLink(label, l.nextPageURL()))),
		).Render(w)
	})
}
