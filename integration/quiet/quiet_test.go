// Package quiet checks that the ordinary events of a week bother nobody. A cluster with all features turned on serves a
// Java and a librdkafka application through one event at a time. After each event, no operator is needed, no client has
// had a fatal error, each logged error has a cause, exactly the expected alerts have fired, and the output of every
// reader equals the ledger of the producers. Run it with "make check WHAT=quiet"; see docs/evidence/quiet.md.
package quiet

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
	"github.com/moldau-broker/moldau/integration/testbed"
)

var (
	duration = flag.Duration("quiet", 0, "how long TestQuiet draws events, but it plays each at least once; 0 skips it")
	seed     = flag.Uint64("quiet.seed", 1, "the seed of the order of the events, and of the nodes that they hit")
	only     = flag.String("quiet.only", "", "the events to draw, separated by commas; default: all")
	python   = flag.String("quiet.python", "", "the python of compat/tables/install, for librdkafka and PyIceberg")
)

// TestQuiet plays the events in an order that the seed determines. It stops after the first event that is not quiet,
// because later events would only report the same finding again.
func TestQuiet(t *testing.T) {
	if *duration == 0 {
		t.Skip("the check of quietness takes minutes; run make check WHAT=quiet")
	}
	for _, program := range []string{"kcat", "curl", "prometheus", *python} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("SKIP quiet: %v", err)
		}
	}
	integration.RequireJava(t) // The namespaces cannot download.
	chosen := chooseEvents(t)
	if !testbed.IsInside() {
		binary := integration.BinaryPath
		if slices.ContainsFunc(chosen, func(e event) bool { return e.shiftsClock }) {
			binary = buildWithShiftableClock
		}
		testbed.EnsureLinuxNamespaces(t, "-binary", binary(t))
		return
	}
	testbed.EnsureLinuxNamespaces(t)

	r := startRun(t)
	end := time.Now().Add(*duration)
	for round := 0; round == 0 || time.Now().Before(end); round++ {
		for _, i := range r.random.Perm(len(chosen)) {
			if round > 0 && time.Now().After(end) {
				break
			}
			if r.play(chosen[i]); t.Failed() {
				return
			}
		}
	}
	r.checkFeaturesWereUsed()
}

func chooseEvents(t *testing.T) (chosen []event) {
	if *only == "" {
		return events
	}
	var names []string
	for _, e := range events {
		names = append(names, e.name)
	}
	for name := range strings.SplitSeq(*only, ",") {
		i := slices.Index(names, name)
		if i < 0 {
			t.Fatalf("-quiet.only: there is no event %q; use some of %s", name, strings.Join(names, ","))
		}
		chosen = append(chosen, events[i])
	}
	return chosen
}

// run is one run of TestQuiet. Only the test's goroutine uses it.
type run struct {
	*site
	t      *testing.T
	random *rand.Rand
	load   *load
	alerts *prometheus // Of the current event.

	played     int
	checkedLog map[*integration.MoldauBroker]int // How many bytes of each node's log checkLogs has read.
}

func startRun(t *testing.T) *run {
	r := &run{
		site: startSite(t), t: t, random: rand.New(rand.NewPCG(*seed, 0)),
		checkedLog: map[*integration.MoldauBroker]int{},
	}
	r.load = startApplications(t, r.Addrs(), r.source.Addrs())
	return r
}

// play plays one event under load, and then checks that it was quiet.
func (r *run) play(e event) {
	r.played++
	r.alerts = r.startPrometheus()
	defer r.alerts.Kill()
	defer r.checkLogs(e) // After a fatal finding, the logged errors often explain it.
	r.load.start()
	r.awaitProgress()
	r.load.takeSummary() // The first writes have waited for the applications to start.

	node := (int(*seed%3) + r.played) % len(r.Nodes)
	r.logf("event %d: %s (node %d)", r.played, e.name, node+1)
	e.happen(r, node)
	ended := time.Now()
	r.awaitHealth()
	r.awaitProgress()
	healed := time.Since(ended)

	r.stopProducers()
	r.checkServices()
	r.checkReaders()
	fired, pending := r.checkAlerts(e.alerts)
	r.logf("  healthy %v after its end; %s; fired: %v; only pending: %v",
		healed.Round(time.Second), r.load.takeSummary(), fired, pending)
}

