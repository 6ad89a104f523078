package state

import (
	"testing"
	"time"
)

func TestSlowReplicaStepsAsideOnlyIfThatHelps(t *testing.T) {
	all := []int32{1, 2, 3}
	for name, tc := range map[string]struct {
		isr       []int32
		copied    int64 // The end offset of the followers.
		progress  bool  // A sync ends after each check.
		ticks     int
		wantYield bool
	}{
		"a sync of three seconds":      {isr: all, copied: 10, ticks: slowSyncTicks, wantYield: true},
		"a shorter sync":               {isr: all, copied: 10, ticks: slowSyncTicks - 1},
		"many short syncs":             {isr: all, copied: 10, ticks: 2 * slowSyncTicks, progress: true},
		"the followers are slow, too":  {isr: all, copied: 5, ticks: slowSyncTicks},
		"too few replicas would be in": {isr: all[:2], copied: 10, ticks: slowSyncTicks},
	} {
		t.Run(name, func(t *testing.T) {
			now := time.Unix(1000, 0)
			s := New(1, Config{MinISR: 2, FlushedOnly: true, LagTime: time.Minute}, oneEpoch{}, InitialLogOffsets{})
			metadata := PartitionMetadataReceived{Leader: 1, Replicas: all, ISR: tc.isr, Substitute: true}
			s.Step(now, metadata)
			s.Step(now, LeaderLogAppended{End: 10})
			for _, id := range all[1:] {
				s.Step(now, FollowerFetchServed{Replica: id, Offset: tc.copied, LeaderEnd: 10})
			}
			for i := range tc.ticks {
				now = now.Add(SyncCheckInterval)
				if s.Step(now, SyncCheckTick{}); tc.progress {
					s.Step(now, LogFlushed{To: int64(i + 1)})
				}
			}
			if d, _ := s.DirectoryToAssign(); (d == DirLost) != tc.wantYield {
				t.Fatalf("the replica asks for the directory %v", d)
			}
			if !tc.wantYield {
				return
			}
			// Another replica has stepped aside at the same time, so this one is needed.
			s.Step(now, PartitionMetadataReceived{Leader: 2, LeaderEpoch: 1, PartitionEpoch: 1, Replicas: all, ISR: all[1:2], Directory: DirLost})
			s.Step(now, PartitionMetadataReceived{Leader: 2, LeaderEpoch: 1, PartitionEpoch: 2, Replicas: all, ISR: all})
			if d, _ := s.DirectoryToAssign(); d != DirHere {
				t.Error("the replica steps aside again as soon as it has returned")
			}
		})
	}
}
