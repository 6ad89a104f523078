package faults

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
	"github.com/moldau-broker/moldau/integration/testbed"
)

var (
	powerTime   = flag.Duration("power", 0, "how long TestPowerFaults draws faults; 0 skips the test")
	powerLayout = flag.String("power.layout", "combined", "one node, three combined nodes, or three brokers and three separate controllers")
	powerSync   = flag.Bool("power.sync", true, "false gives the nodes moldau.log.sync=false")
)

const (
	// powerClusterLife limits the size of the logs, which the test reads several times for each fault.
	powerClusterLife = 5 * time.Minute
	// powerInterval is the pause between two operations of a client. It leaves room for several runs on one machine.
	powerInterval = 400 * time.Millisecond
	// powerHangTimeout is moldau.log.dir.hang.timeout.ms.
	powerHangTimeout = 10 * time.Second
)

// TestPowerFaults cuts the power of real file systems under a cluster, flips bits and lets disks hang. With default
// settings, the clients must see no anomaly, and no node may assume a loss. With -power.sync=false, the
// cluster may lose only what the ledger finds on no disk.
func TestPowerFaults(t *testing.T) {
	if *powerTime == 0 {
		t.Skip("real power cuts: they take minutes; run make check WHAT=faults/power")
	}
	testbed.SkipWithoutLoopDisks(t)
	if !testbed.EnsureRootNamespaces(t, "-binary", integration.BinaryPath(t)) {
		return
	}
	fileSystems := []string{"ext4", "xfs"}
	if err := testbed.TryLoopDisk(t, "xfs"); err != nil {
		t.Logf("SKIP xfs: %v", err)
		fileSystems = fileSystems[:1]
	}
	total := powerCounts{faults: map[string]int{}}
	for seed, end := *faultsSeed, time.Now().Add(*powerTime); seed == *faultsSeed || time.Until(end) > time.Minute; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := newPowerRun(t, seed, fileSystems, &total)
			r.load.RunClientsDuring(func() { r.injectFaults(min(time.Until(end), powerClusterLife)) })
			total.acknowledged += r.load.CheckHistory().Acknowledged
			r.checkNoNodeCrashed()
			r.checkNobodyFenced()
			r.CheckNoFatalLogLines(t)
			if len(r.Nodes) > 1 {
				r.CheckReplicas(t)
			}
		})
	}
	if total.cuts > 0 && (total.droppedCanary == 0 || !*powerSync && total.droppedBatches == 0) {
		t.Error("no cut has dropped unsynced bytes, so the run shows nothing")
	}
	total.log(t)
}

// powerCounts says what the faults of a test have done.
type powerCounts struct {
	faults map[string]int
	// cuts counts one for each disk. So do the next two, if the cut has dropped the test's own unsynced bytes, or batches.
	cuts, droppedCanary, droppedBatches int
	flips, acknowledged, destroyed      int
}

// log prints the run as a row of the table in docs/evidence/power-cuts.md.
func (c *powerCounts) log(t *testing.T) {
	faults, result := 0, "passed"
	for _, n := range c.faults {
		faults += n
	}
	if t.Failed() {
		result = "FAILED"
	}
	t.Logf("faults: %v\n| layout | sync | time | seed | faults | disks cut | dropped bytes | dropped batches | flipped bits | records acknowledged | on no disk | result |"+
		"\n| %s | %v | %v | %d | %d | %d | %d | %d | %d | %d | %d | %s |", c.faults, *powerLayout, *powerSync, *powerTime, *faultsSeed,
		faults, c.cuts, c.droppedCanary, c.droppedBatches, c.flips, c.acknowledged, c.destroyed, result)
}

// powerRun is one cluster of TestPowerFaults. Its brokers have the lowest indexes.
type powerRun struct {
	*faultRun

	drives  []testbed.LoopDisk
	ledger  *ledger
	counts  *powerCounts
	corrupt map[int32][]string // The topics in which a broker has flipped bits.
}

