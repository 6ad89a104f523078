package main

import "testing"

// The script play builds with the edits, and runs a seed twice.
func TestEditsFitThisReleaseOfGo(t *testing.T) {
	if _, err := writeOverlay(t.Context(), t.TempDir()); err != nil {
		t.Fatal(err)
	}
}
