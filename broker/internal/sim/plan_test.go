package sim

import (
	"encoding/json"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/quorum/kraft"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// plan fully determines one run of the simulation. Seed determines everything that the operations do
// not specify, such as message delays and the clients' requests.
type plan struct {
	Seed       uint64      `json:"seed"`
	Operations []operation `json:"operations"`
}

// operation is one injected fault or one admin request. Each fault ends by itself, so a plan stays
// valid if any operation is removed.
type operation struct {
	AtMs   int       `json:"at_ms"`
	Action situation `json:"action"`
	// Target selects the affected node at the time when the operation begins. It is "controller",
	// "leader" (of Part) or "replica" (a random replica of Part).
	Target  string  `json:"target"`
	Part    part    `json:"part"`
	ForMs   int     `json:"for_ms"`
	Traffic traffic `json:"traffic"`
	Dice    uint64  `json:"dice"` // The seed of the operation's other choices.
}

func millis(n int) time.Duration { return time.Duration(n) * time.Millisecond }

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// faultsMs is the length, in milliseconds, of the period in which the operations of a plan start.
const faultsMs = 30_000

// drawPlan generates a random plan from a seed. Each plan uses only a few kinds of actions and aims
// most of them at one partition, because some bugs only appear after several similar faults in a row.
func drawPlan(seed uint64) plan {
	r := rand.New(rand.NewPCG(seed, 0))
	var chosen []situation
	for range 3 + r.IntN(8) {
		chosen = append(chosen, pick(r, slices.Sorted(maps.Keys(actions))...))
	}
	p, focus, gap := plan{Seed: seed}, part(r.IntN(int(partCount))), pick(r, 1500, 3000, 5000)
	for at := 1000; at < faultsMs; at += r.IntN(pick(r, 100, gap, gap)) {
		p.Operations = append(p.Operations, operation{
			AtMs: at, Action: pick(r, chosen...), Target: pick(r, "controller", "leader", "leader", "replica", "replica"),
			Part: pick(r, focus, focus, part(r.IntN(int(partCount)))), ForMs: r.IntN(pick(r, 500, 4000, 8000)),
			Traffic: pick(r, allTraffic, traffic(1+r.IntN(allTraffic)), traffic(1+r.IntN(allTraffic))), Dice: r.Uint64N(1000),
		})
	}
	return p
}

// result is the outcome of one run of the simulation.
type result struct {
	failure     *violation
	lostRecords bool // The run ended early with allowedLoss.
	digest      uint64
	counts      map[situation]int
}

// play runs the simulation with this plan. trace receives the lines of the trace, and may be nil.
func (p plan) play(t *testing.T, trace func(string, ...any)) (res result) {
	t.Helper()
	cryptotest.SetGlobalRandom(t, p.Seed) // For topic ids and the names of deleted directories.
	synctest.Test(t, func(*testing.T) {
		w := &world{
			rand: rand.New(rand.NewPCG(p.Seed, 1)), began: time.Now(), serial: int(partCount),
			trace: trace, digest: fnv.New64a(), counts: map[situation]int{},
			history: history{sequences: map[sequenceKey]int32{}, leaders: map[int32]int32{}, images: controller.NewImageBuilder(clusterID, nil)},
		}
		defer func() {
			r := recover()
			res = result{lostRecords: r == allowedLoss, digest: w.digest.Sum64(), counts: w.counts}
			if r != nil && !res.lostRecords {
				res.failure = asViolation(r)
			}
			for _, n := range w.nodes {
				if n.running != nil {
					n.running.halt()
				}
			}
		}()
		w.play(p.Operations)
	})
	return res
}

func (w *world) play(operations []operation) {
	w.clients = &process{node: &node{}, w: w}
	for id := int32(1); id <= nodeCount; id++ {
		w.nodes = append(w.nodes, &node{id: id, disk: vfs.NewMemFS(), election: kraft.NoElection})
		w.start(w.nodes[id-1])
	}
	w.settle()
	w.createTopics()
	w.settle()
	w.startClients()
	end := faultsMs
	for _, op := range operations {
		w.schedule(nil, millis(op.AtMs), func() { w.operate(op) })
		end = max(end, op.AtMs+op.ForMs)
	}
	w.run(millis(end))
	w.load.stopping = true
	w.settle()
	w.checkTransactions()
	w.settle()
	w.checkDisks()
}

// shorten removes operations from the plan as long as fails still returns true. It first removes many
// operations at once, and finally single ones, until every remaining operation is needed.
func (p plan) shorten(fails func(plan) bool) plan {
	for n := max(len(p.Operations)/2, 1); n > 0; {
		before := len(p.Operations)
		for i := before - n; i >= 0; i -= n {
			if shorter := (plan{p.Seed, slices.Delete(slices.Clone(p.Operations), i, i+n)}); fails(shorter) {
				p = shorter
			}
		}
		if len(p.Operations) == before {
			n /= 2
		}
	}
	return p
}

// String returns the plan as JSON, with one operation in each line.
func (p plan) String() string {
	text, err := json.Marshal(p)
	must(err)
	return strings.ReplaceAll(string(text), `{"at_ms"`, "\n"+`{"at_ms"`)
}
