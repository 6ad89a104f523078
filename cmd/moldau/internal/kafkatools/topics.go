package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/config"
)

// topicActions are the actions of kafka-topics. A command line must have exactly one.
var topicActions = []string{"alter", "create", "describe", "list", "delete"}

// topicReports lists the options that filter which partitions --describe prints.
var topicReports = []string{
	"under-replicated-partitions", "under-min-isr-partitions", "at-min-isr-partitions", "unavailable-partitions",
}

var topicOptions = []optionSpec{
	bootstrapServer,
	adminConfig,
	{name: "list", help: "List topics."},
	{name: "create", help: "Create a topic."},
	{name: "delete", help: "Delete topics."},
	{name: "alter", help: "Add partitions to topics."},
	{name: "describe", help: "Show topics and their partitions."},
	{name: "topic", arity: argument, help: "The topic; a regular expression except with --create."},
	{name: "topic-id", arity: argument, help: "The id of the topic to describe."},
	{name: "config", arity: argument, help: "With --create: a setting, name=value; may be repeated."},
	{name: "delete-config", arity: argument, help: "Without effect, as in Kafka since 4.0."},
	{name: "partitions", arity: argument, kind: integer, help: "The number of partitions."},
	{name: "replication-factor", arity: argument, kind: integer, help: "The number of replicas of each partition."},
	{name: "replica-assignment", arity: argument, help: "The brokers of each partition: BROKER[:BROKER...][,...]."},
	{name: "under-replicated-partitions", help: "With --describe: only partitions with a replica out of sync."},
	{name: "unavailable-partitions", help: "With --describe: only partitions without a leader."},
	{name: "under-min-isr-partitions", help: "With --describe: only partitions below min.insync.replicas."},
	{name: "at-min-isr-partitions", help: "With --describe: only partitions at min.insync.replicas."},
	{name: "topics-with-overrides", help: "With --describe: only topics with settings of their own."},
	{name: "if-exists", help: "Succeed if the topic does not exist."},
	{name: "if-not-exists", help: "Succeed if the topic exists already."},
	{name: "exclude-internal", help: "Leave out internal topics."},
	{name: "partition-size-limit-per-response", arity: argument, kind: integer, help: "The number of partitions in each response."},
}

const topicLogger = "org.apache.kafka.tools.TopicCommand"

// runKafkaTopics implements kafka-topics.
func runKafkaTopics(ctx context.Context, e *Env, args []string) error {
	o, err := parseTopicArgs(e, args)
	if err == nil {
		err = o.validateValues("command-config", "bootstrap-server")
	}
	t := &topicTool{e: e, o: o}
	if err == nil {
		t.connection, err = e.adminConnection(ctx, o.stringValue("bootstrap-server"), o.stringValue("command-config"))
	}
	if err != nil {
		return e.exitWithExceptionMessage(err)
	}
	if err := t.run(ctx); err != nil {
		f := toJavaException(err)
		fmt.Fprintf(e.Out, "Error while executing topic command : %s\n", f.message)
		e.printLogLine("ERROR", topicLogger, f.String()+"\n") // The line break stands for the stack trace.
		return &exitError{1}
	}
	return nil
}

// parseTopicArgs parses the command line and checks which options may be combined.
func parseTopicArgs(e *Env, args []string) (*parsedOptions, error) {
	if len(args) == 0 {
		return nil, e.exitWithUsage(topicOptions, "Create, delete, describe, or change a topic.")
	}
	o, err := e.parseArgs(topicOptions, args, "This tool helps to create, delete, describe, or change a topic.")
	if err != nil {
		return nil, err
	}
	if o.countGivenOptions(topicActions...) != 1 {
		return nil, e.exitWithUsage(topicOptions, "Command must include exactly one action: --list, --describe, --create, --alter or --delete")
	}
	if o.has("delete-config") {
		fmt.Fprintln(e.Err, "delete-config option is no longer supported and deprecated since version 4.0. "+
			"The config will be fully removed in future releases.")
	}
	return o, validateTopicOptions(e, o)
}

