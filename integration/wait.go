package integration

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

// Often is the interval of Poll for a check that costs little.
const Often = 5 * time.Millisecond

// Poll calls check until it returns nil. If the limit passes first, Poll returns the last error. The pause between two
// calls is the interval plus 1% of the time waited so far, so a long wait is cheap and can still be measured.
func Poll(limit, interval time.Duration, check func() error) error {
	for began := time.Now(); ; <-time.After(interval + time.Since(began)/100) {
		err := check()
		if err == nil {
			return nil
		}
		if time.Since(began) > limit {
			return fmt.Errorf("timed out after %v: %w", limit, err)
		}
	}
}

// Condition turns ok into a check for Poll. what names the awaited event, such as "a new leader".
func Condition(what string, ok func() bool) func() error {
	pending := errors.New("waiting for " + what)
	return func() error {
		if !ok() {
			return pending
		}
		return nil
	}
}

// WaitUntil polls often until ok returns true. It fails the test if the limit passes first.
func WaitUntil(t testing.TB, limit time.Duration, what string, ok func() bool) {
	t.Helper()
	if err := Poll(limit, Often, Condition(what, ok)); err != nil {
		t.Fatal(err)
	}
}
