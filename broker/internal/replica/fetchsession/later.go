package fetchsession

import "time"

// Some partitions must be read from time to time although nothing has changed in them. If each fetch did that, the cost
// would be their number times the fetches, and a node that returns with many partitions would delay all others.

// laterAfter is how long such partitions are left alone.
const laterAfter = 5 * time.Second

// readLater makes a fetch read the partition after at most laterAfter.
func (s *FetchSession) readLater(e *CachedPartition, now time.Time) {
	if e.later = true; s.laterAt.IsZero() {
		s.laterAt = now.Add(laterAfter)
	}
}

func (s *FetchSession) markLaterPartitionsIfDue(now time.Time) {
	if s.laterAt.IsZero() || now.Before(s.laterAt) {
		return
	}
	s.laterAt = time.Time{}
	for _, e := range s.entries {
		if e.later {
			s.MarkPartitionChanged(e)
		}
	}
}
