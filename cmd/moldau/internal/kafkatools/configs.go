package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/pattern"
)

var configOptions = []optionSpec{
	bootstrapServer,
	{name: "bootstrap-controller", arity: argument, refused: "use --bootstrap-server"},
	adminConfig,
	{name: "alter", help: "Change settings."},
	{name: "describe", help: "Show settings."},
	{name: "all", help: "With --describe: also settings with default values."},
	{name: "entity-type", arity: argument, help: "topics, brokers, broker-loggers, groups, client-metrics, users, clients or ips."},
	{name: "entity-name", arity: argument, help: "The name of the entity: a topic, the id of a broker, and so on."},
	{name: "entity-default", help: "The defaults of all brokers, users, clients or ips."},
	{name: "add-config", arity: argument, help: "Settings, key=value[,...]; put a value with commas in square brackets."},
	{name: "add-config-file", arity: argument, help: "A properties file with settings."},
	{name: "delete-config", arity: argument, commas: true, help: "Settings to reset, separated by commas."},
	{name: "force", help: "Without effect."},
	{name: "topic", arity: argument, help: "Short for --entity-type topics --entity-name."},
	{name: "client", arity: argument, help: "Short for --entity-type clients --entity-name."},
	{name: "client-defaults", help: "Short for --entity-type clients --entity-default."},
	{name: "user", arity: argument, help: "Short for --entity-type users --entity-name."},
	{name: "user-defaults", help: "Short for --entity-type users --entity-default."},
	{name: "broker", arity: argument, help: "Short for --entity-type brokers --entity-name."},
	{name: "broker-defaults", help: "Short for --entity-type brokers --entity-default."},
	{name: "broker-logger", arity: argument, help: "Short for --entity-type broker-loggers --entity-name."},
	{name: "ip", arity: argument, help: "Short for --entity-type ips --entity-name."},
	{name: "ip-defaults", help: "Short for --entity-type ips --entity-default."},
	{name: "group", arity: argument, help: "Short for --entity-type groups --entity-name."},
	{name: "client-metrics", arity: argument, help: "Short for --entity-type client-metrics --entity-name."},
}

// entityKinds maps each --entity-type value to its command-line flag, its resource type, and the
// ConfigSource of its dynamic settings. The quota entities (clients, users and ips) have only a
// flag.
var entityKinds = map[string]struct {
	flag     string
	resource kmsg.ConfigResourceType
	source   kmsg.ConfigSource
}{
	"topics":         {"topic", kmsg.ConfigResourceTypeTopic, kmsg.ConfigSourceDynamicTopicConfig},
	"brokers":        {"broker", kmsg.ConfigResourceTypeBroker, kmsg.ConfigSourceDynamicBrokerConfig},
	"broker-loggers": {"broker-logger", kmsg.ConfigResourceTypeBrokerLogger, kmsg.ConfigSourceDynamicBrokerLoggerConfig},
	"client-metrics": {"client-metrics", kmsg.ConfigResourceTypeClientMetrics, kmsg.ConfigSourceClientMetricsConfig},
	"groups":         {"group", kmsg.ConfigResourceTypeGroupConfig, kmsg.ConfigSourceGroupConfig},
	"clients":        {flag: "client"},
	"users":          {flag: "user"},
	"ips":            {flag: "ip"},
}

// typesWithDefault lists the entity types that have a default entity.
var typesWithDefault = []string{"clients", "users", "brokers", "ips"}

// entityTypes lists the valid values of --entity-type. The order matches the error message that
// Kafka's tool prints for an invalid value.
var entityTypes = []string{"broker-loggers", "topics", "clients", "users", "brokers", "ips", "client-metrics", "groups"}

// configTool holds the state of one run of kafka-configs.
type configTool struct {
	e     *Env
	o     *parsedOptions
	types []string
	names []string // "" is the default entity.
	cl    *client.Client
}

