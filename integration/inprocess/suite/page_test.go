package suite_test

import (
	"bytes"
	"encoding/xml"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/compat"
	"github.com/moldau-broker/moldau/compat/scenario"
)

// hostile is text that a malicious broker could send to inject HTML or JavaScript into the report.
const hostile = `</pre></script><script>alert(1)</script>" onload='x' <!-- & {{.}}`

// renderHTML renders a report as HTML. It returns the page, the id attributes and the number of elements
// for each tag name. It fails the test if the page is not well formed, or has an event handler or a
// src attribute.
func renderHTML(t *testing.T, r, against *compat.Report) (text string, ids []string, elements map[string]int) {
	t.Helper()
	var b bytes.Buffer
	if err := r.WriteHTML(&b, against); err != nil {
		t.Fatal(err)
	}
	text = b.String()
	d := xml.NewDecoder(strings.NewReader(htmlToXML(t, text)))
	d.Entity = xml.HTMLEntity
	elements = map[string]int{}
	for {
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			return text, ids, elements
		}
		if err != nil {
			t.Fatalf("not well formed: %v", err)
		}
		if e, ok := token.(xml.StartElement); ok {
			elements[e.Name.Local]++
			for _, a := range e.Attr {
				if a.Name.Local == "id" {
					ids = append(ids, a.Value)
				}
				if strings.HasPrefix(a.Name.Local, "on") || a.Name.Local == "src" {
					t.Errorf("<%s %s=%q>", e.Name.Local, a.Name.Local, a.Value)
				}
			}
		}
	}
}

// htmlToXML converts an HTML page so that an XML parser accepts it. It removes the doctype and the
// content of the script and style elements. It also gives a value to attributes that have none.
func htmlToXML(t *testing.T, text string) string {
	t.Helper()
	for _, name := range []string{"script", "style"} {
		_, rest, ok := strings.Cut(text, "<"+name+">")
		body, _, closed := strings.Cut(rest, "</"+name+">")
		if !ok || !closed {
			t.Fatalf("there is no <%s>", name)
		}
		text = strings.Replace(text, body, "", 1)
	}
	text = regexp.MustCompile(`<(details|div)([^>]*) (open|hidden)>`).ReplaceAllString(text, `<$1$2 $3="">`)
	return strings.Replace(text, "<!DOCTYPE html>", "", 1)
}

func TestPage(t *testing.T) {
	r := runFakeScenarios(t, compat.Runner{})
	text, ids, elements := renderHTML(t, r, nil)
	for _, s := range made {
		if !slices.Contains(ids, s.ID) {
			t.Errorf("%s is not on the page", s.ID)
		}
	}
	if elements["details"] != len(made) || elements["script"] != 1 {
		t.Errorf("%d scenarios and %d scripts", elements["details"], elements["script"])
	}
	for _, want := range []string{
		`>50 %</b>`, // Three of the six applicable scenarios did not fail.
		`<dt>at</dt><dd>topics</dd><dt>expected</dt><dd class="want">7</dd><dt>got</dt><dd class="got">0</dd>`,
		`<pre class="request">MetadataRequest v1 {Topics:[]}</pre>`,
		"<dt>not undone</dt><dd>a setting</dd>",
		"Kafka does so since 4.0.",
		`<dt>reason</dt><dd>Metadata 90 to 99 is not advertised</dd>`,
		`<span class="sound" title="advertised, answered, and exactly as the version says">1</span>`,
		`<span class="unasked" title="advertised; no answer was read">`,
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	if m := regexp.MustCompile(`(?i)(https?:|//[a-z]|url\(|@import|<link|<img)`).FindString(text); m != "" {
		t.Errorf("the page needs something from outside: %q", m)
	}
}

// TestPageOfTwo checks that an HTML report that compares two brokers has a column for each broker,
// and marks the scenarios with different outcomes.
func TestPageOfTwo(t *testing.T) {
	here := &compat.Report{Bootstrap: "one:9092", Results: []compat.Result{{ID: "a.x", Area: "a", Outcome: compat.Passed}, {ID: "b.y", Area: "b", Outcome: compat.Failed, Why: "p: got 1, want 2"}}}
	there := &compat.Report{Bootstrap: "two:9092", Results: []compat.Result{{ID: "a.x", Area: "a", Outcome: compat.Passed}, {ID: "b.y", Area: "b", Outcome: compat.Passed}, {ID: "b.z", Area: "b", Outcome: compat.Deviates}}}
	there.APIs = []compat.AdvertisedAPI{{Key: 3, Name: "Metadata", Max: 1, Versions: []scenario.APIVersionResult{{Version: 0, Answered: true}, {Version: 1, Answered: true, Unsound: true}}}}
	text, ids, elements := renderHTML(t, here, there)
	for _, want := range []string{
		`<strong>1</strong> of 3 scenarios end differently`, `id="b.y" data-is="failed passed different" open`, `id="a.x" data-is="passed passed">`,
		`<h4>two:9092</h4>`, `class="unsound"`, `<th scope="col">one:9092</th><th scope="col">two:9092</th>`, `>50 %</b>`, `>100 %</b>`,
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	if elements["section"] != 4 || !slices.Contains(ids, "b.z") {
		t.Errorf("%d sections, ids %v", elements["section"], ids)
	}
}

// TestPageOfAHostileBroker checks that the HTML report escapes all text that comes from a broker.
func TestPageOfAHostileBroker(t *testing.T) {
	r := &compat.Report{
		Bootstrap: hostile, APIs: []compat.AdvertisedAPI{{Name: hostile, Versions: []scenario.APIVersionResult{{}}}},
		Results: []compat.Result{{
			ID: "a.b" + hostile, Area: "a" + hostile, Says: hostile, Refs: []string{hostile}, Since: hostile, Outcome: compat.Failed,
			Why: "x: got " + hostile + ", want " + hostile, Left: []string{hostile}, Wire: []compat.RequestResponseText{{Request: hostile, Response: hostile}},
		}, {ID: "b", Area: "b", Outcome: compat.Failed, Why: hostile}},
	}
	text, _, elements := renderHTML(t, r, r)
	if elements["script"] != 1 || strings.Contains(text, "<script>alert") || strings.Contains(text, "<!-- &") {
		t.Errorf("%d scripts; a broker's text became part of the page", elements["script"])
	}
	if !strings.Contains(text, "&lt;/script&gt;&lt;script&gt;alert(1)") {
		t.Error("the text itself is not told")
	}
}
