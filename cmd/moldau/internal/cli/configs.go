package cli

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
)

func configsCommand(a *app) *cobra.Command {
	return newParentCommand("configs", "Describe and alter settings of topics and brokers", configsDescribeCommand(a), configsAlterCommand(a))
}

// configResource is the topic or the broker whose settings a command reads or changes.
type configResource struct {
	topic  string
	broker string
}

func (r *configResource) registerFlags(c *cobra.Command) {
	c.Flags().StringVar(&r.topic, "topic", "", "a `topic`")
	c.Flags().StringVar(&r.broker, "broker", "", "the `id` of a broker, or \"all\" for the defaults of all brokers")
}

func (r configResource) kind() string {
	if r.topic != "" {
		return "topic"
	}
	return "broker"
}

// brokerIDs converts the --broker flag to the list of broker ids for kadm, franz-go's admin client.
// For "all" the list is empty, because kadm treats an empty list as all brokers.
func (r configResource) brokerIDs() ([]int32, error) {
	switch {
	case (r.topic == "") == (r.broker == ""):
		return nil, usageErrorf("use either --topic or --broker")
	case r.topic != "" || r.broker == "all":
		return nil, nil
	}
	id, err := strconv.ParseInt(r.broker, 10, 32)
	if err != nil {
		return nil, usageErrorf("--broker %s: use a broker id, or all", r.broker)
	}
	return []int32{int32(id)}, nil
}

func configsDescribeCommand(a *app) *cobra.Command {
	var r configResource
	var all bool
	c := &cobra.Command{
		Use: "describe", Short: "Show the settings that differ from their defaults", Args: requireArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ids, err := r.brokerIDs()
			if err != nil {
				return err
			}
			return a.runWithClient(cmd, func(ctx context.Context, adm *client.Client) error {
				var got kadm.ResourceConfigs
				if r.topic != "" {
					got, err = adm.DescribeTopicConfigs(ctx, r.topic)
				} else {
					got, err = adm.DescribeBrokerConfigs(ctx, ids...)
				}
				if err != nil {
					return err
				}
				t := newTable("SETTING", "VALUE", "SOURCE")
				for _, rc := range got {
					if rc.Err != nil {
						return wrapTopicOrGroupError(r.kind(), rc.Name, rc.Err)
					}
					client.SortBy(rc.Configs, func(x kadm.Config) string { return x.Key })
					for _, c := range rc.Configs {
						if all || c.Source != kmsg.ConfigSourceDefaultConfig {
							t.addRow(c.Key, c.MaybeValue(), strings.ToLower(c.Source.String()))
						}
					}
				}
				return a.printTable(cmd, t)
			})
		},
	}
	r.registerFlags(c)
	c.Flags().BoolVar(&all, "all", false, "also show defaults")
	return a.addFormatFlag(c)
}

// These are the methods of kadm that change settings, or only validate the change.
type (
	alterTopicConfigsFunc  func(context.Context, []kadm.AlterConfig, ...string) (kadm.AlterConfigsResponses, error)
	alterBrokerConfigsFunc func(context.Context, []kadm.AlterConfig, ...int32) (kadm.AlterConfigsResponses, error)
)

func configsAlterCommand(a *app) *cobra.Command {
	var r configResource
	var set, unset []string
	var ok consent
	c := &cobra.Command{
		Use: "alter", Short: "Change settings, or reset them to their defaults", Args: requireArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ids, err := r.brokerIDs()
			if err != nil {
				return err
			}
			changes, err := parseConfigChanges(set, unset)
			if err != nil {
				return err
			}
			if len(changes) == 0 {
				return usageErrorf("nothing to change: specify --set or --unset")
			}
			return a.runWithClient(cmd, func(ctx context.Context, adm *client.Client) error {
				resource := client.AllBrokers
				if r.topic != "" {
					resource = client.TopicResource(r.topic)
				} else if len(ids) > 0 {
					resource = client.BrokerResource(ids[0])
				}
				alter := func(ofTopic alterTopicConfigsFunc, ofBrokers alterBrokerConfigsFunc) (err error) {
					var got kadm.AlterConfigsResponses
					if r.topic != "" {
						got, err = ofTopic(ctx, changes, r.topic)
					} else {
						got, err = ofBrokers(ctx, changes, ids...)
					}
					return errors.Join(err, alterConfigsError(r.kind(), got))
				}
				if err := alter(adm.ValidateAlterTopicConfigs, adm.ValidateAlterBrokerConfigs); err != nil {
					return err
				}
				planned := describeConfigChanges(r.kind(), r.topic+r.broker, changes)
				return a.alterUnlessLossy(ctx, cmd, adm, ok, client.NewSettingChanges(changes, resource), planned, func() error {
					return alter(adm.AlterTopicConfigs, adm.AlterBrokerConfigs)
				})
			})
		},
	}
	r.registerFlags(c)
	addSetFlag(c, &set, "retention.ms=7d for a topic")
	c.Flags().StringArrayVar(&unset, "unset", nil, "reset this `key` to its default (may be repeated)")
	ok.registerFlagsForLoss(c)
	return a.addFormatFlag(c)
}

// alterConfigsError joins the errors of all topics or brokers. Only the defaults of all brokers have no name.
func alterConfigsError(kind string, resps kadm.AlterConfigsResponses) (err error) {
	for _, r := range resps {
		err = errors.Join(err, wrapTopicOrGroupError(kind, cmp.Or(r.Name, "defaults"), client.WithMessage(r.Err, r.ErrMessage)))
	}
	return err
}

func describeConfigChanges(kind, name string, configs []kadm.AlterConfig) (changes []change) {
	for _, c := range configs {
		what := c.Name + " reset to its default"
		if c.Value != nil && client.IsSecretSetting(c.Name) {
			what = c.Name + "=" + client.Hidden
		} else if c.Value != nil {
			what = c.Name + "=" + *c.Value
		}
		changes = append(changes, change{"change", kind, name, what})
	}
	return changes
}
