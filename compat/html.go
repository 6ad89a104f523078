package compat

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/compat/scenario"
)

//go:embed page.html.tmpl
var pageText string

var page = template.Must(template.New("page").Funcs(template.FuncMap{
	"percent": percentRoundedDown,
	"seconds": func(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) },
	"join":    func(all []string) string { return strings.Join(all, ", ") },
	"lines":   indentProtocolMessage,
	"state":   apiVersionCSSClass,
	"title":   apiVersionTooltip,
}).Parse(pageText))

// percentRoundedDown formats a percentage. It rounds down, so that a pass rate with one failure
// among thousands is not shown as 100%.
func percentRoundedDown(p float64) string {
	return strings.TrimSuffix(fmt.Sprintf("%.1f", math.Floor(p*10)/10), ".0") + " %"
}

// WriteHTML writes the report as a self-contained HTML page. If a second report is given, the page
// shows both reports and marks the differences.
func (r *Report) WriteHTML(w io.Writer, against *Report) error {
	return page.Execute(w, newHTMLReportData(r, against))
}

// htmlReportData is the data passed to the HTML report template.
type htmlReportData struct {
	Title     string
	Sides     []htmlBrokerReport
	Against   bool
	Different int
	Areas     []htmlScenarioCategory
	Scenarios []htmlScenarioRow
	APIs      []htmlAPIRow
}

// htmlBrokerReport is one broker's report, as shown on the HTML page.
type htmlBrokerReport struct {
	*Report

	All  OutcomeCounts
	Took time.Duration
}

// htmlScenarioCategory is one category of scenarios on the HTML page, such as "produce". It holds the
// outcome counts for each broker.
type htmlScenarioCategory struct {
	Name      string
	Counts    []OutcomeCounts
	Scenarios []htmlScenarioRow
}

// htmlScenarioRow is a scenario with its results, one for each broker.
type htmlScenarioRow struct {
	Result

	Is   string // Keywords that the page's filter matches against.
	Open bool
	Ends []htmlScenarioResult
}

// htmlScenarioResult is the result of a scenario on one broker. A failure message of the form "X: got Y,
// want Z" is split into the fields At, Got and Want.
type htmlScenarioResult struct {
	Result

	Broker        string
	At, Got, Want string
}

// htmlAPIRow is one row of the API table in the HTML report. It shows the versions of one API on
// each broker.
type htmlAPIRow struct {
	Key      int16
	Name     string
	Versions [][]scenario.APIVersionResult
}

// apiVersionCSSClass returns the CSS class for an API version in the HTML report.
func apiVersionCSSClass(v scenario.APIVersionResult) string {
	switch {
	case v.Unsound:
		return "unsound"
	case v.Answered:
		return "sound"
	}
	return "unasked"
}

// apiVersionTooltip returns the tooltip for an API version in the HTML report.
func apiVersionTooltip(v scenario.APIVersionResult) string {
	return map[string]string{
		"sound":   "advertised, answered, and exactly as the version says",
		"unsound": "advertised and answered, but not as the version says",
		"unasked": "advertised; no answer was read",
	}[apiVersionCSSClass(v)]
}

func newHTMLReportData(r, against *Report) htmlReportData {
	v := htmlReportData{Title: "moldau-compat: " + r.BrokerName(), Against: against != nil}
	reports := []*Report{r}
	if against != nil {
		reports = append(reports, against)
		v.Title += " and " + against.BrokerName()
		v.Different = len(r.DiffResults(against))
	}
	for _, one := range reports {
		side := htmlBrokerReport{Report: one}
		_, side.All = one.CountsByCategory()
		for _, res := range one.Results {
			side.Took += res.Took
		}
		v.Sides = append(v.Sides, side)
	}
	v.Scenarios = buildHTMLScenarioRows(reports)
	for _, s := range v.Scenarios {
		if n := len(v.Areas); n == 0 || v.Areas[n-1].Name != s.Area {
			v.Areas = append(v.Areas, htmlScenarioCategory{Name: s.Area})
		}
		area := &v.Areas[len(v.Areas)-1]
		area.Scenarios = append(area.Scenarios, s)
	}
	for i := range v.Areas {
		for _, one := range reports {
			v.Areas[i].Counts = append(v.Areas[i].Counts, one.countOutcomes(v.Areas[i].Name))
		}
	}
	v.APIs = buildHTMLAPIRows(reports)
	return v
}

