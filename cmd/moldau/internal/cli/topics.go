package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/protocol/config"
)

func topicsCommand(a *app) *cobra.Command {
	return newParentCommand("topics", "Create, list, describe, alter and delete topics",
		topicsListCommand(a), topicsCreateCommand(a), topicsDescribeCommand(a), topicsAlterCommand(a), topicsDeleteCommand(a))
}

func topicsListCommand(a *app) *cobra.Command {
	var internal bool
	c := &cobra.Command{
		Use: "list", Short: "List topics", Args: requireArgs(),
		RunE: a.withClient(func(ctx context.Context, cmd *cobra.Command, adm *client.Client, _ []string) error {
			topics, err := adm.ListTopicsWithInternal(ctx)
			if err != nil {
				return err
			}
			t, hidden := newTable("TOPIC", "PARTITIONS", "REPLICAS"), adm.InternalTopics(ctx)
			for _, d := range topics.Sorted() {
				if internal || !d.IsInternal && !hidden.HoldsSchemas(d.Topic) {
					t.addRow(d.Topic, len(d.Partitions), d.Partitions.NumReplicas())
				}
			}
			return a.printTable(cmd, t)
		}),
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
			set, err := parseSettings(settings)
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
				var changes []change
				for _, r := range resps.Sorted() {
					switch {
					case ifNotExists && errors.Is(r.Err, kerr.TopicAlreadyExists):
						changes = append(changes, change{"keep", "topic", r.Topic, "it already exists"})
					case r.Err != nil:
						errs = append(errs, fmt.Errorf("topic %s was not created: %w", r.Topic, client.WithMessage(r.Err, r.ErrMessage)))
					default:
						changes = append(changes, change{"create", "topic", r.Topic, ""})
					}
				}
				return errors.Join(append(errs, a.printChanges(cmd, true, changes...))...)
			})
		},
	}
	c.Flags().Int32VarP(&partitions, "partitions", "p", -1, "the `number` of partitions; -1 is the broker's default")
	c.Flags().Int16VarP(&replicas, "replication-factor", "r", -1, "the `number` of replicas of each partition; -1 is the broker's default")
	addSetFlag(c, &settings, "retention.ms=7d")
	c.Flags().BoolVar(&ifNotExists, "if-not-exists", false, "succeed if the topic already exists")
	return a.addFormatFlag(c)
}

// parseSettings parses the items of --set, and converts durations and sizes to Kafka's numbers.
func parseSettings(items []string) (map[string]string, error) {
	settings, err := parseKeyValuePairs("--set", items)
	for name, text := range settings {
		if settings[name], err = client.ParseSettingValue(name, text); err != nil {
			return nil, &UsageError{err}
		}
	}
	return settings, err
}

// parseKeyValuePairs parses the key=value items of a flag.
func parseKeyValuePairs(flag string, items []string) (map[string]string, error) {
	out := map[string]string{}
	for _, item := range items {
		k, v, ok := strings.Cut(item, "=")
		if !ok || k == "" {
			return nil, usageErrorf("%s %s: use the form key=value", flag, item)
		}
		k = strings.TrimSpace(k)
		if earlier, ok := out[k]; ok && earlier != v {
			return nil, usageErrorf("%s gives %s two values; use a comma-separated list", flag, k)
		}
		out[k] = v
	}
	return out, nil
}

