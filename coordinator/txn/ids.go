package txn

import "github.com/twmb/franz-go/pkg/kerr"

// idBatch is the minimum number of producer ids that the coordinator of one __transaction_state
// partition requests at a time. It is small because unused ids are lost when that partition moves
// to another broker. Few ids are needed: a transactional id uses one at the start, and a new one
// about every 32,000 transactions.
const idBatch = 10

// allocateProducerID returns an unused producer id, or false if the shard has none left. An id is
// never reused, even if the record that contains it cannot be appended to the log.
func (s *Shard) allocateProducerID() (int64, bool) {
	if s.nextID == s.endID {
		return noID, false
	}
	s.nextID++
	return s.nextID - 1, true
}

// deferUntilProducerIDsArrive queues a request until producer ids are available. The request is then handled
// again from the start, because the state may have changed.
func (s *Shard) deferUntilProducerIDsArrive(q pendingRequest) {
	s.waiting = append(s.waiting, q)
	s.requestProducerIDs()
}

// requestProducerIDs requests more producer ids, unless such a request is already in flight.
func (s *Shard) requestProducerIDs() {
	if s.flags.requestedIDs {
		return
	}
	s.flags.requestedIDs = true
	s.eff.Sends = append(s.eff.Sends, ProducerIDBlockRequest{Count: int32(max(idBatch, len(s.waiting)))})
}

// onProducerIDBlockAllocated stores new producer ids and handles the requests that waited for them. If no ids were
// allocated, the clients get COORDINATOR_LOAD_IN_PROGRESS and retry. Kafka chose this code
// because old clients do not treat it as fatal.
func (s *Shard) onProducerIDBlockAllocated(in ProducerIDBlock) {
	waiting := s.waiting
	s.waiting, s.flags.requestedIDs = nil, false
	if in.Count <= 0 {
		for _, q := range waiting {
			s.replyWithError(q, kerr.CoordinatorLoadInProgress.Code)
		}
		return
	}
	s.nextID, s.endID = in.First, in.First+int64(in.Count)
	for _, q := range waiting {
		s.handleRequest(q)
	}
	if s.flags.timeoutNeedsID {
		s.flags.timeoutNeedsID = false
		s.abortTimedOutTxns()
	}
}
