package inflight

import (
	"errors"
	"fmt"
	"time"
)

// The types of acknowledgements. The numbers are the same as in Kafka's protocol.
const (
	Gap     int8 = iota // The offset has no record for the application.
	Accept              // The record was processed.
	Release             // The record should be delivered again.
	Reject              // The record cannot be processed.
	Renew               // The member needs more time (KIP-1222).
)

// Acknowledgement is a member's acknowledgement of the offsets from First to Last, inclusive. Types
// holds either a single type for all these offsets, or one type per offset.
type Acknowledgement struct {
	First, Last int64
	Types       []int8
}

var (
	// ErrInvalidAcknowledgement means that acknowledgements are malformed or lie past the delivered offsets.
	ErrInvalidAcknowledgement = errors.New("the acknowledgement is invalid")
	// ErrRecordState means that the state of a record does not allow the acknowledgement.
	ErrRecordState = errors.New("the record cannot be acknowledged")
)

// ValidateAcknowledgements checks that the acknowledgements of one partition are sorted and have
// known types. The type Renew is allowed only if announcesRenewal is true.
func ValidateAcknowledgements(acks []Acknowledgement, announcesRenewal bool) error {
	previous := int64(-1)
	for _, a := range acks {
		if a.First > a.Last || a.First < previous {
			return fmt.Errorf("%w: the offsets %d to %d are not in ascending order", ErrInvalidAcknowledgement, a.First, a.Last)
		}
		if n := int64(len(a.Types)); n != 1 && n-1 != a.Last-a.First {
			return fmt.Errorf("%w: there are %d types for the offsets %d to %d", ErrInvalidAcknowledgement, n, a.First, a.Last)
		}
		for _, t := range a.Types {
			if t < Gap || t > Renew || t == Renew && !announcesRenewal {
				return fmt.Errorf("%w: this request cannot have the type %d", ErrInvalidAcknowledgement, t)
			}
		}
		previous = a.Last
	}
	return nil
}

// Acknowledge applies a member's acknowledgements, which must have passed ValidateAcknowledgements.
// If it returns an error, it has applied none of them. As in Kafka, it ignores deleted records and
// offsets below the start offset.
//
// If queued is true, the caller must wait for the next write to the share coordinator before it
// responds to the member.
func (w *Window) Acknowledge(now time.Duration, rules DeliveryPolicy, member string, acks []Acknowledgement) (queued bool, err error) {
	var ranges []OffsetRange
	var types []int8
	next := w.start
	for _, a := range acks {
		if a.Last < w.start {
			continue
		}
		if max(a.First, w.start) < next {
			return false, fmt.Errorf("%w: offset %d appears twice", ErrRecordState, a.First)
		}
		if err := w.checkMemberHoldsLocks(member, a); err != nil {
			return false, err
		}
		for i, t := range a.Types {
			if t == Renew && !rules.AllowRenewal {
				return false, fmt.Errorf("%w: the group has share.renew.acknowledge.enable=false", ErrRecordState)
			}
			if i > 0 {
				if t == a.Types[i-1] {
					continue
				}
				ranges[len(ranges)-1].End = a.First + int64(i)
			}
			ranges, types = append(ranges, OffsetRange{a.First + int64(i), a.Last + 1}), append(types, t)
		}
		next = a.Last + 1
	}
	w.updateEntriesInRanges(ranges, func(i int, e *windowEntry) {
		if e.state.isFinal() {
			return // The records were deleted.
		}
		if types[i] == Renew {
			e.lockExpiry = now + rules.LockDuration
			return
		}
		e.change = pendingStateChange{stage: changeQueued, target: rules.stateAfterAck(types[i], e.deliveries), byMember: true, rejected: types[i] == Reject}
		queued = true
	})
	w.advanceStartAndMergeEntries()
	return queued, nil
}

// checkMemberHoldsLocks returns an error if the member does not hold the lock of an offset that it
// acknowledges. Offsets that were deleted from the log and archived by ArchiveDeletedOffsets need no
// lock.
func (w *Window) checkMemberHoldsLocks(member string, a Acknowledgement) error {
	if len(w.entries) == 0 {
		return fmt.Errorf("%w: no record of the partition is acquired", ErrRecordState)
	}
	if a.Last >= w.end {
		return fmt.Errorf("%w: offset %d is past the acquired records", ErrInvalidAcknowledgement, a.Last)
	}
	for _, e := range findOverlappingEntries(w.entries, OffsetRange{a.First, a.Last + 1}) {
		deleted := e.state.isFinal() && min(e.End, a.Last+1) <= w.logStart
		if !deleted && (!e.hasStateAndNoPendingChange(Acquired) || e.owner != member) {
			return fmt.Errorf("%w: the member does not hold the lock of offset %d, which may have expired", ErrRecordState, max(e.First, a.First))
		}
	}
	return nil
}

// stateAfterAck returns the state of a record after an acknowledgement that ends its lock.
func (r DeliveryPolicy) stateAfterAck(ackType int8, deliveries int16) RecordState {
	switch {
	case ackType == Accept:
		return Acknowledged
	case ackType == Release && deliveries < r.MaxDeliveries:
		return Available
	case ackType != Gap && r.UseDeadLetters:
		return Archiving
	}
	return Archived
}

// ReleaseMemberLocks queues the release of all records that the member has acquired. It reports
// whether it queued any.
func (w *Window) ReleaseMemberLocks(rules DeliveryPolicy, member string) bool {
	return w.releaseLocks(rules, func(e *windowEntry) bool { return e.owner == member })
}

// ReleaseExpiredLocks queues the release of all records with expired locks, and reports whether
// there are any.
func (w *Window) ReleaseExpiredLocks(now time.Duration, rules DeliveryPolicy) bool {
	return w.releaseLocks(rules, func(e *windowEntry) bool { return e.lockExpiry <= now })
}

func (w *Window) releaseLocks(rules DeliveryPolicy, matches func(*windowEntry) bool) (queued bool) {
	for i := range w.entries {
		if e := &w.entries[i]; e.hasStateAndNoPendingChange(Acquired) && matches(e) {
			e.change = pendingStateChange{stage: changeQueued, target: rules.stateAfterAck(Release, e.deliveries)}
			queued = true
		}
	}
	w.advanceStartAndMergeEntries()
	return queued
}

// NextLockExpiry returns when ReleaseExpiredLocks must be called next, or false if there are no locks.
func (w *Window) NextLockExpiry() (earliest time.Duration, found bool) {
	for i := range w.entries {
		if e := &w.entries[i]; e.hasStateAndNoPendingChange(Acquired) && (!found || e.lockExpiry < earliest) {
			earliest, found = e.lockExpiry, true
		}
	}
	return earliest, found
}
