package state

import "testing"

func TestFullReplicaStepsAsideOnlyIfOthersSuffice(t *testing.T) {
	for name, tc := range map[string]struct {
		leader int32
		isr    []int32
		want   bool
	}{
		"a leader of three":               {1, []int32{1, 2, 3}, true},
		"a follower of three":             {2, []int32{1, 2, 3}, true},
		"it has left, and two remain":     {2, []int32{2, 3}, true},
		"min.insync.replicas needs it":    {2, []int32{1, 2}, false},
		"it has left, and one remains":    {2, []int32{2}, false},
		"the partition has lost its lead": {-1, []int32{2, 3}, false},
	} {
		s := &ReplicaStateMachine{node: 1, cfg: Config{MinISR: 2}, role: Follower, cond: Condition{IsDiskFull: true}}
		if s.known = (PartitionMetadataReceived{Leader: tc.leader, ISR: tc.isr, Substitute: true}); tc.leader == 1 {
			s.role = Leader
		}
		if d, _ := s.DirectoryToAssign(); (d == DirLost) != tc.want {
			t.Errorf("%s: the directory is %v", name, d)
		}
	}
}
