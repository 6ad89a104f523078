package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	ossignal "os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// TestMain lets the test binary also act as the brokers of a comparison. With the argument "floor" it
// runs the minimal server. With "serve" it acts as a broker that fails to start.
func TestMain(m *testing.M) {
	if len(os.Args) < 2 || os.Args[1] != "floor" && os.Args[1] != "serve" {
		os.Exit(m.Run())
	}
	if os.Args[1] == "serve" {
		fmt.Fprintln(os.Stderr, "the disk | is on fire")
		os.Exit(1)
	}
	if err := runMinimalServerCommand(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// runMinimalServerCommand runs the minimal server's command until it ends or receives SIGTERM. A stop by SIGTERM is
// not an error.
func runMinimalServerCommand(args []string) error {
	ctx, stop := ossignal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	cmd := NewRootCommand()
	cmd.SetArgs(args)
	if err := cmd.ExecuteContext(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// TestComparisonGoesOn checks that a comparison continues if a broker does not start. The report must
// show the reason in the rows of that broker, and the other brokers are still measured.
func TestComparisonGoesOn(t *testing.T) {
	slow.Test(t)
	c := brokerComparison{
		moldau: os.Args[0], scale: 0.001, runs: 2, starts: 1, idle: time.Millisecond, dir: t.TempDir(),
		apache: "/nowhere/control", only: "acks 1", limit: cellLimit,
	}
	var out, progress strings.Builder
	c.progress = &progress
	err := c.run(t.Context(), &out)
	if err == nil || !strings.Contains(err.Error(), "measurements failed") {
		t.Errorf("error %v", err)
	}
	for _, want := range []string{
		"| produce 1 KiB, acks 1 | floor | ",
		"| produce 1 KiB, acks 1 | moldau (2 of 2 runs failed) | failed: could not be started: moldau ended while starting; its log ends: the disk \\| is on fire",
		"| produce 1 KiB, acks 1 | Apache Kafka (2 of 2 runs failed) | failed: /nowhere/control start:",
		"| produce 1 KiB, acks 1 | rate ≥ 0.65 × floor | not measured | **missed** |",
		"| start to first answer | < 30ms | not measured | **missed** |",
		"| moldau | failed: moldau ended while starting",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the report does not say %q:\n%s", want, out.String())
		}
	}
	if !strings.Contains(progress.String(), "all of it takes about ") {
		t.Errorf("no estimate:\n%s", progress.String())
	}
}

// TestBrokerThatDies checks that a workload fails at once if the broker process dies, and that the
// broker is restarted for the next workload.
func TestBrokerThatDies(t *testing.T) {
	p, err := newMinimalServerProcess(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	c := brokerComparison{scale: 0.001, runs: 1, progress: io.Discard, limit: cellLimit}
	if err := c.ensureBrokerRunning(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.stop(); err != nil {
			t.Error(err)
		}
	})
	killed := workload{name: "killed", play: func(ctx context.Context, target TargetBroker, _ workloadScale) (Result, error) {
		if err := syscall.Kill(target.PID, syscall.SIGKILL); err != nil {
			return Result{}, err
		}
		<-ctx.Done() // Act like a client that retries forever.
		return Result{}, ctx.Err()
	}}
	r, err := c.runWorkload(t.Context(), killed, []*brokerProcess{p})
	if err != nil {
		t.Fatal(err)
	}
	if found := r.cells[nameMinimalServer].err; found == nil || !strings.Contains(found.Error(), "floor ended by itself") {
		t.Errorf("the row says %v", found)
	}
	r, err = c.runWorkload(t.Context(), allWorkloads(workloadScale(c.scale))[1], []*brokerProcess{p})
	if err != nil || r.cells[nameMinimalServer].err != nil || r.cells[nameMinimalServer].Records == 0 {
		t.Errorf("the next row: %+v, %v", r.cells[nameMinimalServer], err)
	}
}

// TestStuckBroker checks that a broker is stopped if a workload exceeds its time limit, and that the
// broker can then be started again.
func TestStuckBroker(t *testing.T) {
	p, err := newMinimalServerProcess(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	c := brokerComparison{scale: 0.001, progress: io.Discard, limit: 10 * time.Millisecond}
	if err := c.ensureBrokerRunning(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	before := p.pid()
	_, err = c.runWorkloadOnce(t.Context(), workload{play: func(ctx context.Context, _ TargetBroker, _ workloadScale) (Result, error) {
		<-ctx.Done()
		return Result{}, ctx.Err()
	}}, p)
	if err == nil || err.Error() != "not done within 10ms" || p.isRunning() {
		t.Errorf("error %v, running %v", err, p.isRunning())
	}
	if err := c.ensureBrokerRunning(t.Context(), p); err != nil || p.pid() == before {
		t.Errorf("not started again: %v", err)
	}
	if err := p.stop(); err != nil {
		t.Error(err)
	}
}
