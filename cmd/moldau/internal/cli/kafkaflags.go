package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// flagAliases maps the name that a flag has or had in one of Kafka's tools to the name in the help. A flag of Kafka
// that would act differently here is no alias.
var flagAliases = map[string]string{
	"broker-list": "bootstrap-server", "consumer.config": "command-config", "producer.config": "command-config",
	"compression-codec": "compression", "offset": "from", "execute": "apply",
}

// kafkaTools maps a command to the tool of Kafka with the same purpose.
var kafkaTools = map[string]string{
	"topics": "kafka-topics", "groups": "kafka-consumer-groups", "configs": "kafka-configs", "users": "kafka-configs",
	"acls": "kafka-acls", "quotas": "kafka-configs", "produce": "kafka-console-producer", "consume": "kafka-console-consumer",
}

// acceptKafkaFlags lets c and its subcommands take the flags of Kafka's tools that have a counterpart.
// For the others, the error names the tool.
func acceptKafkaFlags(c *cobra.Command) {
	c.SetGlobalNormalizationFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if main, ok := flagAliases[name]; ok {
			name = main
		}
		return pflag.NormalizedName(name)
	})
	if tool := kafkaTools[c.Name()]; tool != "" {
		c.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
			return usageErrorf("%w; see %s --help, or use Kafka's flags with `moldau tool %s`", err, cmd.CommandPath(), tool)
		})
	}
	for _, sub := range append(c.Commands(), c) {
		if _, arg, _ := strings.Cut(strings.TrimSuffix(sub.Use, "..."), " "); arg == "TOPIC" || arg == "GROUP" {
			acceptArgumentAsFlag(sub, strings.ToLower(arg))
		}
	}
}

// acceptArgumentAsFlag lets users write the arguments of c as a flag, such as --topic orders.
func acceptArgumentAsFlag(c *cobra.Command, name string) {
	values := c.Flags().StringArray(name, nil, fmt.Sprintf("the `%s`, instead of the argument", name))
	check, run := c.Args, c.RunE
	c.Args = func(cmd *cobra.Command, args []string) error { return check(cmd, append(args, *values...)) }
	c.RunE = func(cmd *cobra.Command, args []string) error { return run(cmd, append(args, *values...)) }
}
