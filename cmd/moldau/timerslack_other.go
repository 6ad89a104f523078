//go:build !linux

package main

// relaxTimers does nothing, because only Linux has a timer slack.
func relaxTimers() {}
