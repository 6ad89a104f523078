package integration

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
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration/history"
	"github.com/moldau-broker/moldau/integration/testbed"
)

var (
	faultsTime     = flag.Duration("faults", 0, "how long TestFaults draws faults; 0 skips the test")
	faultsSeed     = flag.Uint64("faults.seed", 1, "the seed of the faults and transactions of TestFaults")
	faultsOnly     = flag.String("faults.only", "", "the kinds of faults to draw, separated by commas, or operator; default: all")
	faultsNodes    = flag.Int("faults.nodes", 3, "the number of nodes with which TestFaults begins: 3 or more")
	faultsDynamic  = flag.Bool("faults.dynamic", false, "use controller.quorum.bootstrap.servers, so that the operator also changes the voters")
	faultsSecure   = flag.Bool("faults.secure", false, "use SASL_SSL on every listener, and ACLs")
	faultsInterval = flag.Duration("faults.interval", 100*time.Millisecond, "the pause between two operations of a client of TestFaults")
)

// The ports of each node, in its own network namespace.
const (
	brokerPort     = 9092
	controllerPort = 9093
)

// TestFaults checks that a cluster stays correct under random faults and under the work of an
// operator. It runs the clients of TestHistory. Their recorded operations must show no anomaly. The
// cluster must pass checkLiveness after each task of the operator. At the end, all replicas must be in
// sync and have equal logs. The seed determines the faults, but not how they interleave with the clients.
func TestFaults(t *testing.T) {
	if *faultsTime == 0 {
		t.Skip("live faults: they take minutes; run make check WHAT=faults")
	}
	if !testbed.EnsureLinuxNamespaces(t, "-binary", brokerBinaryPath(t)) {
		return
	}
	kinds := enabledFaultNames(t)
	r := newFaultRun(t)
	var drawn map[string]int
	r.load.runClientsDuring(func() { drawn = r.injectRandomFaults(kinds) })
	counts := r.load.checkHistory()
	r.awaitFullISR(t)
	r.checkNoNodeCrashed()
	r.checkNoFatalLogLines(t)
	r.checkReplicas(t)
	r.logSummary(drawn, counts)
}

