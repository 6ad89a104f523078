// Package faults tests a cluster under faults that it draws from a seed: kills, pauses, network partitions, full,
// slow or failing disks and flipped bits. An operator replaces disks, moves replicas and adds nodes meanwhile. Package history
// judges what the clients saw. Run it with "make check WHAT=faults", or with power-faults, queue-faults or registry-faults.
package faults

import (
	"context"
	"encoding/json"
	"errors"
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
	"github.com/moldau-broker/moldau/integration/history"
	"github.com/moldau-broker/moldau/integration/testbed"
)

var (
	faultsTime     = flag.Duration("faults", 0, "how long TestFaults draws faults; 0 skips the test")
	faultsSeed     = flag.Uint64("faults.seed", 1, "the seed of the faults and transactions of TestFaults")
	faultsOnly     = flag.String("faults.only", "", "the kinds of faults to draw, separated by commas, or operator; default: all")
	faultsNodes    = flag.Int("faults.nodes", 3, "the number of nodes with which TestFaults begins: 3 or more")
	faultsDynamic  = flag.Bool("faults.dynamic", false, "use controller.quorum.bootstrap.servers, so that the operator also changes the voters")
	faultsJoin     = flag.Bool("faults.join", false, "begin with static voters and raise kraft.version; controllers then join by themselves")
	faultsSecure   = flag.Bool("faults.secure", false, "use SASL_SSL on every listener, and ACLs")
	faultsShared   = flag.Bool("faults.shared", false, "give each writer one epoch for all transactions; only with faults that delay no request")
	faultsInterval = flag.Duration("faults.interval", 100*time.Millisecond, "the pause between two operations of a client of TestFaults")
)

// The ports of each node, in its own network namespace.
const (
	brokerPort     = 9092
	controllerPort = 9093
)

// TestFaults checks that a cluster stays correct under random faults and under the work of an
// operator. It runs the clients of TestHistory. Their recorded operations must show no anomaly. The
// cluster must pass CheckLiveness after each task of the operator. At the end, all replicas must be in
// sync and have equal logs. The seed determines the faults, but not how they interleave with the clients.
func TestFaults(t *testing.T) {
	if *faultsTime == 0 {
		t.Skip("live faults: they take minutes; run make check WHAT=faults")
	}
	if !testbed.EnsureLinuxNamespaces(t, "-binary", integration.BinaryPath(t)) {
		return
	}
	kinds := enabledFaultNames(t)
	r := newFaultRun(t)
	var drawn map[string]int
	r.load.RunClientsDuring(func() { drawn = r.injectRandomFaults(kinds) })
	counts := r.load.CheckHistory()
	r.AwaitFullISR(t)
	r.checkNoNodeCrashed()
	r.CheckNoFatalLogLines(t)
	if *faultsStore {
		r.checkStore()
	}
	if *faultsTables != "" {
		r.checkTables()
	}
	r.CheckReplicas(t)
	r.logSummary(drawn, counts)
}

// enabledFaultNames returns the names of the faults that -faults.only allows.
func enabledFaultNames(t *testing.T) []string {
	all := slices.Concat(slices.Sorted(maps.Keys(faultKinds)), slices.Sorted(maps.Keys(operatorTasks)))
	all = slices.DeleteFunc(all, func(kind string) bool { return !fitsStoreFlag(kind) })
	switch *faultsOnly {
	case "":
		return all
	case "operator":
		return slices.DeleteFunc(all, func(kind string) bool { return operatorTasks[kind] == nil })
	}
	chosen := strings.Split(*faultsOnly, ",")
	for _, name := range chosen {
		if !slices.Contains(all, name) {
			t.Fatalf("-faults.only: there is no fault %q; use some of %s", name, strings.Join(all, ","))
		}
	}
	return chosen
}

// faultRun is one run of TestFaults: a cluster on virtual hosts, and its clients. Only the test's
// goroutine uses it.
type faultRun struct {
	*cluster.Cluster
	t      *testing.T
	hosts  []testbed.VirtualHost
	disks  []testbed.RAMDisk
	load   *cluster.Workload
	random *rand.Rand
	store  string    // The directory of -faults.store.
	lake   *faultyS3 // The store of -faults.tables.
	tables []string  // The topics that have one.
	whole  bool      // The cluster had recovered from the last fault when the current one began.

	target   cluster.PartitionState   // A partition that the first node of the current fault leads.
	orphaned []cluster.PartitionState // The targets whose leader was killed since the last recovery.
	quiet    *history.History         // The writes to quietTopic.

	afterRise []string // With -faults.join, the arguments that the nodes get when kraft.version has risen.
}

