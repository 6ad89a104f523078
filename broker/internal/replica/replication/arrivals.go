package replication

import (
	"context"
	"time"
)

// A partition that arrives at a fetcher cannot be copied until the in-flight fetch has returned, and the leader may hold
// that for FetcherOptions.MaxWait. The fetcher can interrupt the fetch. But it then loses its session, and the next request
// lists all partitions. This file keeps that cost small beside the time that has passed.

const (
	// gather is the shortest delay between an arrival and the interruption. One metadata update often adds thousands of
	// partitions, and with the delay one interruption covers many of them.
	gather = 5 * time.Millisecond
	// gatherPerPartition is added for each partition of the session. It is a few times the CPU time that follower and
	// leader spend on a partition of a new session.
	gatherPerPartition = 10 * time.Microsecond

	// largeSession is the number of partitions from which a new session costs more than a second of short fetches.
	largeSession = 200
	// burstTime is how long a fetcher expects more arrivals after the last one.
	burstTime = time.Second
	// shortWait limits how long the leader holds a fetch meanwhile.
	shortWait = 20 * time.Millisecond
)

// expectsArrivals reports whether the next fetch should return soon by itself, so that no arrival needs to interrupt it.
// Otherwise a series of new topics could interrupt each fetch before its response, and no partition would be copied.
func (f *fetcher) expectsArrivals(now time.Time) bool {
	return f.session.Len() >= largeSession && now.Sub(f.arrived) < burstTime
}

// delayedInterrupt returns what an arrival does to a fetch that begins now.
func delayedInterrupt(interrupt context.CancelCauseFunc, partitions int, maxWait time.Duration) func() {
	due := time.Now().Add(maxWait)
	return func() {
		delay := gather + time.Duration(partitions)*gatherPerPartition
		if partitions < largeSession || delay < time.Until(due) { // Otherwise the response comes first.
			time.AfterFunc(delay, func() { interrupt(errNews) })
		}
	}
}
