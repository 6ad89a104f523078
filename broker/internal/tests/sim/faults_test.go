package sim

import (
	"bytes"
	"flag"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/broker/internal/tests/planted"
)

var plant = flag.Bool("sim.faults", false, "build the simulation with planted faults, and expect it to find each")

// faultSeeds is the number of seeds within which the simulation must detect each injected bug.
const faultSeeds = 200

// aims has the actions for the faults that few ordinary plans show. Every change of timing draws all runs anew,
// so a fault that one seed in a hundred shows would often be missed. With these actions, about one in
// ten or more shows it; -sim.all counts them.
var aims = map[string]string{
	"a deletion is acknowledged below min.insync.replicas":                          "delete alone",
	"the winner of a recovery is not told that nothing is lost":                     "kill all",
	"the permission to stop does not end when its holder is back":                   "stop",
	"a follower does not notice that compaction has overtaken it":                   "kill,stop,isolate",
	"broker epochs of ISR members are not compared":                                 "crash joiner,pause",
	"a leader that has removed itself leads on":                                     "raise kraft.version,remove voters,add voters",
	"a damaged replica counts as one that has lost its end, and may not be elected": "rot at power cut",
	"an unclean election takes the first replica that runs":                         "unclean election",
	"a follower keeps only what it cuts off below its high watermark":               "unclean election",
	"an older copy of a disk is not noticed":                                        "roll back disk",
	"a refill is not synced":                                                        "rot,power cut",
	"a probe that times out counts as refused":                                      "vanish",
	"a leader removes itself and never stands for election again":                   "raise kraft.version,remove voters,add voters",
	"a compacted log rolls without a sync":                                          "power cut at roll",
	"the followers' progress survives a change of leader":                           "bounce leader",
	"a follower truncates at the leader's end of an epoch, ignoring its own":        "bounce leader",
	"a follower begins without the producers in the bucket":                         "replace disk,reassign",
	"a start that is killed hides a power cut from the next one":                    "power cut,power cut at roll",
	"a replica on a new disk claims its directory at once":                          "replace disk",
	"a missing log is not noticed":                                                  "delete log",
	"a broker is unfenced before the controller knows of its lost records":          "roll back disk,delete log",
	"a leader keeps the followers' progress if it also led the epoch before":        "remove and add replica",
	"the controller accepts a proposal with an old partition epoch":                 "hold,delay,reassign",
	"a damaged replica serves no repair":                                            "rot",
	"a proposal without a response counts as refused":                               "crash joiner,pause",
	"a new disk counts as the voter that it replaces":                               "raise kraft.version,replace disk",
	"a controller joins without removing its lost disk":                             "raise kraft.version,replace disk",
	"a replica that has lost its journal is trusted":                                "corrupt journal",
	"a replica that has lost its producer snapshots is trusted":                     "lose snapshots",
	"old bytes are sent without a check":                                            "corrupt segment",
}

// needsThreeFaults lists the planted faults that no plan within the fault model can show.
var needsThreeFaults = []string{"a damaged replica counts as one that has lost its end, and may not be elected"}

// needsLostWrites lists the planted faults that show only if a power cut takes committed records from a disk.
var needsLostWrites = []string{
	"a compacted log rolls without a sync",
	"a damaged replica counts as one that has lost its end, and may not be elected",
	"a recovery does not wait for a replica that is away",
	"a start that is killed hides a power cut from the next one",
	"an unclean stop counts as clean",
	"broker epochs of ISR members are not compared",
	"the last leader leads again without a look at the logs",
}

// TestPlantedFaults checks that the simulation detects deliberately injected bugs. It builds one test
// binary from a copy of the sources that contains all the bugs, and switches on one bug at a time.
// Without -sim.faults, it only checks that the code edits still apply to the sources.
func TestPlantedFaults(t *testing.T) {
	findFaults(t, slices.Concat(faults, tieredFaults), "TestSeeds", "-sim.seeds=")
}

// TestPlantedBackupFaults is TestPlantedFaults for the rules of the backup.
func TestPlantedBackupFaults(t *testing.T) {
	findFaults(t, backupFaults, "TestBackupSeeds", "-sim.backups=")
}

