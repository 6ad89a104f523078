package lease

import (
	"testing"
	"time"
)

// broker steps a lease twice a second.
type broker struct {
	Lease

	now   time.Time
	known Evidence
	holds bool
}

// run lets time pass. Before each step, change may update the evidence.
func (b *broker) run(d time.Duration, change func()) {
	for end := b.now.Add(d); b.now.Before(end); {
		b.now = b.now.Add(time.Second / 2)
		change()
		b.holds = b.Step(b.now, b.known)
	}
}

func (b *broker) silence()        {}
func (b *broker) fetch()          { b.known.CommittedAt = b.now }
func (b *broker) findVotersDown() { b.known.IsQuorumDown = true }
func (b *broker) pause()          { b.now = b.now.Add(MaxPause) }

func TestLease(t *testing.T) {
	for name, tc := range map[string]struct {
		play         func(*broker)
		holds, waits bool
	}{
		"the controllers are briefly away": {play: func(b *broker) { b.run(Term-time.Second, b.silence) }, holds: true},
		"the broker is cut off for long":   {play: func(b *broker) { b.run(Term, b.silence) }},
		"the controllers are stopped":      {play: func(b *broker) { b.run(3*Term, b.findVotersDown) }, holds: true},
		"they stop after the lease has ended": {play: func(b *broker) {
			b.run(Term, b.silence)
			b.run(time.Second, b.findVotersDown)
		}},
		"the broker resumes": {waits: true, play: func(b *broker) {
			b.pause()
			b.run(time.Second, b.silence)
		}},
		"it resumes while the controllers are stopped": {play: func(b *broker) {
			b.pause()
			b.run(time.Minute, b.findVotersDown)
		}},
		"it resumes and reads the answer to an earlier fetch": {waits: true, play: func(b *broker) {
			b.known.CommittedAt = b.now.Add(time.Millisecond)
			b.pause()
			b.run(time.Second, b.silence)
		}},
		"it resumes and has not applied the new records": {waits: true, play: func(b *broker) {
			b.pause()
			b.known.Committed++
			b.run(time.Second, b.fetch)
		}},
		"it resumes and catches up": {holds: true, play: func(b *broker) {
			b.pause()
			b.run(time.Second, b.fetch)
		}},
		"it is always one step behind": {holds: true, play: func(b *broker) {
			b.run(2*Term, func() {
				b.known = Evidence{Committed: b.known.Committed + 1, CommittedAt: b.now, Applied: b.known.Committed}
			})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			b := &broker{now: time.Unix(1e9, 0)}
			b.run(time.Minute, b.fetch)
			tc.play(b)
			if waits := !b.holds && b.ExpectsProof(b.now); b.holds != tc.holds || waits != tc.waits {
				t.Errorf("the lease holds: %v; requests wait: %v", b.holds, waits)
			}
		})
	}
}
