package compat

import (
	"encoding/xml"
	"fmt"
	"io"
	"strings"
	"time"
)

type junitSuite struct {
	XMLName    xml.Name        `xml:"testsuite"`
	Name       string          `xml:"name,attr"`
	Timestamp  string          `xml:"timestamp,attr"`
	Tests      int             `xml:"tests,attr"`
	Failures   int             `xml:"failures,attr"`
	Errors     int             `xml:"errors,attr"`
	Skipped    int             `xml:"skipped,attr"`
	Properties []junitProperty `xml:"properties>property"`
	Cases      []junitCase     `xml:"testcase"`
}

type junitProperty struct {
	Name  string `xml:"name,attr"`
	Value string `xml:"value,attr"`
}

type junitCase struct {
	Class   string        `xml:"classname,attr"`
	Name    string        `xml:"name,attr"`
	Seconds string        `xml:"time,attr,omitempty"`
	Failure *junitMessage `xml:"failure"`
	Error   *junitMessage `xml:"error"`
	Skipped *junitMessage `xml:"skipped"`
}

type junitMessage struct {
	Message string `xml:"message,attr"`
	Type    string `xml:"type,attr,omitempty"`
	Body    string `xml:",chardata"`
}

// WriteJUnit writes the report in JUnit's XML format. Unexpected results are failures there, and expected failures
// are skipped tests. Report.Warnings become an error of an additional test.
func (r *Report) WriteJUnit(w io.Writer) error {
	s := junitSuite{
		Name: "moldau-compat " + r.Broker.String(), Timestamp: r.Date.Format(time.RFC3339),
		Properties: []junitProperty{{"suite_version", r.SuiteVersion}, {"kafka_releases", strings.Join(r.KafkaReleases, " ")}},
	}
	for _, res := range r.Results {
		c := junitCase{Class: res.Area, Name: res.ID, Seconds: fmt.Sprintf("%.3f", res.Took.Seconds())}
		switch {
		case res.Unexpected():
			s.Failures++
			c.Failure = &junitMessage{res.Verdict(), string(res.Outcome), res.Explain()}
		case res.Outcome != Passed:
			s.Skipped++
			c.Skipped = &junitMessage{Message: res.Verdict()}
		}
		s.Cases = append(s.Cases, c)
	}
	if warnings := r.Warnings(); len(warnings) > 0 {
		s.Errors++
		s.Cases = append(s.Cases, junitCase{Class: "run", Name: "run", Error: &junitMessage{Message: strings.Join(warnings, "\n")}})
	}
	s.Tests = len(s.Cases)
	text, err := xml.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "%s%s\n", xml.Header, text)
	return err
}