// runKafkaConfigs implements the kafka-configs command.
func runKafkaConfigs(ctx context.Context, e *Env, args []string) error {
	t := &configTool{e: e}
	err := t.run(ctx, args)
	if isReported(err) {
		return err
	}
	if r, ok := errors.AsType[*unsupportedOptionError](err); ok {
		return r
	}
	f := toJavaException(err)
	switch f.class {
	case "java.lang.IllegalArgumentException", errorsPackage + "InvalidConfigurationException", errorsPackage + "UnsupportedVersionException",
		errorsPackage + "InvalidTopicException":
		if _, local := errors.AsType[*brokerError](err); !local {
			return e.exitWithExceptionMessage(err)
		}
	}
	if strings.HasPrefix(f.class, "joptsimple.") {
		return e.exitWithExceptionMessage(err)
	}
	fmt.Fprintf(e.Err, "Error while executing config command with args '%s'\n", strings.Join(hideSecretArgs(args), " "))
	if _, ok := errors.AsType[*brokerError](err); ok {
		f = toJavaException(wrapInExecutionException(err))
	}
	return exitWithMessage(e, "%s", f.String())
}

// hideSecretArgs returns a copy of args in which each argument that sets a secret is hidden.
func hideSecretArgs(args []string) []string {
	args = slices.Clone(args)
	for i, arg := range args {
		words := strings.FieldsFunc(arg, func(r rune) bool { return r == ',' || r == '=' || unicode.IsSpace(r) })
		if strings.Contains(arg, "=") && slices.ContainsFunc(words, client.IsSecretSetting) {
			args[i] = client.Hidden
		}
	}
	return args
}

// brokerError marks an error as returned by a broker. Kafka's Java tools receive such errors
// wrapped in an ExecutionException.
type brokerError struct{ error }

func (b *brokerError) Unwrap() error { return b.error }

func wrapBrokerError(err error) error {
	if err == nil {
		return nil
	}
	return &brokerError{err}
}

func (t *configTool) run(ctx context.Context, args []string) error {
	var err error
	if t.o, err = t.e.parseArgs(configOptions, args, "This tool helps to manipulate and describe entity config for a topic, client, user, broker, ip, client-metrics or group"); err != nil {
		return err
	}
	if err := t.validateOptions(); err != nil {
		return err
	}
	if t.o.has("alter") && len(t.types) != len(t.names) {
		return newIllegalArgumentException("An entity name must be specified for every entity type")
	}
	if stored, err := t.storeFirstUser(ctx); stored || err != nil {
		return err
	}
	connection, err := t.e.adminConnection(ctx, t.o.stringValue("bootstrap-server"), t.o.stringValue("command-config"))
	if err != nil {
		return err
	}
	var set properties
	if t.o.has("alter") {
		if set, err = t.parseConfigsToAdd(); err != nil {
			return err
		}
	}
	call := map[string]string{"topics": "listTopics", "brokers": "listNodes", "broker-loggers": "listNodes"}[t.types[0]]
	switch {
	case t.hasQuotaEntity():
		call = "describeClientQuotas"
	case t.o.has("alter"):
		call = "incrementalAlterConfigs"
	case t.o.has("all") && len(t.names) > 0 || call == "":
		call = "describeConfigs"
	}
	t.cl, err = t.e.connect(ctx, connection.forCall(call))
	if err != nil {
		return wrapBrokerError(err)
	}
	defer t.cl.Close()
	if t.o.has("alter") {
		return t.alter(ctx, set)
	}
	if t.hasQuotaEntity() {
		return t.describeQuotaEntities(ctx)
	}
	return t.describe(ctx)
}

// validateOptions rejects invalid combinations of options. It runs the checks in the same order as
// Kafka's tool.
func (t *configTool) validateOptions() error {
	o := t.o
	if o.has("alter") == o.has("describe") {
		return t.e.exitWithUsage(configOptions, "Command must include exactly one action: --describe, --alter")
	}
	if err := t.e.checkExclusiveOptions(o, "describe", "alter", "add-config", "delete-config"); err != nil {
		return err
	}
	t.parseEntityOptions()
	if twice := findDuplicates(t.types); len(twice) > 0 {
		return newIllegalArgumentException("Duplicate entity type(s) specified: " + twice[0])
	}
	if !o.has("bootstrap-server") {
		return newIllegalArgumentException("Either --bootstrap-server or --bootstrap-controller must be specified.")
	}
	for _, kind := range t.types {
		if !slices.Contains(entityTypes, kind) {
			return newIllegalArgumentException(fmt.Sprintf("Invalid entity type %s, the entity type must be one of %s with a "+
				"--bootstrap-server or --bootstrap-controller argument", kind, strings.Join(entityTypes, ", ")))
		}
	}
	switch {
	case len(t.types) == 0:
		return newIllegalArgumentException("At least one entity type must be specified")
	case len(t.types) > 2, len(t.types) == 2 && (!slices.Contains(t.types, "users") || !slices.Contains(t.types, "clients")):
		return newIllegalArgumentException("Only 'users' and 'clients' entity types may be specified together")
	case (o.has("entity-name") || o.has("entity-type") || o.has("entity-default")) && t.hasEntityShorthandOption():
		return newIllegalArgumentException("--entity-{type,name,default} should not be used in conjunction with specific entity flags")
	}
	if err := o.validateValues("bootstrap-server", "command-config", "add-config", "add-config-file"); err != nil {
		return err
	}
	return t.validateEntities()
}

