package compat

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/compat/internal/textfile"
	"github.com/moldau-broker/moldau/compat/scenario"
)

// ExpectedFailures lists the scenarios that a broker is known not to pass, by id. It decides which results fail a
// build (see Result.Unexpected), and has no effect on the scores.
type ExpectedFailures map[string]ExpectedFailure

// ExpectedFailure says how a scenario is expected to end.
type ExpectedFailure struct {
	Outcome Outcome `json:"outcome"`
	// Text, if not empty, must be part of the message of every difference. It keeps a known failure from hiding a
	// new one in the same scenario.
	Text string `json:"text,omitempty"`
	// Comment is the reason that the file gives.
	Comment string `json:"comment,omitempty"`
}

func (e ExpectedFailure) matches(r Result) bool {
	return r.Outcome == e.Outcome && !slices.ContainsFunc(r.Differences, e.misses)
}

// misses reports whether the entry does not cover a difference, because the message lacks the entry's text.
func (e ExpectedFailure) misses(d scenario.Difference) bool {
	return !strings.Contains(d.Message, e.Text)
}

// ReadExpectedFailures reads a file with lines of the form
//
//	ID OUTCOME [TEXT] [# COMMENT]
//
// OUTCOME is differs, failed or crashed. The function returns an error for a line that has another form, or that
// names a scenario twice or an unknown one.
func ReadExpectedFailures(name string) (ExpectedFailures, error) {
	text, err := textfile.Read(name)
	if err != nil {
		return nil, err
	}
	all := ExpectedFailures{}
	for i, line := range strings.Split(string(text), "\n") {
		entry, comment, _ := strings.Cut(" "+line, " #")
		words := strings.Fields(entry)
		if len(words) == 0 {
			continue
		}
		switch _, twice := all[words[0]]; {
		case !knownIDs()[words[0]]:
			return nil, fmt.Errorf("%s:%d: there is no scenario %s", name, i+1, words[0])
		case twice:
			return nil, fmt.Errorf("%s:%d: %s is listed twice", name, i+1, words[0])
		case len(words) < 2 || !Outcome(words[1]).IsFailure():
			return nil, fmt.Errorf("%s:%d: write %s, %s or %s after the id", name, i+1, Differs, Failed, Crashed)
		}
		all[words[0]] = ExpectedFailure{Outcome(words[1]), strings.Join(words[2:], " "), strings.TrimSpace(comment)}
	}
	return all, nil
}

// WriteExpectedFailures writes a file for ReadExpectedFailures that lists the failures of the report. Entries that
// were given for the run stay unchanged if they are still true, or if their scenario did not run.
func (r *Report) WriteExpectedFailures(w io.Writer) error {
	var b strings.Builder
	b.WriteString("# Known differences from Apache Kafka: ID OUTCOME [TEXT OF THE FAILURE] [# COMMENT]\n")
	for _, res := range r.Results {
		e := ExpectedFailure{Outcome: res.Outcome}
		if res.Expected != nil && !res.Unexpected() {
			e = *res.Expected
		}
		if !e.Outcome.IsFailure() {
			continue
		}
		b.WriteString(strings.TrimSpace(fmt.Sprintf("%s %s %s", res.ID, e.Outcome, e.Text)))
		if e.Comment != "" {
			b.WriteString(" # " + e.Comment)
		}
		b.WriteByte('\n')
	}
	_, err := io.WriteString(w, b.String())
	return err
}
