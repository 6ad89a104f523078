package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/integration"
)

// DestroyEachDisk starts the nodes 1 to 3 with launch, and replaces the disk of each in turn. It fails the test if an
// acknowledged record or a committed offset is lost. No request names a replication factor.
func DestroyEachDisk(t *testing.T, nodes []*integration.MoldauBroker, launch func(*integration.MoldauBroker)) {
	t.Helper()
	var addrs, written []string
	for _, n := range nodes {
		launch(n)
		addrs = append(addrs, n.Address)
	}
	run := func(ctx context.Context, input string, args ...string) (string, error) {
		cmd := exec.CommandContext(ctx, nodes[0].Bin, append(args, "-b", strings.Join(addrs, ","))...)
		var stderr strings.Builder
		cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr
		out, err := cmd.Output()
		if err != nil {
			err = fmt.Errorf("moldau %v: %w: %s%s", args, err, out, &stderr)
		}
		return string(out), err
	}
	must := func(input string, args ...string) string {
		t.Helper()
		out, err := run(t.Context(), input, args...)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	// The first node that answers creates the topic, while the others may still be starting.
	Retry(t, "the topic", func(ctx context.Context) error {
		if _, err := run(ctx, "", "topics", "create", "orders", "-p", "3"); err != nil && !strings.Contains(err.Error(), "exists") {
			return err
		}
		return nil
	})
	awaitSafety := func(replaced string) {
		t.Helper()
		Retry(t, "a cluster without problems and risks", func(ctx context.Context) error {
			out, err := run(ctx, "", "cluster", "status")
			if strings.Contains(out, "has a new disk and does not vote") {
				_, _ = run(ctx, "", "cluster", "replace", replaced, "--apply") // The next status shows the result.
			}
			if err == nil && strings.Count(out, " up ") != len(nodes) {
				err = fmt.Errorf("a broker is missing: %s", out)
			}
			return err
		})
	}
	awaitSafety("")
	for i, n := range nodes {
		var values []string
		for p := range 3 {
			values = append(values, fmt.Sprintf("%d-%d", i, p))
			must(values[p]+"\n", "produce", "orders", "-p", strconv.Itoa(p))
		}
		if got := slices.Sorted(slices.Values(strings.Fields(must("", "consume", "orders", "--group", "billing")))); !slices.Equal(got, values) {
			t.Fatalf("the group has read %v, want only %v", got, values)
		}
		written = append(written, values...)
		n.Kill(t)
		if err := os.RemoveAll(n.DataDir); err != nil {
			t.Fatal(err)
		}
		launch(n)
		awaitSafety(strconv.Itoa(i + 1))
		if got := slices.Sorted(slices.Values(strings.Fields(must("", "consume", "orders")))); !slices.Equal(got, written) {
			t.Fatalf("after the loss of disk %d the topic has %v, want %v", i+1, got, written)
		}
	}
}
