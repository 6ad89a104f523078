//go:build !invariants

package logstore

// checkInvariants verifies the invariants of Log in builds with the tag invariants.
func (l *Log) checkInvariants() {}
