//go:build !invariants

package logstore

// checkInvariants does nothing in normal builds. With the build tag "invariants", the version in
// check.go checks the invariants of Log.
func (l *Log) checkInvariants() {}
