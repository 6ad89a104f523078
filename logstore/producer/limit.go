package producer

import (
	"maps"
	"slices"
)

// maxProducers limits the producers that a partition remembers, which take about 20 MB at this number.
// Kafka has no limit, so a client that invents producer ids fills its memory for a day.
const maxProducers = 100_000

// forgetOldestProducers lets producers expire early if there are too many. It keeps those that have
// written most recently, because only they can still retry a batch. It also keeps all transactional
// producers, because their epochs fence older instances.
func (s *StateManager) forgetOldestProducers() {
	const step = maxProducers / 10 // The loops below run once for this many new producers.
	if s.producers.len() < maxProducers || s.producers.len()%step != 0 {
		return
	}
	lastOffset := func(e *producerEntry) (int64, bool) {
		last, ok := e.lastBatch()
		return last.lastOffset, ok && e.txnFirst < 0 && e.coordinatorEpoch < 0
	}
	var offsets []int64
	for _, e := range s.producers.all() {
		if offset, idempotent := lastOffset(e); idempotent {
			offsets = append(offsets, offset)
		}
	}
	if len(offsets) <= maxProducers-step {
		return
	}
	slices.Sort(offsets)
	oldestKept := offsets[len(offsets)-(maxProducers-step)]
	s.producers.removeIf(func(e *producerEntry) bool {
		offset, idempotent := lastOffset(e)
		return idempotent && offset < oldestKept
	})
}

// forgetOldestVerifications bounds the verifications that no batch has followed, for example because the
// coordinator did not know the producer. A batch whose verification is forgotten is refused.
func (s *StateManager) forgetOldestVerifications() {
	if len(s.verifying) >= maxProducers {
		maps.DeleteFunc(s.verifying, func(_ int64, v *pendingTxnVerification) bool { return v.guard+maxProducers/2 < s.lastGuard })
	}
}
