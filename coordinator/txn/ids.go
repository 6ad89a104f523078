package txn

import "github.com/twmb/franz-go/pkg/kerr"

// idBatch is the smallest number of producer ids to ask for. Only new transactional ids
// need one, and old ids once in 32,000 transactions. Unused ones are lost when the shard
// moves, so a few are enough.
const idBatch = 10

// takeID returns an unused producer id. It stays used even if the log refuses the step.
func (s *Shard) takeID() (int64, bool) {
	if s.nextID == s.endID {
		return noID, false
	}
	s.nextID++
	return s.nextID - 1, true
}

// waitForIDs keeps a request until there are producer ids. It is then handled again from the
// start, because the state may have changed.
func (s *Shard) waitForIDs(q pendingRequest) {
	s.waiting = append(s.waiting, q)
	s.requestIDs()
}

// requestIDs asks for producer ids, unless a request for them is open.
func (s *Shard) requestIDs() {
	if s.flags.requestedIDs {
		return
	}
	s.flags.requestedIDs = true
	s.eff.Sends = append(s.eff.Sends, WantProducerIDs{Count: int32(max(idBatch, len(s.waiting)))})
}

// addIDs stores new producer ids and handles the requests that waited for them. If there
// are none, clients get an error that makes them retry. Kafka chose this code because old
// clients do not treat it as fatal.
func (s *Shard) addIDs(in ProducerIDs) {
	waiting := s.waiting
	s.waiting, s.flags.requestedIDs = nil, false
	if in.Count <= 0 {
		for _, q := range waiting {
			s.refuse(q, kerr.CoordinatorLoadInProgress.Code)
		}
		return
	}
	s.nextID, s.endID = in.First, in.First+int64(in.Count)
	for _, q := range waiting {
		s.handle(q)
	}
	if s.flags.timeoutNeedsID {
		s.flags.timeoutNeedsID = false
		s.abortTimedOut()
	}
}
