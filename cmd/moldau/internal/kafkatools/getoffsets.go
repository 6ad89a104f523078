package kafkatools

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/pattern"
	"github.com/moldau-broker/moldau/protocol/config"
)

var getOffsetsOptions = []optionSpec{
	bootstrapOrBrokerList,
	{name: "topic-partitions", arity: argument, help: "The partitions, TOPIC:PARTITION[,...]. TOPIC is a regular expression, PARTITION is N, N-, -N or N-M."},
	{name: "topic", arity: argument, help: "A regular expression for the topics; default: all topics."},
	{name: "partitions", arity: argument, help: "The numbers of the partitions, separated by commas; default: all."},
	{name: "time", arity: argument, help: "The offset: latest (-1), earliest (-2), max-timestamp (-3), earliest-local (-4), latest-tiered (-5), or a timestamp for the first record that is not older."},
	adminConfig,
	{name: "exclude-internal-topics", help: "Leave out internal topics."},
	{name: "offsets", arity: argument, kind: integer, help: "Without effect, as in Kafka 3. Kafka 4 has removed it."},
	{name: "max-wait-ms", arity: argument, kind: integer, help: "Without effect, as in Kafka 3. Kafka 4 has removed it."},
}

// runKafkaGetOffsets implements kafka-get-offsets.
func runKafkaGetOffsets(ctx context.Context, e *Env, args []string) error {
	failed := func(err error) error {
		if isReported(err) {
			return err
		}
		return exitWithMessage(e, "Error occurred: %s", toJavaException(err).message)
	}
	o, err := e.parseArgs(getOffsetsOptions, args, "An interactive shell for getting topic-partition offsets.")
	if err != nil {
		return failed(err)
	}
	if err := e.checkRequiredOptions(o, "bootstrap-server"); err != nil {
		return err
	}
	if err := e.validateBootstrapServers(o); err != nil {
		return err
	}
	return failed(printOffsets(ctx, e, o))
}

func printOffsets(ctx context.Context, e *Env, o *parsedOptions) error {
	if o.has("topic-partitions") && (o.has("topic") || o.has("partitions")) {
		return newIllegalArgumentException("--topic-partitions cannot be used with --topic or --partitions")
	}
	if err := o.validateValues("time", "topic-partitions", "topic", "partitions", "command-config"); err != nil {
		return err
	}
	at, err := parseTimeOption(o.stringValue("time"))
	if err != nil {
		return err
	}
	wanted, err := buildPartitionFilter(o)
	if err != nil {
		return err
	}
	connection, err := e.adminConnection(ctx, o.stringValue("bootstrap-server"), o.stringValue("command-config"))
	if err != nil {
		return err
	}
	connection.clientID = "GetOffsetShell"
	cl, err := e.connect(ctx, connection.forCall("listTopics"))
	if err != nil {
		return err
	}
	defer cl.Close()
	topics, err := cl.ListTopicsWithInternal(ctx)
	if err != nil {
		return err
	}
	var partitions []client.TopicPartition
	for _, d := range topics {
		if o.has("exclude-internal-topics") && (d.IsInternal || config.IsCoordinatorTopic(d.Topic)) {
			continue
		}
		for p := range d.Partitions {
			if wanted(d.Topic, p) {
				partitions = append(partitions, client.TopicPartition{Topic: d.Topic, Partition: p})
			}
		}
	}
	if len(partitions) == 0 {
		return newIllegalArgumentException("Could not match any topic-partitions with the specified filters")
	}
	client.SortBy(partitions, func(x client.TopicPartition) string { return x.String() })
	offsets, err := cl.OffsetsForTimestamp(ctx, partitions, at)
	if err != nil {
		return err
	}
	for _, p := range partitions {
		switch got, ok := offsets[p]; {
		case !ok:
		case got.Err != nil:
			f := toJavaException(got.Err)
			fmt.Fprintf(e.Err, "Skip getting offsets for topic-partition %s due to error: %s\n", p, f)
		case got.At >= 0:
			fmt.Fprintf(e.Out, "%s:%d:%d\n", p.Topic, p.Partition, got.At)
		}
	}
	return nil
}

// offsetTimes maps the keywords of the --time option to the special timestamps of a ListOffsets
// request.
var offsetTimes = map[string]int64{"latest": -1, "earliest": -2, "max-timestamp": -3, "earliest-local": -4, "latest-tiered": -5, "earliest-pending-upload": -6}

// parseTimeOption parses --time.
func parseTimeOption(given string) (int64, error) {
	if given == "" {
		return client.Latest, nil
	}
	if at, ok := offsetTimes[given]; ok {
		return at, nil
	}
	at, err := strconv.ParseInt(given, 10, 64)
	if err != nil {
		return 0, newIllegalArgumentException("Malformed time argument " + given + ". Please use -1 or latest / -2 or earliest / -3 or max-timestamp / " +
			"-4 or earliest-local / -5 or latest-tiered / -6 or earliest-pending-upload, or a specified long format timestamp")
	}
	return at, nil
}

// rulePattern matches one item of the --topic-partitions list. An item is a topic, optionally
// followed by a colon and a partition number or range, such as "orders:0-3".
var rulePattern = pattern.CompileOnUse(`^([^:,]*)(?::(?:([0-9]*)|(?:([0-9]*)-([0-9]*))))?$`)

// buildPartitionFilter returns a filter for the partitions that the options select.
func buildPartitionFilter(o *parsedOptions) (func(topic string, partition int32) bool, error) {
	if !o.has("topic-partitions") {
		return parseTopicAndPartitionsOptions(o)
	}
	var rules []func(string, int32) bool
	for rule := range strings.SplitSeq(strings.TrimRight(o.stringValue("topic-partitions"), ","), ",") {
		m := rulePattern().FindStringSubmatch(rule)
		if m == nil {
			return nil, newIllegalArgumentException("org.apache.kafka.tools.TerseException: Invalid rule specification: " + rule)
		}
		expr := cmp.Or(m[1], ".*")
		topic, err := compileTopicFilter(expr)
		if err != nil {
			return nil, err
		}
		low, high := int64(0), int64(math.MaxInt32)
		number := func(s string, to *int64) {
			if n, err := strconv.ParseInt(s, 10, 32); err == nil {
				*to = n
			}
		}
		if m[2] != "" {
			number(m[2], &low)
			high = low + 1
		} else {
			number(m[3], &low)
			number(m[4], &high)
		}
		rules = append(rules, func(t string, p int32) bool { return topic(t) && int64(p) >= low && int64(p) < high })
	}
	return func(t string, p int32) bool {
		return slices.ContainsFunc(rules, func(rule func(string, int32) bool) bool { return rule(t, p) })
	}, nil
}

func parseTopicAndPartitionsOptions(o *parsedOptions) (func(topic string, partition int32) bool, error) {
	expr := ".*"
	if o.has("topic") {
		expr = o.stringValue("topic")
	}
	topic, err := compileTopicFilter(expr)
	if err != nil {
		return nil, err
	}
	var numbers []int32
	if list := o.stringValue("partitions"); list != "" {
		for item := range strings.SplitSeq(strings.TrimRight(list, ","), ",") {
			n, err := strconv.ParseInt(item, 10, 32)
			if err != nil {
				return nil, newIllegalArgumentException("--partitions expects a comma separated list of numeric partition ids, but received: " + list)
			}
			numbers = append(numbers, int32(n))
		}
	}
	return func(t string, p int32) bool { return topic(t) && (len(numbers) == 0 || slices.Contains(numbers, p)) }, nil
}
