package group

import (
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// assignmentReconciler holds the inputs that decide which partitions a member must revoke or receive
// next to reach its target assignment.
type assignmentReconciler struct {
	epoch  int32 // The epoch of the target assignment.
	target assign.PartitionSet
	// reads reports whether the given topic exists and the member subscribes to it.
	reads func(kafkaid.ID) bool
	// newSubscription means that the member has just changed its subscription.
	newSubscription bool
	// owner returns the id of the member that owns a partition, or "" if there is none.
	owner func(kafkaid.ID, int32) string
	// owned holds the partitions that the member reports as owned; nil if the request omits
	// the list.
	owned assign.PartitionSet
}

// nextMemberState advances a member towards its target assignment, and returns the updated member. It
// returns m unchanged if the member has to wait or has reached its target. ok is false if m is in a
// state that this release does not know and may still own partitions.
func (c assignmentReconciler) nextMemberState(m *consumerMember) (next *consumerMember, ok bool) {
	if !c.newSubscription && m.hasReachedTargetAssignment(c.epoch) {
		return m, true
	}
	switch m.state {
	case settled:
		switch {
		case m.epoch != c.epoch:
			return c.moveTowardsTargetAssignment(m), true
		case c.newSubscription:
			return c.revokeUnsubscribedTopics(m), true
		}
		return m, true
	case unrevoked:
		switch {
		case !c.mayStillOwnAnyOf(m.revoking):
			return c.moveTowardsTargetAssignment(m), true
		case c.newSubscription:
			return c.revokeUnsubscribedTopics(m), true
		}
		return m, true
	case unreleased:
		return c.moveTowardsTargetAssignment(m), true
	}
	if c.owned == nil || len(c.owned) > 0 {
		return nil, false
	}
	fresh := *m
	fresh.epoch, fresh.state = c.epoch, settled
	return c.moveTowardsTargetAssignment(&fresh), true
}

// mayStillOwnAnyOf reports whether the member may still own any partition in p. It also
// returns true if the request does not list the member's owned partitions.
func (c assignmentReconciler) mayStillOwnAnyOf(p assign.PartitionSet) bool {
	return c.owned == nil || c.owned.Overlaps(p)
}

// moveTowardsTargetAssignment advances a member towards its target assignment in two phases. First the member
// keeps its epoch and revokes the partitions that are not in the target. Then it moves to the
// target's epoch and receives the target partitions that no other member owns.
func (c assignmentReconciler) moveTowardsTargetAssignment(m *consumerMember) *consumerMember {
	keep, revoke, add := make(assign.PartitionSet), make(assign.PartitionSet), make(assign.PartitionSet)
	for topic, list := range m.assigned {
		wanted := c.reads(topic)
		for _, n := range list {
			if wanted && c.target.Has(topic, n) {
				keep[topic] = append(keep[topic], n)
			} else {
				revoke[topic] = append(revoke[topic], n)
			}
		}
	}
	waits := false
	for topic, list := range c.target {
		if !c.reads(topic) {
			continue
		}
		for _, n := range list {
			if keep.Has(topic, n) {
				continue
			}
			// The member must wait while another member still owns the partition. There is one
			// exception: if this member was told to revoke the partition and still holds it, the
			// member gets it back immediately.
			if owner := c.owner(topic, n); owner != "" && !m.revoking.Has(topic, n) {
				waits = true
			} else {
				add[topic] = append(add[topic], n)
			}
		}
	}
	next := *m
	next.previousEpoch = m.epoch
	if len(revoke) > 0 && c.mayStillOwnAnyOf(revoke) {
		next.state, next.assigned, next.revoking = unrevoked, keep, revoke
		return &next
	}
	for topic, list := range add {
		for _, n := range list {
			keep.Add(topic, n)
		}
	}
	next.epoch, next.state, next.assigned, next.revoking = c.epoch, settled, keep, nil
	if waits {
		next.state = unreleased
	}
	return &next
}

// revokeUnsubscribedTopics revokes the member's partitions of topics to which it no longer subscribes,
// without waiting for a new target assignment.
func (c assignmentReconciler) revokeUnsubscribedTopics(m *consumerMember) *consumerMember {
	keep, revoke := make(assign.PartitionSet), m.revoking.Clone()
	for topic, list := range m.assigned {
		if c.reads(topic) {
			keep[topic] = list
			continue
		}
		for _, n := range list {
			revoke.Add(topic, n)
		}
	}
	if len(keep) == len(m.assigned) {
		return m
	}
	next := *m
	next.previousEpoch, next.assigned = m.epoch, keep
	if c.mayStillOwnAnyOf(revoke) {
		next.state, next.revoking = unrevoked, revoke
	}
	return &next
}
