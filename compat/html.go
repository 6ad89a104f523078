package compat

import (
	_ "embed"
	"html/template"
	"io"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/compat/scenario"
)

//go:embed page.html.tmpl
var pageText string

var page = template.Must(template.New("page").Funcs(template.FuncMap{
	"label":     Outcome.label,
	"coreLabel": Summary.coreLabel,
	"suite":     (*Report).describeSuite,
	"skipped":   (*Report).countSkipped,
	"lines":     indentProtocolMessage,
	"join":      strings.Join,
	"isLast":    func(i int, all []scenario.Exchange) bool { return i == len(all)-1 },
}).Parse(pageText))

// WriteHTML writes a self-contained HTML page with the reports side by side.
func WriteHTML(w io.Writer, reports ...*Report) error {
	data := pageData{
		Reports: reports, APIs: alignAPIs(reports),
		Outcomes: []Outcome{Passed, Differs, Failed, Crashed, NotOffered, Skipped},
	}
	for _, row := range alignResults(reports) {
		s := pageScenario{Result: firstResult(row), Results: row}
		if len(data.Areas) == 0 || data.Areas[len(data.Areas)-1].Name != s.Area {
			data.Areas = append(data.Areas, pageArea{Name: s.Area})
		}
		area := &data.Areas[len(data.Areas)-1]
		area.Scenarios = append(area.Scenarios, s)
	}
	return page.Execute(w, data)
}

type pageData struct {
	Reports  []*Report
	Outcomes []Outcome
	Areas    []pageArea
	APIs     []pageAPI
}

type pageArea struct {
	Name      string
	Scenarios []pageScenario
}

type pageScenario struct {
	*Result // Any result, for the fields that come from the scenario.

	Results []*Result // One for each report, or nil.
}

type pageAPI struct {
	Key      int16
	Name     string
	Versions [][]scenario.APIVersionResult // One list for each report.
}

func alignAPIs(reports []*Report) []pageAPI {
	var all []pageAPI
	for side, r := range reports {
		for _, api := range r.APIs {
			i, found := slices.BinarySearchFunc(all, api.Key, func(a pageAPI, key int16) int { return int(a.Key) - int(key) })
			if !found {
				all = slices.Insert(all, i, pageAPI{api.Key, api.Name, make([][]scenario.APIVersionResult, len(reports))})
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
