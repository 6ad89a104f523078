package controller

import (
	"slices"
	"testing"
)

// TestRemovedReplicaIsNotEligible checks that a replica that a reassignment removes does not become
// an eligible leader replica (ELR). Its broker deletes the log. If the replica stayed eligible and
// later moved back, it could be elected with an empty log.
func TestRemovedReplicaIsNotEligible(t *testing.T) {
	p := &Partition{Replicas: []int32{3, 1}, Adding: []int32{3}, Removing: []int32{1}, ISR: []int32{1}, Leader: 1}
	c := &partitionChange{
		p: p, elr: true, minISR: 2, unclean: -1,
		isr: []int32{1, 3}, replicas: p.Replicas, adding: p.Adding, removing: p.Removing, eligible: p.ELR,
	}
	c.completeReassignment()
	c.updateEligibleLeaders()
	if !slices.Equal(c.isr, []int32{3}) || len(c.eligible) > 0 {
		t.Errorf("ISR %v and ELR %v, want [3] and []", c.isr, c.eligible)
	}
}
