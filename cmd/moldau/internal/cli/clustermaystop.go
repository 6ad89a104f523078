package cli

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/operator"
	"github.com/moldau-broker/moldau/internal/tagged/stoppermit"
)

func mayStopCommand(a *app) *cobra.Command {
	var q operator.Stop
	var release bool
	c := &cobra.Command{
		Use: "may-stop NODE...", Short: "Tell whether nodes can go down now",
		Long: "The exit code is 0 if a majority of the voters would be left, and if every partition would keep a\n" +
			"leader and min.insync.replicas. Otherwise it is 1. A node that cannot write, sync or fetch does not\n" +
			"count. Without NODE, the node is $KAFKA_NODE_ID.\n\n" +
			"With --reserve, a yes also takes the cluster's permission to stop. All other nodes then get a no,\n" +
			"until these nodes have restarted and are in sync. Without it, two nodes can get a yes at the same time.",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if len(args) == 0 {
				args = strings.Fields(os.Getenv("KAFKA_NODE_ID"))
			}
			if err := requireAtLeastOneArg("NODE")(cmd, args); err != nil {
				return err
			}
			if q.Nodes, err = parseNodeIDs(args); err != nil {
				return err
			}
			switch reserves := cmd.Flags().Changed("reserve"); {
			case reserves && (q.Reserve < time.Second || q.Reserve > stoppermit.MaxDuration):
				return usageErrorf("--reserve %v: use a time from 1s to %v that is enough for a restart", q.Reserve, stoppermit.MaxDuration)
			case q.AllBut && (!q.ForGood || release):
				return usageErrorf("--all-but goes only with --for-good")
			case reserves && (release || q.ForGood):
				return usageErrorf("--reserve is for a restart, so it goes with neither --release nor --for-good")
			}
			q.OnWarning = func(err error) {
				fmt.Fprintf(cmd.ErrOrStderr(), "warning: %v; make sure that no other node stops now\n", err)
			}
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
				if release {
					return a.releaseStop(ctx, cmd, cl, q.Nodes)
				}
				reasons, err := q.WhyNot(ctx, cl)
				if err != nil {
					return err
				}
				nodes := "node " + strings.Join(args, ", ")
				if q.AllBut {
					nodes = "the brokers other than " + strings.Join(args, ", ")
				}
				return a.printMayStop(cmd, nodes, reasons)
			})
		},
	}
	c.Flags().BoolVar(&q.Wait, "wait", false, "wait until the answer is yes, at most for --timeout")
	c.Flags().BoolVar(&q.ForGood, "for-good", false, "the nodes do not come back, so they must have no replica and no vote")
	c.Flags().BoolVar(&q.AllBut, "all-but", false, "with --for-good: ask about all other brokers, because only these nodes stay")
	c.Flags().DurationVar(&q.Reserve, "reserve", 0, "take the permission to stop until the nodes are back, at most for this `time`, such as 5m")
	c.Flags().BoolVar(&release, "release", false, "give the permission of these nodes back, because they do not restart after all")
	return a.addFormatFlag(c)
}

func (a *app) releaseStop(ctx context.Context, cmd *cobra.Command, cl *client.Client, nodes []int32) error {
	permit, err := cl.ReserveStop(ctx, nodes, 0)
	switch {
	case err != nil:
		return err
	case len(permit.Nodes) > 0:
		return fmt.Errorf("the permission to stop belongs to the nodes %v; name exactly these to release it", permit.Nodes)
	case a.format == "json":
		return writeJSON(cmd.OutOrStdout(), map[string]any{"released": true})
	}
	fmt.Fprintln(cmd.OutOrStdout(), "The permission to stop is free.")
	return nil
}

func (a *app) printMayStop(cmd *cobra.Command, nodes string, reasons []string) (err error) {
	switch w := cmd.OutOrStdout(); {
	case a.format == "json":
		err = writeJSON(w, map[string]any{"may_stop": len(reasons) == 0, "reasons": append([]string{}, reasons...)})
	case len(reasons) == 0:
		fmt.Fprintln(w, nodes, "may stop")
	case len(reasons) > 1:
		t := newTable("REASON")
		for _, reason := range reasons {
			t.addRow(reason)
		}
		err = writeFirstRows(w, t, shownRows)
	}
	if len(reasons) > 0 {
		return fmt.Errorf("%s may not stop: %s", nodes, reasons[0])
	}
	return err
}
