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
	"percent": percent,
	"seconds": func(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) },
	"join":    func(all []string) string { return strings.Join(all, ", ") },
	"lines":   indentMessage,
	"state":   versionCSSClass,
	"title":   versionTooltip,
}).Parse(pageText))

// percent rounds down, so that a single failure among thousands does not become 100 %.
func percent(p float64) string {
	return strings.TrimSuffix(fmt.Sprintf("%.1f", math.Floor(p*10)/10), ".0") + " %"
}

// WriteHTML writes the report as one page without external files. If against is not nil, the
// page shows both reports and marks the differences.
func (r *Report) WriteHTML(w io.Writer, against *Report) error {
	return page.Execute(w, newPageView(r, against))
}

// pageView is the data passed to the HTML report template.
type pageView struct {
	Title     string
	Sides     []pageBrokerReport
	Against   bool
	Different int
	Areas     []pageArea
	Scenarios []pageScenario
	APIs      []pageAPI
}

// pageBrokerReport is one broker's report, as shown on the HTML page.
type pageBrokerReport struct {
	*Report

	All  Count
	Took time.Duration
}

// pageArea is one area (category) of scenarios on the HTML page, with the outcome counts for
// each broker.
type pageArea struct {
	Name      string
	Counts    []Count
	Scenarios []pageScenario
}

// pageScenario is a scenario with its results, one for each broker.
type pageScenario struct {
	Result

	Is   string // Keywords that the page's filter matches against.
	Open bool
	Ends []pageResult
}

// pageResult is the result of a scenario on one broker. A failure message of the form "X: got Y,
// want Z" is split into the fields At, Got and Want.
type pageResult struct {
	Result

	Broker        string
	At, Got, Want string
}

// pageAPI is an API with its versions on each broker.
type pageAPI struct {
	Key      int16
	Name     string
	Versions [][]scenario.Version
}

// versionCSSClass returns the CSS class for an API version in the HTML report.
func versionCSSClass(v scenario.Version) string {
	switch {
	case v.Unsound:
		return "unsound"
	case v.Answered:
		return "sound"
	}
	return "unasked"
}

// versionTooltip returns the tooltip for an API version in the HTML report.
func versionTooltip(v scenario.Version) string {
	return map[string]string{
		"sound":   "advertised, answered, and exactly as the version says",
		"unsound": "advertised and answered, but not as the version says",
		"unasked": "advertised; no answer was read",
	}[versionCSSClass(v)]
}

func newPageView(r, against *Report) pageView {
	v := pageView{Title: "moldau-compat: " + r.Broker(), Against: against != nil}
	reports := []*Report{r}
	if against != nil {
		reports = append(reports, against)
		v.Title += " and " + against.Broker()
		v.Different = len(r.Differences(against))
	}
	for _, one := range reports {
		side := pageBrokerReport{Report: one}
		_, side.All = one.Counts()
		for _, res := range one.Results {
			side.Took += res.Took
		}
		v.Sides = append(v.Sides, side)
	}
	v.Scenarios = pageScenarios(reports)
	for _, s := range v.Scenarios {
		if n := len(v.Areas); n == 0 || v.Areas[n-1].Name != s.Area {
			v.Areas = append(v.Areas, pageArea{Name: s.Area})
		}
		area := &v.Areas[len(v.Areas)-1]
		area.Scenarios = append(area.Scenarios, s)
	}
	for i := range v.Areas {
		for _, one := range reports {
			v.Areas[i].Counts = append(v.Areas[i].Counts, one.countOutcomes(v.Areas[i].Name))
		}
	}
	v.APIs = pageAPIs(reports)
	return v
}

// countOutcomes counts the outcomes of the scenarios in one area.
func (r *Report) countOutcomes(area string) Count {
	c := Count{Area: area}
	for _, res := range r.Results {
		if res.Area == area {
			c.add(res.Outcome)
		}
	}
	return c
}

// pageScenarios returns the scenarios of all reports, sorted by id.
func pageScenarios(reports []*Report) []pageScenario {
	var all []pageScenario
	for _, r := range reports {
		for _, res := range r.Results {
			i, found := slices.BinarySearchFunc(all, res.ID, func(s pageScenario, id string) int { return strings.Compare(s.ID, id) })
			if !found {
				all = slices.Insert(all, i, pageScenario{Result: res})
			}
			all[i].Ends = append(all[i].Ends, newPageResult(r.Broker(), res))
		}
	}
	var differ []string
	if len(reports) == 2 {
		for _, d := range reports[0].Differences(reports[1]) {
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

// gotWant matches the message of a failed comparison (see scenario.Equal).
var gotWant = regexp.MustCompile(`(?s)^(.*?): got (.*), want (.*)$`)

func newPageResult(broker string, res Result) pageResult {
	end := pageResult{Result: res, Broker: broker}
	if m := gotWant.FindStringSubmatch(res.Why); m != nil && res.Outcome == Failed {
		end.At, end.Got, end.Want, end.Why = m[1], m[2], m[3], ""
	}
	return end
}

func pageAPIs(reports []*Report) []pageAPI {
	var all []pageAPI
	for side, r := range reports {
		for _, api := range r.APIs {
			i, found := slices.BinarySearchFunc(all, api.Key, func(a pageAPI, key int16) int { return int(a.Key) - int(key) })
			if !found {
				all = slices.Insert(all, i, pageAPI{Key: api.Key, Name: api.Name, Versions: make([][]scenario.Version, len(reports))})
			}
			all[i].Versions[side] = api.Versions
		}
	}
	return all
}

// indentMessage breaks a readable request or response into indented lines. Short lists and structures
// stay on one line.
func indentMessage(s string) string {
	const short = 72
	var b strings.Builder
	depth := 0
	for i := 0; i < len(s); {
		switch c := s[i]; c {
		case '"', '<':
			n := literalLength(s[i:])
			b.WriteString(s[i : i+n])
			i += n
			continue
		case '{', '[':
			if n := structureLength(s[i:]); n <= short {
				b.WriteString(s[i : i+n])
				i += n
				continue
			}
			depth++
			b.WriteByte(c)
			newLine(&b, depth)
		case '}', ']':
			depth = max(depth-1, 0)
			newLine(&b, depth)
			b.WriteByte(c)
		case ' ':
			if depth == 0 {
				b.WriteByte(c)
			} else {
				newLine(&b, depth)
			}
		default:
			b.WriteByte(c)
		}
		i++
	}
	return b.String()
}

func newLine(b *strings.Builder, depth int) {
	b.WriteString("\n" + strings.Repeat("  ", depth))
}

// literalLength returns the length of the string or byte literal at the start of s.
func literalLength(s string) int {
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

// structureLength returns the length of the structure or list at the start of s.
func structureLength(s string) int {
	depth := 0
	for i := 0; i < len(s); {
		switch s[i] {
		case '"', '<':
			i += literalLength(s[i:])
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
