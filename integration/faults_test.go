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

	"github.com/moldau-broker/moldau/integration/testbed"
)

var (
	faultsTime     = flag.Duration("faults", 0, "how long TestFaults draws faults; 0 skips the test")
	faultsSeed     = flag.Uint64("faults.seed", 1, "the seed of the faults and transactions of TestFaults")
	faultsOnly     = flag.String("faults.only", "", "the kinds of faults to draw, separated by commas; default: all")
	faultsSecure   = flag.Bool("faults.secure", false, "use SASL_SSL on every listener, and ACLs")
	faultsInterval = flag.Duration("faults.interval", 100*time.Millisecond, "the pause between two operations of a client of TestFaults")
)

// The ports of each node, in its own network namespace.
const (
	brokerPort     = 9092
	controllerPort = 9093
)

// TestFaults checks that a cluster of three nodes stays correct under random faults. It runs the
// clients of TestHistory. Their recorded operations must show no anomaly. At the end, all replicas
// must be in sync and have equal logs. The seed determines the faults, but not how they interleave
// with the clients.
func TestFaults(t *testing.T) {
	if *faultsTime == 0 {
		t.Skip("SKIP live faults: they take minutes; run make faults")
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
	all := slices.Sorted(maps.Keys(faultKinds))
	if *faultsOnly == "" {
		return all
	}
	chosen := strings.Split(*faultsOnly, ",")
	for _, name := range chosen {
		if faultKinds[name] == nil {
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
}

func newFaultRun(t *testing.T) *faultRun {
	r := &faultRun{t: t, random: rand.New(rand.NewPCG(*faultsSeed, 0))}
	// When every client does one operation, each node writes less than 8 KiB in total.
	diskBytes := 32<<20 + int64(*faultsTime / *faultsInterval)*8<<10
	var addrs, controllers []string
	for id := 1; id <= 3; id++ {
		h := testbed.NewVirtualHost(t, id)
		r.hosts, r.disks = append(r.hosts, h), append(r.disks, testbed.NewRAMDisk(t, diskBytes))
		addrs, controllers = append(addrs, fmt.Sprint(h.IP, ":", brokerPort)), append(controllers, fmt.Sprint(h.IP, ":", controllerPort))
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
		// These times are short, so that the cluster reacts while a fault lasts.
		n.args = slices.Concat(n.args, historySettings, []string{
			"--set", "replica.lag.time.max.ms=3000", "--set", "leader.imbalance.check.interval.seconds=5",
			"--set", "group.consumer.session.timeout.ms=6000", "--set", "group.consumer.min.session.timeout.ms=6000",
			"--set", "metadata.log.max.record.bytes.between.snapshots=65536",
		})
		if n.logFile, err = os.Create(filepath.Join(evidence, fmt.Sprintf("node%d.log", i+1))); err != nil {
			t.Fatal(err)
		}
	}
	if *faultsSecure {
		r.enableSecurity(t)
	}
	r.start(t)
	r.awaitFullISR(t)
	r.load = newRecordedWorkload(t, workloadConfig{
		addrs: addrs, seed: *faultsSeed, interval: *faultsInterval, session: 6 * time.Second,
		maxPoll: 200, readFrom: kgo.NewOffset().AtEnd().Relative(-500),
		common: append([]kgo.Opt{
			kgo.MetadataMinAge(250 * time.Millisecond), kgo.MetadataMaxAge(3 * time.Second), kgo.DialTimeout(time.Second),
			kgo.RequestTimeoutOverhead(*clusterSession), kgo.ProduceRequestTimeout(*clusterSession),
			kgo.FetchMaxWait(time.Second), kgo.RebalanceTimeout(10 * time.Second),
			kgo.RetryBackoffFn(func(int) time.Duration { return 200 * time.Millisecond }),
		}, r.login...),
	})
	return r
}

// injectRandomFaults injects random faults for the duration that -faults sets, and returns their counts by
// kind. It uses every kind once before it repeats one, so that a short run covers many kinds.
func (r *faultRun) injectRandomFaults(kinds []string) map[string]int {
	drawn := map[string]int{}
	r.awaitRecovery()
	var deck []int
	for end := time.Now().Add(*faultsTime); time.Now().Before(end); deck = deck[1:] {
		if len(deck) == 0 {
			deck = r.random.Perm(len(kinds))
		}
		kind, nodes := kinds[deck[0]], r.random.Perm(len(r.nodes))
		r.logf("%s, nodes in the order %d %d %d", kind, nodes[0]+1, nodes[1]+1, nodes[2]+1)
		faultKinds[kind](r, nodes)
		drawn[kind]++
		r.logf("  the fault has ended")
		// One fault in three hits a cluster that is still recovering.
		if r.whole = false; r.random.IntN(3) != 0 {
			r.awaitRecovery()
		}
		r.sleepRandomTime(*clusterSession)
		r.checkNoNodeCrashed()
	}
	r.awaitRecovery()
	return drawn
}

// awaitRecovery waits until all nodes serve, all replicas are in sync and all clients make progress.
func (r *faultRun) awaitRecovery() {
	for i := range r.nodes {
		r.awaitReady(r.t, i)
	}
	r.load.awaitProgress()
	r.awaitFullISR(r.t)
	r.logf("  the cluster is whole")
	r.whole = true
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
		if err := os.CopyFS(filepath.Join(dir, fmt.Sprint("node", i+1)), os.DirFS(n.dir)); err != nil {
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

// logSummary prints the run as a row of the table in docs/reports/0014-live-faults.md.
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