// TestPlantedRestoreFaults is TestPlantedFaults for the rules of the restore. Its limit counts disasters, and not seeds.
func TestPlantedRestoreFaults(t *testing.T) {
	findFaults(t, restoreFaults, "TestDisasters", "-sim.disasters=")
}

// TestPlantedVerifiedFaults is TestPlantedFaults for the rule that a verified restore point stays complete.
func TestPlantedVerifiedFaults(t *testing.T) {
	findFaults(t, verifiedFaults, "TestVerifiedRestorePoints", "-sim.verified=")
}

// rareFaults break the rules that drawn plans do not reach, or only in one seed of hundreds. The first three need several
// faults within the milliseconds of a round, and the fourth needs two restores of the same restore point. A second defence hides
// the last two. So each is looked for by a test that sets its case up, in the package of the edited file.
var rareFaults = []struct {
	name, test string
	sourceEdit
}{
	{
		"a round accepts older metadata than a broker has", "TestRoundNeedsMetadataAsNewAsThatOfEachBroker",
		sourceEdit{backupDir + "round.go", "l.cfg.Cluster.Image().Offset < newest", "!FAULT && CODE"},
	},
	{
		"a step of a rival's round counts", "TestLastStepOfARound",
		sourceEdit{backupDir + "agent.go", "q.Round != a.round.id", "CODE && !FAULT"},
	},
	{
		"the notes of a broker without a controller count", "TestLastStepOfARound",
		sourceEdit{backupDir + "agent.go", "!a.cfg.Cluster.HasController()", "CODE && !FAULT"},
	},
	{
		"a node is restored twice in one generation", "TestNodeIsRestoredOnceInAGeneration",
		sourceEdit{restoreDir + "generation.go", "err != nil || last.hadNode", "err != nil || !FAULT && last.hadNode"},
	},
	{
		"a salvage commits what no index lists, although the index is lost", "TestDrawnLosses",
		sourceEdit{"logstore/internal/salvage/salvage.go", "len(ids) > 0 && p.isUnindexed(p.lost[0])", "!FAULT && CODE"},
	},
	{
		"a rebuild destroys the records that the leader has given up", "TestRebuildQuarantinesWhatTheLeaderHasGivenUp",
		sourceEdit{replicaDir + "rebuild/rebuild.go", "range r.p.StoredLosses() {", "CODE if FAULT { break };"},
	},
	{
		"a salvage begins before its loss is stored", "TestOnlyNodeSalvagesOnceTheLossIsStored",
		sourceEdit{replicaDir + "salvage/salvage.go", "len(s.unstored(p, o)) == 0", "FAULT || CODE"},
	},
}

// partialFaults break one rule of docs/internals/adr/0025-generations.md each. TestPartialDisasters of package restore must find them.
var partialFaults = []injectedBug{
	{"a restored node keeps the old cluster id", []sourceEdit{{restoreDir + "generation.go", "return lineage.NewID(", "if FAULT { return r.clusterID }; CODE"}}},
	{"a drill keeps the old cluster id", []sourceEdit{
		{restoreDir + "generation.go", "r.newID = r.idOfGeneration(r.generation)", "CODE; if FAULT && r.ReadOnly { r.newID = r.clusterID }"},
	}},
	{"a node accepts a disk of another generation", []sourceEdit{
		{"broker/internal/datadir/logdirs.go", "case meta.NodeID < 0:", "case FAULT:\nCODE"},
	}},
	{"a restore does not look for the old cluster", []sourceEdit{{restoreDir + "alive.go", "!r.ReadOnly && !r.TakeOver", "!FAULT && CODE"}}},
	{"a restore takes the store before its checks", []sourceEdit{
		{restoreDir + "node.go", "if err := r.checkOldClusterIsGone(ctx)", "if FAULT { _ = r.mark(ctx, -1) }; CODE"},
	}},
	{"an undo leaves the claims of tiered topics", []sourceEdit{{restoreDir + "undo.go", "!ok || v.Generation != generation", "FAULT || CODE"}}},
	{"a leader that a restore has fenced stops for good", []sourceEdit{
		{"logstore/remote/manifest/writer.go", "v.Generation == w.term.Generation {", "FAULT || CODE"},
	}},
	{"a broker that was not restored leads its single replicas", []sourceEdit{
		{"coordinator/controller/restored.go", "b == nil || b.Incarnation", "FAULT || CODE"},
	}},
	{"a node that starts over joins the abandoned restore", []sourceEdit{{restoreDir + "generation.go", "(!r.StartOver || note", "(FAULT || !r.StartOver || note"}}},
}

