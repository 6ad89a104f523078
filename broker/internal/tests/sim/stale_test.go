package sim

import (
	"flag"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// Ordinary plans take the replicas away within a moment, so an unclean election rarely loses a record that a cleaner has
// seen. The plans of this file elect a replica that has been behind for seconds. The replicas must agree afterwards.

var staleSeeds = flag.Uint64("sim.stale", 2, "how many seeds TestStaleElections plays")

var staleActions = map[coveragePoint]func(action){
	"elect stale replica":                 func(a action) { a.leaveBehind(a.electStale) },
	"elect stale replica beside new copy": func(a action) { a.leaveBehind(a.electStaleAfterFirstFetch) },
	"elect stale replica, then overruled": func(a action) { a.leaveBehind(a.electStaleThenOverruled) },
}

func TestStaleElections(t *testing.T) {
	slow.Test(t)
	lossy := 0
	for i := range *staleSeeds {
		p := stalePlan(*firstSeed + i)
		res := p.run(t, nil)
		if lossy += min(res.counts[recordsLost], 1); res.failure != nil {
			if t.Errorf("seed %d violates %s", *firstSeed+i, res.failure); !*goOn {
				logMinimalPlan(t, p, res.failure)
				return
			}
		}
	}
	if t.Logf("%d of %d seeds have lost committed records", lossy, *staleSeeds); lossy == 0 && *staleSeeds > 1 {
		t.Error("the runs prove nothing")
	}
}

func stalePlan(seed uint64) faultPlan {
	r := rand.New(rand.NewPCG(seed, 0))
	// Such a run has cleaners, and separate controllers, which can elect while most brokers are down.
	return faultPlan{Seed: 15*(seed%1e9) + 13, Scope: acceptedLoss, Operations: []operation{{
		Action: slices.Sorted(maps.Keys(staleActions))[seed%uint64(len(staleActions))],
		Target: "leader", Part: tablePart, ForMs: 20_000, Dice: r.Uint64N(1000),
	}}}
}

// when calls do as soon as a condition holds, unless the clients stop before. It looks more often than a fetch takes.
func (a action) when(holds func() bool, do func()) {
	if holds() {
		do()
	} else if !a.w.load.stopping {
		a.w.clients.after(2*time.Millisecond, func() { a.when(holds, do) })
	}
}

func (a action) killFor(id int32, d time.Duration) {
	if a.process, a.ForMs = a.w.nodes[id-1].running, int(d.Milliseconds()); a.process != nil {
		a.kill()
	}
}

// leaveBehind keeps a follower from fetching from this leader, and calls next when the others have gone on without it.
func (a action) leaveBehind(next func(stale int32)) {
	w, d := a.w, 2*lagTime+millis(a.dice.IntN(2000))
	stale := pick(a.dice, slices.DeleteFunc(slices.Clone(w.history.assigned[a.Part].Replicas), func(id int32) bool { return id == a.id })...)
	if a.dice.IntN(4) > 0 {
		w.idleCleaner = stale // Gaps in its own log would make each follower rebuild anyway.
	}
	w.clients.after(millis(1000+a.dice.IntN(5000)), func() {
		w.network.faults = append(w.network.faults, linkFault{from: stale, to: a.id, traffic: replicaTraffic, until: w.now() + d + time.Second, loss: 1})
		// New records would replace the values in question.
		w.clients.after(d-500*time.Millisecond, func() { w.load.paused = a.dice.IntN(4) > 0 })
		w.clients.after(d, func() { next(stale) })
		w.clients.after(d+4*sessionTimeout, func() { w.load.paused, w.idleCleaner = false, 0 })
	})
}

func (a action) electStale(stale int32) { a.electAlone(stale, sessionTimeout+time.Second) }

// electAlone kills the other replicas for a time, and asks for an unclean election.
func (a action) electAlone(winner int32, downtime time.Duration) {
	w := a.w
	for _, id := range w.history.assigned[a.Part].Replicas {
		if id != winner {
			a.killFor(id, downtime)
		}
	}
	for at := time.Duration(0); at < downtime; at += 200 * time.Millisecond {
		w.clients.after(at, func() {
			if w.history.assigned[a.Part].Leader < 0 {
				w.askForUncleanElection(a.Part)
			}
		})
	}
}

func (a action) electStaleAfterFirstFetch(stale int32) {
	w, replicas := a.w, a.w.history.assigned[a.Part].Replicas
	added := w.nodes[slices.IndexFunc(w.nodes, func(n *node) bool { return !slices.Contains(replicas, n.id) })]
	w.reassignAndElect(a.Part, []int32{a.id, stale, added.id})
	a.when(func() bool {
		p := added.running
		return p != nil && p.replica(a.Part) != nil && p.replica(a.Part).Log().EndOffset() > 0
	}, func() { a.electStale(stale) })
}

// electStaleThenOverruled elects the old leader again, between its truncation and its rebuild.
func (a action) electStaleThenOverruled(stale int32) {
	a.electStale(stale)
	a.when(func() bool {
		p := a.node.running
		return p != nil && p.replica(a.Part) != nil && p.replica(a.Part).NeedsRebuild()
	}, func() { a.electAlone(a.id, sessionTimeout+millis(300+a.dice.IntN(700))) })
}

// TestPlantedStaleFaults is TestPlantedFaults for the rules that heal a partition after an accepted loss.
func TestPlantedStaleFaults(t *testing.T) {
	findFaults(t, []injectedBug{
		{"a follower continues a log that lacks values", []sourceEdit{{stateDir + "rebuild.go", "end < s.log.Horizon().Values", "CODE && !FAULT"}}},
		{"a copy forgets the compaction horizon of its source", []sourceEdit{
			{"logstore/horizon.go", "source.Values == own.Values && source.Deletions == own.Deletions", "FAULT || CODE"},
		}},
		{"a rebuilding follower joins the ISR", []sourceEdit{{stateDir + "follower.go", "s.RebuildReason() != NoRebuild && !s.fetch.compare", "!FAULT && CODE"}}},
		{"a transaction that has lost its marker is not ended", []sourceEdit{
			{"broker/internal/shards/hanging.go", "len(hanging) == 0", "FAULT || CODE"},
		}},
	}, "TestStaleElections", "-sim.stale=")
}
