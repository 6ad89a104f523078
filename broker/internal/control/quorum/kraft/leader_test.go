package kraft

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

func TestDescribe(t *testing.T) {
	now := epoch0.Add(time.Hour)
	ago := func(d time.Duration) time.Time { return now.Add(-d) }
	key := func(id int32) ReplicaKey { return ReplicaKey{id, kafkaid.ID{1}} }
	s := &StateMachine{cfg: testConfig(0, 3), role: Leader, log: LogSummary{End: 9}}
	s.leader.progress = []ReplicaProgress{
		{Replica: key(8), End: 7, FetchedAt: ago(time.Minute)},
		{Replica: key(7), End: 9, FetchedAt: ago(time.Second), CaughtUpAt: ago(time.Second)},
		{Replica: key(6), End: 5, FetchedAt: ago(observerTimeout)}, // This observer has expired.
		{Replica: key(5), heardAt: ago(time.Second)},               // This observer is fetching a snapshot.
		{Replica: key(1), End: 8, FetchedAt: ago(3 * time.Second)}, // Voter 1 with its earlier directory id.
		{Replica: ReplicaKey{ID: 1}, End: 6, FetchedAt: ago(time.Hour / 2), heardAt: ago(time.Second)},
	}
	voters, observers := s.DescribeQuorum(now)
	ignore := cmpopts.IgnoreUnexported(ReplicaProgress{})
	if diff := cmp.Diff([]ReplicaProgress{
		{Replica: ReplicaKey{ID: 0}, End: 9, FetchedAt: now, CaughtUpAt: now},
		{Replica: ReplicaKey{ID: 1}, End: 6, FetchedAt: ago(time.Hour / 2)},
		{Replica: ReplicaKey{ID: 2}, End: -1},
	}, voters, ignore); diff != "" {
		t.Errorf("voters (+ got):\n%s", diff)
	}
	if diff := cmp.Diff([]ReplicaProgress{
		{Replica: key(7), End: 9, FetchedAt: ago(time.Second), CaughtUpAt: ago(time.Second)},
		{Replica: key(8), End: 7, FetchedAt: ago(time.Minute)},
	}, observers, ignore); diff != "" {
		t.Errorf("observers (+ got):\n%s", diff)
	}
}