func (t *configTool) validateEntities() error {
	o, kind := t.o, t.types[0]
	named := slices.ContainsFunc(t.names, func(n string) bool { return n != "" })
	if named && strings.HasPrefix(kind, "broker") {
		for _, name := range t.names {
			if _, err := strconv.ParseInt(name, 10, 32); err != nil && name != "" {
				return newIllegalArgumentException(fmt.Sprintf("The entity name for %s must be a valid integer broker id, but it is: %s", kind, name))
			}
		}
	}
	if named && kind == "ips" {
		if _, err := net.LookupHost(t.names[0]); err != nil {
			return newIllegalArgumentException("The entity name for ips must be a valid IP or resolvable host, but it is: " + t.names[0])
		}
	}
	hasDefault := slices.Contains(typesWithDefault, kind)
	if o.has("describe") {
		switch {
		case !hasDefault && o.has("entity-default"):
			return newIllegalArgumentException("--entity-default must not be specified with --describe of " + kind)
		case kind == "broker-loggers" && !named:
			return newIllegalArgumentException("An entity name must be specified with --describe of " + kind)
		}
		return nil
	}
	switch {
	case hasDefault && len(t.names) == 0:
		return newIllegalArgumentException("An entity-name or default entity must be specified with --alter of users, clients, brokers or ips")
	case !hasDefault && !named:
		return newIllegalArgumentException("An entity name must be specified with --alter of " + kind)
	case o.has("add-config") && o.has("add-config-file"):
		return newIllegalArgumentException("Only one of --add-config or --add-config-file must be specified")
	case !o.has("add-config") && !o.has("add-config-file") && !o.has("delete-config"):
		return newIllegalArgumentException("At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter")
	}
	return nil
}

// parseEntityOptions reads the entities from --entity-type and --entity-name, or from options such
// as --topic.
func (t *configTool) parseEntityOptions() {
	t.types = slices.Clone(t.o.allValues("entity-type"))
	names := t.o.allValues("entity-name")
	for _, given := range t.o.given {
		switch {
		case given == "entity-name" && len(names) > 0:
			t.names, names = append(t.names, names[0]), names[1:]
		case given == "entity-default":
			t.names = append(t.names, "")
		}
	}
	for _, kind := range entityTypes {
		if k := entityKinds[kind]; t.o.has(k.flag) {
			t.types, t.names = append(t.types, kind), append(t.names, t.o.stringValue(k.flag))
		}
	}
	for _, kind := range typesWithDefault {
		if t.o.has(entityKinds[kind].flag + "-defaults") {
			t.types, t.names = append(t.types, kind), append(t.names, "")
		}
	}
}

// hasEntityShorthandOption reports whether the command line selects an entity with a shorthand option such
// as --topic.
func (t *configTool) hasEntityShorthandOption() bool {
	for _, k := range entityKinds {
		if t.o.has(k.flag) || t.o.has(k.flag+"-defaults") {
			return true
		}
	}
	return false
}

var configKey = pattern.CompileOnUse(`^[$a-zA-Z0-9._-]*$`)

