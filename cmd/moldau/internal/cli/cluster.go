package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client"
)

// shownProblems limits how many unhealthy partitions are printed, so that the table of nodes
// does not scroll off the screen.
const shownProblems = 20

func clusterCommand(a *app) *cobra.Command {
	var watch bool
	var interval time.Duration
	c := &cobra.Command{
		Use: "cluster", Short: "Show the nodes, the quorum and partitions with problems", Args: requireArgs(),
		Long: "Show the nodes of a cluster, their roles in the quorum of controllers, and the\n" +
			"partitions that are offline (no leader), under-replicated (a replica is not in sync) or\n" +
			"have an offline replica (it cannot lead). The exit code is 1 if the cluster has a problem.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if interval <= 0 {
				return usageErrorf("--interval %v: use a positive time, for example 1s", interval)
			}
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
				if watch {
					return a.watchClusterHealth(cmd, cl, interval)
				}
				problem, err := a.printClusterHealth(ctx, cmd.OutOrStdout(), cl)
				if err == nil && problem != "" {
					return errors.New("the cluster is not healthy: " + problem)
				}
				return err
			})
		},
	}
	c.AddCommand(disksCommand(a))
	c.Flags().BoolVarP(&watch, "watch", "w", false, "keep running, and print the state again whenever it changes")
	c.Flags().DurationVar(&interval, "interval", time.Second, "how often --watch asks the cluster")
	return a.addFormatFlag(c)
}

// watchClusterHealth prints the cluster's state whenever it changes, until the command is
// interrupted. It prints errors and continues, because users often watch a cluster while its
// nodes are failing.
func (a *app) watchClusterHealth(cmd *cobra.Command, cl *client.Client, interval time.Duration) error {
	ctx := cmd.Context()
	for last := ""; ; {
		var state bytes.Buffer
		_, err := a.printClusterHealth(ctx, &state, cl)
		text, to := state.String(), cmd.OutOrStdout()
		if err != nil {
			text, to = a.addErrorHint(err).Error()+"\n", cmd.ErrOrStderr()
		}
		if text != last && ctx.Err() == nil {
			last = text
			if a.format != "json" {
				text = time.Now().Format(time.TimeOnly) + " " + text + "\n"
			}
			if _, err := io.WriteString(to, text); err != nil {
				return err
			}
		}
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return nil
		}
	}
}

// printClusterHealth prints the state of the cluster, and returns its worst problem or "".
func (a *app) printClusterHealth(ctx context.Context, w io.Writer, cl *client.Client) (problem string, err error) {
	h, err := cl.Health(ctx)
	if err != nil {
		return "", err
	}
	cl.ProbeBrokers(ctx, h)
	if a.format == "json" {
		return h.WorstProblem(), writeJSON(w, h)
	}
	return h.WorstProblem(), printHealthTables(w, h)
}

func printHealthTables(w io.Writer, h *client.Health) error {
	fmt.Fprintf(w, "cluster %s: %d brokers, %d topics, %d partitions under-replicated, %d offline\n",
		h.ID, h.Brokers, h.Topics, h.UnderReplicated, h.Offline)
	if h.OfflineReplicas > 0 {
		fmt.Fprintf(w, "%d replicas cannot lead although their broker is up\n", h.OfflineReplicas)
	}
	if h.QuorumError != "" {
		fmt.Fprintf(w, "the state of the quorum is unknown: %s\n", h.QuorumError)
	}
	nodes := newTable("NODE", "ADDRESS", "RACK", "BROKER", "LEADS", "REPLICAS", "QUORUM")
	for _, n := range h.Nodes {
		nodes.addRow(n.ID, n.Address, n.Rack, n.Broker, n.Leads, n.Replicas, n.Quorum)
	}
	fmt.Fprintln(w)
	if err := nodes.writeText(w); err != nil || len(h.Problems) == 0 {
		return err
	}
	problems := newTable("TOPIC", "PARTITION", "PROBLEM", "LEADER", "REPLICAS", "ISR")
	for _, p := range h.Problems[:min(len(h.Problems), shownProblems)] {
		var leader any
		if p.Leader >= 0 {
			leader = p.Leader
		}
		if len(p.OfflineReplicas) > 0 {
			p.Problem += fmt.Sprintf(", %v cannot lead", p.OfflineReplicas)
		}
		problems.addRow(p.Topic, p.Partition, p.Problem, leader, p.Replicas, p.ISR)
	}
	fmt.Fprintln(w)
	err := problems.writeText(w)
	if more := len(h.Problems) - shownProblems; more > 0 {
		fmt.Fprintf(w, "and %d more; --format json lists all\n", more)
	}
	return err
}