func topicsDescribeCommand(a *app) *cobra.Command {
	c := &cobra.Command{
		Use: "describe TOPIC...", Short: "Show the partitions of topics", Args: requireAtLeastOneArg("TOPIC"),
		RunE: a.withClient(func(ctx context.Context, cmd *cobra.Command, adm *client.Client, names []string) error {
			topics, err := adm.ListTopicsWithInternal(ctx, names...)
			if err != nil {
				return err
			}
			var partitions []client.TopicPartition
			for _, d := range topics.Sorted() {
				if d.Err != nil {
					return wrapTopicOrGroupError("topic", d.Topic, d.Err)
				}
				for _, p := range d.Partitions.Sorted() {
					partitions = append(partitions, client.TopicPartition{Topic: d.Topic, Partition: p.Partition})
				}
			}
			starts, err := adm.OffsetsForTimestamp(ctx, partitions, client.Earliest)
			if err != nil {
				return err
			}
			ends, err := adm.OffsetsForTimestamp(ctx, partitions, client.Latest)
			if err != nil {
				return err
			}
			cell := func(offset client.OffsetLookupResult) any {
				if offset.Err != nil { // The partition is offline.
					return nil
				}
				return offset.At
			}
			t := newTable("TOPIC", "PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "START", "END")
			for _, at := range partitions {
				p := topics[at.Topic].Partitions[at.Partition]
				t.addRow(at.Topic, p.Partition, p.Leader, p.LeaderEpoch, p.Replicas, p.ISR, cell(starts[at]), cell(ends[at]))
			}
			return a.printTable(cmd, t)
		}),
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
	var ok consent
	var set, unset []string
	c := &cobra.Command{
		Use: "alter TOPIC...", Short: "Add partitions or change settings", Args: requireAtLeastOneArg("TOPIC"),
		RunE: func(cmd *cobra.Command, names []string) error {
			changes, err := parseConfigChanges(set, unset)
			if err != nil {
				return err
			}
			if partitions <= 0 && cmd.Flags().Changed("partitions") {
				return usageErrorf("--partitions %d: give the new number of partitions", partitions)
			}
			if partitions == 0 && len(changes) == 0 {
				return usageErrorf("nothing to change: specify --partitions, --set or --unset")
			}
			return a.runWithClient(cmd, func(ctx context.Context, adm *client.Client) error {
				// Check all before the first change, because added partitions cannot be removed.
				if partitions > 0 {
					if err := adm.CheckMayGetPartitions(ctx, names...); err != nil {
						return err
					}
				}
				if err := alterTopics(ctx, adm.ValidateUpdatePartitions, adm.ValidateAlterTopicConfigs, names, partitions, changes); err != nil {
					return err
				}
				var planned []change
				var topics []client.Resource
				for _, name := range names {
					if partitions > 0 {
						planned = append(planned, change{"change", "topic", name, units.Count(partitions, "partition")})
					}
					planned, topics = append(planned, describeConfigChanges("topic", name, changes)...), append(topics, client.TopicResource(name))
				}
				return a.alterUnlessLossy(ctx, cmd, adm, ok, client.NewSettingChanges(changes, topics...), planned, func() error {
					return alterTopics(ctx, adm.UpdatePartitions, adm.AlterTopicConfigs, names, partitions, changes)
				})
			})
		},
	}
	c.Flags().IntVarP(&partitions, "partitions", "p", 0, "the new `number` of partitions")
	addSetFlag(c, &set, "retention.ms=7d")
	c.Flags().StringArrayVar(&unset, "unset", nil, "reset this `key` to its default (may be repeated)")
	ok.registerFlagsForLoss(c)
	return a.addFormatFlag(c)
}

// alterTopics passes the new number of partitions to grow, and the changed settings to configure.
func alterTopics(ctx context.Context,
	grow func(context.Context, int, ...string) (kadm.CreatePartitionsResponses, error),
	configure alterTopicConfigsFunc,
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
	values, err := parseSettings(set)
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
	var ifExists, noFlush bool
	var ok consent
	c := &cobra.Command{
		Use: "delete TOPIC...", Short: "Delete topics and their records", Args: requireAtLeastOneArg("TOPIC"),
		RunE: a.withClient(func(ctx context.Context, cmd *cobra.Command, adm *client.Client, names []string) error {
			if !ok.isGiven() {
				changes, err := describeTopicDeletions(ctx, adm, names, ifExists, noFlush)
				return cmp.Or(err, a.preview(cmd, ok, a.bootstrap, changes...))
			}
			if !noFlush {
				if err := a.flushBeforeDeletion(cmd, adm, names); err != nil {
					return err
				}
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout) // A flush may take longer.
			defer cancel()
			resps, err := adm.DeleteTopics(ctx, names...)
			if err != nil {
				return err
			}
			var errs []error
			var changes []change
			for _, r := range resps.Sorted() {
				switch {
				case ifExists && errors.Is(r.Err, kerr.UnknownTopicOrPartition):
				case errors.Is(r.Err, kerr.PolicyViolation): // Only the message names the policy.
					errs = append(errs, wrapTopicOrGroupError("topic", r.Topic, client.WithMessage(r.Err, r.ErrMessage)))
				case r.Err != nil:
					errs = append(errs, wrapTopicOrGroupError("topic", r.Topic, r.Err))
				default:
					changes = append(changes, change{"delete", "topic", r.Topic, ""})
				}
			}
			return errors.Join(append(errs, a.printChanges(cmd, true, changes...))...)
		}),
	}
	c.Flags().BoolVar(&ifExists, "if-exists", false, "succeed if the topic does not exist")
	c.Flags().BoolVar(&noFlush, "no-flush", false, "delete the topic even if its table has not caught up")
	ok.registerFlags(c)
	return a.addFormatFlag(c)
}

func describeTopicDeletions(ctx context.Context, adm *client.Client, names []string, ifExists, noFlush bool) (changes []change, _ error) {
	topics, err := adm.ListTopicsWithInternal(ctx, names...)
	if err != nil {
		return nil, err
	}
	if err := adm.CheckNotProtected(ctx, names...); err != nil {
		return nil, err
	}
	modes, tableErr := adm.TableModes(ctx, names...)
	if !noFlush {
		err = tableErr
	}
	losses, lossErr := adm.LossOfTopics(ctx, names...)
	internal, err := adm.InternalTopics(ctx), cmp.Or(err, lossErr)
	for _, t := range topics.Sorted() {
		if t.Err != nil {
			if !ifExists || !errors.Is(t.Err, kerr.UnknownTopicOrPartition) {
				err = errors.Join(err, wrapTopicOrGroupError("topic", t.Topic, t.Err))
			}
			continue
		}
		what := units.Count(len(t.Partitions), "partition")
		if loss, ok := losses[t.Topic]; ok {
			what += " with " + loss.String()
		}
		if internal.Has(t.Topic) {
			what += "; it is internal, so the cluster or its schema registry needs it"
		}
		switch mode := modes[t.Topic]; {
		case mode == "":
		case noFlush:
			what += "; its table never gets the records that it lacks"
		case mode == config.TableOff:
			what += "; its table is off, so turn it on first, drop it, or add --no-flush"
		default:
			what += "; its table is flushed first and is kept"
		}
		changes = append(changes, change{"delete", "topic", t.Topic, what})
	}
	return changes, err
}