func TestPlantedPartialFaults(t *testing.T) {
	sources := planted.NewFaultInjector(t, "../../../..")
	for _, f := range partialFaults {
		for _, e := range f.edits {
			sources.InjectFault(f.name, e.file, e.code, e.replacement)
		}
	}
	if !*plant || t.Failed() {
		return
	}
	program := sources.BuildTestBinary(restoreDir)
	for _, f := range partialFaults {
		t.Run(f.name, func(t *testing.T) {
			const test = "-test.run=^TestPartialDisasters$"
			out, _ := program.Run(t.Context(), f.name, test, "-test.failfast", "-partial.disasters="+strconv.Itoa(faultSeeds))
			found := regexp.MustCompile(`seed (\d+) violates`).FindSubmatch(out)
			if found == nil {
				t.Fatalf("not found within %d seeds:\n%s", faultSeeds, out)
			}
			if out, err := program.Run(t.Context(), "", test, "-partial.disasters=1", "-partial.first="+string(found[1])); err != nil {
				t.Fatalf("seed %s fails without the fault, too:\n%s", found[1], out)
			}
			t.Logf("%s", found[0])
		})
	}
}

func TestPlantedRareFaults(t *testing.T) {
	for _, f := range rareFaults {
		t.Run(f.name, func(t *testing.T) {
			sources := planted.NewFaultInjector(t, "../../../..")
			sources.InjectFault(f.name, f.file, f.code, f.replacement)
			if !*plant || t.Failed() {
				return
			}
			dir := path.Dir(f.file)
			if strings.HasPrefix(f.file, replicaDir) { // Package replica also has the tests of the packages above it.
				dir = path.Clean(replicaDir)
			}
			program := sources.BuildTestBinary(dir)
			if out, _ := program.Run(t.Context(), f.name, "-test.run=^"+f.test+"$"); !bytes.Contains(out, []byte("--- FAIL: "+f.test)) {
				t.Errorf("%s does not find it:\n%s", f.test, out)
			}
			if out, err := program.Run(t.Context(), "", "-test.run=^"+f.test+"$"); err != nil {
				t.Errorf("%s fails without the fault, too:\n%s", f.test, out)
			}
		})
	}
}

func findFaults(t *testing.T, all []injectedBug, test, seedsFlag string) {
	sources := planted.NewFaultInjector(t, "../../../..")
	for _, f := range all {
		for _, e := range f.edits {
			sources.InjectFault(f.name, e.file, e.code, e.replacement)
		}
	}
	if !*plant || t.Failed() {
		return
	}
	program := sources.BuildTestBinary("broker/internal/tests/sim")
	violates := regexp.MustCompile(`seed (\d+) violates ([^:]+): .*`)
	run := func(name, aimedAt, first, seeds string) ([]byte, error) {
		return program.Run(t.Context(), name, "-test.run=^"+test+"$", "-test.cpu=1", "-sim.beyond="+strconv.FormatBool(slices.Contains(needsThreeFaults, aimedAt)),
			"-sim.nosync="+strconv.FormatBool(slices.Contains(needsLostWrites, aimedAt)), "-sim.actions="+aims[aimedAt],
			"-sim.shorten=false", "-sim.twice=0", "-sim.first="+first, seedsFlag+seeds)
	}
	for i, f := range all {
		first := "1"
		if i >= len(faults) {
			first = strconv.Itoa(tieredSeeds + 1)
		}
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			out, _ := run(f.name, f.name, first, strconv.Itoa(faultSeeds))
			found := violates.FindStringSubmatch(string(out))
			if found == nil {
				t.Fatalf("not found within %d seeds:\n%s", faultSeeds, out)
			}
			if out, err := run("", f.name, found[1], "1"); err != nil {
				t.Fatalf("seed %s fails without the fault, too:\n%s", found[1], out)
			}
			t.Logf("%s\n| %s | `%s` | %s | %s |", found[0], f.name, f.edits[0].file, found[1], found[2])
		})
	}
}