// validateTopicOptions validates the options. The checks run in the same order as in Kafka's tool,
// because only the first error is reported.
func validateTopicOptions(e *Env, o *parsedOptions) error {
	if !o.has("bootstrap-server") {
		return newIllegalArgumentException("--bootstrap-server must be specified")
	}
	if o.has("describe") && o.has("if-exists") {
		if !o.has("topic") && !o.has("topic-id") {
			return e.exitWithUsage(topicOptions, "--topic or --topic-id is required to describe a topic")
		}
		if o.has("topic") && o.has("topic-id") {
			fmt.Fprintln(e.Out, "Only topic id will be used when both --topic and --topic-id are specified and topicId is not Uuid.ZERO_UUID")
		}
	}
	if !o.has("list") && !o.has("describe") {
		if err := e.checkRequiredOptions(o, "topic"); err != nil {
			return err
		}
	}
	if o.has("alter") {
		if o.has("config") {
			return e.exitWithUsage(topicOptions, "Option combination \"[[bootstrap-server], [config]]\" can't be used with option \"[alter]\""+
				" (To alter topic configurations, the kafka-configs tool can be used.)")
		}
		if err := e.checkRequiredOptions(o, "partitions"); err != nil {
			return err
		}
	}
	without := func(actions ...string) []string {
		return slices.DeleteFunc(slices.Clone(topicActions), func(a string) bool { return slices.Contains(actions, a) })
	}
	type exclusion struct {
		option string
		others []string
	}
	rules := []exclusion{
		{"config", without("alter", "create")},
		{"partitions", without("alter", "create")},
		{"replication-factor", without("create")},
		{"replica-assignment", without("alter", "create")},
	}
	if o.has("create") {
		rules = append(rules, exclusion{"replica-assignment", []string{"partitions", "replication-factor"}})
	}
	for _, report := range topicReports {
		rules = append(rules, exclusion{report, append(without("describe"), "topics-with-overrides")})
	}
	rules = append(rules,
		exclusion{"topics-with-overrides", append(without("describe"), topicReports...)},
		exclusion{"if-exists", without("alter", "delete", "describe")},
		exclusion{"if-not-exists", without("create")},
		exclusion{"exclude-internal", without("list", "describe")},
	)
	for _, r := range rules {
		if err := e.checkExclusiveOptions(o, r.option, r.others...); err != nil {
			return err
		}
	}
	return nil
}

// topicTool holds the state of one run of kafka-topics.
type topicTool struct {
	e          *Env
	o          *parsedOptions
	connection connectionConfig
	cl         *client.Client
}

func (t *topicTool) run(ctx context.Context) error {
	action := map[string]func(context.Context) error{
		"create": t.create, "alter": t.alter, "list": t.list, "describe": t.describe, "delete": t.delete,
	}
	err := action[topicActions[slices.IndexFunc(topicActions, t.o.has)]](ctx)
	if t.cl != nil {
		t.cl.Close()
	}
	return err
}

// connect connects to the cluster. The parameter call names the first operation that the tool will
// perform, such as "listTopics" (the name in Kafka's Java admin client). If no broker responds, the
// error message includes this name.
func (t *topicTool) connect(ctx context.Context, call string) (err error) {
	t.cl, err = t.e.connect(ctx, t.connection.forCall(call))
	return err
}

// topicSpecFromOptions builds a topic specification from the options given with --create or --alter.
func (t *topicTool) topicSpecFromOptions() (*kmsg.CreateTopicsRequestTopic, error) {
	if err := t.o.validateValues("topic", "partitions", "replication-factor", "replica-assignment"); err != nil {
		return nil, err
	}
	topic := kmsg.CreateTopicsRequestTopic{Topic: t.o.stringValue("topic"), NumPartitions: int32(t.o.intValue("partitions", -1))}
	factor := t.o.intValue("replication-factor", -1)
	var err error
	if topic.ReplicaAssignment, err = parseReplicaAssignment(t.o.stringValue("replica-assignment")); err != nil {
		return nil, err
	}
	if topic.Configs, err = parseTopicConfigs(t.o.allValues("config")); err != nil {
		return nil, err
	}
	if t.o.has("create") {
		if strings.ContainsAny(topic.Topic, "._") {
			fmt.Fprintln(t.e.Out, "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. "+
				"To avoid issues it is best to use either, but not both.")
		}
		if t.o.has("replication-factor") && (factor < 1 || factor > math.MaxInt16) {
			return nil, newIllegalArgumentException("The replication factor must be between 1 and 32767 inclusive")
		}
		if t.o.has("partitions") && topic.NumPartitions < 1 {
			return nil, newIllegalArgumentException("The partitions must be greater than 0")
		}
	}
	topic.ReplicationFactor = int16(factor)
	return &topic, nil
}

