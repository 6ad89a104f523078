// Package lease decides for how long a broker may rely on its copy of the users and ACLs.
//
// A broker that does not hear from the controllers cannot know whether a user has been deleted. It also cannot tell
// whether the controllers are away or whether it is cut off itself. So it goes on for a limited time, called its lease.
// A process that was paused loses its lease at once, because it has no reason to believe that the controllers were away.
//
// The package does no I/O and reads no clock.
package lease

import "time"

const (
	// Term is how long a running broker goes on without proof. It covers an election, and a restart of all controllers.
	Term = 5 * time.Minute
	// MaxPause is the longest time between two calls of Lease.Step that does not count as a pause.
	MaxPause = 2 * time.Second
	// patience is how long requests wait for proof after a pause. A former quorum leader needs an election for that.
	patience = 10 * time.Second
)

// Evidence is what a node knows about the metadata quorum.
type Evidence struct {
	// Committed is the quorum's high watermark at the time CommittedAt or later. CommittedAt is zero if nothing is known.
	Committed   int64
	CommittedAt time.Time
	// Applied is the offset up to which the node has read the users and ACLs.
	Applied int64
	// IsQuorumDown is true if so many voters are known to be stopped that the others cannot commit.
	IsQuorumDown bool
}

// Lease is the state of one broker. The zero value does not hold. It is not safe for concurrent use.
type Lease struct {
	steppedAt time.Time
	resumedAt time.Time // The end of the last pause.
	provenAt  time.Time // The node has all metadata that was committed before this time.
	// awaited is the oldest evidence whose records are not applied yet. The newest one may always be ahead of a busy node.
	awaited Evidence
}

// Step takes new evidence, and reports whether the lease holds. The answer stays true for MaxPause.
func (l *Lease) Step(now time.Time, e Evidence) (holds bool) {
	if !l.steppedAt.IsZero() && Elapsed(l.steppedAt, now) > MaxPause {
		l.resumedAt, l.provenAt = now, time.Time{}
	}
	l.steppedAt = now
	for _, proof := range []Evidence{l.awaited, e} {
		if e.Applied >= proof.Committed && !proof.CommittedAt.Before(l.resumedAt) && proof.CommittedAt.After(l.provenAt) {
			l.provenAt = proof.CommittedAt
		}
	}
	if e.Applied >= l.awaited.Committed {
		l.awaited = e
	}
	holds = now.Sub(l.provenAt) < Term
	if holds && e.IsQuorumDown { // Nobody can change the metadata now.
		l.provenAt = now
	}
	return holds
}

// ExpectsProof reports whether a request should wait for the lease instead of failing, because a pause has just ended.
func (l *Lease) ExpectsProof(now time.Time) bool { return now.Sub(l.resumedAt) < patience }

// Elapsed returns the time between two readings of the clock. It also counts the time for which the machine was
// suspended, which only the wall clock shows.
func Elapsed(from, to time.Time) time.Duration {
	return max(to.Sub(from), to.Round(0).Sub(from.Round(0)))
}
