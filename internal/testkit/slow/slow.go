// Package slow marks the tests that `make test` leaves to .ci/run: sweeps of faults, simulations, and anything else that
// takes more than about half a second.
package slow

import "testing"

// Test skips the test if go test runs with -short. Call it first in the test function.
func Test(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow; run it without -short")
	}
}

// WantsSample reports whether a sweep should try only some of its cases. That is so with -short, and with the race
// detector, under which a whole sweep can take ten minutes.
func WantsSample() bool { return testing.Short() || hasRaceDetector }
