package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/client"
)

func topicsCommand(a *app) *cobra.Command {
	return newParentCommand("topics", "Create, list, describe, alter and delete topics",
		topicsListCommand(a), topicsCreateCommand(a), topicsDescribeCommand(a), topicsAlterCommand(a), topicsDeleteCommand(a))
}

func topicsListCommand(a *app) *cobra.Command {
	var internal bool
	c := &cobra.Command{
		Use: "list", Short: "List topics", Args: requireArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.runWithClient(cmd, func(ctx context.Context, adm *client.Client) error {
				topics, err := adm.ListTopicsWithInternal(ctx)
				if err != nil {
					return err
				}
				t := newTable("TOPIC", "PARTITIONS", "REPLICAS")
				for _, d := range topics.Sorted() {
					if internal || !d.IsInternal {
						t.addRow(d.Topic, len(d.Partitions), d.Partitions.NumReplicas())
					}
				}
				return a.printTable(cmd, t)
			})
		},
	}
	c.Flags().BoolVar(&internal, "internal", false, "also list internal topics")
	return a.addFormatFlag(c)
}

func topicsCreateCommand(a *app) *cobra.Command {
	var partitions int32
	var replicas int16
	var settings []string
	var ifNotExists bool
	c := &cobra.Command{
		Use: "create TOPIC...", Short: "Create topics", Args: requireAtLeastOneArg("TOPIC"),
		RunE: func(cmd *cobra.Command, names []string) error {
			set, err := parseKeyValuePairs("--config", settings)
			if err != nil {
				return err
			}
			configs := map[string]*string{}
			for k, v := range set {
				configs[k] = &v
			}
			return a.runWithClient(cmd, func(ctx context.Context, adm *client.Client) error {
				resps, err := adm.CreateTopics(ctx, partitions, replicas, configs, names...)
				if err != nil {
					return err
				}
				var errs []error
				for _, r := range resps.Sorted() {
					switch {
					case ifNotExists && errors.Is(r.Err, kerr.TopicAlreadyExists):
						fmt.Fprintf(cmd.OutOrStdout(), "topic %s exists already\n", r.Topic)
					case r.Err != nil:
						errs = append(errs, fmt.Errorf("topic %s was not created: %w", r.Topic, client.WithMessage(r.Err, r.ErrMessage)))
					default:
						fmt.Fprintf(cmd.OutOrStdout(), "created topic %s\n", r.Topic)
					}
				}
				return errors.Join(errs...)
			})
		},
	}
	c.Flags().Int32VarP(&partitions, "partitions", "p", -1, "the `number` of partitions; -1 is the broker's default")
	c.Flags().Int16VarP(&replicas, "replication-factor", "r", -1, "the `number` of replicas of each partition; -1 is the broker's default")
	c.Flags().StringArrayVarP(&settings, "config", "c", nil, "a setting as `key=value` (may be repeated)")
	c.Flags().BoolVar(&ifNotExists, "if-not-exists", false, "succeed if the topic exists already")
	return c
}

// parseKeyValuePairs parses the key=value items of a flag.
func parseKeyValuePairs(flag string, items []string) (map[string]string, error) {
	out := map[string]string{}
	for _, item := range items {
		k, v, ok := strings.Cut(item, "=")
		if !ok || k == "" {
			return nil, usageErrorf("%s %s: write it as key=value", flag, item)
		}
		out[strings.TrimSpace(k)] = v
	}
	return out, nil
}

func topicsDescribeCommand(a *app) *cobra.Command {
	c := &cobra.Command{
		Use: "describe TOPIC...", Short: "Show the partitions of topics", Args: requireAtLeastOneArg("TOPIC"),
		RunE: func(cmd *cobra.Command, names []string) error {
			return a.runWithClient(cmd, func(ctx context.Context, adm *client.Client) error {
				topics, err := adm.ListTopicsWithInternal(ctx, names...)
				if err != nil {
					return err
				}
				starts, err := adm.ListStartOffsets(ctx, names...)
				if err != nil {
					return err
				}
				ends, err := adm.ListEndOffsets(ctx, names...)
				if err != nil {
					return err
				}
				t := newTable("TOPIC", "PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "START", "END")
				for _, d := range topics.Sorted() {
					if d.Err != nil {
						return wrapTopicOrGroupError("topic", d.Topic, d.Err)
					}
					for _, p := range d.Partitions.Sorted() {
						start, _ := starts.Lookup(d.Topic, p.Partition)
						end, _ := ends.Lookup(d.Topic, p.Partition)
						t.addRow(d.Topic, p.Partition, p.Leader, p.LeaderEpoch, p.Replicas, p.ISR, start.Offset, end.Offset)
					}
				}
				return a.printTable(cmd, t)
			})
		},
	}
	return a.addFormatFlag(c)
}

// wrapTopicOrGroupError adds a kind, such as "topic", and a name to err, unless err is nil. It returns a
// NotFoundError if err means that the topic or group does not exist.
func wrapTopicOrGroupError(kind, name string, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.GroupIDNotFound) {
		return &NotFoundError{fmt.Sprintf("%s %s does not exist", kind, name)}
	}
	return fmt.Errorf("%s %s: %w", kind, name, err)
}

