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
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/units"
)

// shownRows limits how many partitions are printed, so that the table of nodes
// does not scroll off the screen.
const shownRows = 20

func clusterCommand(a *app) *cobra.Command {
	c := newStatusCommand(a, false)
	c.Use, c.Short = "cluster", "Show the status of a cluster, and grow, balance or shrink it"
	c.Long = "Without a subcommand, this prints the same output as `moldau cluster status`, but exits with code 0\n" +
		"instead of 4 if the cluster works but would not survive the loss of a node.\n" +
		"Subcommands that change the cluster show a preview unless you add --apply. It is safe to interrupt\n" +
		"them and run them again. See\n" + DocsURL + "docs/guide/cluster.md"
	c.Args = newParentCommand("", "").Args
	c.AddCommand(newStatusCommand(a, true), disksCommand(a), scrubCommand(a), mayStopCommand(a), growCommand(a), balanceCommand(a), drainCommand(a),
		clusterVerifyCommand(a), recoverCommand(a), salvageCommand(a), quarantineCommand(a), removeCommand(a), replaceCommand(a), setReplicationCommand(a))
	return c
}

func newStatusCommand(a *app, failOnRisks bool) *cobra.Command {
	var watch bool
	var interval time.Duration
	c := &cobra.Command{
		Use: "status", Short: "Show nodes, the quorum, reassignments and unhealthy partitions", Args: requireArgs(),
		Long: "Show the nodes of a cluster, their roles in the controller quorum, the reassignments in progress, and\n" +
			"the partitions that are offline (no leader), under-replicated (a replica is not in sync) or have an\n" +
			"offline replica (it cannot lead). It also checks that each node can write, sync and fetch, and\n" +
			"suggests a fix for each problem.\n" +
			"The exit code is 1 if the cluster has a problem. It is 4 if the cluster works, but would not survive the\n" +
			"loss of a node.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if interval <= 0 {
				return usageErrorf("--interval %v: use a positive time, for example 1s", interval)
			}
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
				if watch {
					return a.watchClusterHealth(cmd, cl, interval)
				}
				switch h, err := a.printClusterHealth(ctx, cmd.OutOrStdout(), cl, false); {
				case err != nil:
					return err
				case h.First(client.Problem) != "":
					return errors.New("the cluster is not healthy: " + h.First(client.Problem))
				case failOnRisks && h.First(client.Risk) != "":
					return atRiskError{errors.New("the cluster would not survive the loss of a node: " + h.First(client.Risk))}
				}
				return nil
			})
		},
	}
	c.Flags().BoolVarP(&watch, "watch", "w", false, "keep running, and print the state again whenever it changes")
	c.Flags().DurationVar(&interval, "interval", time.Second, "how often --watch polls the cluster")
	return a.addFormatFlag(c)
}

// watchClusterHealth prints the cluster's state whenever it changes, until the command is
// interrupted. It prints errors and continues, because users often watch a cluster while its
// nodes are failing.
func (a *app) watchClusterHealth(cmd *cobra.Command, cl *client.Client, interval time.Duration) error {
	ctx := cmd.Context()
	for last := ""; ; {
		var state bytes.Buffer
		_, err := a.printClusterHealth(ctx, &state, cl, true)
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
		if retry.Sleep(ctx, interval) != nil {
			return nil
		}
	}
}

func (a *app) printClusterHealth(ctx context.Context, w io.Writer, cl *client.Client, watching bool) (*client.Health, error) {
	h, err := cl.Examine(ctx)
	if err != nil {
		return nil, err
	}
	if watching {
		h.Backup, h.Mirrors = nil, nil // Their ages change all the time. Their troubles are among the findings.
	}
	if a.format == "json" {
		return h, writeJSON(w, h)
	}
	return h, printHealthTables(w, h)
}

func printHealthTables(w io.Writer, h *client.Health) error {
	partitions := fmt.Sprintf(", %s under-replicated, %d offline", units.Count(h.UnderReplicated, "partition"), h.Offline)
	if h.NoQuorum { // Nobody takes the lead from a dead broker, so its partitions would not count as offline.
		partitions = "; the current state of the partitions is unknown"
	}
	fmt.Fprintf(w, "cluster %s: %s, %s%s\n", h.ID, units.Count(h.Brokers, "broker"), units.Count(h.Topics, "topic"), partitions)
	if h.QuorumError != "" && !h.NoQuorum {
		fmt.Fprintf(w, "the state of the quorum is unknown: %s\n", h.QuorumError)
	}
	if versions := h.DescribeVersions(); versions != "" {
		fmt.Fprintln(w, "version:", forTerminal(versions))
	}
	if h.Backup != nil {
		fmt.Fprintln(w, "backup:", h.Backup.Summary)
	}
	for _, m := range h.Mirrors {
		fmt.Fprintf(w, "mirror of %s: %s\n", m.Source, m.Summary)
	}
	shown := map[client.Level]int{}
	for _, f := range h.Findings {
		switch shown[f.Level]++; {
		case shown[f.Level] <= shownRows:
			fmt.Fprintf(w, "%s: %s.\n", f.Level, f)
		case shown[f.Level] == shownRows+1:
			fmt.Fprintf(w, "%s: more are not shown; use --format json to list them all.\n", f.Level)
		}
	}
	for i, link := range h.RunbookLinks() {
		if i == 0 {
			fmt.Fprintln(w, "runbook: begin with", link)
		} else {
			fmt.Fprintln(w, "runbook: if the problem persists,", link)
		}
	}
	nodes := newTable("NODE", "ADDRESS", "RACK", "BROKER", "LEADERS", "REPLICAS", "QUORUM")
	for _, n := range h.Nodes {
		nodes.addRow(n.ID, n.Address, n.Rack, n.Broker, n.Leads, n.Replicas, n.Quorum)
	}
	moves := newTable("TOPIC", "PARTITION", "FROM", "TO", "COPIED")
	for _, m := range h.Moves {
		moves.addRow(m.Topic, m.Partition, m.From(), m.To(), units.FormatBytes(m.Copied)+" of "+units.FormatBytes(m.Bytes))
	}
	problems := newTable("TOPIC", "PARTITION", "PROBLEM", "LEADER", "REPLICAS", "ISR")
	for _, p := range h.Problems {
		var leader any
		if p.Leader >= 0 {
			leader = p.Leader
		}
		if len(p.OfflineReplicas) > 0 {
			p.Problem += fmt.Sprintf(", %v cannot lead", p.OfflineReplicas)
		}
		problems.addRow(p.Topic, p.Partition, p.Problem, leader, p.Replicas, p.ISR)
	}
	return errors.Join(writeFirstRows(w, nodes, len(h.Nodes)), writeFirstRows(w, moves, shownRows), writeFirstRows(w, problems, shownRows))
}

// writeFirstRows prints an empty line and at most limit rows of a table. It prints nothing of an empty table.
func writeFirstRows(w io.Writer, t *table, limit int) error {
	if len(t.rows) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	err := (&table{t.columns, t.rows[:min(len(t.rows), limit)]}).writeText(w)
	if more := len(t.rows) - limit; more > 0 {
		fmt.Fprintf(w, "and %d more; use --format json to list them all\n", more)
	}
	return err
}