// parseReplicaAssignment parses the value of --replica-assignment, such as "1:2,2:3". Commas separate
// the partitions, and colons separate the broker IDs of one partition.
func parseReplicaAssignment(list string) ([]kmsg.CreateTopicsRequestTopicReplicaAssignment, error) {
	if list == "" {
		return nil, nil
	}
	var out []kmsg.CreateTopicsRequestTopicReplicaAssignment
	for i, partition := range strings.Split(strings.TrimRight(list, ","), ",") {
		a := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i)}
		for broker := range strings.SplitSeq(strings.TrimRight(partition, ":"), ":") {
			id, err := strconv.ParseInt(strings.TrimSpace(broker), 10, 32)
			if err != nil {
				return nil, &javaException{"java.lang.NumberFormatException", fmt.Sprintf("For input string: %q", strings.TrimSpace(broker))}
			}
			a.Replicas = append(a.Replicas, int32(id))
		}
		if twice := findDuplicates(a.Replicas); len(twice) > 0 {
			return nil, &javaException{
				"org.apache.kafka.tools.AdminCommandFailedException",
				"Partition replica lists may not contain duplicate entries: " + joinIDsWithCommas(twice),
			}
		}
		out = append(out, a)
		if len(a.Replicas) != len(out[0].Replicas) {
			return nil, newAdminOperationException("Partition %d has different replication factor: %s", i, formatJavaList(a.Replicas))
		}
	}
	return out, nil
}

// formatJavaList formats a list as Java does.
func formatJavaList[T any](items []T) string {
	out := make([]string, len(items))
	for i, item := range items {
		out[i] = fmt.Sprint(item)
	}
	return "[" + strings.Join(out, ", ") + "]"
}

// parseTopicConfigs parses name=value settings. It also checks the values, as Kafka's tool does
// before it sends a request.
func parseTopicConfigs(pairs []string) ([]kmsg.CreateTopicsRequestTopicConfig, error) {
	set := map[string]string{}
	for _, pair := range pairs {
		parts := strings.Split(strings.TrimRight(pair, "="), "=")
		if len(parts) != 2 {
			return nil, newIllegalArgumentException("requirement failed: Invalid topic config: all configs to be added must be in the format \"key=val\".")
		}
		set[strings.TrimSpace(parts[0])] = strings.TrimSpace(parts[1])
	}
	if _, err := config.ValidateTopicSettings(set, config.LayeredSettings{}.TopicSettingGetter()); err != nil {
		return nil, toInvalidConfigException(err)
	}
	var out []kmsg.CreateTopicsRequestTopicConfig
	for _, name := range slices.Sorted(maps.Keys(set)) {
		out = append(out, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: new(set[name])})
	}
	return out, nil
}

// toInvalidConfigException returns the exception for an invalid setting.
func toInvalidConfigException(err error) error {
	if _, ok := errors.AsType[*config.UnknownTopicSettingError](err); ok {
		return &javaException{errorsPackage + "InvalidConfigurationException", err.Error()}
	}
	return newConfigException(err.Error())
}

