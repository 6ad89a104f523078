package tables

import "time"

// storeClockSlack is the difference between a broker's and the object store's clock that is ignored, because S3 rounds its times
// down to a second.
const storeClockSlack = 2 * time.Second

// storeReading is one reading of the object store's clock.
type storeReading struct {
	// shown is the time at which the store says that it has written an object.
	shown time.Time
	// askedAt is when this process began to write that object. Only its monotonic part is used.
	askedAt time.Time
}

// clockLeadMillis returns how much this broker must subtract from its clock when it dates an Iceberg snapshot.
//
// DuckDB ignores a snapshot whose time lies in the future, so a date that is too late hides rows. The broker therefore compares its
// clock with those of the other nodes and with that of the object store, and goes by the earlier time.
func (s *service) clockLeadMillis() int64 {
	lead := s.node.ClockLead()
	if r := s.storeClock.Load(); r != nil {
		storeNow := r.shown.Add(time.Since(r.askedAt))
		if ahead := time.Now().Round(0).Sub(storeNow); ahead > lead+storeClockSlack {
			lead = ahead
		}
	}
	return lead.Milliseconds()
}
