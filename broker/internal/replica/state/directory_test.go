package state

import "testing"

func TestDirectoryToAssign(t *testing.T) {
	// at returns metadata in which broker 2 leads and the replica of broker 1 is in the directory d.
	at := func(d Directory, changes ...func(*PartitionMetadataReceived)) Event {
		a := PartitionMetadataReceived{Leader: 2, Replicas: []int32{1, 2}, ISR: []int32{2}, Directory: d}
		for _, change := range changes {
			change(&a)
		}
		return a
	}
	alone := func(a *PartitionMetadataReceived) { a.Replicas, a.Leader = []int32{1}, -1 }
	leaderless := func(a *PartitionMetadataReceived) { a.Leader = -1 }
	eligible := func(a *PartitionMetadataReceived) { a.ELR = []int32{1} }
	chosen := func(a *PartitionMetadataReceived) { a.Leader, a.LeaderEpoch, a.Unclean = 1, 1, true }
	hear := func(hw int64) Event {
		return FetchResponseReceived{Request: FetchRequest{LastEpoch: -1}, HighWatermark: hw}
	}
	const nothing = Directory(-1)
	for name, tt := range map[string]struct {
		events []Event
		want   Directory
	}{
		"the metadata is right":                      {[]Event{at(DirHere)}, nothing},
		"the metadata names no directory":            {[]Event{at(DirUnassigned)}, DirHere},
		"the cluster has no directories":             {[]Event{at(DirUnsupported), RecordsLost{}}, nothing},
		"a new disk has not heard of the leader":     {[]Event{at(DirLost)}, nothing},
		"a new disk is behind":                       {[]Event{at(DirLost), hear(1)}, nothing},
		"a new disk has caught up":                   {[]Event{at(DirLost), hear(0)}, DirHere},
		"a new disk has caught up, but is eligible":  {[]Event{at(DirLost, eligible), hear(0)}, nothing},
		"the only replica has a part of its records": {[]Event{RecordsLost{}, at(DirLost, alone)}, DirHere},
		"a new disk has the only replica":            {[]Event{RecordsLost{All: true}, at(DirLost, alone)}, nothing},
		"the only replica has lost its folder":       {[]Event{RecordsLost{All: true}, RecordsLost{}, at(DirHere, alone)}, DirLost},
		"an operator accepts that it is gone":        {[]Event{RecordsLost{All: true}, at(DirLost, alone), at(DirHere, alone, chosen)}, nothing},
		"records are lost":                           {[]Event{at(DirHere), RecordsLost{}}, DirLost},
		"a loss is reported even after catching up":  {[]Event{at(DirHere), RecordsLost{}, hear(0)}, DirLost},
		"a loss is repaired and reported":            {[]Event{at(DirHere), RecordsLost{}, hear(0), at(DirLost)}, DirHere},
		"the leader fails before a loss is reported": {[]Event{at(DirHere), RecordsLost{}, hear(0), at(DirLost, leaderless)}, nothing},
		"a late claim follows a second loss":         {[]Event{at(DirLost), hear(0), RecordsLost{}, at(DirHere)}, DirLost},
		"a late report of a loss arrives":            {[]Event{at(DirHere), at(DirLost)}, DirHere},
		"an operator elects the replica":             {[]Event{at(DirLost), at(DirHere, chosen)}, nothing},
	} {
		t.Run(name, func(t *testing.T) {
			s := New(1, testConfig(), &memLog{}, InitialLogOffsets{})
			for _, ev := range tt.events {
				s.Step(epoch0, ev)
			}
			got, send := s.DirectoryToAssign()
			if !send {
				got = nothing
			}
			if got != tt.want {
				t.Errorf("got %d, want %d", got, tt.want)
			}
		})
	}
}
