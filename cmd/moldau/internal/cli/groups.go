package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/units"
)

func groupsCommand(a *app) *cobra.Command {
	return newParentCommand("groups", "List, describe and delete consumer groups, and reset their offsets",
		groupsListCommand(a), groupsDescribeCommand(a), groupsResetOffsetsCommand(a), groupsDeleteCommand(a))
}

var groupStates = []string{"Stable", "Empty", "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling", "NotReady", "Dead"}

func groupsListCommand(a *app) *cobra.Command {
	var states []string
	c := &cobra.Command{
		Use: "list", Short: "List groups", Args: requireArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			for _, state := range states { // A broker would answer with an empty list.
				if !slices.ContainsFunc(groupStates, func(known string) bool { return strings.EqualFold(known, state) }) {
					return usageErrorf("--state %s: use %s", state, strings.Join(groupStates, ", "))
				}
			}
			return a.runWithClient(cmd, func(ctx context.Context, adm *client.Client) error {
				groups, err := adm.ListGroups(ctx, states...)
				if err != nil {
					return err
				}
				t := newTable("GROUP", "STATE", "PROTOCOL", "COORDINATOR")
				for _, g := range groups.Sorted() {
					t.addRow(g.Group, g.State, g.ProtocolType, g.Coordinator)
				}
				return a.printTable(cmd, t)
			})
		},
	}
	c.Flags().StringSliceVar(&states, "state", nil, "list only groups in these `states`, e.g. Stable,Empty")
	return a.addFormatFlag(c)
}

