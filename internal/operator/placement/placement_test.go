package placement

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"
)

const gib = 1 << 30

// newCluster returns brokers with the ids 1, 2, and so on, one for each letter of racks, and a topic t with
// the given replicas, all in sync.
func newCluster(racks string, replicas ...[]int32) (c Cluster) {
	for i, rack := range racks {
		c.Brokers = append(c.Brokers, Broker{ID: int32(i + 1), Rack: string(rack), Up: true})
	}
	for i, ids := range replicas {
		c.Partitions = append(c.Partitions, Partition{Topic: "t", Number: int32(i), Replicas: ids, ISR: ids, Leader: ids[0], Bytes: gib, MinISR: 1})
	}
	return c
}

func TestPlan(t *testing.T) {
	leave1 := Goal{Leave: []int32{1}}
	for name, tc := range map[string]struct {
		cluster Cluster
		change  func(*Cluster)
		goal    Goal
		want    string // The moves.
		refusal string // A part of the only refusal.
	}{
		"a replica stays in its rack":      {newCluster("abcba", []int32{1, 2, 3}), nil, leave1, "t-0 [5 2 3]", ""},
		"a rack would be lost":             {newCluster("abcb", []int32{1, 2, 3}), nil, leave1, "", `t-0: it is in the racks ["a" "b" "c"]`},
		"the operator gives the rack up":   {newCluster("abcb", []int32{1, 2, 3}), nil, Goal{Leave: []int32{1}, IgnoreRacks: true}, "t-0 [4 2 3]", ""},
		"too few brokers stay":             {newCluster("aaa", []int32{1, 2, 3}), nil, leave1, "", "it needs 3 brokers, but only 2"},
		"a successor takes every replica":  {newCluster("aaa", []int32{1}, []int32{1}), nil, Goal{Leave: []int32{1}, Successors: []int32{3}}, "t-0 [3] t-1 [3]", ""},
		"balance repairs racks":            {newCluster("aab", []int32{1, 2}), nil, Goal{Balance: true}, "t-0 [3 2]", ""},
		"balance evens out leaders":        {newCluster("aa", []int32{1, 2}, []int32{1, 2}), nil, Goal{Balance: true}, "t-0 [2 1]", ""},
		"more replicas":                    {newCluster("aaa", []int32{2}), nil, Goal{Factors: map[string]int{"t": 3}}, "t-0 [2 1 3]", ""},
		"a moving partition is left alone": {newCluster("aa", []int32{1}), func(c *Cluster) { c.Partitions[0].Moving = true }, leave1, "", ""},
		"an offline partition":             {newCluster("aa", []int32{1}), func(c *Cluster) { c.Partitions[0].Leader = -1 }, leave1, "", "no leader"},
		"another replica is down":          {newCluster("aaaa", []int32{1, 2}), func(c *Cluster) { c.Brokers[1].Up = false }, leave1, "t-0 [3 2]", ""},
		"a cordoned replica goes too":      {newCluster("aaaa", []int32{1, 2}), func(c *Cluster) { c.Brokers[1].Cordoned = true }, leave1, "t-0 [3 4]", ""},
		"producers need the replica that is down": {
			newCluster("aaaa", []int32{1, 2}), func(c *Cluster) { c.Brokers[1].Up, c.Partitions[0].MinISR = false, 2 },
			leave1, "", "broker 2 is down",
		},
		"a stuck move gets another target": {
			newCluster("aaa", []int32{1, 2}), func(c *Cluster) { c.Brokers[1].Up, c.Partitions[0].Moving, c.Partitions[0].Stuck = false, true, true },
			Goal{},
			"t-0 [1 3]", "",
		},
		"fewer replicas drop the dead one": {
			newCluster("aaa", []int32{1, 2, 3}), func(c *Cluster) { c.Brokers[1].Up, c.Partitions[0].MinISR = false, 2 },
			Goal{Factors: map[string]int{"t": 2}},
			"t-0 [1 3]", "",
		},
		"fewer replicas than min.insync.replicas": {
			newCluster("aaa", []int32{1, 2, 3}), func(c *Cluster) { c.Partitions[0].MinISR = 2 },
			Goal{Factors: map[string]int{"t": 1}},
			"", "t-0: 1 replicas are fewer than its min.insync.replicas of 2",
		},
		"the first partition just fits the disk": {
			newCluster("aa", []int32{1}, []int32{1}), func(c *Cluster) { c.Brokers[1].TotalBytes, c.Brokers[1].FreeBytes = 10*gib, 2*gib },
			leave1, "t-0 [2]", "t-1: its 1.0 GiB would fill the disk of broker 2",
		},
		"bytes are evened out by one exchange": {
			newCluster("aa", []int32{1}, []int32{1}, []int32{2}, []int32{2}), func(c *Cluster) { c.Partitions[2].Bytes, c.Partitions[3].Bytes = 0, 0 },
			Goal{Balance: true, BalanceBytes: true},
			"t-0 [2] t-2 [1]", "",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if tc.change != nil {
				tc.change(&tc.cluster)
			}
			moves, refused := Plan(tc.cluster, tc.goal)
			var got []string
			for _, m := range moves {
				got = append(got, fmt.Sprintf("%s-%d %v", m.Topic, m.Partition, m.To))
			}
			if strings.Join(got, " ") != tc.want {
				t.Errorf("moves %q, want %q", got, tc.want)
			}
			if len(refused) != toInt(tc.refusal != "") || len(refused) == 1 && !strings.Contains(refused[0].Error(), tc.refusal) {
				t.Errorf("refusals %q, want %q", refused, tc.refusal)
			}
		})
	}
}