func topicsAlterCommand(a *app) *cobra.Command {
	var partitions int
	var set, unset []string
	c := &cobra.Command{
		Use: "alter TOPIC...", Short: "Add partitions or change settings", Args: requireAtLeastOneArg("TOPIC"),
		RunE: func(cmd *cobra.Command, names []string) error {
			changes, err := parseConfigChanges(set, unset)
			if err != nil {
				return err
			}
			if partitions <= 0 && len(changes) == 0 {
				return usageErrorf("nothing to change: give --partitions, --set or --unset")
			}
			return a.runWithClient(cmd, func(ctx context.Context, adm *client.Client) error {
				// Check all before the first change, because added partitions cannot be removed.
				if err := alterTopics(ctx, adm.ValidateUpdatePartitions, adm.ValidateAlterTopicConfigs, names, partitions, changes); err != nil {
					return err
				}
				return alterTopics(ctx, adm.UpdatePartitions, adm.AlterTopicConfigs, names, partitions, changes)
			})
		},
	}
	c.Flags().IntVarP(&partitions, "partitions", "p", 0, "the new `number` of partitions")
	c.Flags().StringArrayVar(&set, "set", nil, "a setting as `key=value` (may be repeated)")
	c.Flags().StringArrayVar(&unset, "unset", nil, "reset this `key` to its default (may be repeated)")
	return c
}

// alterTopics passes the new number of partitions to grow, and the changed settings to configure.
func alterTopics(ctx context.Context,
	grow func(context.Context, int, ...string) (kadm.CreatePartitionsResponses, error),
	configure func(context.Context, []kadm.AlterConfig, ...string) (kadm.AlterConfigsResponses, error),
	names []string, partitions int, changes []kadm.AlterConfig,
) error {
	if partitions > 0 {
		resps, err := grow(ctx, partitions, names...)
		for _, r := range resps.Sorted() {
			err = errors.Join(err, wrapTopicOrGroupError("topic", r.Topic, client.WithMessage(r.Err, r.ErrMessage)))
		}
		if err != nil {
			return err
		}
	}
	if len(changes) == 0 {
		return nil
	}
	resps, err := configure(ctx, changes, names...)
	return errors.Join(err, alterConfigsError("topic", resps))
}

// parseConfigChanges returns the changes that --set and --unset ask for, sorted by name.
func parseConfigChanges(set, unset []string) ([]kadm.AlterConfig, error) {
	values, err := parseKeyValuePairs("--set", set)
	if err != nil {
		return nil, err
	}
	var out []kadm.AlterConfig
	for k, v := range values {
		out = append(out, kadm.AlterConfig{Op: kadm.SetConfig, Name: k, Value: &v})
	}
	for _, k := range unset {
		out = append(out, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: k})
	}
	client.SortBy(out, func(x kadm.AlterConfig) string { return x.Name })
	return out, nil
}

func topicsDeleteCommand(a *app) *cobra.Command {
	var ifExists bool
	c := &cobra.Command{
		Use: "delete TOPIC...", Short: "Delete topics and their records", Args: requireAtLeastOneArg("TOPIC"),
		RunE: func(cmd *cobra.Command, names []string) error {
			return a.runWithClient(cmd, func(ctx context.Context, adm *client.Client) error {
				resps, err := adm.DeleteTopics(ctx, names...)
				if err != nil {
					return err
				}
				var errs []error
				for _, r := range resps.Sorted() {
					switch {
					case ifExists && errors.Is(r.Err, kerr.UnknownTopicOrPartition):
					case errors.Is(r.Err, kerr.PolicyViolation): // Only the message names the policy.
						errs = append(errs, wrapTopicOrGroupError("topic", r.Topic, client.WithMessage(r.Err, r.ErrMessage)))
					case r.Err != nil:
						errs = append(errs, wrapTopicOrGroupError("topic", r.Topic, r.Err))
					default:
						fmt.Fprintf(cmd.OutOrStdout(), "deleted topic %s\n", r.Topic)
					}
				}
				return errors.Join(errs...)
			})
		},
	}
	c.Flags().BoolVar(&ifExists, "if-exists", false, "succeed if the topic does not exist")
	return c
}