// parseConfigsToAdd reads --add-config and --add-config-file.
func (t *configTool) parseConfigsToAdd() (properties, error) {
	set, err := loadProperties(t.o.stringValue("add-config-file"))
	if err != nil {
		return nil, err
	}
	if t.o.has("add-config") {
		for _, pair := range splitOutsideBrackets(t.o.stringValue("add-config"), ',') {
			parts := splitOutsideBrackets(pair, '=')
			if len(parts) != 2 {
				return nil, newIllegalArgumentException(`Invalid entity config: all configs to be added must be in the format "key=val" or  "key=[val1,val2]" ` +
					`to group values which contain commas.`)
			}
			set[strings.TrimSpace(parts[0])] = strings.TrimSpace(strings.NewReplacer("[", "", "]", "").Replace(parts[1]))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(set)) {
		if !configKey().MatchString(name) {
			return nil, newIllegalArgumentException("Invalid character found for config key: " + name)
		}
	}
	return set, nil
}

// splitOutsideBrackets splits s at each separator that is not inside square brackets. at is the
// separator. If it is a comma, empty items at the end of the result are dropped.
func splitOutsideBrackets(s string, at byte) []string {
	var out []string
	depth, from := 0, 0
	for i := 0; i < len(s); i++ {
		switch {
		case s[i] == '[':
			depth++
		case s[i] == ']':
			depth = max(depth-1, 0)
		case s[i] == at && depth == 0:
			out, from = append(out, s[from:i]), i+1
		}
	}
	out = append(out, s[from:])
	for at == ',' && len(out) > 1 && out[len(out)-1] == "" {
		out = out[:len(out)-1]
	}
	return out
}

func (t *configTool) alter(ctx context.Context, set properties) error {
	apply := t.alterEntityConfigs
	if t.hasQuotaEntity() {
		apply = t.alterQuotasOrCredentials
	}
	if err := apply(ctx, set, t.o.trimmedValues("delete-config")); err != nil {
		return err
	}
	t.printCompleted()
	return nil
}

func (t *configTool) printCompleted() {
	if kind, name := t.types[0], t.names[0]; name == "" {
		fmt.Fprintf(t.e.Out, "Completed updating default config for %s in the cluster.\n", kind)
	} else {
		fmt.Fprintf(t.e.Out, "Completed updating config for %s %s.\n", strings.TrimSuffix(kind, "s"), name)
	}
}

func (t *configTool) alterEntityConfigs(ctx context.Context, set properties, remove []string) error {
	kind, name := t.types[0], t.names[0]
	type change = kmsg.IncrementalAlterConfigsRequestResourceConfig
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: entityKinds[kind].resource, ResourceName: name}
	resource, changes := client.Resource{Type: r.ResourceType, Name: name}, client.SettingChanges{}
	for _, key := range remove {
		changes.Add(resource, key, nil)
		r.Configs = append(r.Configs, change{Name: key, Op: kmsg.IncrementalAlterConfigOpDelete, Value: new("")})
	}
	for _, key := range slices.Sorted(maps.Keys(set)) {
		changes.Add(resource, key, new(set[key]))
		r.Configs = append(r.Configs, change{Name: key, Op: kmsg.IncrementalAlterConfigOpSet, Value: new(set[key])})
	}
	if kind == "topics" || kind == "brokers" {
		t.cl.AnnounceSettingChanges(ctx, t.e.Err, changes)
	}
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}
	resp, err := client.SendRequest[*kmsg.IncrementalAlterConfigsResponse](ctx, t.cl, req)
	if err != nil {
		return err
	}
	for _, r := range resp.Resources {
		if err := client.ErrorFromCode(r.ErrorCode, r.ErrorMessage); err != nil {
			return wrapBrokerError(err)
		}
	}
	return nil
}

// checkConfigsToDeleteExist returns an error if a setting that is to be deleted is not set.
func (t *configTool) checkConfigsToDeleteExist(isSet func(key string) bool) error {
	invalid := slices.DeleteFunc(t.o.trimmedValues("delete-config"), isSet)
	if len(invalid) > 0 {
		return &javaException{errorsPackage + "InvalidConfigurationException", "Invalid config(s): " + strings.Join(invalid, ",")}
	}
	return nil
}

// dynamicConfigSource returns the ConfigSource of settings that are set directly on the given entity.
func dynamicConfigSource(kind, name string) kmsg.ConfigSource {
	if kind == "brokers" && name == "" {
		return kmsg.ConfigSourceDynamicDefaultBrokerConfig
	}
	return entityKinds[kind].source
}