// drawCluster draws a healthy cluster with any assignment.
func drawCluster(t *rapid.T, racks string) Cluster {
	c := newCluster(rapid.StringOfN(rapid.RuneFrom([]rune(racks)), 1, 7, -1).Draw(t, "racks"))
	var ids []int32
	for _, b := range c.Brokers[:rapid.IntRange(1, len(c.Brokers)).Draw(t, "used")] {
		ids = append(ids, b.ID)
	}
	for topic := range rapid.IntRange(1, 4).Draw(t, "topics") {
		factor := rapid.IntRange(1, min(4, len(ids))).Draw(t, "factor")
		for n := range rapid.Int32Range(1, 12).Draw(t, "partitions") {
			replicas := rapid.Permutation(ids).Draw(t, "replicas")[:factor]
			c.Partitions = append(c.Partitions, Partition{
				Topic: fmt.Sprint("t", topic), Number: n, Replicas: replicas, ISR: replicas, Leader: replicas[0],
				Bytes: rapid.Int64Range(0, 8).Draw(t, "size") * gib, MinISR: min(2, factor),
			})
		}
	}
	return c
}

// apply returns the cluster after the moves, and the number of replicas that they copy.
func apply(c Cluster, moves []Move) (after Cluster, copies int) {
	c.Partitions = slices.Clone(c.Partitions)
	for _, m := range moves {
		i := slices.IndexFunc(c.Partitions, func(p Partition) bool { return p.Topic == m.Topic && p.Number == m.Partition })
		c.Partitions[i].Replicas, c.Partitions[i].ISR = m.To, m.To
		copies += len(m.Added())
	}
	return c, copies
}

// countReplicas returns the number of replicas on each broker, for each topic and under "" for all.
func countReplicas(c Cluster) map[string][]int {
	counts := map[string][]int{"": make([]int, len(c.Brokers))}
	for _, p := range c.Partitions {
		if counts[p.Topic] == nil {
			counts[p.Topic] = make([]int, len(c.Brokers))
		}
		for _, id := range p.Replicas {
			counts[p.Topic][id-1]++
			counts[""][id-1]++
		}
	}
	return counts
}

func countRacks(c Cluster, ids []int32) int {
	racks := map[string]bool{}
	for _, id := range ids {
		racks[c.Brokers[id-1].Rack] = true
	}
	return len(racks)
}

// TestEveryPlanIsSafe checks the promises of Plan for any goal on a cluster in any state.
func TestEveryPlanIsSafe(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c, rarely := drawCluster(t, "abc"), func(what string) bool { return rapid.IntRange(0, 7).Draw(t, what) == 7 }
		goal := Goal{Balance: rapid.Bool().Draw(t, "balance"), Factors: map[string]int{"t0": rapid.IntRange(0, 4).Draw(t, "new factor")}}
		goal.BalanceBytes = goal.Balance
		for i := range c.Brokers {
			b := &c.Brokers[i]
			b.Up, b.Cordoned = !rarely("down"), rarely("cordoned")
			b.TotalBytes, b.FreeBytes = 100*gib, rapid.Int64Range(0, 100).Draw(t, "free")*gib
			if rarely("leaves") {
				goal.Leave = append(goal.Leave, b.ID)
			}
		}
		for i := range c.Partitions {
			c.Partitions[i].Moving = rarely("moving")
		}
		moves, refused := Plan(c, goal)
		if again, _ := Plan(c, goal); !cmp.Equal(moves, again) {
			t.Fatal("the same input gives another plan")
		}
		after, _ := apply(c, moves)
		incoming := map[int32]int64{}
		for i, p := range c.Partitions {
			to, factor := after.Partitions[i].Replicas, len(p.Replicas)
			if goal.Factors[p.Topic] > 0 {
				factor = goal.Factors[p.Topic]
			}
			stays := p.Moving || slices.ContainsFunc(refused, func(r Refusal) bool { return r.Partition == p.String() })
			if !stays && len(Without(slices.Compact(slices.Sorted(slices.Values(to))), goal.Leave...)) != factor {
				t.Fatalf("%s has the replicas %v, which miss the goal", &p, to)
			}
			if slices.Equal(to, p.Replicas) {
				continue
			}
			if stays || len(to) != factor || len(to) < p.MinISR || countRacks(c, to) < min(countRacks(c, p.Replicas), factor) {
				t.Fatalf("%+v moves to %v", p, to)
			}
			up := slices.DeleteFunc(slices.Clone(to), func(id int32) bool { return !c.Brokers[id-1].Up })
			mayLackOne := len(up) >= p.MinISR && len(to) >= len(p.Replicas) // Else the controller would not end the move.
			for _, id := range to {
				if b := c.Brokers[id-1]; b.Cordoned || !b.Up && (!mayLackOne || !slices.Contains(p.Replicas, id)) {
					t.Fatalf("%s moves to %+v", &p, b)
				}
			}
			for _, id := range Without(to, p.Replicas...) {
				incoming[id] += p.Bytes
			}
		}
		for id, n := range incoming {
			if n > 0 && c.Brokers[id-1].FreeBytes-n < 10*gib {
				t.Fatalf("%+v gets %d bytes", c.Brokers[id-1], n)
			}
		}
	})
}

