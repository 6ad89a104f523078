package operator

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/operator/placement"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// newState returns a cluster without topics. Node i+1 is the letter i: L is the leader, v a voter, x a dead
// voter, o a controller without a vote, and b a broker.
func newState(nodes string) *State {
	s := &State{nodes: map[int32]node{}}
	for i, kind := range nodes {
		id, roles := int32(i+1), "broker,controller"
		if kind == 'b' {
			roles = "broker"
		}
		m, n := member{id: id, isLeader: kind == 'L', follows: kind != 'x'}, node{host: fmt.Sprint("host-", id), isLive: kind != 'x'}
		if n.isLive {
			n.settings = map[string]client.Setting{
				"process.roles": {Value: roles}, "listeners": {Value: "PLAINTEXT://:9092,CONTROLLER://0.0.0.0:9093"}, "controller.listener.names": {Value: "CONTROLLER"},
			}
		}
		if s.nodes[id], s.Brokers = n, append(s.Brokers, placement.Broker{ID: id, Up: n.isLive}); strings.ContainsRune("ob", kind) {
			s.quorum.observers = append(s.quorum.observers, m)
		} else {
			s.quorum.voters = append(s.quorum.voters, m)
		}
	}
	return s
}

// TestChangesOfVoters plans again after each step, as Apply does and as a second run would.
func TestChangesOfVoters(t *testing.T) {
	remove := func(ids ...int32) Task { return Remove(Departure{Nodes: ids}) }
	for name, tc := range map[string]struct {
		nodes string
		task  Task
		want  string
	}{
		"one becomes three":                     {"Loo", Grow(Growth{Replicas: 3}), "+2 +3"},
		"four controllers make three voters":    {"Looo", Grow(Growth{Replicas: 3}), "+2 +3"},
		"seven controllers make five voters":    {"Lvvoooo", Grow(Growth{Replicas: 3}), "+4 +5"},
		"brokers do not vote":                   {"Lbb", Grow(Growth{Replicas: 3}), ""},
		"too few controllers":                   {"Lob", Grow(Growth{Replicas: 3, Voters: 3}), "only 1 other node running"},
		"a spare takes the vote first":          {"Lvvoo", remove(2), "+4 -2"},
		"the successor takes the vote":          {"Lvvoo", Remove(Departure{Nodes: []int32{2}, Successors: []int32{5}}), "+5 -2"},
		"five become three others, leader last": {"Lvvvvooo", remove(1, 2, 3, 4, 5), "+6 -2 +7 -3 +8 -4 -5 -1"},
		"a dead voter goes first":               {"Lvvvx", remove(2, 5), "-5 -2"},
		"the majority would be lost":            {"Lvx", remove(2), "no majority"},
		"the only voter":                        {"Lbb", remove(1), "no majority"},
		"a run ended after the removal":         {"Lvo", ReplaceDisk(3), "+3"},
		"a spare with a new disk":               {"Lvvo", ReplaceDisk(4), ""},
	} {
		t.Run(name, func(t *testing.T) {
			nodes, got := []byte(tc.nodes), ""
			for range 20 {
				plan, err := tc.task(newState(string(nodes)))
				if err != nil {
					if tc.want == "" || !strings.Contains(err.Error(), tc.want) {
						t.Error(err)
					}
					return
				}
				steps := slices.DeleteFunc(slices.Concat(plan.Before, plan.After), func(s Step) bool { return !strings.Contains(s.text, "voter") })
				if len(steps) == 0 {
					break
				}
				var id, host int
				if n, _ := fmt.Sscanf(steps[0].text, "make node %d at host-%d:9093 a voter", &id, &host); n == 2 && host == id {
					nodes[id-1], got = 'v', got+fmt.Sprint(" +", id)
				} else if _, err := fmt.Sscanf(steps[0].text, "remove node %d", &id); err == nil {
					nodes[id-1], got = 'o', got+fmt.Sprint(" -", id)
				}
			}
			if got = strings.TrimSpace(got); got != tc.want {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}

// TestLostDiskIsNotMadeVoterAgain has the state just after the removal: the lost disk is listed as an observer,
// and its last fetch is only a second old.
func TestLostDiskIsNotMadeVoterAgain(t *testing.T) {
	type replica = kmsg.DescribeQuorumResponseTopicPartitionReplicaState
	lost, fresh := kafkaid.ID{1}, kafkaid.ID{2}
	s := newState("Lvo")
	s.quorum = newQuorum(&kmsg.DescribeQuorumResponseTopicPartition{
		LeaderID:      1,
		CurrentVoters: []replica{{ReplicaID: 1, LastFetchTimestamp: 9000}, {ReplicaID: 2, LastFetchTimestamp: 9000}},
		Observers: []replica{
			{ReplicaID: 3, ReplicaDirectoryID: lost, LastFetchTimestamp: 8000},
			{ReplicaID: 3, ReplicaDirectoryID: fresh, LastFetchTimestamp: 8900},
		},
	})
	if m, _ := s.quorum.observer(3); m.directory != fresh {
		t.Errorf("replace would add %+v", m)
	}
	if spares := s.spareControllers(); len(spares) != 1 || spares[0].directory != fresh {
		t.Errorf("grow and remove would add %+v", spares)
	}
}

func TestReplaceLeavesTheVoteWithANodeThatHasATwin(t *testing.T) {
	s := newState("Lvv")
	s.quorum.observers = []member{{id: 2, directory: kafkaid.ID{1}, follows: true}}
	if plan, err := ReplaceDisk(2)(s); err == nil {
		t.Errorf("the plan is %v", plan.After)
	}
	s.quorum.voters[1].follows = false
	if plan, err := ReplaceDisk(2)(s); err != nil || len(plan.After) != 2 {
		t.Errorf("after the loss of the disk, the plan is %v: %v", plan.After, err)
	}
}