func groupsDescribeCommand(a *app) *cobra.Command {
	var members, rebalances bool
	c := &cobra.Command{
		Use: "describe GROUP...", Short: "Show the committed offsets of groups and their lag", Args: requireAtLeastOneArg("GROUP"),
		RunE: a.withClient(func(ctx context.Context, cmd *cobra.Command, adm *client.Client, names []string) error {
			if members && rebalances {
				return usageErrorf("use either --members or --rebalances")
			}
			var groups []client.Group
			for _, name := range names {
				g, err := adm.DescribeGroupOfAnyType(ctx, name)
				if err != nil {
					return wrapTopicOrGroupError("group", name, err)
				}
				groups = append(groups, g)
			}
			if rebalances {
				return a.printRebalances(ctx, cmd, adm, names)
			}
			if members {
				return a.printTable(cmd, buildMembersTable(groups))
			}
			t, err := buildLagTable(ctx, adm, groups, cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			if err := a.printTable(cmd, t); err != nil || a.format == "json" {
				return err
			}
			for _, g := range groups {
				if idle := g.DescribeIdleMembers(); idle != "" {
					fmt.Fprintf(cmd.ErrOrStderr(), "note: group %q: %s\n", g.Name, idle)
				}
			}
			noteRecentRebalances(ctx, cmd.ErrOrStderr(), adm, names)
			return nil
		}),
	}
	c.Flags().BoolVar(&rebalances, "rebalances", false, "show why the groups last rebalanced, instead of the partitions")
	c.Flags().BoolVar(&members, "members", false, "show the members instead of the partitions")
	return a.addFormatFlag(c)
}

func buildLagTable(ctx context.Context, adm *client.Client, groups []client.Group, warnings io.Writer) (*table, error) {
	t := newTable("GROUP", "STATE", "TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER", "HOST")
	for _, g := range groups {
		rows, err := adm.GroupLag(ctx, g)
		if err != nil {
			return nil, fmt.Errorf("group %s: %w", g.Name, err)
		}
		slices.SortFunc(rows, func(x, y client.PartitionLag) int { return x.Partition.Compare(y.Partition) })
		for _, r := range rows {
			if r.Lag != nil && *r.Lag < 0 {
				fmt.Fprintf(warnings, "warning: group %s is ahead of %s; %s\n", g.Name, r.Partition, client.AheadAdvice)
			}
			var member, host any
			if r.Member != nil {
				member, host = r.Member.ID, r.Member.Host
			}
			t.addRow(g.Name, g.State, r.Partition.Topic, r.Partition.Partition, derefOrNil(r.Committed), derefOrNil(r.End), derefOrNil(r.Lag), member, host)
		}
	}
	return t, nil
}

// derefOrNil returns *v, or an untyped nil if v is nil. A table prints an untyped nil as an empty
// cell.
func derefOrNil[T any](v *T) any {
	if v == nil {
		return nil
	}
	return *v
}

func buildMembersTable(groups []client.Group) *table {
	t := newTable("GROUP", "MEMBER", "INSTANCE", "CLIENT", "HOST", "PARTITIONS")
	for _, g := range groups {
		for _, m := range g.Members {
			var instance any
			if m.Instance != "" {
				instance = m.Instance
			}
			t.addRow(g.Name, m.ID, instance, m.Client, m.Host, len(m.Assigned))
		}
	}
	return t
}

func groupsResetOffsetsCommand(a *app) *cobra.Command {
	var to string
	var topics []string
	var partitions []int32
	var ok consent
	c := &cobra.Command{
		Use:   "reset-offsets GROUP",
		Short: "Change the committed offsets of a group with no active members",
		Example: "  moldau groups reset-offsets shop --to 10m --apply    # read the last ten minutes again\n" +
			"  moldau groups reset-offsets shop --to -10 --apply    # read the last ten records of each partition again",
		Args: requireArgs("GROUP"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if to == "" {
				return usageErrorf("--to is required: beginning, end, an offset, +N or -N from the committed offset, %s", units.MomentExamples)
			}
			if len(partitions) > 0 && len(topics) != 1 || strings.Contains(strings.Join(topics, ""), ":") {
				return usageErrorf("--partition requires exactly one topic: --topic orders --partition 0,2")
			}
			return a.runWithClient(cmd, func(ctx context.Context, adm *client.Client) error {
				return a.resetOffsets(ctx, cmd, adm, args[0], to, topics, partitions, ok)
			})
		},
	}
	c.Flags().StringVar(&to, "to", "", "the new `offset`: beginning, end, a number, +N or -N from the committed offset, an age such as 15m, or a time")
	c.Flags().StringSliceVar(&topics, "topic", nil, "only these `topics`; default: all topics with committed offsets")
	c.Flags().Int32SliceVarP(&partitions, "partition", "p", nil, "only these `partitions` of the one --topic; default: all")
	ok.registerFlags(c)
	return a.addFormatFlag(c)
}

func (a *app) resetOffsets(ctx context.Context, cmd *cobra.Command, adm *client.Client, name, to string, topics []string, partitions []int32, ok consent) error {
	fetch, alter := adm.CommittedOffsets, adm.AlterCommittedOffsets
	g, _ := adm.DescribeGroupOfAnyType(ctx, name) // A reset may also create the group.
	if g.IsShare {
		fetch, alter = adm.ShareStartOffsets, adm.AlterShareOffsets
	}
	current, err := fetch(ctx, name)
	if err != nil {
		return wrapTopicOrGroupError("group", name, err)
	}
	if len(topics) == 0 {
		for p := range current {
			topics = append(topics, p.Topic)
		}
		topics = slices.Compact(slices.Sorted(slices.Values(topics)))
	}
	if len(topics) == 0 {
		return &NotFoundError{fmt.Sprintf("group %s has no committed offsets; specify the topics with --topic", name)}
	}
	plan, err := adm.PlanTopicsReset(ctx, topics, current, to, partitions...)
	if errors.Is(err, client.ErrInvalidResetTarget) {
		return usageErrorf("--to %s: %w", to, err)
	} else if err != nil {
		return wrapTopicOrGroupError("topic", strings.Join(topics, " or "), err)
	}
	next := map[client.TopicPartition]int64{}
	t := newTable("TOPIC", "PARTITION", "FROM", "TO")
	var skipped int64
	for _, c := range plan {
		next[c.Partition] = c.To
		t.addRow(c.Partition.Topic, c.Partition.Partition, c.From, c.To)
		if c.From >= 0 {
			skipped += max(c.To-c.From, 0)
		}
	}
	if skipped > 0 { // A time in the past moves a partition forward, too, if the group lags there.
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: the group moves forward in partitions where TO is greater than FROM, and skips up to %s in total\n", units.Count(skipped, "record"))
	}
	if !ok.isGiven() {
		return cmp.Or(a.printTable(cmd, t), checkHasNoMembers(g), ok.endPreview(a.bootstrap))
	}
	if err := alter(ctx, name, next); err != nil {
		return fmt.Errorf("the offsets of group %s were not changed: %w; if the group has members, stop them first", name, err)
	}
	return a.printTable(cmd, t)
}

// checkHasNoMembers lets a preview fail as the change would.
func checkHasNoMembers(g client.Group) error {
	if len(g.Members) > 0 {
		return fmt.Errorf("group %s has %s, so the cluster would reject the change; stop its consumers first", g.Name, units.Count(len(g.Members), "member"))
	}
	return nil
}

func groupsDeleteCommand(a *app) *cobra.Command {
	var ok consent
	c := &cobra.Command{
		Use: "delete GROUP...", Short: "Delete groups with no active members, and their committed offsets", Args: requireAtLeastOneArg("GROUP"),
		RunE: a.withClient(func(ctx context.Context, cmd *cobra.Command, adm *client.Client, names []string) error {
			var changes []change
			if !ok.isGiven() {
				for _, name := range names {
					g, err := adm.DescribeGroupOfAnyType(ctx, name)
					if err != nil {
						return wrapTopicOrGroupError("group", name, err)
					}
					if err := checkHasNoMembers(g); err != nil {
						return err
					}
					changes = append(changes, change{"delete", "group", name, "all its offsets"})
				}
				return a.preview(cmd, ok, a.bootstrap, changes...)
			}
			resps, err := adm.DeleteGroups(ctx, names...)
			for _, r := range resps.Sorted() {
				if err = errors.Join(err, wrapTopicOrGroupError("group", r.Group, r.Err)); r.Err == nil {
					changes = append(changes, change{"delete", "group", r.Group, ""})
				}
			}
			return errors.Join(err, a.printChanges(cmd, true, changes...))
		}),
	}
	ok.registerFlags(c)
	return a.addFormatFlag(c)
}
