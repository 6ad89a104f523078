package replica

import (
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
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

// Otherwise nobody knows of the loss after a restart, and a share group skips the records that have replaced the lost ones.
func TestPowerCutIsRememberedUntilTheControllerAnswers(t *testing.T) {
	h, alone := newSingleBroker(t), []int32{1}
	h.store.RecordStart(logstore.Start{BrokerEpoch: 10})
	h.c.createTopic()
	mustProduce(t, h.partition(), "lost")
	h.mem = h.mem.SimulateCrash(nil, vfs.CrashLoseAll)
	_ = h.m.CloseUncleanly()
	h.fault = vfs.NewFaultFS(h.mem)
	h.c.commitMetadataTo(nil, partitionRecord(id1, 0, alone, alone, 1))
	h.start()
	if len(h.asked) != 1 || h.asked[0].LossEpoch != 1 {
		t.Fatalf("the proposals after the power cut are %+v", h.asked)
	}
	remembers := func() bool {
		for range 3 {
			h.m.Refresh(time.Now(), h.partition().Dir())
		}
		return h.partition().Dir().HadPowerCut()
	}
	if !remembers() {
		t.Error("the power cut is forgotten before the answer")
	}
	h.partition().stepStateMachine(time.Now(), state.AlterPartitionResponseReceived{Proposal: h.asked[0].ID, LeaderEpoch: 1, PartitionEpoch: 1, ISR: alone})
	if remembers() {
		t.Error("the power cut stays, although a controller has answered that will never store it")
	}
}
