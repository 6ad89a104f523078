package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/broker/migration"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/operator"
)

func migrateStatusCommand(a *app) *cobra.Command {
	c := &cobra.Command{
		Use: "status", Short: "Show which nodes run Moldau or Kafka, and which one can be switched next", Args: requireArgs(),
		Long: "Show which nodes run Moldau or Kafka, and which one can be switched next. A node can be switched if all\n" +
			"nodes are running, all replicas are in sync, and the cluster keeps working without it.\n\n" +
			"The exit code is 0 if a node may be switched or all are done, and 5 if you have to wait.",
	}
	target, wait := addTargetFlag(c), c.Flags().Bool("wait", false, "wait until a node may be switched or all are done, at most for --timeout")
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		to, err := target()
		if err != nil {
			return err
		}
		return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
			s, err := operator.ObserveSwitchover(ctx, cl, to.Kafka == 0, *wait)
			if err != nil {
				return err
			}
			if err := a.printSwitchover(cmd.OutOrStdout(), s); err != nil || s.Wait == "" {
				return err
			}
			return fmt.Errorf("%w: %s", migration.ErrStopped, s.Wait)
		})
	}
	return a.addFormatFlag(c)
}

func (a *app) printSwitchover(w io.Writer, s *operator.Switchover) error {
	if a.format == "json" {
		return writeJSON(w, s)
	}
	t := newTable("NODE", "RUNS", "BROKER", "QUORUM", "SWITCH")
	for _, n := range s.Nodes {
		t.addRow(n.ID, n.Runs, n.Broker, n.Quorum, n.Switch)
	}
	if err := t.writeText(w); err != nil {
		return err
	}
	var err error
	switch {
	case s.Next != nil:
		_, err = fmt.Fprintf(w, "\nnext: node %d\n", *s.Next)
	case s.Done:
		_, err = fmt.Fprintln(w, "\nall nodes have been switched")
	}
	return err
}
