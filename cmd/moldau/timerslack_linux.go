package main

import (
	"syscall"
	"time"
)

// After each idle moment, Go's monitor thread wakes about fifty times, and sleeps for 20 µs in between. A broker goes idle
// between any two requests, so with small batches these wake-ups take much of its CPU time. Linux may prolong each sleep of
// a thread by its timer slack. No request waits for such a sleep, because sockets and locks wake a thread at once.
// With batches of 16 KiB on two cores, the slack below saves a cluster about a quarter of its CPU time. Each timer can be
// 0.5 ms late, so the 99th percentile of the latency may grow by up to 1 ms.

const (
	linuxTimerSlack = 50 * time.Microsecond
	timerSlack      = 500 * time.Microsecond
)

// relaxTimers sets the timer slack of all threads, unless the operator has chosen one. New threads inherit it. It does
// nothing in a binary that was built with cgo, where Go cannot reach all threads.
func relaxTimers() {
	if slack, _, errno := syscall.Syscall(syscall.SYS_PRCTL, syscall.PR_GET_TIMERSLACK, 0, 0); errno == 0 && time.Duration(slack) == linuxTimerSlack {
		_, _, _ = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(timerSlack), 0) // A failure only costs CPU time.
	}
}
