package replica

import (
	"testing"

	"github.com/moldau-broker/moldau/coordinator/controller"
)

func TestUncleanLeaderTrustsItsLastImageOnlyIfItHasMissedNoLeader(t *testing.T) {
	const node = 1
	both, alone := []int32{node, 2}, []int32{node}
	for name, tc := range map[string]struct {
		was                         controller.Partition
		leaderEpoch, partitionEpoch int32
		wantLoss                    bool
	}{
		"a follower that has missed its removal":  {controller.Partition{Replicas: both, ISR: both, Leader: 2}, 1, 2, true},
		"a leader that has missed its successor":  {controller.Partition{Replicas: both, ISR: both, Leader: node}, 2, 2, true},
		"a last leader that has missed a leader":  {controller.Partition{Replicas: both, LastKnownELR: alone, Leader: -1}, 2, 2, true},
		"a last leader that has missed no leader": {controller.Partition{Replicas: both, LastKnownELR: alone, Leader: -1}, 1, 3, false},
		"the only replica":                        {controller.Partition{Replicas: alone, ISR: alone, Leader: node}, 2, 2, false},
	} {
		var p Partition
		p.noteRole(node, &tc.was, &controller.Partition{
			Replicas: tc.was.Replicas, ISR: alone, Leader: node, LeaderEpoch: tc.leaderEpoch, PartitionEpoch: tc.partitionEpoch, Recovering: true,
		})
		if got := p.leadsAfterLoss.Load(); got != tc.wantLoss {
			t.Errorf("%s: leads after a loss: %v", name, got)
		}
	}
}

// A move ends with the change that lets its last replica into the ISR, and may make that the leader at once.
func TestReplicaThatHasCaughtUpLeadsWithoutALoss(t *testing.T) {
	const node = 3
	was := controller.Partition{Replicas: []int32{node, 2, 1}, ISR: []int32{1, 2}, Leader: 1}
	for name, tc := range map[string]struct {
		isr            []int32
		partitionEpoch int32
		isUnclean      bool
	}{
		"the move has ended":                {[]int32{2, node}, 1, false},
		"it was elected from outside":       {[]int32{node}, 1, true},
		"it is the only replica that stays": {[]int32{node}, 1, false},
		"several changes lie in between":    {[]int32{2, node}, 3, false},
	} {
		var p Partition
		p.mayBeShort.Store(true)
		p.noteRole(node, &was, &controller.Partition{
			Replicas: []int32{node, 2}, ISR: tc.isr, Leader: node, LeaderEpoch: 1, PartitionEpoch: tc.partitionEpoch, Recovering: tc.isUnclean,
		})
		if got := p.leadsAfterLoss.Load(); got != tc.isUnclean {
			t.Errorf("%s: leads after a loss: %v", name, got)
		}
	}
}
