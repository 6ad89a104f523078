package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/operator"
	"github.com/moldau-broker/moldau/internal/retry"
)

func growCommand(a *app) *cobra.Command {
	var g operator.Growth
	var brokers int
	c := &cobra.Command{
		Use: "grow", Short: "Expand the cluster onto new nodes: add voters and replicas, then rebalance", Args: requireArgs(),
		Long: "Start the new nodes first. This makes them voters, raises the replication factor of the internal\n" +
			"topics and of the chosen topics, balances the replicas, and then raises min.insync.replicas to 2.",
	}
	c.Flags().IntVar(&brokers, "brokers", 0, "wait until this `number` of brokers is up, at most for --timeout")
	c.Flags().IntVar(&g.Replicas, "replication-factor", 3, "the minimum replication factor to reach")
	c.Flags().IntVar(&g.Voters, "voters", 0, "the `number` of voters to reach (default: the highest odd number, up to 5)")
	c.Flags().StringSliceVar(&g.Topics, "topic", nil, "raise only this `topic` and the internal ones; may be repeated (default: all)")
	return a.addChangeFlags(c, func(ctx context.Context, cl *client.Client, _ []string) (operator.Task, error) {
		if g.Replicas < 2 || g.Voters < 0 {
			return nil, usageErrorf("--replication-factor must be at least 2, and --voters at least 1")
		}
		return operator.Grow(g), awaitBrokers(ctx, cl, brokers)
	})
}

// awaitBrokers counts the brokers that answer, because the metadata lists a failed broker until its session ends.
func awaitBrokers(ctx context.Context, cl *client.Client, wanted int) error {
	var unreachable error
	for up := 0; up < wanted; {
		if m, err := cl.ReadMetadata(ctx, client.AnyBroker, []string{}); err != nil {
			unreachable = cmp.Or(unreachable, err)
		} else {
			answers, _ := client.AskBrokers(client.LiveBrokers(m), func(id int32) (any, error) { return cl.ReadMetadata(ctx, id, []string{}) })
			up = len(answers)
		}
		if retry.Sleep(ctx, 200*time.Millisecond) != nil {
			if up == 0 && unreachable != nil {
				return unreachable
			}
			return fmt.Errorf("only %d of %d brokers are up; check the logs of the other brokers", up, wanted)
		}
	}
	return nil
}

func balanceCommand(a *app) *cobra.Command {
	c := &cobra.Command{
		Use: "balance", Short: "Spread replicas and leaders evenly over racks, brokers and disks", Args: requireArgs(),
		Long: "Reassign as few replicas as possible, so that the replicas of a partition are in different racks, and\n" +
			"that all brokers have the same number of replicas of each topic, a similar amount of data, and the same\n" +
			"number of leaders. Then fill the disks of each broker in proportion to their sizes.",
	}
	return a.addChangeFlags(c, func(context.Context, *client.Client, []string) (operator.Task, error) { return operator.Balance(), nil })
}

func drainCommand(a *app) *cobra.Command {
	var d operator.Departure
	c := &cobra.Command{
		Use: "drain NODE...", Short: "Move all replicas away from brokers", Args: requireAtLeastOneArg("NODE"),
		Long: "Move all replicas away from brokers, including brokers that are down. A running broker is\n" +
			"cordoned (cordoned.log.dirs), so that it gets no new replicas.",
	}
	addIgnoreRacksFlag(c, &d.IgnoreRacks)
	return a.addChangeFlags(c, func(_ context.Context, _ *client.Client, args []string) (_ operator.Task, err error) {
		d.Nodes, err = parseNodeIDs(args)
		return operator.Drain(d), err
	})
}

func removeCommand(a *app) *cobra.Command {
	var d operator.Departure
	var stopped bool
	c := &cobra.Command{
		Use: "remove NODE...", Short: "Remove nodes from the cluster permanently", Args: requireAtLeastOneArg("NODE"),
		Long: "Drain nodes and remove them from the voters. Other controllers replace them as voters. Then stop the\n" +
			"nodes and run the command again: it unregisters the nodes that are down.",
	}
	addIgnoreRacksFlag(c, &d.IgnoreRacks)
	c.Flags().BoolVar(&stopped, "stopped", false, "first wait until the brokers have stopped, at most for --timeout")
	return a.addChangeFlags(c, func(ctx context.Context, cl *client.Client, args []string) (_ operator.Task, err error) {
		if d.Nodes, err = parseNodeIDs(args); err == nil && stopped {
			err = awaitStopped(ctx, cl, d.Nodes)
		}
		d.MayBeGone = stopped
		return operator.Remove(d), err
	})
}

// awaitStopped waits until the metadata lists none of the brokers.
func awaitStopped(ctx context.Context, cl *client.Client, ids []int32) (err error) {
	for {
		if m, failure := cl.ReadMetadata(ctx, client.AnyBroker, []string{}); failure != nil {
			err = cmp.Or(err, failure)
		} else if i := slices.IndexFunc(m.Brokers, func(b kmsg.MetadataResponseBroker) bool { return slices.Contains(ids, b.NodeID) }); i >= 0 {
			err = fmt.Errorf("broker %d is still running; stop it, or omit --stopped", m.Brokers[i].NodeID)
		} else {
			return nil
		}
		if retry.Sleep(ctx, time.Second) != nil {
			return err
		}
	}
}

func replaceCommand(a *app) *cobra.Command {
	var d operator.Departure
	var with string
	c := &cobra.Command{
		Use: "replace NODE", Short: "Rejoin a node with a new disk, or replace it with another node", Args: requireArgs("NODE"),
		Long: "Without --with, start the node with an empty data directory first; this command makes it a voter again.\n" +
			"With --with, this works like `moldau cluster remove`, but the other node takes over as replica and voter.",
	}
	c.Flags().StringVar(&with, "with", "", "the `node` that takes over")
	addIgnoreRacksFlag(c, &d.IgnoreRacks)
	return a.addChangeFlags(c, func(_ context.Context, _ *client.Client, args []string) (_ operator.Task, err error) {
		if d.Nodes, err = parseNodeIDs(args); err != nil {
			return nil, err
		}
		if !c.Flags().Changed("with") {
			return operator.ReplaceDisk(d.Nodes[0]), nil
		}
		d.Successors, err = parseNodeIDs([]string{with})
		return operator.Remove(d), err
	})
}

func setReplicationCommand(a *app) *cobra.Command {
	var ignoreRacks bool
	c := &cobra.Command{Use: "set-replication TOPIC REPLICAS", Short: "Change the replication factor of a topic", Args: requireArgs("TOPIC", "REPLICAS")}
	addIgnoreRacksFlag(c, &ignoreRacks)
	return a.addChangeFlags(c, func(_ context.Context, _ *client.Client, args []string) (operator.Task, error) {
		factor, err := strconv.Atoi(args[1])
		if err != nil || factor < 1 {
			return nil, usageErrorf("%q is not a valid replication factor; use 1 or more", args[1])
		}
		return operator.SetReplication(args[0], factor, ignoreRacks), nil
	})
}

func addIgnoreRacksFlag(c *cobra.Command, value *bool) {
	c.Flags().BoolVar(value, "ignore-racks", false, "allow a partition to end up in fewer racks")
}

func parseNodeIDs(args []string) (ids []int32, _ error) {
	for _, arg := range args {
		id, err := strconv.ParseUint(arg, 10, 31)
		if err != nil {
			return nil, usageErrorf("%q is not a valid node id", arg)
		}
		ids = append(ids, int32(id))
	}
	return slices.Compact(slices.Sorted(slices.Values(ids))), nil
}
