package ui

import (
	"fmt"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

const (
	// maxDiffCells bounds the time and the memory (2 bytes each) of a comparison. Beyond it, all lines between the
	// first and the last change count as changed.
	maxDiffCells = 4 << 20
	// contextLines is how many unchanged lines are shown around a change.
	contextLines = 8
	maxDiffLines = 5000
)

type diffLine struct {
	sign byte // '-', '+' or ' '.
	text string
}

// diffLines finds the changes by the longest common subsequence of the lines.
func diffLines(before, after []string) (out []diffLine) {
	add := func(sign byte, lines ...string) {
		for _, text := range lines {
			out = append(out, diffLine{sign, text})
		}
	}
	for len(before) > 0 && len(after) > 0 && before[0] == after[0] {
		add(' ', before[0])
		before, after = before[1:], after[1:]
	}
	n, m := len(before), len(after)
	for n > 0 && m > 0 && before[n-1] == after[m-1] {
		n, m = n-1, m-1
	}
	i, j := 0, 0
	if (n+1)*(m+1) <= maxDiffCells {
		common := make([]uint16, (n+1)*(m+1)) // For the lines from i and from j on.
		at := func(i, j int) *uint16 { return &common[i*(m+1)+j] }
		for i := n - 1; i >= 0; i-- {
			for j := m - 1; j >= 0; j-- {
				if *at(i, j) = max(*at(i+1, j), *at(i, j+1)); before[i] == after[j] {
					*at(i, j) = *at(i+1, j+1) + 1
				}
			}
		}
		for i < n && j < m {
			switch {
			case before[i] == after[j]:
				add(' ', before[i])
				i, j = i+1, j+1
			case *at(i+1, j) >= *at(i, j+1):
				add('-', before[i])
				i++
			default:
				add('+', after[j])
				j++
			}
		}
	}
	add('-', before[i:n]...)
	add('+', after[j:m]...)
	add(' ', before[n:]...)
	return out
}

// Diff shows which lines differ between two untrusted texts.
func Diff(before, after string) g.Node {
	if before == after {
		return EmptyState("The texts are the same.")
	}
	lines := diffLines(strings.Split(before, "\n"), strings.Split(after, "\n"))
	var out g.Group
	skipped := 0
	noteSkipped := func() {
		if skipped > 0 {
			out, skipped = append(out, h.Span(h.Class("muted"), g.Text("  … "+FormatCountWithNoun(skipped, "unchanged line")+"\n"))), 0
		}
	}
	for i, line := range lines {
		if !slices.ContainsFunc(lines[max(i-contextLines, 0):min(i+contextLines+1, len(lines))], func(l diffLine) bool { return l.sign != ' ' }) {
			skipped++
			continue
		}
		if noteSkipped(); len(out) >= maxDiffLines {
			out = append(out, MutedText(fmt.Sprintf("  … %s more lines are not shown", FormatCount(len(lines)-i))))
			break
		}
		element := map[byte]string{'-': "del", '+': "ins", ' ': "span"}[line.sign]
		out = append(out, g.El(element, SanitizedText(string(line.sign)+" "+line.text+"\n")))
	}
	noteSkipped()
	return h.Pre(h.Class("card diff"), h.TabIndex("0"), out)
}
