package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/compat/clients/script"
)

// ClientTestReport holds the test results of all Kafka clients against all tested brokers.
type ClientTestReport struct {
	Brokers []TestedBroker  `json:"brokers"`
	Clients []ClientResults `json:"clients"`
	Corrupt bool            `json:"corrupt,omitempty"`
}

// TestedBroker is a broker that the clients ran against.
type TestedBroker struct {
	Name    string `json:"name"`
	Version string `json:"version,omitempty"`
}

// ClientResults has the results of one client.
type ClientResults struct {
	Name    string            `json:"name"`
	Version string            `json:"version"`
	Kind    string            `json:"kind"`
	NotHad  string            `json:"not_had,omitempty"` // Why the client could not be installed.
	Results [][]script.Result `json:"results,omitempty"` // One list for each broker.
}

// scriptResultLabel returns the label for a test script's result in the report table, such as "ok" or
// "did not run".
func scriptResultLabel(results []script.Result, name string) string {
	i := slices.IndexFunc(results, func(r script.Result) bool { return r.Script == name })
	switch {
	case i < 0:
		return "did not run"
	case results[i].OK:
		return "ok"
	case results[i].NotApplicable != "":
		return "–"
	}
	return "**failed**"
}

// formatScriptOutcomes formats one table cell: the outcome of a test script against each broker, separated by
// slashes. It returns a single dash if every outcome is "not applicable".
func (c ClientResults) formatScriptOutcomes(name string) string {
	if c.NotHad != "" {
		return "not installed"
	}
	var words []string
	for _, results := range c.Results {
		words = append(words, scriptResultLabel(results, name))
	}
	if all := slices.Compact(slices.Clone(words)); len(all) == 1 && all[0] == "–" {
		return "–"
	}
	return strings.Join(words, " / ")
}

// scriptNames returns the names of the test scripts that were run by one kind of client, such as
// Kafka Streams.
func (r ClientTestReport) scriptNames(kind string) []string {
	var names []string
	for _, c := range r.Clients {
		for _, results := range c.Results {
			for _, result := range results {
				if c.Kind == kind && !slices.Contains(names, result.Script) {
					names = append(names, result.Script)
				}
			}
		}
	}
	return names
}

// CountUnexpectedFailures counts the test scripts that fail against the first broker (the broker
// under test) but pass against the last broker (the reference). With a single broker, it counts all
// failures.
func (r ClientTestReport) CountUnexpectedFailures() int {
	red := 0
	for _, c := range r.Clients {
		if len(c.Results) == 0 {
			continue
		}
		for _, name := range r.scriptNames(c.Kind) {
			first, last := scriptResultLabel(c.Results[0], name), scriptResultLabel(c.Results[len(c.Results)-1], name)
			bad := first != "ok" && first != "–" && !(first == "did not run" && last == "did not run")
			if bad && (len(c.Results) == 1 || first != last) {
				red++
			}
		}
	}
	return red
}

// Markdown formats the report as a Markdown document.
func (r ClientTestReport) Markdown() string {
	var b strings.Builder
	var names []string
	for _, broker := range r.Brokers {
		names = append(names, strings.TrimSpace(broker.Name+" "+broker.Version))
	}
	fmt.Fprintf(&b, "# Results of the clients\n\n`make check WHAT=clients/matrix` writes this page; `compat/clients/README.md` describes the scripts. Each cell has the results\nwith %s.\nA dash means that the client does not support what the script needs.\n", strings.Join(names, " / "))
	if r.Corrupt {
		b.WriteString("\n**This was a corrupt run: every script compared with wrong values, so none may pass.**\n")
	}
	for _, kind := range []string{general, kafkaStreams, kafkaConnect} {
		r.writeTable(&b, kind)
	}
	r.writeFailuresAndSkips(&b)
	return b.String()
}

func (r ClientTestReport) writeTable(b *strings.Builder, kind string) {
	names := r.scriptNames(kind)
	if len(names) == 0 {
		return
	}
	fmt.Fprintf(b, "\n## %s\n\n| client | version | %s |\n|---|---|%s\n", strings.ToUpper(kind[:1])+kind[1:], strings.Join(names, " | "), strings.Repeat("---|", len(names)))
	for _, c := range r.Clients {
		if c.Kind != kind {
			continue
		}
		fmt.Fprintf(b, "| %s | %s |", c.Name, c.Version)
		for _, name := range names {
			fmt.Fprintf(b, " %s |", c.formatScriptOutcomes(name))
		}
		b.WriteString("\n")
	}
}

// writeFailuresAndSkips writes three Markdown lists: the failed test scripts, the clients that could
// not be installed, and the scripts that a client does not fully support.
func (r ClientTestReport) writeFailuresAndSkips(b *strings.Builder) {
	var failed, left, missing []string
	for _, c := range r.Clients {
		if c.NotHad != "" {
			missing = append(missing, fmt.Sprintf("- %s: %s", c.Name, truncateToOneLine(c.NotHad)))
		}
		for i, results := range c.Results {
			for _, result := range results {
				if result.Error != "" {
					failed = append(failed, fmt.Sprintf("- %s, %s, with %s: %s", c.Name, result.Script, r.Brokers[i].Name, truncateToOneLine(result.Error)))
				}
				if i > 0 {
					continue // Missing client features do not depend on the broker, so list them once.
				}
				if result.NotApplicable != "" {
					left = append(left, fmt.Sprintf("- %s, %s: %s", c.Name, result.Script, truncateToOneLine(result.NotApplicable)))
				}
				if len(result.Without) > 0 {
					left = append(left, fmt.Sprintf("- %s, %s, without: %s", c.Name, result.Script, strings.Join(result.Without, ", ")))
				}
			}
		}
	}
	for _, part := range []struct {
		title string
		lines []string
	}{{"Failed", failed}, {"Not installed", missing}, {"Not supported by clients", left}} {
		if len(part.lines) > 0 {
			fmt.Fprintf(b, "\n## %s\n\n%s\n", part.title, strings.Join(part.lines, "\n"))
		}
	}
}

// truncateToOneLine collapses text into a single line and truncates it after 400 characters.
func truncateToOneLine(text string) string {
	text = strings.Join(strings.Fields(text), " ")
	if short := []rune(text); len(short) > 400 {
		text = string(short[:400]) + "..."
	}
	return text
}
