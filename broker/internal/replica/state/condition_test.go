package state

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/coordinator/controller"
)

func TestConditionTransitions(t *testing.T) {
	both, alone, other := []int32{1, 2}, []int32{1}, []int32{2}
	assign := func(leader int32, replicas, isr []int32) Event {
		return AssignmentChanged{Next: &controller.Partition{Leader: leader, Replicas: replicas, ISR: isr, LeaderEpoch: 1}}
	}
	role := func(leader, epoch int32, replicas []int32, dir Directory) PartitionMetadataReceived {
		return PartitionMetadataReceived{Leader: leader, LeaderEpoch: epoch, PartitionEpoch: epoch, Replicas: replicas, ISR: []int32{leader}, Directory: dir}
	}
	follows, leads, forced := role(2, 1, both, DirHere), role(1, 2, both, DirHere), role(1, 2, both, DirLost)
	forced.Unclean = true
	fetch := FetchRequest{Leader: 2, CurrentEpoch: 1, LastEpoch: -1}
	caughtUp := FetchResponseReceived{Request: fetch}
	corrupt, short := CorruptionChanged{IsCorrupt: true}, LogOpened{MayBeShort: true, IsOnlyUnverified: true}
	notRefilled := RepairAttempted{LeaderEpoch: 1, Replicas: both}
	loss := &Loss{End: 7, Epoch: 2}

	for name, tc := range map[string]struct {
		from      Condition
		events    []Event
		isRebuilt bool // A new state machine takes over after the events.
		want      Condition
	}{
		"a clean start is whole":            {events: []Event{LogOpened{}, follows}},
		"a start after a power cut":         {events: []Event{short}, want: Condition{mayBeShort: true, isOnlyUnverified: true}},
		"a short follower outside the ISR":  {events: []Event{short, assign(2, both, other)}, want: Condition{mayBeShort: true, isOnlyUnverified: true}},
		"a short replica without a leader":  {events: []Event{short, assign(-1, both, alone)}, want: Condition{mayBeShort: true, isOnlyUnverified: true}},
		"a short follower joins the ISR":    {events: []Event{short, assign(2, both, both)}},
		"a short replica is elected":        {events: []Event{short, assign(1, both, alone)}, want: Condition{LeadsAfterLoss: true}},
		"a whole replica is elected":        {events: []Event{assign(1, both, alone)}},
		"the metadata has no loss any more": {from: Condition{StoredLossEpoch: 2}, events: []Event{assign(2, both, both)}},
		"an epoch begins after a loss": {
			from: Condition{LeadsAfterLoss: true}, events: []Event{leads, LossNoticed{End: 7, AtEpochStart: true}},
			want: Condition{LastLoss: loss, isLossUntold: true},
		},
		"a salvage comes before that epoch": {
			from: Condition{LeadsAfterLoss: true}, events: []Event{leads, LossNoticed{End: 7}},
			want: Condition{LastLoss: loss, isLossUntold: true, LeadsAfterLoss: true},
		},
		"the metadata already has the loss": {
			from: Condition{StoredLossEpoch: 2}, events: []Event{leads, LossNoticed{End: 7}}, want: Condition{LastLoss: loss, StoredLossEpoch: 2},
		},
		"the controller accepts the loss": {
			events: []Event{leads, LossNoticed{End: 7}, AlterPartitionResponseReceived{Proposal: 1, LeaderEpoch: 2, PartitionEpoch: 3, ISR: alone}},
			want:   Condition{LastLoss: loss},
		},

		"records are lost":                    {events: []Event{RecordsLost{}, follows}, want: Condition{loss: lacking}},
		"the disk is new":                     {events: []Event{role(2, 1, both, DirLost)}, want: Condition{loss: lacking}},
		"a copy awaits the controller":        {events: []Event{RecordsLost{}, follows, caughtUp}, want: Condition{loss: copied}},
		"a copy ends the loss":                {events: []Event{role(2, 1, both, DirLost), caughtUp}},
		"an operator accepts the loss":        {events: []Event{RecordsLost{All: true}, role(2, 1, both, DirLost), forced}},
		"an only replica goes on with a part": {events: []Event{RecordsLost{}, role(1, 1, alone, DirHere)}},
		"an only replica with nothing waits":  {events: []Event{RecordsLost{All: true}, role(-1, 1, alone, DirLost)}, want: Condition{loss: lacking, isGone: true}},

		"a corrupt range is found":          {events: []Event{follows, corrupt}, want: Condition{IsCorrupt: true}},
		"a corrupt range is refilled":       {events: []Event{follows, corrupt, CorruptionChanged{}}},
		"a follower cannot refill it":       {events: []Event{follows, corrupt, notRefilled}, want: Condition{IsCorrupt: true, Rebuild: Unrepairable}},
		"the range goes before the rebuild": {events: []Event{follows, corrupt, notRefilled, CorruptionChanged{}}},
		"a rebuilding follower is elected":  {events: []Event{follows, corrupt, notRefilled, leads}, want: Condition{IsCorrupt: true}},
		"a log is unverified":               {events: []Event{LogUnverified{}, follows}, want: Condition{IsUnverified: true, Rebuild: Unverified, loss: lacking}},
		"an unverified log is elected":      {events: []Event{LogUnverified{}, follows, leads}, want: Condition{loss: lacking}},
		"an unverified log is emptied": {
			events: []Event{
				LogUnverified{}, follows, CopyResponseReceived{FetchResponseReceived: caughtUp}, CopyImpossible{IsTiered: true}, LogTruncated{},
			},
			want: Condition{loss: lacking},
		},
		"the disk fills":    {events: []Event{RoomChanged{Full: true}}, want: Condition{IsDiskFull: true}},
		"the disk has room": {events: []Event{RoomChanged{Full: true}, RoomChanged{}}},
		"a rebuild keeps what the replica may lack, and ends the faults of its files": {
			from: Condition{isLossUntold: true}, events: []Event{short, LogUnverified{}, follows, corrupt}, isRebuilt: true,
			want: Condition{mayBeShort: true, loss: lacking, isLossUntold: true},
		},
	} {
		s := New(1, testConfig(), &memLog{}, InitialLogOffsets{})
		s.cond = tc.from
		for _, ev := range tc.events {
			s.Step(epoch0, ev)
		}
		if old := s; tc.isRebuilt {
			s = New(1, testConfig(), &memLog{}, InitialLogOffsets{})
			s.TakeOver(old)
		}
		if diff := cmp.Diff(tc.want, s.Condition(), cmp.AllowUnexported(Condition{})); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}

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
		s := New(node, testConfig(), &memLog{}, InitialLogOffsets{})
		s.Step(epoch0, AssignmentChanged{&tc.was, &controller.Partition{
			Replicas: tc.was.Replicas, ISR: alone, Leader: node, LeaderEpoch: tc.leaderEpoch, PartitionEpoch: tc.partitionEpoch, Recovering: true,
		}})
		if got := s.Condition().LeadsAfterLoss; got != tc.wantLoss {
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
		s := New(node, testConfig(), &memLog{}, InitialLogOffsets{})
		s.Step(epoch0, LogOpened{MayBeShort: true})
		s.Step(epoch0, AssignmentChanged{&was, &controller.Partition{
			Replicas: []int32{node, 2}, ISR: tc.isr, Leader: node, LeaderEpoch: 1, PartitionEpoch: tc.partitionEpoch, Recovering: tc.isUnclean,
		}})
		if got := s.Condition().LeadsAfterLoss; got != tc.isUnclean {
			t.Errorf("%s: leads after a loss: %v", name, got)
		}
	}
}
