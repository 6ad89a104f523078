package main

import (
	"strings"
	"testing"
)

// TestEmptyPathsAreRefused plays a script whose variable is not set, such as: moldau serve "$CONFIG".
func TestEmptyPathsAreRefused(t *testing.T) {
	for _, arg := range []string{"", "--config=", "--data-dir="} {
		// The invalid format keeps a broker from starting if the path passes.
		if _, message, code := executeCommand(t, "", "serve", "--log-format=xml", arg); code != 2 || !strings.Contains(message, "is empty") {
			t.Errorf("%q: exit code %d and %q", arg, code, message)
		}
	}
}
