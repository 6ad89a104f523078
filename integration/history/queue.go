package history

import (
	"fmt"
	"slices"
	"time"
)

// ShareGroupHistory is what the producers and the members of one share group observed. All times are
// measured on one clock, from the start of the run.
type ShareGroupHistory struct {
	LockDuration  time.Duration // share.record.lock.duration.ms
	DeliveryLimit int           // share.delivery.count.limit
	Produced      []Record      // The records that the broker has acknowledged.
	Sessions      []*ShareSession
}

// ShareSession is the share session of one member with one leader of one partition.
type ShareSession struct {
	Member      string
	LeaderEpoch int32 // At the start of the session.
	// ConfirmedUntil is the last time at which the session was known to be open, with an unchanged
	// leader epoch. After this time, the member may have lost its record locks.
	ConfirmedUntil time.Duration
	Deliveries     []RecordDelivery
}

// AcknowledgementType says how a share group member acknowledges a record. The values match the Kafka
// protocol, except for Ignore, which means that the member sends no acknowledgement.
type AcknowledgementType int8

// The decisions of a member.
const (
	Ignore AcknowledgementType = iota // The member lets the lock expire.
	Accept
	Release
	Reject
	Renew // The member renews the lock once, and then lets it expire.
)

// RecordDelivery describes one delivery of a record to a share group member, and the member's
// acknowledgement.
type RecordDelivery struct {
	Record
	Count                    int // The delivery count in the response.
	FetchSent, FetchAnswered time.Duration
	Ack                      AcknowledgementType
	AckOutcome               OperationOutcome // Aborted means that the broker refused the acknowledgement.
	AckSent, AckAnswered     time.Duration
}

func (d RecordDelivery) isAcceptedOrRejected() bool { return d.Ack == Accept || d.Ack == Reject }

type recordDeliveryInSession struct {
	RecordDelivery
	session *ShareSession
}

func (d recordDeliveryInSession) String() string {
	return fmt.Sprintf("%s in leader epoch %d: %+v", d.session.Member, d.session.LeaderEpoch, d.RecordDelivery)
}

// FindShareGroupAnomalies returns the anomalies of a test run. The run must have continued until the
// share group had no more records to deliver. The anomalies are:
//
//   - never-delivered: a record was produced, but no member received it.
//   - unfinished: deliveries stopped before an accept, a reject or the delivery limit.
//   - wrong-value: a delivery does not have the value that was produced at its offset.
//   - count-out-of-range: a delivery count is below one or above the limit.
//   - double-lock: a record was delivered while it was locked.
//   - finished-redelivered: a record was delivered after a confirmed accept or reject.
//   - count-not-raised: the delivery count did not grow after a confirmed release.
func FindShareGroupAnomalies(h *ShareGroupHistory) (found []Anomaly) {
	byPosition := map[recordPosition][]recordDeliveryInSession{}
	for _, session := range h.Sessions {
		for _, delivery := range session.Deliveries {
			d, position := recordDeliveryInSession{delivery, session}, recordPosition{delivery.Partition, delivery.Offset}
			if d.Count < 1 || d.Count > h.DeliveryLimit {
				found = append(found, Anomaly{"count-out-of-range", d.String()})
			}
			for _, other := range byPosition[position] {
				if name := h.findDeliveryConflict(other, d); name != "" {
					found = append(found, Anomaly{name, fmt.Sprintf("%v, and %v", other, d)})
				}
			}
			byPosition[position] = append(byPosition[position], d)
		}
	}
	for _, record := range h.Produced {
		deliveries := byPosition[recordPosition{record.Partition, record.Offset}]
		if name := h.findRecordAnomaly(record, deliveries); name != "" {
			found = append(found, Anomaly{name, fmt.Sprintf("%+v has the deliveries %v", record, deliveries)})
		}
	}
	return found
}

// findRecordAnomaly checks the deliveries of one record together. It returns the name of the anomaly
// that it finds, or "" if there is none.
func (h *ShareGroupHistory) findRecordAnomaly(record Record, deliveries []recordDeliveryInSession) string {
	mayBeLast := func(d recordDeliveryInSession) bool {
		return d.isAcceptedOrRejected() && d.AckOutcome != Aborted || d.Count >= h.DeliveryLimit
	}
	switch {
	case len(deliveries) == 0:
		return "never-delivered"
	case slices.ContainsFunc(deliveries, func(d recordDeliveryInSession) bool { return d.Value != record.Value }):
		return "wrong-value"
	case !slices.ContainsFunc(deliveries, mayBeLast):
		return "unfinished"
	}
	return ""
}

// findDeliveryConflict compares two deliveries of the same record. If they conflict, it returns the
// name of the anomaly. Otherwise it returns "".
func (h *ShareGroupHistory) findDeliveryConflict(first, second recordDeliveryInSession) string {
	if second.FetchAnswered < first.FetchAnswered {
		first, second = second, first
	}
	// A delivery from an older leader epoch is not an anomaly, because a former leader can deliver
	// records until it learns of the new leader.
	if second.session.LeaderEpoch < first.session.LeaderEpoch {
		return ""
	}
	sameLeader := first.session.LeaderEpoch == second.session.LeaderEpoch
	afterAck := first.AckOutcome == Committed && first.AckAnswered < second.FetchSent
	// The second fetch may have been sent before the acknowledgement, and may have waited in the
	// broker. Its delivery still came after the acknowledgement if it has a higher delivery count,
	// and if the broker confirmed the acknowledgement while the first record lock was still held.
	ackedWithinLock := first.AckOutcome == Committed &&
		first.AckAnswered < min(first.FetchSent+h.minRecordLockDuration(), first.session.ConfirmedUntil)
	afterAck = afterAck || sameLeader && ackedWithinLock && second.Count > first.Count
	switch {
	case sameLeader && second.FetchAnswered < min(h.earliestRecordUnlockTime(first), h.earliestRecordUnlockTime(second)):
		return "double-lock"
	case afterAck && first.isAcceptedOrRejected():
		return "finished-redelivered"
	case afterAck && first.Ack == Release && second.Count <= first.Count:
		return "count-not-raised"
	}
	return ""
}

// minRecordLockDuration returns the shortest time for which the broker may hold a record lock. It is
// the configured duration minus a margin for imprecise timers.
func (h *ShareGroupHistory) minRecordLockDuration() time.Duration {
	const timerPrecision = 10 * time.Millisecond
	return h.LockDuration - timerPrecision
}

// earliestRecordUnlockTime returns the earliest time at which the lock on a delivered record may have ended.
func (h *ShareGroupHistory) earliestRecordUnlockTime(d recordDeliveryInSession) time.Duration {
	duration := h.minRecordLockDuration()
	end := d.FetchSent + duration
	switch {
	case d.Ack == Renew && d.AckOutcome == Committed && d.AckAnswered < end:
		end = d.AckSent + duration
	case d.Ack == Release || d.isAcceptedOrRejected():
		end = min(end, d.AckSent)
	}
	return min(end, d.session.ConfirmedUntil)
}