func newPowerRun(t *testing.T, seed uint64, fileSystems []string, counts *powerCounts) *powerRun {
	r := &powerRun{faultRun: &faultRun{t: t, random: rand.New(rand.NewPCG(seed, 0))}, ledger: newLedger(), counts: counts, corrupt: map[int32][]string{}}
	roles, ok := map[string][]string{"one": {"bc"}, "combined": {"bc", "bc", "bc"}, "separate": {"b", "b", "b", "c", "c", "c"}}[*powerLayout]
	if !ok {
		t.Fatalf("-power.layout: there is no layout %q; use one, combined or separate", *powerLayout)
	}
	addrs, controllers := make([]string, len(roles)), make([]string, len(roles))
	for i, role := range roles {
		if strings.Contains(role, "b") {
			addrs[i] = fmt.Sprintf("127.0.0.%d:%d", i+1, brokerPort)
		}
		if strings.Contains(role, "c") {
			controllers[i] = fmt.Sprintf("127.0.0.%d:%d", i+1, controllerPort)
		}
		r.drives = append(r.drives, testbed.NewLoopDisk(t, fileSystems[(seed+uint64(i))%uint64(len(fileSystems))]))
	}
	settings := []string{
		fmt.Sprint("moldau.log.dir.hang.timeout.ms=", powerHangTimeout.Milliseconds()),
		"log.cleaner.min.compaction.lag.ms=86400000", // The ledger expects every batch of the internal topics.
	}
	if !*powerSync {
		settings = append(settings, "moldau.log.sync=false")
	}
	if len(roles) == 1 {
		settings = append(settings, "default.replication.factor=1", "min.insync.replicas=1", "offsets.topic.replication.factor=1",
			"transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1")
	}
	evidence, err := os.MkdirTemp("", "moldau-faults-")
	r.must(err)
	t.Logf("the nodes log to %s", evidence)
	t.Cleanup(func() { r.keepFilesIfFailed(evidence) }) // It runs after the nodes have ended.
	r.Cluster = cluster.NewStopped(t, addrs, controllers)
	for i, n := range r.Nodes {
		n.DataDir, n.Args = filepath.Join(r.drives[i].Dir, "data"), slices.Concat(n.Args, cluster.HistorySettings, cluster.QuickSettings)
		for _, s := range settings {
			n.Args = append(n.Args, "--set", s)
		}
		n.LogFile, err = os.Create(filepath.Join(evidence, fmt.Sprintf("node%d.log", i+1)))
		r.must(err)
	}
	r.Start(t)
	r.AwaitFullISR(t)
	r.load = r.NewWorkload(t, seed, powerInterval)
	r.createQuietTopic(1, r.BrokerIDs())
	return r
}

// checkNobodyFenced checks that no coordinator has taken a power cut for a loss of records.
func (r *powerRun) checkNobodyFenced() {
	if n := r.countLogged("its producers must start again"); n > 0 && *powerSync {
		r.t.Errorf("transaction coordinators have fenced their producers %d times", n)
	}
}

// injectFaults uses every kind of fault once before it repeats one, and checks the cluster after each.
func (r *powerRun) injectFaults(duration time.Duration) {
	kinds := slices.Sorted(maps.Keys(powerKinds))
	if *faultsOnly != "" {
		kinds = strings.Split(*faultsOnly, ",")
	}
	kinds = slices.DeleteFunc(kinds, func(name string) bool { return len(r.Nodes) == 1 && powerKinds[name].needsCluster })
	if len(kinds) == 0 || slices.ContainsFunc(kinds, func(name string) bool { return powerKinds[name].inject == nil }) {
		r.t.Fatalf("-faults.only: use some of %v that fit the layout", slices.Sorted(maps.Keys(powerKinds)))
	}
	r.fillQuietTopic()
	r.awaitRecovery()
	var deck []int
	for end := time.Now().Add(duration); time.Now().Before(end) && !r.t.Failed(); deck = deck[1:] {
		if len(deck) == 0 {
			deck = r.random.Perm(len(kinds))
		}
		kind := kinds[deck[0]]
		r.counts.faults[kind]++
		r.writeBackSomeDisks()
		nodes := r.drawNodes(r.brokers())
		r.logf("%s, nodes in the order %v", kind, nodeIDs(nodes))
		powerKinds[kind].inject(r, nodes)
		r.checkRecovery()
	}
}

func (r *powerRun) brokers() []int { return r.Members()[:len(r.BrokerIDs())] }

// writeBackSomeDisks syncs some disks, each at another time, so that a cut leaves logs of different lengths.
func (r *powerRun) writeBackSomeDisks() {
	for _, i := range r.random.Perm(len(r.brokers())) {
		if r.random.IntN(2) == 0 {
			r.drives[i].Sync(r.t)
		}
		r.sleepRandomTime(2 * powerInterval)
	}
	if r.random.IntN(3) == 0 {
		r.fillQuietTopic()
	}
}

// checkRecovery checks that the cluster comes back by itself, with all that it must keep.
func (r *powerRun) checkRecovery() {
	r.awaitRecovery()
	isBeyondRepair := len(r.Nodes) == 1 && len(r.corrupt) > 0
	if isBeyondRepair {
		r.ledger.forget(r.quietPartition().Name()) // The clients' view of it is checked below.
	}
	for id, topics := range r.corrupt {
		for _, topic := range topics {
			cluster.Retry(r.t, "a scrub", func(ctx context.Context) error { return r.startScrub(ctx, id, topic) })
		}
	}
	clear(r.corrupt)
	for _, i := range r.brokers() {
		cluster.Retry(r.t, "the batches that a disk held after the cut", func(context.Context) error {
			now := readDisk(r.Nodes[i].DataDir)
			missing := r.ledger.kept.sorted(func(b wholeBatch) bool { return !now.has(b) })
			if len(missing) == 0 {
				return nil
			}
			<-time.After(time.Second) // Reading a disk is costly.
			return fmt.Errorf("node %d lacks %d; the first is at offset %d of %s", i+1, len(missing), missing[0].base(), missing[0].partition)
		})
	}
	r.AwaitNoHangingTransaction(r.t)
	r.awaitLiveness()
	if isBeyondRepair {
		r.deleteTopic(1, r.quietPartition().TopicID)
		r.createQuietTopic(1, r.BrokerIDs())
		r.fillQuietTopic()
	}
}
