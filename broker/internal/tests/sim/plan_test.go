package sim

import (
	"encoding/json"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// faultPlan fully determines one run of the simulation. Seed determines everything that the operations do
// not specify, such as message delays and the clients' requests.
type faultPlan struct {
	Seed         uint64      `json:"seed"`
	Scope        scope       `json:"scope,omitempty"`
	Theme        theme       `json:"theme,omitempty"`
	Operations   []operation `json:"operations"`
	Backup       bool        `json:"backup,omitempty"`        // The cluster has a backup; see backup_test.go.
	SharedEpochs bool        `json:"shared_epochs,omitempty"` // See txnProducer.
}

// operation is one injected fault or one admin request. Each fault ends by itself, so a plan stays
// valid if any operation is removed.
type operation struct {
	AtMs   int           `json:"at_ms"`
	Action coveragePoint `json:"action"`
	// Target selects the affected node at the time when the operation begins. It is "controller",
	// "leader" (of Part) or "replica" (a random replica of Part).
	Target  string         `json:"target"`
	Part    partitionIndex `json:"part"`
	ForMs   int            `json:"for_ms"`
	Traffic trafficKinds   `json:"traffic"`
	Dice    uint64         `json:"dice"` // The seed of the operation's other choices.
}

func millis(n int) time.Duration { return time.Duration(n) * time.Millisecond }

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// faultsMs is the length, in milliseconds, of the period in which the operations of a plan start.
const faultsMs = 30_000

// randomPlan generates a random plan from a seed. Each plan uses only a few kinds of actions and aims
// most of them at one partition, because some bugs only appear after several similar faults in a row.
func randomPlan(seed uint64) faultPlan {
	r := rand.New(rand.NewPCG(seed, 0))
	if p, ok := themedPlan(seed, r); ok && !isTiered(seed) && *onlyActions == "" {
		return p
	}
	p, focus, gap := faultPlan{Seed: seed}, partitionIndex(r.IntN(int(partCount))), pick(r, 1500, 3000, 5000)
	kind := pick(r, pairedFaults, pairedFaults, pairedFaults, manyDisturbances, manyFaults)
	if *beyond || kind == manyFaults {
		p.Scope, kind = beyondModel, manyFaults
	}
	if isTiered(seed) {
		focus %= dataParts
	}
	chosen := chooseActions(seed, r, kind)
	for at := 1000; at < faultsMs; {
		p.Operations = append(p.Operations, operation{
			AtMs: at, Action: pick(r, chosen...), Target: pick(r, "controller", "leader", "leader", "replica", "replica"),
			Part: pick(r, focus, focus, partitionIndex(r.IntN(int(partCount)))), ForMs: r.IntN(pick(r, 500, 4000, 8000)),
			Traffic: pick(r, allTraffic, trafficKinds(1+r.IntN(allTraffic)), trafficKinds(1+r.IntN(allTraffic))), Dice: r.Uint64N(1000),
		})
		at += r.IntN(pick(r, 100, gap, gap))
		if op := &p.Operations[len(p.Operations)-1]; kind == pairedFaults {
			op.ForMs /= 2 // The sooner the replicas are in sync again, the more faults a run has.
		}
	}
	return p
}

// planKind says which faults a random plan draws.
type planKind int8

const (
	pairedFaults     planKind = iota // Any faults, of which action.admit leaves the third one out.
	manyDisturbances                 // Any number of faults that take no byte from a disk.
	manyFaults                       // Beyond the model.
)

func chooseActions(seed uint64, r *rand.Rand, kind planKind) (chosen []coveragePoint) {
	if *onlyActions != "" {
		for name := range strings.SplitSeq(*onlyActions, ",") {
			chosen = append(chosen, coveragePoint(name))
		}
		return chosen
	}
	if seed%5 == 1 && allNodesSync(seed) && !isTiered(seed) { // Such a run is held to stricter rules; see losesNothing.
		return append([]coveragePoint{"cut all power", "kill"}, powerCuts...)
	}
	harmless, harmful := namesOf(disturbances, chores), namesOf(destructions, scenes)
	corruptions := []coveragePoint{"corrupt segment", "corrupt files", "corrupt journal", "rot"}
	turns := [][]coveragePoint{harmless}
	if kind != manyDisturbances {
		turns = [][]coveragePoint{harmful, harmless, pick(r, corruptions, corruptions, harmless)}
	}
	for i := range 3 + r.IntN(8) {
		chosen = append(chosen, pick(r, turns[i%len(turns)]...))
	}
	if hasTwoDisks(seed) {
		chosen = append(chosen[:3], "move replica")
		for range 4 {
			chosen = append(chosen, pick(r, namesOf(diskActions)...))
		}
	}
	if isTiered(seed) {
		chosen = append(chosen, pick(r, "isolate", "pause", "reassign", coveragePoint("replace disk")))
		for range 3 {
			chosen = append(chosen, pick(r, namesOf(tieredActions)...))
		}
	}
	return chosen
}

// runResult is the outcome of one run of the simulation.
type runResult struct {
	failure *violation
	digest  uint64
	counts  map[coveragePoint]int
}

// run runs the simulation with this plan. trace receives the lines of the trace, and may be nil.
func (p faultPlan) run(t *testing.T, trace func(string, ...any)) (res runResult) {
	t.Helper()
	cryptotest.SetGlobalRandom(t, p.Seed) // For topic ids and the names of deleted directories.
	synctest.Test(t, func(*testing.T) {
		w := &simulation{
			seed: p.Seed, scope: p.Scope, theme: p.Theme, losesNothing: p.losesNothing(), sharesEpochs: p.SharedEpochs, rand: rand.New(rand.NewPCG(p.Seed, 1)), began: time.Now(), serial: int(partCount) + 1,
			trace: trace, digest: fnv.New64a(), counts: map[coveragePoint]int{}, bucket: bucket{Mem: objectstore.NewMem()},
			history: commitHistory{sequences: map[sequenceKey]int32{}, leaders: map[int32]int32{}, images: controller.NewImageBuilder(clusterID, nil)},
		}
		if p.Backup {
			w.backup = newBackupWorld(w.bucket.Mem)
			w.backup.hasDisasters = slices.ContainsFunc(p.Operations, func(op operation) bool { return op.Action == disaster })
		}
		defer func() {
			r := recover()
			res = runResult{digest: w.digest.Sum64(), counts: w.counts}
			if r != nil && r != endOfRun {
				res.failure = asViolation(r)
			}
			for _, n := range w.nodes {
				if n.running != nil {
					n.running.stopGoroutines()
				}
			}
		}()
		w.runOperations(p.Operations)
	})
	return res
}

func (w *simulation) runOperations(operations []operation) {
	w.clients = &process{node: &node{}, w: w}
	count := int32(nodeCount)
	if w.hasSeparateControllers() {
		w.countCoverage(separateControllers)
		count += voterCount
	}
	for id := int32(1); id <= count; id++ {
		w.nodes = append(w.nodes, &node{id: id, disk: vfs.NewMemFS(), election: kraft.NoElection})
	}
	for _, n := range w.nodes {
		w.startProcess(n)
	}
	w.runUntilHealthy()
	w.createTopics()
	w.runUntilHealthy()
	w.startClients()
	end := faultsMs
	if w.backup != nil {
		w.startBackupChecks()
		w.backup.awaitsDisaster = true
		operations, end = w.playDisasters(operations)
		w.backup.awaitsDisaster = false
	}
	for _, op := range operations {
		w.schedule(nil, millis(op.AtMs), func() { w.runOperation(op) })
		end = max(end, op.AtMs+op.ForMs)
	}
	w.runFor(millis(end))
	w.load.stopping = true
	w.runUntilHealthy()
	w.checkTransactions()
	w.runUntilHealthy()
	if w.backup != nil {
		w.checkBackupCatchesUp()
		w.checkVerifiedPoints(true)
		return
	}
	if w.history.hasLoss {
		return
	}
	w.checkVotersElect()
	w.checkEveryReplicaLeads()
	w.checkScrubFindsNothing()
	w.checkDisks()
}

// shrink removes operations from the plan as long as fails still returns true. It first removes many
// operations at once, and finally single ones, until every remaining operation is needed.
func (p faultPlan) shrink(fails func(faultPlan) bool) faultPlan {
	for n := max(len(p.Operations)/2, 1); n > 0; {
		before := len(p.Operations)
		for i := before - n; i >= 0; i -= n {
			shorter := p
			if shorter.Operations = slices.Delete(slices.Clone(p.Operations), i, i+n); fails(shorter) {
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
func (p faultPlan) String() string {
	text, err := json.Marshal(p)
	must(err)
	return strings.ReplaceAll(string(text), `{"at_ms"`, "\n"+`{"at_ms"`)
}
