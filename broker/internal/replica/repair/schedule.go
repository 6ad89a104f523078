package repair

import (
	"cmp"
	"time"
)

// Place is a position in the order in which a scrub reads a directory.
type Place struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

// Compare orders places.
func (p Place) Compare(o Place) int {
	return cmp.Or(cmp.Compare(p.Topic, o.Topic), cmp.Compare(p.Partition, o.Partition), cmp.Compare(p.Offset, o.Offset))
}

// Schedule is the progress of the periodic scrub of one directory. The caller stores it, so that a restart goes on
// where the last process has stopped.
type Schedule struct {
	Began time.Time `json:"began"` // Of the newest pass; zero before the first.
	Ended time.Time `json:"ended"` // Of the last complete pass.
	Next  *Place    `json:"next"`  // Nil between passes.
}

// firstPassAfter keeps the first pass away from the work of a start.
const firstPassAfter = time.Hour

// IsDue reports whether there is work. started is when the process has started, and a period of 0 turns the scrub off.
func (s Schedule) IsDue(now, started time.Time, period time.Duration) bool {
	switch {
	case period <= 0:
		return false
	case s.Next != nil:
		return true
	case s.Began.IsZero() || s.Began.After(now): // The clock may have been wrong.
		return now.Sub(started) >= min(period, firstPassAfter)
	}
	return now.Sub(s.Began) >= period
}

// Resume returns the place from which to read, and begins a pass if none is running.
func (s *Schedule) Resume(now time.Time) Place {
	if s.Next == nil {
		s.Began, s.Next = now, &Place{}
	}
	return *s.Next
}

// Advance records that all before a place is checked.
func (s *Schedule) Advance(to Place) { s.Next = &to }

// Finish ends the pass.
func (s *Schedule) Finish(now time.Time) { s.Ended, s.Next = now, nil }

// Pacer spreads reads evenly over time. Time without reads earns no burst. The zero value is ready to use.
type Pacer struct{ free time.Time }

// Pause returns how long to wait after reading some bytes. A rate of 0 or less is no limit.
func (p *Pacer) Pause(now time.Time, bytes int, bytesPerSecond int64) time.Duration {
	if bytesPerSecond <= 0 {
		return 0
	}
	cost := time.Duration(float64(bytes) / float64(bytesPerSecond) * float64(time.Second))
	if earliest := now.Add(-cost); p.free.Before(earliest) { // The read itself has taken a part of its time.
		p.free = earliest
	}
	p.free = p.free.Add(cost)
	return p.free.Sub(now)
}
