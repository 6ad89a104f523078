package txn

import (
	"log/slog"
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/coordinator"
)

// maxStepBytes limits the size of the records written each time a timer fires, because a batch
// must stay below max.message.bytes (1 MiB by default), and because producers wait while the
// timer is handled.
const maxStepBytes = 256 << 10

// scheduleTimeoutScan sets the timer that aborts timed-out transactions, unless that timer is
// already set.
func (s *Shard) scheduleTimeoutScan() {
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
			s.setTimer(timerKey{kind: scanTimer}, 0) // Fire again immediately to abort the rest.
			return
		}
		if !s.fence(e) {
			s.flags.timeoutNeedsID = true
			s.requestProducerIDs()
			continue
		}
		s.cfg.Logger.Info("transaction timed out and was aborted", slog.String("transactional_id", id),
			slog.Int64("producer_id", e.producerID), slog.Int("epoch", int(e.epoch)), slog.Int("timeout_ms", int(e.timeoutMs)))
	}
	if len(s.ongoing) > 0 {
		s.scheduleTimeoutScan()
	}
}

// timedOut reports whether the transaction is older than its timeout.
func (t *transaction) timedOut(nowMs int64) bool {
	return t.timeoutMs != noTimeout && nowMs-t.startMs > int64(t.timeoutMs)
}

// deleteExpiredIDs deletes transactional ids that have not been used for IDExpiration.
func (s *Shard) deleteExpiredIDs() {
	next := s.cfg.IDExpirationInterval
	for _, id := range s.expiredIDs() {
		if recordBytes(s.eff.Records) >= maxStepBytes {
			next = 0 // Fire again immediately to delete the rest.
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
	const overhead = 20 // Upper bound for a record's length and delta fields.
	for _, r := range recs {
		n += len(r.Key) + len(r.Value) + overhead
	}
	return n
}
