// Package skew decides how far a node may trust its wall clock when it deletes something by age. It is pure.
//
// There is one rule: time counts toward an age only if something besides the wall clock has seen it pass. While the
// process runs, the monotonic clock is that witness, so a jump forward does not count. For the time before the
// process began, the clocks of the other nodes are the witness. A cluster of one node has none, and believes its clock.
//
// A wrong clock only delays a deletion. The delay of a jump ends when the age in question has really passed since the jump.
// docs/internals/adr/0042-ages.md has the reasons.
package skew

import (
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/clocks"
)

// Tolerance is the largest jump, and the largest difference between two clocks, that counts as none.
const Tolerance = time.Minute

// maxJumps bounds the stored jumps. A laptop has one each time it wakes.
const maxJumps = 32

// Jump says that timestamps from before AtMs look ByMs older than they are. Both follow later jumps of the clock.
type Jump struct {
	AtMs int64 `json:"at_ms"`
	ByMs int64 `json:"by_ms"`
}

// State is what a node knows about its wall clock. Only one goroutine at a time may use it.
type State struct {
	nowMs, ranMs int64 // The last reading of the wall clock, and of the time since the process began.
	jumps        []Jump
	// leadMs is how far the clock is ahead of all other nodes, or behind all of them if it is negative.
	leadMs int64
	// isCompared is true once the controller has told of another clock, or that there is none.
	isCompared bool
}

// New returns the state of a process that begins at the given time.
func New(now time.Time) *State { return &State{nowMs: now.UnixMilli()} }

// Observe takes a reading of the wall clock, and the time that the monotonic clock has run since New. It returns the
// size of the jump since the last reading, or 0. All other methods use the last reading.
func (s *State) Observe(now time.Time, ran time.Duration) time.Duration {
	expectedMs := s.nowMs + ran.Milliseconds() - s.ranMs
	s.nowMs, s.ranMs = now.UnixMilli(), ran.Milliseconds()
	byMs := beyondTolerance(s.nowMs - expectedMs)
	if byMs != 0 {
		s.jumps = shift(append(s.jumps, Jump{AtMs: expectedMs}), byMs)
		if s.leadMs != 0 {
			s.leadMs = beyondTolerance(s.leadMs + byMs)
		}
	}
	return time.Duration(byMs) * time.Millisecond
}

// shift moves the jumps along with a clock that jumps. It drops those that the clock has taken back.
func shift(jumps []Jump, byMs int64) []Jump {
	for i, j := range jumps {
		jumps[i] = Jump{j.AtMs + byMs, j.ByMs + byMs}
	}
	jumps = slices.DeleteFunc(jumps, func(j Jump) bool { return j.ByMs <= Tolerance.Milliseconds() })
	for len(jumps) > maxJumps {
		jumps[1].ByMs = max(jumps[0].ByMs, jumps[1].ByMs)
		jumps = jumps[1:]
	}
	return jumps
}

func beyondTolerance(ms int64) int64 {
	if max(ms, -ms) <= Tolerance.Milliseconds() {
		return 0
	}
	return ms
}

// Compare takes the clocks of the other nodes. While all of those are down, the last comparison holds.
func (s *State) Compare(o clocks.Others) {
	if o.Count > 0 {
		s.isCompared, s.leadMs = true, beyondTolerance(s.nowMs-min(max(s.nowMs, o.LowestMs), o.HighestMs))
	} else if !o.IsIncomplete {
		s.isCompared, s.leadMs = true, 0
	}
}

// Lead returns how far the clock is ahead of all other nodes. It is negative if the clock is behind all of them.
func (s *State) Lead() time.Duration { return time.Duration(s.leadMs) * time.Millisecond }

// Trusted returns the time from which the caller must subtract a timestamp to learn whether it is older than age.
func (s *State) Trusted(age time.Duration) time.Time {
	if !s.isCompared && s.ranMs <= age.Milliseconds() {
		return time.UnixMilli(0)
	}
	return time.UnixMilli(s.nowMs - max(s.leadMs, s.jumpedSince(s.nowMs-age.Milliseconds())))
}

// Latest returns the latest time for which a reading of this clock may stand. Use it for a timestamp that another node will judge.
func (s *State) Latest(reading time.Time) time.Time {
	ms := reading.UnixMilli()
	return time.UnixMilli(min(ms+s.jumpedSince(ms), s.nowMs) + max(-s.leadMs, 0))
}

func (s *State) jumpedSince(ms int64) (byMs int64) {
	for _, j := range s.jumps {
		if j.AtMs >= ms {
			byMs = max(byMs, j.ByMs)
		}
	}
	return byMs
}

// Jumps returns what the next process must know. A clock that is behind will be corrected, perhaps while no process sees
// it, so the result has that jump already.
func (s *State) Jumps() []Jump {
	if s.leadMs >= 0 {
		return slices.Clone(s.jumps)
	}
	return shift(append(slices.Clone(s.jumps), Jump{AtMs: s.nowMs}), -s.leadMs)
}

// Restore takes the Jumps of the last process. If one lies in the future, the clock has gone back by at least that much.
func (s *State) Restore(stored []Jump) {
	if n := len(stored); n > 0 {
		s.jumps = append(shift(slices.Clone(stored), min(s.nowMs-stored[n-1].AtMs, 0)), s.jumps...)
	}
}
