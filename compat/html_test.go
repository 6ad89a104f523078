package compat

import (
	"bytes"
	"encoding/xml"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// hostile is text that a malicious broker could send to inject HTML or JavaScript into the report.
const hostile = `</pre></script><script>alert(1)</script>" onload='x' <!-- & {{.}}`

// renderHTML renders reports as HTML. It returns the page, the id attributes and the number of elements
// for each tag name. It fails the test if the page is not well formed, or has an event handler or a
// src attribute.
func renderHTML(t *testing.T, reports ...*Report) (text string, ids []string, elements map[string]int) {
	t.Helper()
	var b bytes.Buffer
	if err := WriteHTML(&b, reports...); err != nil {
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
// content of the script and style elements.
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
	return strings.Replace(text, "<!DOCTYPE html>", "", 1)
}

func TestPage(t *testing.T) {
	ours, _ := runInBubble(t, new(stubBroker).runner(), everyOutcome...)
	theirs := &Report{Broker: Broker{Name: "Other", Version: "1.0"}, Results: []Result{{ID: "z.only-there", Area: "z", Outcome: Passed}}}
	text, ids, elements := renderHTML(t, ours, theirs)
	for _, s := range append(slices.Clone(everyOutcome), scenario.Scenario{ID: "z.only-there"}) {
		if !slices.Contains(ids, s.ID) {
			t.Errorf("%s is not on the page", s.ID)
		}
	}
	requireContains(t, text, "55 %</span><small>5 of 9", "Other<small>1.0", "2000-01-01", "checked against Apache Kafka 4.4.0",
		"brokers: got 1, want 7", "<pre>MetadataRequest v1 {Topics:[]}</pre>", "--case a.fails", "ListGroups is not advertised")
	if m := regexp.MustCompile(`(?i)(https?:|//[a-z]|url\(|@import|<link|<img)`).FindString(text); m != "" || elements["script"] != 1 {
		t.Errorf("the page needs something from outside: %q, %d scripts", m, elements["script"])
	}
}

// TestPageOfAHostileBroker checks that the HTML report escapes all text that comes from a broker or a report file.
func TestPageOfAHostileBroker(t *testing.T) {
	exchange := scenario.Exchange{Request: hostile, Response: hostile, KafkaResponse: hostile, KafkaRelease: hostile}
	r := &Report{
		Broker: Broker{hostile, hostile, hostile}, Outages: []string{hostile},
		APIs: []AdvertisedAPI{{Name: hostile, Versions: []scenario.APIVersionResult{{}}}},
		Results: []Result{{
			ID: "a.b" + hostile, Area: "a" + hostile, Rule: hostile, Sources: []string{hostile}, Since: hostile, Outcome: hostile,
			Why: hostile, Left: []string{hostile}, Repeat: hostile,
			Differences: []scenario.Difference{{Message: hostile, At: hostile, Exchanges: []scenario.Exchange{exchange, exchange}}},
		}},
	}
	text, _, elements := renderHTML(t, r, r)
	if elements["script"] != 1 || strings.Contains(text, "<script>alert") || strings.Contains(text, "<!-- &") {
		t.Errorf("%d scripts; a broker's text became part of the page", elements["script"])
	}
	requireContains(t, text, "&lt;/script&gt;&lt;script&gt;alert(1)")
}

func TestLines(t *testing.T) {
	long := strings.Repeat("y", 70)
	for in, want := range map[string]string{
		"XRequest v1 {A:1 B:[1 2]}":                            "XRequest v1 {A:1 B:[1 2]}",
		`XRequest v1 {A:"` + long + `" B:[1 2]}`:               "XRequest v1 {\n  A:\"" + long + "\"\n  B:[1 2]\n}",
		`R v1 {A:"a } \" b" B:[{C:<` + long + `> D:1} {C:2}]}`: "R v1 {\n  A:\"a } \\\" b\"\n  B:[\n    {\n      C:<" + long + ">\n      D:1\n    }\n    {C:2}\n  ]\n}",
		"cut {A:[" + long + "…":                                "cut {\n  A:[\n    " + long + "…",
		"}]":                                                   "\n}\n]",
		`"`:                                                    `"`,
	} {
		if got := indentProtocolMessage(in); got != want {
			t.Errorf("%s became\n%s", in, got)
		}
	}
}