func newFaultRun(t *testing.T) *faultRun {
	r := &faultRun{t: t, random: rand.New(rand.NewPCG(*faultsSeed, 0))}
	// When every client does one operation, each node writes less than 8 KiB in total.
	diskBytes := 32<<20 + int64(*faultsTime / *faultsInterval)*8<<10
	var addrs, controllers []string
	spare := *faultsNodes // The index of the node that the operator adds and removes.
	for i := range spare + 1 {
		h := testbed.NewVirtualHost(t, i+1)
		r.hosts, r.disks = append(r.hosts, h), append(r.disks, testbed.NewRAMDisk(t, diskBytes))
		addrs, controllers = append(addrs, fmt.Sprint(h.IP, ":", brokerPort)), append(controllers, fmt.Sprint(h.IP, ":", controllerPort))
	}
	settings := slices.Concat(cluster.HistorySettings, cluster.QuickSettings, []string{"--set", "leader.imbalance.check.interval.seconds=5"})
	bootstrap := []string{"--set", "controller.quorum.voters=", "--set", "controller.quorum.bootstrap.servers=" + strings.Join(controllers[:spare], ",")}
	spareController := controllers[spare]
	if *faultsDynamic {
		settings = append(settings, bootstrap...)
	} else {
		controllers[spare] = ""
	}
	evidence, err := os.MkdirTemp("", "moldau-faults-")
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("seed %d; the nodes log to %s", *faultsSeed, evidence)
	t.Cleanup(func() { r.keepFilesIfFailed(evidence) }) // It runs after the nodes have ended.
	if *faultsStore {
		settings = append(settings, r.createStore(evidence)...)
	}
	if *faultsTables != "" {
		settings = append(settings, r.startLake(evidence)...)
	}
	r.Cluster = cluster.NewStopped(t, addrs, controllers)
	for i, n := range r.Nodes {
		n.Wrapper, n.DataDir = r.hosts[i].Exec, filepath.Join(r.disks[i].Dir, "data")
		n.Args = slices.Concat(n.Args, settings)
		if n.LogFile, err = os.Create(filepath.Join(evidence, fmt.Sprintf("node%d.log", i+1))); err != nil {
			t.Fatal(err)
		}
	}
	if *faultsSecure {
		r.EnableSecurity(t)
	}
	r.Outside[spare] = true
	r.Start(t)
	r.AwaitFullISR(t)
	r.load = r.NewWorkload(t, *faultsSeed, *faultsInterval)
	r.load.SharesEpochs = *faultsShared
	if *faultsStore {
		r.tierTopics()
	}
	if *faultsTables != "" {
		r.enableTables()
	}
	if *faultsJoin {
		r.Controllers[spare], r.afterRise = spareController, append(bootstrap, "--set", "controller.quorum.auto.join.enable=true")
	}
	return r
}

// injectRandomFaults injects random faults for the duration that -faults sets, and returns their counts by
// kind. It uses every kind once before it repeats one, so that a short run covers many kinds.
func (r *faultRun) injectRandomFaults(kinds []string) map[string]int {
	drawn := map[string]int{}
	r.createQuietTopic(r.BrokerIDs()[0], r.BrokerIDs()[:3])
	r.fillQuietTopic()
	r.awaitRecovery()
	if *faultsJoin {
		r.runOperatorTask("raise-kraft-version", (*faultRun).raiseKRaftVersion)
	}
	var deck []int
	for end := time.Now().Add(*faultsTime); time.Now().Before(end); deck = deck[1:] {
		if len(deck) == 0 {
			deck = r.random.Perm(len(kinds))
			if i := slices.Index(kinds, storeDown); i >= 0 { // Even a short run must have it.
				deck = slices.Insert(cluster.Without(deck, i), min(1, len(deck)-1), i)
			}
		}
		kind := kinds[deck[0]]
		drawn[kind]++
		if task := operatorTasks[kind]; task != nil {
			r.runOperatorTask(kind, task)
			continue
		}
		nodes := r.drawNodes(r.Members())
		r.logf("%s, nodes in the order %v", kind, nodeIDs(nodes))
		faultKinds[kind](r, nodes)
		r.logf("  the fault has ended")
		// One fault in three hits a cluster that is still recovering.
		if r.whole = false; r.random.IntN(3) != 0 {
			r.awaitRecovery()
		}
		r.sleepRandomTime(*cluster.SessionTimeout)
		r.checkNoNodeCrashed()
	}
	r.awaitLiveness()
	return drawn
}

