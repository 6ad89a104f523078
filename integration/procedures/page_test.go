package procedures

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/integration"
)

// procedure is something that a page of the docs tells an operator to do.
type procedure struct {
	text    string   // Its part of the page.
	steps   []string // Its commands and settings. A play must use all of them.
	outputs []string // The sample output that the page shows. A play may compare it.
}

var (
	codeSpan  = regexp.MustCompile("`([^`]+)`")
	fenced    = regexp.MustCompile("(?ms)^( *)```(\\w*)[^\n]*\n(.*?)^ *```$")
	indented  = regexp.MustCompile(`\n\n((?:\n?    .*\n)+)`)
	listItem  = regexp.MustCompile(`(?m)^(?:-|\d+\.) .*\n(?:\n? .*\n)*`)
	heading   = regexp.MustCompile(`(?m)^#{2,} `)
	taskTable = regexp.MustCompile(`(?m)^\| (task|case) \|.*\n.*\n((?:\|.*\n)+)`)
	boldItem  = regexp.MustCompile(`(?m)(?:^- |\n\n)\*\*(.+?)\.?\*\*(.*(?:\n[^-\n].*)*)`)
)

// findBlocks returns the text as a procedure that consists of its code blocks. A fenced block loses the indentation
// of its fence. A block of the language "text" is output, and a diagram is ignored.
func findBlocks(text string) procedure {
	p := procedure{text: text}
	for _, m := range fenced.FindAllStringSubmatch(text, -1) {
		switch block := strings.ReplaceAll("\n"+m[3], "\n"+m[1], "\n")[1:]; m[2] {
		case "mermaid":
		case "text":
			p.outputs = append(p.outputs, block)
		default:
			p.steps = append(p.steps, block)
		}
	}
	// In a list item, indented lines are paragraphs.
	for _, m := range indented.FindAllStringSubmatch(listItem.ReplaceAllString(fenced.ReplaceAllString(text, "$1-"), "-\n"), -1) {
		p.steps = append(p.steps, m[1])
	}
	return p
}

// findProcedures returns the procedures of a Markdown page by name. A procedure is
//
//   - a section with code blocks, which are its steps;
//   - a row of a table whose first column is "task", or "case" if the row has a command of moldau;
//   - a paragraph or list item that begins with bold words and has a code span.
//
// The steps of the last two are their code spans that have a space or an equals sign.
func findProcedures(page string) map[string]procedure {
	found := map[string]procedure{}
	addWithSpans := func(name, text string) {
		p := procedure{text: text}
		for _, span := range codeSpan.FindAllStringSubmatch(text, -1) {
			if strings.ContainsAny(span[1], " =") {
				p.steps = append(p.steps, span[1])
			}
		}
		found[name] = p
	}
	for n, section := range heading.Split(page, -1) {
		title, _, _ := strings.Cut(section, "\n")
		if n == 0 {
			title = strings.TrimPrefix(title, "# ")
		}
		if p := findBlocks(section); len(p.steps) > 0 {
			found[title] = p
		}
		for _, table := range taskTable.FindAllStringSubmatch(section, -1) {
			for row := range strings.Lines(table[2]) {
				task, how, _ := strings.Cut(strings.TrimPrefix(row, "| "), " | ")
				if table[1] == "task" || strings.Contains(how, "`moldau ") {
					addWithSpans(task, how)
				}
			}
		}
		for _, item := range boldItem.FindAllStringSubmatch(section, -1) {
			if codeSpan.MatchString(item[2]) {
				addWithSpans(item[1], item[2])
			}
		}
	}
	return found
}

// readProcedures returns the procedures of the pages for operators, by names such as "cluster.md: Configure the nodes".
func readProcedures(t *testing.T) map[string]procedure {
	all := map[string]procedure{"README.md": findCommands(string(integration.ReadFile(t, "../../README.md")))}
	for _, page := range []string{
		"clients.md", "cluster.md", "data-centres.md", "disks.md", "failover.md", "maintenance.md", "migrate-tiered.md", "migrate.md",
		"mirrors.md", "operations.md", "quorum.md", "scaling.md", "security.md", "tables.md", "tiered-storage.md", "verify.md",
	} {
		for name, p := range findProcedures(string(integration.ReadFile(t, filepath.Join("../../docs/guide", page)))) {
			all[page+": "+name] = p
		}
	}
	tutorials, _ := filepath.Glob("../../docs/start/*.md")
	for _, path := range tutorials {
		all["start: "+filepath.Base(path)] = findBlocks(string(integration.ReadFile(t, path)))
	}
	// Each of these pages is one procedure from top to bottom.
	for _, page := range []string{"kerberos.md", "secure-cluster.md"} {
		all[page] = findBlocks(string(integration.ReadFile(t, filepath.Join("../../docs/guide", page))))
	}
	for name, p := range findEntries(string(integration.ReadFile(t, "../../docs/guide/runbook.md"))) {
		all["runbook.md: "+name] = p
	}
	return all
}

// findEntries returns the entries of the runbook. Their steps are their code blocks, and the code spans that are
// commands with a variable or that use the bucket.
func findEntries(page string) map[string]procedure {
	found := map[string]procedure{}
	for _, section := range heading.Split(page, -1)[1:] {
		p := findBlocks(section)
		for _, span := range codeSpan.FindAllStringSubmatch(fenced.ReplaceAllString(section, ""), -1) {
			if strings.Contains(span[1], "$") || strings.HasPrefix(span[1], "moldau remote ") {
				p.steps = append(p.steps, span[1])
			}
		}
		title, _, _ := strings.Cut(section, "\n")
		found[title] = p
	}
	return found
}

func TestFindProcedures(t *testing.T) {
	got := map[string][]string{}
	for name, p := range findProcedures("# Page\n\n## Prose\n\nOnly `a b`.\n\n## Blocks\n\n    one\n    two\n\n```sh\nthree\n```\n\n" +
		"## Output\n\n```text\nno step\n```\n\n```mermaid\ngraph\n```\n\n" +
		"## List\n\n1. Run:\n\n    ```sh\n    cat <<END\n      four\n    END\n    ```\n\n    A paragraph.\n\n" +
		"## Others\n\n- **Item.** Set `a=b`\n  and `c=d`, not `e`.\n- Plain `f=g`.\n- **A warning.** Only words.\n\n**Paragraph** `h i`\n\n" +
		"| task | how |\n|---|---|\n| first | `j k` |\n| second | prose |\n") {
		got[name] = p.steps
	}
	want := map[string][]string{
		"Blocks": {"three\n", "    one\n    two\n"}, "List": {"cat <<END\n  four\nEND\n"},
		"Item": {"a=b", "c=d"}, "Paragraph": {"h i"}, "first": {"j k"}, "second": nil,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

// TestEveryProcedureHasATest fails if a page gets a procedure that no test plays, or loses one.
func TestEveryProcedureHasATest(t *testing.T) {
	onPages := readProcedures(t)
	var known []string
	for name := range plays {
		known = append(known, name)
	}
	for name := range notPlayedHere {
		known = append(known, name)
	}
	for _, name := range known {
		if _, ok := onPages[name]; !ok {
			t.Errorf("the docs no longer have the procedure %q", name)
		}
	}
	for name := range onPages {
		if !slices.Contains(known, name) {
			t.Errorf("no test plays the procedure %q; add it to plays in procedures_test.go", name)
		}
	}
}