// await waits until try succeeds. It fails the test after cluster.HealIn, and at once if a process has crashed.
func (r *run) await(what string, try func(context.Context) error) {
	r.t.Helper()
	cluster.Retry(r.t, what, func(ctx context.Context) error {
		r.checkProcesses()
		err := try(ctx)
		if err != nil {
			<-time.After(time.Second) // Many tries start a process.
		}
		return err
	})
}

func (r *run) checkProcesses() {
	for i, n := range r.allNodes() {
		if n.HasCrashed() {
			r.t.Fatalf("an operator is needed: node %d has ended by itself", i+1)
		}
	}
	for _, app := range r.load.applications() {
		if app.HasCrashed() {
			r.t.Fatalf("the %s application has had a fatal error", app.name)
		}
	}
}

// awaitProgress waits until each producer has committed another write.
func (r *run) awaitProgress() {
	since := time.Now()
	r.await("the progress of all producers", func(context.Context) error { return r.load.findStalled(since) })
}

func (r *run) stopProducers() {
	r.load.stop()
	r.await("the last writes of the producers", func(context.Context) error { return r.load.findBusy() })
}

// awaitHealth waits until nothing that an operator looks at asks for an action.
func (r *run) awaitHealth() {
	r.await("health without an operator", func(ctx context.Context) error {
		if err := r.FindHealthProblem(ctx); err != nil {
			return err
		}
		for i := range r.Nodes {
			if _, err := r.curl(ctx, i, adminPort, "/readyz"); err != nil {
				return err
			}
		}
		for _, subject := range []string{"cluster", "mirror", "tables"} { // Each exits with 0 only if all is well.
			if _, err := output(r.Command(ctx, subject, "status")); err != nil {
				return err
			}
		}
		return nil
	})
	r.AwaitNoHangingTransaction(r.t)
}

// checkServices uses the console and the schema registry of each node. The cluster is healthy, so nothing is retried.
func (r *run) checkServices() {
	ctx := r.t.Context()
	for i := range r.Nodes {
		subject := fmt.Sprintf("/subjects/event-%d-node-%d/versions", r.played, i+1)
		_, err := r.curl(ctx, i, registryPort, subject, "--json", `{"schema": "\"string\""}`)
		if err == nil {
			_, err = r.curl(ctx, (i+1)%len(r.Nodes), registryPort, subject+"/1")
		}
		if err == nil {
			_, err = r.curl(ctx, i, adminPort, "/console")
		}
		if err != nil {
			r.t.Errorf("a service of node %d does not work: %v", i+1, err)
		}
	}
}

// checkLogs fails the test for each error that a node has logged since the last call, unless the event explains it.
func (r *run) checkLogs(e event) {
	for i, n := range r.allNodes() {
		text := n.LogOutput()
		text = text[:strings.LastIndex(text, "\n")+1]
		reported := map[string]bool{}
		for line := range strings.Lines(text[r.checkedLog[n]:]) {
			var entry struct{ Level, Msg string }
			if err := json.Unmarshal([]byte(line), &entry); err == nil && entry.Level != "ERROR" {
				continue
			}
			isExpected := slices.ContainsFunc(e.causes, func(cause string) bool { return strings.Contains(line, cause) })
			if !isExpected && !reported[entry.Msg] {
				reported[entry.Msg] = true
				r.t.Errorf("node %d has logged an error that %s does not explain: %s", i+1, e.name, line)
			}
		}
		r.checkedLog[n] = len(text)
	}
}

// logf logs with the time of day, for comparison with the logs of the nodes.
func (r *run) logf(format string, args ...any) {
	r.t.Helper()
	r.t.Log(time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

// output runs a command and returns its standard output. An error has all that the command has printed.
func output(cmd *exec.Cmd) ([]byte, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return out, fmt.Errorf("%s: %w\n%s%s", cmd, err, out[max(0, len(out)-4000):], &stderr)
	}
	return out, nil
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
