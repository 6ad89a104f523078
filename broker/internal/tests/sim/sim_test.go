package sim

import (
	"encoding/json"
	"errors"
	"flag"
	"os"
	"slices"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

const (
	defaultSeeds = 4
	// coveringSeeds is a number of seeds that is large enough to reach every coverage point many
	// times.
	coveringSeeds = 200
)

var (
	seeds     = flag.Uint64("sim.seeds", defaultSeeds, "how many seeds to play")
	firstSeed = flag.Uint64("sim.first", 1, "the first seed")
	twice     = flag.Uint64("sim.twice", defaultSeeds, "how many of the seeds to play twice")
	tiered    = flag.Bool("sim.tiered", false, "play with tiered storage; the same as adding 1000000000000 to the seeds")
	shared    = flag.Bool("sim.shared", false, "play with producers that have one epoch for all their transactions")
	beyond    = flag.Bool("sim.beyond", false, "play only plans beyond the fault model")
	noSync    = flag.Bool("sim.nosync", false, "give all nodes moldau.log.sync=false")
	planFile  = flag.String("sim.plan", "", "a file with a plan for TestPlan")
	shorten   = flag.Bool("sim.shorten", true, "shorten a plan that fails before its trace is printed")
	goOn      = flag.Bool("sim.all", false, "go on after a seed has failed, and print no traces")

	onlyActions = flag.String("sim.actions", "", "draw the operations only from these actions, with commas between them")
)

func TestSeeds(t *testing.T) {
	slow.Test(t)
	if *tiered {
		playSeeds(t, tieredSeeds+*firstSeed)
		return
	}
	playSeeds(t, *firstSeed)
}

func TestTieredSeeds(t *testing.T) { playSeeds(t, tieredSeeds+1) }

func playSeeds(t *testing.T, first uint64) {
	counts, beyondRuns := map[coveragePoint]int{}, 0
	var digest uint64 // A change that is meant to keep all behaviour must keep it.
	mustCover := *seeds >= coveringSeeds && *onlyActions == "" && !*beyond && !*goOn
	isMissing := func(s coveragePoint) bool { return counts[s] == 0 }
	// A rare situation is missing by chance in some ranges of seeds. It must then come in the next ones.
	var i uint64
	for ; i < *seeds || mustCover && i < 3**seeds && slices.ContainsFunc(coveragePoints(isTiered(first)), isMissing); i++ {
		p := randomPlan(first + i)
		p.SharedEpochs = *shared
		res := p.run(t, nil)
		if res.failure != nil {
			t.Errorf("seed %d violates %s", p.Seed, res.failure)
			if *goOn {
				continue
			}
			logMinimalPlan(t, p, res.failure)
			return
		}
		if i < *twice {
			if again := p.run(t, nil); again.digest != res.digest {
				t.Errorf("seed %d is not deterministic: digests %x and %x", p.Seed, res.digest, again.digest)
			}
		}
		digest ^= res.digest
		for s, n := range res.counts {
			counts[s] += n
		}
		if p.Scope != withinModel {
			beyondRuns++
		}
	}
	t.Logf("%d seeds with the digest %x; %d of them beyond the fault model", i, digest, beyondRuns)
	reportCoverage(t, counts, mustCover, isTiered(first))
	if *seeds >= defaultSeeds && (counts[txnCommitted] == 0 || counts[leaderFromISR] == 0) {
		t.Error("no transaction was committed, or no leader changed: the runs prove nothing")
	}
}

// logMinimalPlan shrinks a failing plan to a minimal plan that violates the same invariant, and logs that
// plan with its trace. With -sim.shorten=false, it only logs the trace of the original plan.
func logMinimalPlan(t *testing.T, p faultPlan, v *violation) {
	t.Helper()
	if !*shorten {
		p.run(t, t.Logf)
		return
	}
	short := p.shrink(func(p faultPlan) bool {
		f := p.run(t, nil).failure
		return f != nil && f.invariant == v.invariant
	})
	t.Logf("%s\n%d of %d operations suffice; replay them with -run TestPlan -sim.plan FILE:\n%s",
		short.run(t, t.Logf).failure, len(short.Operations), len(p.Operations), short)
}

// TestPlan replays the plan in the file that -sim.faultPlan names, and logs its trace. A saved plan is not
// useful as a regression test, because any change of timing in the code leads to a different run.
func TestPlan(t *testing.T) {
	if *planFile == "" {
		t.Skip("needs -sim.plan")
	}
	var p faultPlan
	text, err := os.ReadFile(*planFile)
	if err := errors.Join(err, json.Unmarshal(text, &p)); err != nil {
		t.Fatal(err)
	}
	if res := p.run(t, t.Logf); res.failure != nil {
		t.Error(res.failure)
	}
}

func TestShortenKeepsOnlyNeededOperations(t *testing.T) {
	p := randomPlan(1)
	needed := []operation{p.Operations[0], p.Operations[7]}
	got := p.shrink(func(p faultPlan) bool {
		return slices.Contains(p.Operations, needed[0]) && slices.Contains(p.Operations, needed[1])
	})
	if !slices.Equal(got.Operations, needed) {
		t.Errorf("got %v, want %v", got, needed)
	}
}
