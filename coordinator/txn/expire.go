package txn

import (
	"log/slog"
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/coordinator"
)

// maxStepBytes bounds the records that one step of a timer writes. A batch must stay below
// max.message.bytes (1 MiB by default), and producers wait during the step.
const maxStepBytes = 256 << 10

// startScanning sets the timer that aborts timed-out transactions, unless it is set.
func (s *Shard) startScanning() {
	if s.flags.scanning {
		return
	}
	s.flags.scanning = true
	s.setTimer(timerKey{kind: scanTimer}, s.cfg.AbortInterval)
}

// abortTimedOut aborts transactions that timed out.
func (s *Shard) abortTimedOut() {
	for _, id := range slices.Sorted(maps.Keys(s.ongoing)) {
		e := s.get(id)
		if e.status != ongoing || !e.timedOut(s.nowMs()) {
			continue
		}
		if recordBytes(s.eff.Records) >= maxStepBytes {
			s.flags.scanning = true
			s.setTimer(timerKey{kind: scanTimer}, 0) // Continue in another step.
			return
		}
		if !s.fence(e) {
			s.flags.timeoutNeedsID = true
			s.requestIDs()
			continue
		}
		s.cfg.Logger.Info("transaction timed out and was aborted", slog.String("transactional_id", id),
			slog.Int64("producer_id", e.producerID), slog.Int("epoch", int(e.epoch)), slog.Int("timeout_ms", int(e.timeoutMs)))
	}
	if len(s.ongoing) > 0 {
		s.startScanning()
	}
}

// timedOut reports whether the transaction is older than its timeout.
func (t *transaction) timedOut(nowMs int64) bool {
	return t.timeoutMs != noTimeout && nowMs-t.startMs > int64(t.timeoutMs)
}

// expire deletes transactional ids that have not been used for IDExpiration.
func (s *Shard) expire() {
	next := s.cfg.IDExpirationInterval
	for _, id := range s.expiredIDs() {
		if recordBytes(s.eff.Records) >= maxStepBytes {
			next = 0 // Continue in another step.
			break
		}
		s.staged[id] = nil
		s.eff.Records = append(s.eff.Records, coordinator.Record{Key: recordKey(id)})
	}
	s.setTimer(timerKey{kind: expireTimer}, next)
	if n := len(s.eff.Records); n > 0 {
		s.cfg.Logger.Info("transactional ids expired", slog.Int("ids", n))
	}
}

// expiredIDs lists the ids to delete, sorted. An id with an open or preparing transaction
// never expires.
func (s *Shard) expiredIDs() []string {
	limit := s.now.Add(-s.cfg.IDExpiration).UnixMilli()
	var ids []string
	for id, e := range s.ids {
		if e.status != ongoing && !e.isPreparing() && e.updateMs <= limit {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// recordBytes returns the approximate size of the records in bytes.
func recordBytes(recs []coordinator.Record) (n int) {
	const overhead = 20 // Lengths and deltas, at most.
	for _, r := range recs {
		n += len(r.Key) + len(r.Value) + overhead
	}
	return n
}