func (t *topicTool) create(ctx context.Context) error {
	topic, err := t.topicSpecFromOptions()
	if err != nil {
		return err
	}
	if topic.Topic == "" {
		return &javaException{errorsPackage + "InvalidTopicException", "The given topic name '' cannot be represented in a request."}
	}
	if err := t.connect(ctx, "createTopics"); err != nil {
		return err
	}
	req := &kmsg.CreateTopicsRequest{TimeoutMillis: int32(t.cl.Timeout.Milliseconds())}
	req.Topics = append(req.Topics, *topic)
	resp, err := client.SendRequest[*kmsg.CreateTopicsResponse](ctx, t.cl, req)
	if err != nil {
		return err
	}
	for _, r := range resp.Topics {
		if r.ErrorCode == 0 {
			fmt.Fprintf(t.e.Out, "Created topic %s.\n", r.Topic)
		} else if r.ErrorCode != kerr.TopicAlreadyExists.Code || !t.o.has("if-not-exists") {
			return client.ErrorFromCode(r.ErrorCode, r.ErrorMessage)
		}
	}
	return nil
}

// matchingTopics returns the topics that match --topic, sorted.
func (t *topicTool) matchingTopics(ctx context.Context) ([]string, error) {
	if err := t.o.validateValues("topic"); err != nil {
		return nil, err
	}
	if err := t.connect(ctx, "listTopics"); err != nil {
		return nil, err
	}
	all, err := t.cl.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil, err
	}
	matches := func(string) bool { return true }
	if t.o.has("topic") {
		if matches, err = compileTopicFilter(t.o.stringValue("topic")); err != nil {
			return nil, err
		}
	}
	var names []string
	for _, d := range all.Sorted() {
		internal := d.IsInternal || config.IsCoordinatorTopic(d.Topic)
		if matches(d.Topic) && !(internal && t.o.has("exclude-internal")) {
			names = append(names, d.Topic)
		}
	}
	return names, nil
}

// requireMatchingTopics returns the topics that match --topic, sorted. It fails if no topic
// matches.
func (t *topicTool) requireMatchingTopics(ctx context.Context) ([]string, error) {
	names, err := t.matchingTopics(ctx)
	if err == nil && len(names) == 0 && t.o.stringValue("topic") != "" && !t.o.has("if-exists") {
		err = newIllegalArgumentException(fmt.Sprintf("Topic '%s' does not exist as expected", t.o.stringValue("topic")))
	}
	return names, err
}

func (t *topicTool) list(ctx context.Context) error {
	names, err := t.matchingTopics(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintln(t.e.Out, strings.Join(names, "\n"))
	return nil
}

func (t *topicTool) delete(ctx context.Context) error {
	names, err := t.requireMatchingTopics(ctx)
	if err != nil || len(names) == 0 {
		return err
	}
	t.cl.AnnounceTopicDeletion(ctx, t.e.Err, names...)
	req := &kmsg.DeleteTopicsRequest{TimeoutMillis: int32(t.cl.Timeout.Milliseconds()), TopicNames: names}
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}
	resp, err := client.SendRequest[*kmsg.DeleteTopicsResponse](ctx, t.cl, req)
	if err != nil {
		return err
	}
	for _, r := range resp.Topics {
		if err := client.ErrorFromCode(r.ErrorCode, r.ErrorMessage); err != nil {
			return err
		}
	}
	return nil
}

func (t *topicTool) alter(ctx context.Context) error {
	topic, err := t.topicSpecFromOptions()
	if err != nil {
		return err
	}
	names, err := t.requireMatchingTopics(ctx)
	if err != nil || len(names) == 0 {
		return err
	}
	there, err := t.cl.ListTopicsWithInternal(ctx, names...)
	if err != nil {
		return err
	}
	req := &kmsg.CreatePartitionsRequest{TimeoutMillis: int32(t.cl.Timeout.Milliseconds())}
	for _, name := range names {
		rt := kmsg.CreatePartitionsRequestTopic{Topic: name, Count: topic.NumPartitions}
		for i, a := range topic.ReplicaAssignment {
			if i >= len(there[name].Partitions) {
				rt.Assignment = append(rt.Assignment, kmsg.CreatePartitionsRequestTopicAssignment{Replicas: a.Replicas})
			}
		}
		req.Topics = append(req.Topics, rt)
	}
	resp, err := client.SendRequest[*kmsg.CreatePartitionsResponse](ctx, t.cl, req)
	if err != nil {
		return err
	}
	for _, r := range resp.Topics {
		if err := client.ErrorFromCode(r.ErrorCode, r.ErrorMessage); err != nil {
			return err
		}
	}
	return nil
}
