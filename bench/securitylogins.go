package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/retry"
)

// measureLogins lets many clients log in at the same time. It measures how long these logins delay
// the requests of a client that is already connected.
func (b *securityBench) measureLogins(ctx context.Context) ([]kafkaComparisonRow, error) {
	var rows []kafkaComparisonRow
	for _, protocol := range []string{"SASL_PLAINTEXT", "SASL_SSL"} {
		runs, err := runLoadOnEachNode(ctx, b.nodes, protocol, b.measureLatencyDuringLogins)
		if err != nil {
			return nil, err
		}
		slowest := make([]float64, len(runs))
		for node, results := range runs {
			for _, r := range results {
				slowest[node] = max(slowest[node], r.Latency.Max.Seconds()*1000)
			}
		}
		name := fmt.Sprintf("%d logins, %s: ", b.logins, protocol)
		rows = append(rows,
			kafkaComparisonRow{name + "slowest request of another client", "%.0f ms", slowest, []performanceGoal{{text: "≤ 100 ms", limit: 100}}},
			newMedianReportRow(name+"time until all are done", "%.2f s", runs, func(r Result) float64 { return r.Elapsed.Seconds() }),
			newMedianReportRow(name+"CPU of the broker", "%.2f s", runs, func(r Result) float64 { return r.Broker.CPU.Seconds() }))
	}
	return rows, nil
}

// measureLatencyDuringLogins sends small requests while other clients log in. In the result, Latency
// describes the small requests. Elapsed and Broker give the duration of the logins and the broker's
// resource usage during that time.
func (b *securityBench) measureLatencyDuringLogins(ctx context.Context, t TargetBroker) (Result, error) {
	salted, err := deriveSaltedPassword()
	if err != nil {
		return Result{}, err
	}
	cl, err := t.newLoginClient(salted)
	if err != nil {
		return Result{}, err
	}
	defer cl.CloseAllowingRebalance()
	if err := pingBroker(ctx, cl); err != nil {
		return Result{}, err
	}
	var logins Result
	var done atomic.Bool
	pings, err := runWorkers(ctx, 0, 2, func(ctx context.Context, worker int, sum *workerResult) (err error) {
		if worker == 0 {
			defer done.Store(true)
			logins, err = b.runLoginsInChildProcess(ctx, t)
			return err
		}
		for err == nil && !done.Load() && retry.Sleep(ctx, time.Millisecond) == nil {
			began := time.Now()
			err = pingBroker(ctx, cl)
			sum.latency.Add(time.Since(began))
		}
		return err
	})
	logins.Latency = pings.Latency
	return logins, err
}

// runLoginsInChildProcess runs the logins in a child process. If they ran in the benchmark's own
// process, their goroutines would delay the client whose latency is measured.
func (b *securityBench) runLoginsInChildProcess(ctx context.Context, t TargetBroker) (r Result, err error) {
	self, err := os.Executable()
	if err != nil {
		return r, err
	}
	args := []string{"logins", "--bootstrap", t.Bootstrap[0], "--pid", strconv.Itoa(t.PID), "--count", strconv.Itoa(b.logins)}
	if t.TLS != nil {
		args = append(args, "--ca-file", b.keystore)
	}
	out, err := exec.CommandContext(ctx, self, args...).CombinedOutput()
	if err != nil {
		return r, fmt.Errorf("the logins failed: %w\n%s", err, out)
	}
	err = json.Unmarshal(out, &r)
	return r, err
}

func newLoginLoadCommand() *cobra.Command {
	var t TargetBroker
	var count int
	var caFile string
	cmd := &cobra.Command{
		Use:    "logins",
		Hidden: true,
		Short:  "Log in with many clients at once; the command security runs this as a child process",
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if caFile != "" {
				if t.TLS, err = loadClientTLS(caFile); err != nil {
					return err
				}
			}
			r, err := logInClientsConcurrently(cmd.Context(), t, count)
			if err != nil {
				return err
			}
			return json.NewEncoder(cmd.OutOrStdout()).Encode(r)
		},
	}
	set := cmd.Flags()
	set.StringSliceVar(&t.Bootstrap, "bootstrap", nil, "the `HOST:PORT` of a SASL listener")
	set.IntVar(&t.PID, "pid", 0, "the broker's process `id`")
	set.IntVar(&count, "count", 1, "the number of clients")
	set.StringVar(&caFile, "ca-file", "", "use TLS, and trust the certificates in this PEM `file`")
	return cmd
}

// logInClientsConcurrently makes count clients connect, log in and send one request. All connections stay open
// until the last client is done.
func logInClientsConcurrently(ctx context.Context, t TargetBroker, count int) (Result, error) {
	salted, err := deriveSaltedPassword()
	if err != nil {
		return Result{}, err
	}
	clients := make([]*kgo.Client, count)
	for i := range clients {
		if clients[i], err = t.newLoginClient(salted); err != nil {
			return Result{}, err
		}
		defer clients[i].CloseAllowingRebalance()
	}
	return runWorkers(ctx, t.PID, count, func(ctx context.Context, worker int, _ *workerResult) error {
		return pingBroker(ctx, clients[worker])
	})
}

// newLoginClient returns a client that logs in as loginUser. Its timeouts are long, because a JVM
// that has just started is slow at TLS handshakes.
func (t TargetBroker) newLoginClient(saltedPassword []byte) (*kgo.Client, error) {
	return t.newClient(kgo.SASL(precomputedSCRAMMechanism{saltedPassword}), kgo.DisableClientMetrics(),
		kgo.DialTimeout(time.Minute), kgo.RequestTimeoutOverhead(time.Minute))
}

// pingBroker sends a Metadata request for no topics. It always uses the same connection and does not retry.
func pingBroker(ctx context.Context, cl *kgo.Client) error {
	_, err := cl.SeedBrokers()[0].Request(ctx, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}})
	return err
}