// drawNodes chooses r.target among the partitions of the load that one of the candidates leads. It
// returns the indexes of all members: that leader, its followers, and then the others.
func (r *faultRun) drawNodes(candidates []int) []int {
	nodes := r.Members()
	r.random.Shuffle(len(nodes), func(a, b int) { nodes[a], nodes[b] = nodes[b], nodes[a] })
	draw := r.random.Int() // One draw for all attempts, so that the seed determines the later faults.
	cluster.Retry(r.t, "a leader to hit", func(ctx context.Context) error {
		for _, i := range nodes {
			if !slices.Contains(candidates, i) {
				continue
			}
			led, _ := r.PartitionsAt(ctx, int32(i+1)) // A node that is still starting leads nothing.
			led = slices.DeleteFunc(led, func(p cluster.PartitionState) bool { return p.Leader != int32(i+1) || p.Topic == quietTopic })
			if len(led) > 0 {
				r.target = led[draw%len(led)]
				return nil
			}
		}
		return fmt.Errorf("none of the nodes %v leads a partition", nodeIDs(candidates))
	})
	rank := func(i int) int {
		switch id := int32(i + 1); {
		case id == r.target.Leader:
			return 0
		case slices.Contains(r.target.Replicas, id):
			return 1
		}
		return 2
	}
	slices.SortStableFunc(nodes, func(a, b int) int { return rank(a) - rank(b) })
	return nodes
}

func nodeIDs(indexes []int) (ids []int32) {
	for _, i := range indexes {
		ids = append(ids, int32(i+1))
	}
	return ids
}

// awaitRecovery waits until all nodes serve, all replicas are in sync and all clients make progress.
func (r *faultRun) awaitRecovery() {
	for _, id := range r.BrokerIDs() {
		r.AwaitReady(r.t, int(id-1))
	}
	r.load.AwaitProgress()
	r.AwaitFullISR(r.t)
	for _, p := range r.orphaned {
		r.AwaitNewLeaderEpoch(r.t, p)
	}
	r.logf("  the cluster is whole")
	r.whole, r.orphaned = true, nil
}

// awaitLiveness waits for the recovery, and then lets every replica lead and serve.
func (r *faultRun) awaitLiveness() {
	r.awaitRecovery()
	r.CheckLiveness(r.t, r.load, r.quiet)
	r.checkNoNodeCrashed()
	r.logf("  every replica has led and served its records")
}

// await waits until ok returns true. It fails the test after HealIn.
func (r *faultRun) await(what string, ok func() bool) {
	r.t.Helper()
	integration.WaitUntil(r.t, cluster.HealIn, what, ok)
}

// sleepRandomTime sleeps for a random time below limit.
func (r *faultRun) sleepRandomTime(limit time.Duration) {
	<-time.After(time.Duration(r.random.Int64N(int64(limit))))
}

// logf logs with the time of day, for comparison with the logs of the nodes.
func (r *faultRun) logf(format string, args ...any) {
	r.t.Helper()
	r.t.Log(time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

// checkNoNodeCrashed fails the test if a node has ended by itself.
func (r *faultRun) checkNoNodeCrashed() {
	for i, n := range r.Nodes {
		if n.HasCrashed() {
			r.t.Fatalf("node %d has ended by itself", i+1)
		}
	}
}

// keepFilesIfFailed keeps the evidence of a failed test. It copies the data directories and the recorded
// client operations to dir, which already holds the nodes' log output. If the test has passed, it
// removes dir.
func (r *faultRun) keepFilesIfFailed(dir string) {
	var err error
	for _, n := range r.Nodes {
		err = errors.Join(err, n.LogFile.Close())
	}
	if r.t.Failed() {
		err = errors.Join(err, r.saveDataAndHistory(dir))
		r.t.Logf("logs, data directories and history are kept in %s", dir)
	} else {
		err = errors.Join(err, os.RemoveAll(dir))
	}
	if err != nil {
		r.t.Error(err)
	}
}

func (r *faultRun) saveDataAndHistory(dir string) error {
	for i, n := range r.Nodes {
		err := os.CopyFS(filepath.Join(dir, fmt.Sprint("node", i+1)), os.DirFS(n.DataDir))
		if err != nil && !errors.Is(err, os.ErrNotExist) { // The operator removes directories.
			return err
		}
	}
	if r.load == nil {
		return nil
	}
	text, err := json.Marshal(&r.load.History)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "history.json"), text, 0o600)
}

// logSummary prints the run as a row of the table in docs/evidence/live-faults.md.
func (r *faultRun) logSummary(drawn map[string]int, c cluster.WorkloadCounts) {
	var kinds []string
	total := 0
	for _, kind := range slices.Sorted(maps.Keys(drawn)) {
		kinds = append(kinds, fmt.Sprint(drawn[kind], " ", kind))
		total += drawn[kind]
	}
	result := "passed"
	if r.t.Failed() {
		result = "FAILED"
	}
	r.t.Logf("faults: %s\n| nodes | time | seed | faults | writes committed | aborted | unknown | records acknowledged | records polled | anomalies | result |"+
		"\n| %d | %v | %d | %d | %d | %d | %d | %d | %d | %d | %s |", strings.Join(kinds, ", "), *faultsNodes, *faultsTime, *faultsSeed, total,
		c.Committed, c.Aborted, c.Unknown, c.Acknowledged, c.Polled, c.Anomalies, result)
}