// countOutcomes counts the outcomes of the scenarios in one feature area, such as "produce".
func (r *Report) countOutcomes(area string) OutcomeCounts {
	c := OutcomeCounts{Area: area}
	for _, res := range r.Results {
		if res.Area == area {
			c.add(res.Outcome)
		}
	}
	return c
}

// buildHTMLScenarioRows returns the scenarios of all reports, sorted by id.
func buildHTMLScenarioRows(reports []*Report) []htmlScenarioRow {
	var all []htmlScenarioRow
	for _, r := range reports {
		for _, res := range r.Results {
			i, found := slices.BinarySearchFunc(all, res.ID, func(s htmlScenarioRow, id string) int { return strings.Compare(s.ID, id) })
			if !found {
				all = slices.Insert(all, i, htmlScenarioRow{Result: res})
			}
			all[i].Ends = append(all[i].Ends, newHTMLScenarioResult(r.BrokerName(), res))
		}
	}
	var differ []string
	if len(reports) == 2 {
		for _, d := range reports[0].DiffResults(reports[1]) {
			differ = append(differ, d.ID)
		}
	}
	for i := range all {
		s := &all[i]
		var is []string
		for _, end := range s.Ends {
			is = append(is, string(end.Outcome))
			s.Open = s.Open || end.Outcome == Failed
		}
		if slices.Contains(differ, s.ID) {
			is = append(is, "different")
		}
		s.Is = strings.Join(is, " ")
	}
	return all
}

// gotWant matches the message of a failed comparison (see scenario.RequireEqual).
var gotWant = regexp.MustCompile(`(?s)^(.*?): got (.*), want (.*)$`)

func newHTMLScenarioResult(broker string, res Result) htmlScenarioResult {
	end := htmlScenarioResult{Result: res, Broker: broker}
	if m := gotWant.FindStringSubmatch(res.Why); m != nil && res.Outcome == Failed {
		end.At, end.Got, end.Want, end.Why = m[1], m[2], m[3], ""
	}
	return end
}

func buildHTMLAPIRows(reports []*Report) []htmlAPIRow {
	var all []htmlAPIRow
	for side, r := range reports {
		for _, api := range r.APIs {
			i, found := slices.BinarySearchFunc(all, api.Key, func(a htmlAPIRow, key int16) int { return int(a.Key) - int(key) })
			if !found {
				all = slices.Insert(all, i, htmlAPIRow{Key: api.Key, Name: api.Name, Versions: make([][]scenario.APIVersionResult, len(reports))})
			}
			all[i].Versions[side] = api.Versions
		}
	}
	return all
}

// indentProtocolMessage splits the text form of a request or response into indented lines. Short lists and
// structures stay on one line.
func indentProtocolMessage(s string) string {
	const short = 72
	var b strings.Builder
	depth := 0
	for i := 0; i < len(s); {
		switch c := s[i]; c {
		case '"', '<':
			n := indexAfterLiteral(s[i:])
			b.WriteString(s[i : i+n])
			i += n
			continue
		case '{', '[':
			if n := indexAfterClosingBracket(s[i:]); n <= short {
				b.WriteString(s[i : i+n])
				i += n
				continue
			}
			depth++
			b.WriteByte(c)
			writeNewlineAndIndent(&b, depth)
		case '}', ']':
			depth = max(depth-1, 0)
			writeNewlineAndIndent(&b, depth)
			b.WriteByte(c)
		case ' ':
			if depth == 0 {
				b.WriteByte(c)
			} else {
				writeNewlineAndIndent(&b, depth)
			}
		default:
			b.WriteByte(c)
		}
		i++
	}
	return b.String()
}

func writeNewlineAndIndent(b *strings.Builder, depth int) {
	b.WriteString("\n" + strings.Repeat("  ", depth))
}

// indexAfterLiteral returns the length of the string or byte literal at the start of s.
func indexAfterLiteral(s string) int {
	end := byte('>')
	if s[0] == '"' {
		end = '"'
	}
	for i := 1; i < len(s); i++ {
		switch {
		case s[i] == '\\' && end == '"':
			i++
		case s[i] == end:
			return i + 1
		}
	}
	return len(s)
}

// indexAfterClosingBracket returns the length of the structure or list at the start of s.
func indexAfterClosingBracket(s string) int {
	depth := 0
	for i := 0; i < len(s); {
		switch s[i] {
		case '"', '<':
			i += indexAfterLiteral(s[i:])
			continue
		case '{', '[':
			depth++
		case '}', ']':
			if depth--; depth == 0 {
				return i + 1
			}
		}
		i++
	}
	return len(s)
}
