package marker

import "time"

// HoldEvent makes the transactions that end from now on wait with their markers, until the given time or the next
// HoldEvent. The zero value ends a hold. Transactions that have begun to send markers go on.
//
// While all senders of a cluster are quiet, each transaction has all its markers or none. A backup notes its offsets then.
type HoldEvent struct{ Until time.Time }

type hold struct {
	until   time.Time // Zero if there is no hold.
	waiting []SendMarkersEvent
}

func (s *Sender) setHold(now time.Time, ev HoldEvent) {
	s.release(now) // Holds that follow each other must not starve a transaction.
	for _, j := range s.jobs {
		// These markers are late already, so the sender would hardly get quiet. The others need not suffer for that.
		if now.Sub(j.since) > ev.Until.Sub(now) {
			return
		}
	}
	s.hold.until = ev.Until
}

func (s *Sender) releaseIfDue(now time.Time) {
	if !s.hold.until.IsZero() && !now.Before(s.hold.until) {
		s.release(now)
	}
}

func (s *Sender) release(now time.Time) {
	waiting := s.hold.waiting
	s.hold = hold{}
	for _, ev := range waiting {
		s.addPendingTxn(now, ev)
	}
}

// HoldState says how far a hold has come.
type HoldState int8

// A hold goes from Draining to Quiet, and from either to NoHold.
const (
	NoHold   HoldState = iota
	Draining           // Transactions from before the hold still lack markers.
	Quiet
)

// HoldState returns the state of the last hold.
func (s *Sender) HoldState() HoldState {
	switch {
	case s.hold.until.IsZero():
		return NoHold
	case len(s.jobs) > 0:
		return Draining
	}
	return Quiet
}
