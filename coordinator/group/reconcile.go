package group

import (
	"github.com/moldau-broker/moldau/coordinator/group/assign"
)

// stepInput holds everything that determines a member's next step towards its target
// assignment.
type stepInput struct {
	epoch  int32 // The epoch of the target.
	target assign.Partitions
	// reads reports whether the member subscribes to a topic that exists.
	reads func(assign.TopicID) bool
	// newSubscription means that the member has just changed its subscription.
	newSubscription bool
	// owner returns the member that has a partition; "" if there is none.
	owner func(assign.TopicID, int32) string
	// owned holds the partitions that the member reports; nil if it reports none.
	owned assign.Partitions
}

// next moves a member one step towards its target and returns its next state. That is m
// itself if the member has to wait or has reached its target. ok is false if m's state is
// unknown.
func (c stepInput) next(m *consumerMember) (next *consumerMember, ok bool) {
	if !c.newSubscription && m.hasReachedTarget(c.epoch) {
		return m, true
	}
	switch m.state {
	case settled:
		switch {
		case m.epoch != c.epoch:
			return c.moveToTarget(m), true
		case c.newSubscription:
			return c.dropUnsubscribed(m), true
		}
		return m, true
	case unrevoked:
		switch {
		case !c.holds(m.revoking):
			return c.moveToTarget(m), true
		case c.newSubscription:
			return c.dropUnsubscribed(m), true
		}
		return m, true
	case unreleased:
		return c.moveToTarget(m), true
	}
	if c.owned == nil || len(c.owned) > 0 {
		return nil, false
	}
	fresh := *m
	fresh.epoch, fresh.state = c.epoch, settled
	return c.moveToTarget(&fresh), true
}

// holds reports whether the member may still read some of p. It does until it reports a
// list without them.
func (c stepInput) holds(p assign.Partitions) bool {
	return c.owned == nil || c.owned.Overlaps(p)
}

// moveToTarget compares a member's partitions with its target. First the member keeps its
// epoch and gives up what is not in the target. Then it moves to the target's epoch and
// gets the partitions that no other member has.
func (c stepInput) moveToTarget(m *consumerMember) *consumerMember {
	keep, revoke, add := make(assign.Partitions), make(assign.Partitions), make(assign.Partitions)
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
			// The member can get back what it is giving up.
			if owner := c.owner(topic, n); owner != "" && !m.revoking.Has(topic, n) {
				waits = true
			} else {
				add[topic] = append(add[topic], n)
			}
		}
	}
	next := *m
	next.previousEpoch = m.epoch
	if len(revoke) > 0 && c.holds(revoke) {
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

// dropUnsubscribed makes a member give up topics to which it no longer subscribes, without waiting
// for a new target.
func (c stepInput) dropUnsubscribed(m *consumerMember) *consumerMember {
	keep, revoke := make(assign.Partitions), m.revoking.Clone()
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
	if c.holds(revoke) {
		next.state, next.revoking = unrevoked, revoke
	}
	return &next
}
