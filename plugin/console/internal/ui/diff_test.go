package ui

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// TestDiffKeepsBothTexts also checks that a text with only added lines shows no removed line.
func TestDiffKeepsBothTexts(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.SliceOf(rapid.SampledFrom([]string{"a", "b", "c"}))
		before, after := text.Draw(t, "before"), text.Draw(t, "after")
		var gotBefore, gotAfter []string
		for _, line := range diffLines(before, after) {
			if line.sign != '+' {
				gotBefore = append(gotBefore, line.text)
			}
			if line.sign != '-' {
				gotAfter = append(gotAfter, line.text)
			}
		}
		if !slices.Equal(gotBefore, before) || !slices.Equal(gotAfter, after) {
			t.Fatalf("got %v and %v", gotBefore, gotAfter)
		}
		withoutA := slices.DeleteFunc(slices.Clone(after), func(line string) bool { return line == "a" })
		if got := diffLines(withoutA, after); len(got) != len(after) {
			t.Fatalf("got %v", got)
		}
	})
}
