package kafkatools

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

var clientMetricsOptions = []optionSpec{
	bootstrapServer,
	{name: "command-config", arity: argument, help: "A properties file with the client's TLS and SASL settings."},
	{name: "alter", help: "Create or change a subscription."},
	{name: "delete", help: "Delete a subscription."},
	{name: "describe", help: "Show the settings of one subscription, or of all."},
	{name: "list", help: "List the names of the subscriptions."},
	{name: "name", arity: argument, help: "The name of the subscription."},
	{name: "generate-name", help: "With --alter: use a random name."},
	{name: "interval", arity: argument, help: "Milliseconds between two pushes. Empty restores the default."},
	{name: "match", arity: argument, help: "Patterns that select clients, such as client_id=shop-.*,client_software_name=librdkafka."},
	{name: "metrics", arity: argument, help: "Prefixes of metric names, separated by commas, or * for all metrics."},
}

// subscriptionSettings maps each kafka-client-metrics option to the setting that it changes in a
// client metrics subscription.
var subscriptionSettings = map[string]string{"interval": "interval.ms", "match": "match", "metrics": "metrics"}

// subscriptionEntity is the --entity-type value that kafka-configs uses for client metrics
// subscriptions.
const subscriptionEntity = "client-metrics"

// runKafkaClientMetrics implements kafka-client-metrics.
func runKafkaClientMetrics(ctx context.Context, e *Env, args []string) error {
	o, err := e.parseArgsOrShowUsage(clientMetricsOptions, args, "This tool helps to manipulate and describe client metrics configurations.")
	if err != nil {
		return err
	}
	if err := e.checkClientMetricsOptions(o); err != nil {
		return err
	}
	if err := (&configTool{e: e, o: o}).runClientMetricsCommand(ctx); err != nil {
		return e.exitWithOutput("Error while executing client metrics command : %s", toJavaException(err).message)
	}
	return nil
}

func (e *Env) checkClientMetricsOptions(o *parsedOptions) error {
	reject := func(message string) error { return e.exitWithExceptionMessage(newIllegalArgumentException(message)) }
	if o.countGivenOptions("alter", "delete", "describe", "list") != 1 {
		return e.exitWithUsage(clientMetricsOptions, "Command must include exactly one action: --alter, --delete, --describe or --list.")
	}
	if !o.has("bootstrap-server") {
		return reject("--bootstrap-server must be specified.")
	}
	if err := e.checkExclusiveOptions(o, "list", "name"); err != nil {
		return err
	}
	for _, action := range []string{"delete", "describe", "list"} {
		if err := e.checkExclusiveOptions(o, action, "generate-name", "interval", "match", "metrics"); err != nil {
			return err
		}
	}
	_, intervalErr := strconv.ParseInt(o.stringValue("interval"), 10, 32)
	switch {
	case o.has("alter") && o.countGivenOptions("name", "generate-name") != 1:
		return reject("One of --name or --generate-name must be specified with --alter.")
	case o.stringValue("interval") != "" && intervalErr != nil:
		return reject("Invalid interval value. Enter an integer, or leave empty to reset.")
	case o.has("delete") && !o.has("name"):
		return reject("A client metrics resource name must be specified with --delete.")
	}
	return nil
}

func (t *configTool) runClientMetricsCommand(ctx context.Context) (err error) {
	if err := t.o.validateValues("bootstrap-server", "command-config", "name", "interval"); err != nil {
		return err
	}
	if t.cl, err = t.e.connectAdmin(ctx, t.o, "listConfigResources"); err != nil {
		return err
	}
	defer t.cl.Close()
	if t.o.has("alter") || t.o.has("delete") {
		return t.alterOrDeleteSubscription(ctx)
	}
	names, err := t.listEntityNames(ctx, subscriptionEntity)
	switch name := t.o.stringValue("name"); {
	case err != nil:
		return err
	case t.o.has("list"):
		fmt.Fprintln(t.e.Out, strings.Join(names, "\n"))
	case !t.o.has("name"):
		return t.describeMetricsSubscriptions(ctx, names...)
	case slices.Contains(names, name):
		return t.describeMetricsSubscriptions(ctx, name)
	default:
		fmt.Fprintf(t.e.Out, "The client metric resource %s doesn't exist and doesn't have dynamic config.\n", name)
	}
	return nil
}

// alterOrDeleteSubscription implements --alter and --delete. It deletes a subscription by removing all of
// its settings.
func (t *configTool) alterOrDeleteSubscription(ctx context.Context) error {
	name, verb := t.o.stringValue("name"), "Altered"
	if t.o.has("generate-name") {
		name = randomBase64UUID()
	}
	if t.o.has("delete") {
		verb = "Deleted"
	}
	set, remove := properties{}, []string(nil)
	for option, setting := range subscriptionSettings {
		if value := strings.Join(t.o.allValues(option), ","); value != "" {
			set[setting] = value
		} else if t.o.has(option) || t.o.has("delete") {
			remove = append(remove, setting)
		}
	}
	t.types, t.names = []string{subscriptionEntity}, []string{name}
	if err := t.alterEntityConfigs(ctx, set, remove); err != nil {
		return err
	}
	fmt.Fprintf(t.e.Out, "%s client metrics config for %s.\n", verb, name)
	return nil
}

func (t *configTool) describeMetricsSubscriptions(ctx context.Context, names ...string) error {
	for _, name := range names {
		described, err := t.fetchEntityConfigs(ctx, subscriptionEntity, name)
		if err != nil {
			return err
		}
		fmt.Fprintf(t.e.Out, "Client metrics configs for %s are:\n", name)
		for _, c := range described.Configs {
			fmt.Fprintf(t.e.Out, "  %s=%s\n", c.Name, stringOrDefault(c.Value, "null"))
		}
	}
	return nil
}