func TestBalanceUsesAllRacksAndEnds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c, goal := drawCluster(t, "abc"), Goal{Balance: true, BalanceBytes: true}
		moves, _ := Plan(c, goal)
		c, _ = apply(c, moves)
		racks := map[string]bool{}
		for _, b := range c.Brokers {
			racks[b.Rack] = true
		}
		for _, p := range c.Partitions {
			if countRacks(c, p.Replicas) != min(len(racks), len(p.Replicas)) {
				t.Fatalf("%s is on %v", &p, p.Replicas)
			}
		}
		if more, _ := Plan(c, goal); len(more) > 0 {
			t.Fatalf("a second plan has the moves %v", more)
		}
	})
}

func TestBalanceEvensOutCounts(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := drawCluster(t, "a")
		moves, _ := Plan(c, Goal{Balance: true, BalanceBytes: rapid.Bool().Draw(t, "bytes")})
		c, _ = apply(c, moves)
		for topic, counts := range countReplicas(c) {
			if slices.Max(counts)-slices.Min(counts) > 1 {
				t.Fatalf("topic %q has the counts %v", topic, counts)
			}
		}
	})
}

// TestBalanceOfOneTopicCopiesTheLeast compares with the lower bound: each broker must get what it lacks of its share.
func TestBalanceOfOneTopicCopiesTheLeast(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := drawCluster(t, "a")
		c.Partitions = slices.DeleteFunc(c.Partitions, func(p Partition) bool { return p.Topic != "t0" })
		total, least := len(c.Partitions)*len(c.Partitions[0].Replicas), 0
		for i, has := range slices.Sorted(slices.Values(countReplicas(c)[""])) {
			least += max(0, (total+i)/len(c.Brokers)-has)
		}
		moves, _ := Plan(c, Goal{Balance: true})
		if _, copies := apply(c, moves); copies != least {
			t.Fatalf("%d copies, and %d are enough: %v", copies, least, moves)
		}
	})
}

func TestDrainCopiesOnlyTheReplicasOfItsBroker(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := drawCluster(t, "abc")
		moves, refused := Plan(c, Goal{Leave: []int32{1}})
		if _, copies := apply(c, moves); copies != countReplicas(c)[""][0]-len(refused) || copies != len(moves) {
			t.Fatalf("%d copies in %v", copies, moves)
		}
	})
}

// BenchmarkPlan doubles a cluster of 6 brokers with 100,000 partitions.
func BenchmarkPlan(b *testing.B) {
	c, byName := newCluster("abcabcabcabc"), map[string][]Partition{}
	for i := range int32(100_000) {
		topic, replicas := fmt.Sprint(i%1000), []int32{i%6 + 1, (i+1)%6 + 1, (i+2)%6 + 1}
		byName[topic] = append(byName[topic], Partition{Topic: topic, Number: i / 1000, Replicas: replicas, ISR: replicas, Leader: 1, Bytes: int64(i%977) << 20})
	}
	for _, topic := range slices.Sorted(maps.Keys(byName)) {
		c.Partitions = append(c.Partitions, byName[topic]...)
	}
	for b.Loop() {
		Plan(c, Goal{Balance: true, BalanceBytes: true})
	}
}

// A developer's disk is often more than nine tenths full, and still has room for a test cluster.
func TestSmallMovesMayUseTheReserve(t *testing.T) {
	b := &draftBroker{ID: 2, TotalBytes: 250 * gib, FreeBytes: 20 * gib}
	for bytes, want := range map[int64]bool{8 << 10: true, gib: false} {
		if got := b.hasRoomFor(&draftPartition{Bytes: bytes}); got != want {
			t.Errorf("room for %d bytes: %v", bytes, got)
		}
	}
}