// enabledFaultNames returns the names of the faults that -faults.only allows.
func enabledFaultNames(t *testing.T) []string {
	all := slices.Concat(slices.Sorted(maps.Keys(faultKinds)), slices.Sorted(maps.Keys(operatorTasks)))
	switch *faultsOnly {
	case "":
		return all
	case "operator":
		return all[len(faultKinds):]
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
	*cluster
	t      *testing.T
	hosts  []testbed.VirtualHost
	disks  []testbed.RAMDisk
	load   *recordedWorkload
	random *rand.Rand
	whole  bool // The cluster had recovered from the last fault when the current one began.

	target   partitionState   // A partition that the first node of the current fault leads.
	orphaned []partitionState // The targets whose leader was killed since the last recovery.
	quiet    *history.History // The writes to quietTopic.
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
	settings := slices.Concat(historySettings, quickSettings, []string{"--set", "leader.imbalance.check.interval.seconds=5"})
	if *faultsDynamic {
		settings = append(settings, "--set", "controller.quorum.voters=",
			"--set", "controller.quorum.bootstrap.servers="+strings.Join(controllers[:spare], ","))
	} else {
		controllers[spare] = ""
	}
	evidence, err := os.MkdirTemp("", "moldau-faults-")
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("seed %d; the nodes log to %s", *faultsSeed, evidence)
	t.Cleanup(func() { r.keepFilesIfFailed(evidence) }) // It runs after the nodes have ended.
	r.cluster = newStoppedCluster(t, addrs, controllers)
	for i, n := range r.nodes {
		n.wrapper, n.dir = r.hosts[i].Exec, filepath.Join(r.disks[i].Dir, "data")
		n.args = slices.Concat(n.args, settings)
		if n.logFile, err = os.Create(filepath.Join(evidence, fmt.Sprintf("node%d.log", i+1))); err != nil {
			t.Fatal(err)
		}
	}
	if *faultsSecure {
		r.enableSecurity(t)
	}
	r.outside[spare] = true
	r.start(t)
	r.awaitFullISR(t)
	r.load = r.newWorkload(t)
	return r
}

// quickSettings are broker arguments with short times, so that a cluster reacts while a fault lasts.
var quickSettings = []string{
	"--set", "replica.lag.time.max.ms=3000", "--set", "metadata.log.max.record.bytes.between.snapshots=65536",
	"--set", "group.consumer.session.timeout.ms=6000", "--set", "group.consumer.min.session.timeout.ms=6000",
}

// newWorkload returns a light load whose clients notice a failed node quickly.
func (c *cluster) newWorkload(t *testing.T) *recordedWorkload {
	return newRecordedWorkload(t, workloadConfig{
		addrs: c.addrs(), seed: *faultsSeed, interval: *faultsInterval, session: 6 * time.Second,
		segment: 32 << 10, // The load fills it in about ten seconds, so that there are older segments to damage.
		maxPoll: 200, readFrom: kgo.NewOffset().AtEnd().Relative(-500),
		common: append([]kgo.Opt{
			kgo.MetadataMinAge(250 * time.Millisecond), kgo.MetadataMaxAge(3 * time.Second), kgo.DialTimeout(time.Second),
			kgo.RequestTimeoutOverhead(*clusterSession), kgo.ProduceRequestTimeout(*clusterSession),
			kgo.FetchMaxWait(time.Second), kgo.RebalanceTimeout(10 * time.Second),
			kgo.RetryBackoffFn(func(int) time.Duration { return 200 * time.Millisecond }),
		}, c.login...),
	})
}

// injectRandomFaults injects random faults for the duration that -faults sets, and returns their counts by
// kind. It uses every kind once before it repeats one, so that a short run covers many kinds.
func (r *faultRun) injectRandomFaults(kinds []string) map[string]int {
	drawn := map[string]int{}
	r.createQuietTopic(r.brokerIDs()[0], r.brokerIDs()[:3])
	r.fillQuietTopic()
	r.awaitRecovery()
	var deck []int
	for end := time.Now().Add(*faultsTime); time.Now().Before(end); deck = deck[1:] {
		if len(deck) == 0 {
			deck = r.random.Perm(len(kinds))
		}
		kind := kinds[deck[0]]
		drawn[kind]++
		if task := operatorTasks[kind]; task != nil {
			r.runOperatorTask(kind, task)
			continue
		}
		nodes := r.drawNodes(r.members())
		r.logf("%s, nodes in the order %v", kind, nodeIDs(nodes))
		faultKinds[kind](r, nodes)
		r.logf("  the fault has ended")
		// One fault in three hits a cluster that is still recovering.
		if r.whole = false; r.random.IntN(3) != 0 {
			r.awaitRecovery()
		}
		r.sleepRandomTime(*clusterSession)
		r.checkNoNodeCrashed()
	}
	r.awaitLiveness()
	return drawn
}

// drawNodes chooses r.target among the partitions of the load that one of the candidates leads. It
// returns the indexes of all members: that leader, its followers, and then the others.
func (r *faultRun) drawNodes(candidates []int) []int {
	nodes := r.members()
	r.random.Shuffle(len(nodes), func(a, b int) { nodes[a], nodes[b] = nodes[b], nodes[a] })
	draw := r.random.Int() // One draw for all attempts, so that the seed determines the later faults.
	retry(r.t, "a leader to hit", func(ctx context.Context) error {
		for _, i := range nodes {
			if !slices.Contains(candidates, i) {
				continue
			}
			led, _ := r.partitionsAt(ctx, int32(i+1)) // A node that is still starting leads nothing.
			led = slices.DeleteFunc(led, func(p partitionState) bool { return p.Leader != int32(i+1) || p.topic == quietTopic })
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
	for _, i := range r.members() {
		r.awaitReady(r.t, i)
	}
	r.load.awaitProgress()
	r.awaitFullISR(r.t)
	for _, p := range r.orphaned {
		r.awaitNewLeaderEpoch(r.t, p)
	}
	r.logf("  the cluster is whole")
	r.whole, r.orphaned = true, nil
}

// awaitLiveness waits for the recovery, and then lets every replica lead and serve.
func (r *faultRun) awaitLiveness() {
	r.awaitRecovery()
	r.checkLiveness(r.t, r.load, r.quiet)
	r.checkNoNodeCrashed()
	r.logf("  every replica has led and served its records")
}

// await waits until ok returns true. It fails the test after healIn.
func (r *faultRun) await(what string, ok func() bool) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), healIn)
	defer cancel()
	if err := waitUntil(ctx, what, ok); err != nil {
		r.t.Fatal(err)
	}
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

// alarms matches the log lines that a node must never write, even during a fault.
var alarms = regexp.MustCompile(`BUG:|panic|fatal error|committed records were cut off`)

// checkNoNodeCrashed fails the test if a node has ended by itself.
func (r *faultRun) checkNoNodeCrashed() {
	for i, n := range r.nodes {
		if n.hasCrashed() {
			r.t.Fatalf("node %d has ended by itself", i+1)
		}
	}
}

// checkNoFatalLogLines fails the test if a node has logged a bug, a panic, a fatal error or the
// truncation of committed records.
func (c *cluster) checkNoFatalLogLines(t *testing.T) {
	for i, n := range c.nodes {
		for line := range strings.Lines(n.LogOutput()) {
			if alarms.MatchString(line) {
				t.Errorf("node %d has logged: %s", i+1, line)
				break
			}
		}
	}
}

// keepFilesIfFailed keeps the evidence of a failed test. It copies the data directories and the recorded
// client operations to dir, which already holds the nodes' log output. If the test has passed, it
// removes dir.
func (r *faultRun) keepFilesIfFailed(dir string) {
	var err error
	for _, n := range r.nodes {
		err = errors.Join(err, n.logFile.Close())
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
	for i, n := range r.nodes {
		err := os.CopyFS(filepath.Join(dir, fmt.Sprint("node", i+1)), os.DirFS(n.dir))
		if err != nil && !errors.Is(err, os.ErrNotExist) { // The operator removes directories.
			return err
		}
	}
	if r.load == nil {
		return nil
	}
	text, err := json.Marshal(&r.load.history)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "history.json"), text, 0o600)
}

// logSummary prints the run as a row of the table in docs/evidence/live-faults.md.
func (r *faultRun) logSummary(drawn map[string]int, c workloadCounts) {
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
	r.t.Logf("\n| time | seed | faults | writes committed | aborted | unknown | records acknowledged | records polled | ends seen | offsets seen | anomalies | result |"+
		"\n| %v | %d | %d: %s | %d | %d | %d | %d | %d | %d | %d | %d | %s |", *faultsTime, *faultsSeed, total, strings.Join(kinds, ", "),
		c.committed, c.aborted, c.unknown, c.acknowledged, c.polled, c.marks, c.commits, c.anomalies, result)
}
