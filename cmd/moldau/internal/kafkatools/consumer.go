package kafkatools

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/recordtext"
)

var consumerOptions = []optionSpec{
	{name: "topic", arity: argument, help: "The topic to read."},
	{name: "include", arity: argument, help: "A regular expression for the topics to read."},
	{name: "partition", arity: argument, kind: integer, help: "The partition to read, from its end unless --offset says otherwise."},
	{name: "offset", arity: argument, help: "Where to begin in the partition: earliest, latest or a number."},
	{name: "consumer-property", arity: argument, help: "An older name of --command-property."},
	{name: "command-property", arity: argument, help: "A consumer's setting, key=value; may be repeated."},
	{name: "consumer.config", arity: argument, help: "An older name of --command-config."},
	{name: "command-config", arity: argument, help: "A properties file for the consumer."},
	{name: "formatter", arity: argument, help: "Kafka's DefaultMessageFormatter, LoggingMessageFormatter or NoOpMessageFormatter."},
	{name: "property", arity: argument, help: "An older name of --formatter-property."},
	{name: "formatter-property", arity: argument, help: "print.timestamp, print.key, print.offset, print.epoch, print.partition, print.headers, print.value, " +
		"key.separator, line.separator, headers.separator, null.literal or a deserializer, key=value; may be repeated."},
	{name: "formatter-config", arity: argument, help: "A properties file with the same."},
	{name: "from-beginning", help: "Begin with the first record where the group has no place yet."},
	{name: "max-messages", arity: argument, kind: integer, help: "End after so many records."},
	{name: "timeout-ms", arity: argument, kind: long, help: "End when nothing came for so long."},
	{name: "skip-message-on-error", help: "Go on when a record cannot be printed."},
	bootstrapServer,
	{name: "key-deserializer", arity: argument, help: "The class that reads keys."},
	{name: "value-deserializer", arity: argument, help: "The class that reads values."},
	{name: "enable-systest-events", help: "Say shutdown_complete at the end."},
	{name: "isolation-level", arity: argument, help: "read_committed or read_uncommitted, the default."},
	{name: "group", arity: argument, help: "The consumer group to be a member of."},
}

// runKafkaConsoleConsumer implements kafka-console-consumer.
func runKafkaConsoleConsumer(ctx context.Context, e *Env, args []string) error {
	o, err := parseConsumerArgs(e, args)
	if err != nil {
		return err
	}
	c := &consoleConsumerTool{e: e, o: o, out: recordtext.NewGroupOutput(ctx, e.Out), logger: "org.apache.kafka.tools.consumer.ConsoleConsumer"}
	if err := c.configure(); err != nil {
		return err
	}
	opts, err := c.clientOptions()
	if err == nil {
		err = c.run(ctx, opts)
	}
	return c.reportFailure(err)
}

// reportFailure prints the error that stopped the consumer, and returns an exitError with exit code
// 1. If err is nil or already an exitError, it prints nothing and returns err.
func (c *consoleConsumerTool) reportFailure(err error) error {
	e := c.e
	if isReported(err) {
		return err
	}
	e.printLogLine("ERROR", c.logger, "Unknown error when running consumer: ")
	return exitWithMessage(e, "%s", toJavaException(err).String())
}

func parseConsumerArgs(e *Env, args []string) (*parsedOptions, error) {
	o, err := e.parseArgsOrShowUsage(consumerOptions, args, "This tool helps to read data from Kafka topics and outputs it to standard output.")
	if err != nil {
		return nil, err
	}
	if o.has("topic") == o.has("include") {
		return nil, e.exitWithUsage(consumerOptions, "Exactly one of the following arguments is required: [topic], [include]")
	}
	if err := o.validateValues("partition"); err != nil {
		return nil, err
	}
	switch {
	case o.has("partition") && !o.has("topic"):
		return nil, e.exitWithUsage(consumerOptions, "The topic is required when partition is specified.")
	case o.has("partition") && o.has("from-beginning") && o.has("offset"):
		return nil, e.exitWithUsage(consumerOptions, "Options from-beginning and offset cannot be specified together.")
	case !o.has("partition") && o.has("offset"):
		return nil, e.exitWithUsage(consumerOptions, "The partition is required when offset is specified.")
	}
	return o, e.checkCommonConsumerOptions(o, "consumer.config")
}

// checkCommonConsumerOptions checks the options that kafka-console-consumer and
// kafka-console-share-consumer have in common. oldConfigOption is the tool's deprecated name for
// --command-config.
func (e *Env) checkCommonConsumerOptions(o *parsedOptions, oldConfigOption string) error {
	if err := e.checkRequiredOptions(o, "bootstrap-server"); err != nil {
		return err
	}
	names := []deprecatedOptionAlias{
		{"consumer-property", "command-property", "Option --consumer-property is deprecated and will be removed in a future version. Use --command-property instead."},
		{oldConfigOption, "command-config", "Option --" + oldConfigOption + " is deprecated and will be removed in a future version. Use --command-config instead."},
	}
	for _, r := range names {
		if o.has(r.old) && o.has(r.now) {
			return e.exitWithUsage(o.known, "Options --%s and --%s cannot be specified together.", r.old, r.now)
		}
	}
	for _, r := range names {
		o.applyDeprecatedAlias(e, r)
	}
	return o.validateValues("command-config", "bootstrap-server", "group", "offset", "timeout-ms", "max-messages", "formatter", "isolation-level",
		"topic", "include", "key-deserializer", "value-deserializer", "formatter-config")
}

// consoleConsumerTool holds the state of one run of kafka-console-consumer or kafka-console-share-consumer.
type consoleConsumerTool struct {
	e        *Env
	o        *parsedOptions
	out      *bufio.Writer
	settings properties
	group    string // Empty if no consumer group was specified.
	offset   int64  // Start offset in --partition. -1 is latest, -2 is earliest.
	timeout  time.Duration
	max      int64 // -1 for no limit.
	format   messageFormatter
	count    int64
	gaps     client.GapWatch
	logger   string // The Java class that log lines name.
	// acknowledgement is what a share consumer does with printed records. It is 0 for other consumers.
	acknowledgement kgo.AckStatus
}

// configure reads the console consumer's settings from the command-line options and properties
// files.
func (c *consoleConsumerTool) configure() error {
	file, err := loadProperties(c.o.stringValue("command-config"))
	if err != nil {
		return err
	}
	own := properties{}.withOverrides(c.o.allValues("command-property"))
	c.settings = file.withOverrides(c.o.allValues("command-property"))
	var groups []string
	for _, g := range []struct {
		name string
		ok   bool
	}{{c.o.stringValue("group"), c.o.has("group")}, {file["group.id"], file["group.id"] != ""}, {own["group.id"], own["group.id"] != ""}} {
		if g.ok && (len(groups) == 0 || groups[0] != g.name) {
			groups = append(groups, g.name)
		}
	}
	if len(groups) > 1 {
		return c.e.exitWithUsage(consumerOptions, "The group ids provided in different places (directly using '--group', via '--consumer-property', "+
			"or via '--consumer.config') do not match. Detected group ids: '%s'", strings.Join(groups, "', '"))
	}
	if len(groups) == 1 {
		if c.group = groups[0]; c.o.has("partition") {
			return c.e.exitWithUsage(consumerOptions, "Options group and partition cannot be specified together.")
		}
	}
	if reset, ok := c.settings["auto.offset.reset"]; ok && c.o.has("from-beginning") && reset != "earliest" {
		return exitWithMessage(c.e, "Can't simultaneously specify --from-beginning and 'auto.offset.reset=%s', please remove one option", reset)
	} else if !ok {
		c.settings["auto.offset.reset"] = "latest"
		if c.o.has("from-beginning") {
			c.settings["auto.offset.reset"] = "earliest"
		}
	}
	c.settings["isolation.level"] = c.settings.valueOr("isolation.level", "read_uncommitted")
	if c.o.has("isolation-level") {
		c.settings["isolation.level"] = c.o.stringValue("isolation-level")
	}
	if err := c.parseStartOffset(); err != nil {
		return err
	}
	c.timeout = time.Duration(math.MaxInt64)
	if ms := c.o.intValue("timeout-ms", -1); ms >= 0 && ms < math.MaxInt64/int64(time.Millisecond) {
		c.timeout = time.Duration(ms) * time.Millisecond
	}
	c.max = c.o.intValue("max-messages", -1)
	c.format, err = newMessageFormatter(c.e, c.o)
	return err
}

func (c *consoleConsumerTool) parseStartOffset() error {
	c.offset = client.Latest
	if c.o.has("from-beginning") {
		c.offset = client.Earliest
	}
	if !c.o.has("offset") {
		return nil
	}
	given := c.o.stringValue("offset")
	switch strings.ToLower(given) {
	case "earliest":
		c.offset = client.Earliest
	case "latest":
		c.offset = client.Latest
	default:
		n, err := strconv.ParseInt(given, 10, 64)
		if err != nil || n < 0 {
			return c.e.exitWithUsage(consumerOptions, "The provided offset value '%s' is incorrect. Valid values are 'earliest', 'latest', or a non-negative long.", given)
		}
		c.offset = n
	}
	return nil
}

// clientOptions converts the consumer settings to franz-go client options.
func (c *consoleConsumerTool) clientOptions() ([]kgo.Opt, error) {
	s := c.settings
	invalid := func(name, words string) error {
		return newConfigException(fmt.Sprintf("Invalid value %s for configuration %s: %s", s[name], name, words))
	}
	opts := []kgo.Opt{kgo.ClientID(cmp.Or(s["client.id"], "console-consumer")), kgo.AllowAutoTopicCreation(), kgo.FetchMaxWait(500 * time.Millisecond)}
	switch s["isolation.level"] {
	case "read_committed":
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	case "read_uncommitted":
	default:
		return nil, invalid("isolation.level", "String must be one of: read_committed, read_uncommitted")
	}
	reset := kgo.NewOffset().AtEnd()
	switch s["auto.offset.reset"] {
	case "earliest":
		reset = kgo.NewOffset().AtStart()
	case "latest":
	case "none":
		reset = kgo.NoResetOffset()
		if c.group != "" {
			reset = kgo.NewOffset().AtCommitted()
		}
	default:
		return nil, invalid("auto.offset.reset", "Invalid value `"+s["auto.offset.reset"]+"` for configuration auto.offset.reset. "+
			"The value must be either 'earliest', 'latest', 'none' or of the format 'by_duration:<PnDTnHnMn.nS.>'.")
	}
	if p := s["group.protocol"]; p != "" && !strings.EqualFold(p, "classic") {
		return nil, newConfigException("group.protocol=" + p + " is not supported by moldau's tools: use classic, the default")
	}
	opts = append(opts, kgo.ConsumeResetOffset(reset))
	switch {
	case c.o.has("partition"):
		at := kgo.NewOffset().At(c.offset) // Also client.Earliest and client.Latest, which mean the same to franz-go.
		return append(opts, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{
			c.o.stringValue("topic"): {int32(c.o.intValue("partition", 0)): at},
		})), nil
	case c.o.has("topic"):
		opts = append(opts, kgo.ConsumeTopics(c.o.stringValue("topic")))
	default:
		expr := "^(?:" + c.o.stringValue("include") + ")$"
		if _, err := regexp.Compile(expr); err != nil {
			return nil, &javaException{"java.util.regex.PatternSyntaxException", err.Error()}
		}
		opts = append(opts, kgo.ConsumeRegex(), kgo.ConsumeTopics(expr))
	}
	if c.group == "" {
		// Kafka's tool would join a group with a random name and commit no offsets. Consuming
		// without a group returns the same records, so no group is needed here.
		return opts, nil
	}
	opts = append(opts, kgo.ConsumerGroup(c.group), kgo.Balancers(kgo.RangeBalancer(), kgo.CooperativeStickyBalancer()))
	if strings.EqualFold(s["enable.auto.commit"], "false") {
		return append(opts, kgo.DisableAutoCommit()), nil
	}
	return append(opts, kgo.AutoCommitMarks(), kgo.AutoCommitInterval(s.durationFromMillis("auto.commit.interval.ms", 5*time.Second))), nil
}

// run connects to the cluster and prints records until the tool exits.
func (c *consoleConsumerTool) run(ctx context.Context, opts []kgo.Opt) error {
	seeds, err := c.e.parseBootstrapServers(ctx, c.o.stringValue("bootstrap-server"))
	if err != nil {
		return newKafkaException(noConsumer)
	}
	// As Java's retry.backoff.ms. With the default of 5 s, a short --timeout-ms would end before the client has found a new leader.
	opts = append(opts, kgo.MetadataMinAge(100*time.Millisecond), kgo.WithLogger(&c.gaps))
	cl, err := c.e.newClientAndCheckLogin(ctx, seeds, c.settings, opts)
	if err != nil {
		return err
	}
	err = c.pollAndPrintRecords(ctx, cl)
	if c.acknowledgement != 0 {
		cl.MarkAcks(kgo.AckRelease) // Release the records that were not printed.
	} else if c.group != "" && !strings.EqualFold(c.settings["enable.auto.commit"], "false") {
		_ = cl.CommitMarkedOffsets(context.WithoutCancel(ctx)) // If the group has removed this member, another one commits.
	}
	cl.Close()
	fmt.Fprintf(c.e.Err, "Processed a total of %d messages\n", c.count)
	if c.o.has("enable-systest-events") {
		fmt.Fprintln(c.e.Out, "shutdown_complete")
	}
	if ctx.Err() != nil && err == nil {
		return &exitError{130} // The conventional exit code after SIGINT.
	}
	return err
}

func (c *consoleConsumerTool) pollAndPrintRecords(ctx context.Context, cl *kgo.Client) error {
	var poller client.Poller
	last := time.Now()
	for c.max < 0 || c.count < c.max {
		wait, cancel := ctx, context.CancelFunc(func() {})
		if c.timeout != math.MaxInt64 {
			wait, cancel = context.WithDeadline(ctx, last.Add(c.timeout))
		}
		fetches := poller.Poll(wait, cl)
		cancel()
		for _, gap := range c.gaps.Take(ctx, cl, fetches) {
			fmt.Fprintln(c.e.Err, gap)
		}
		if ctx.Err() != nil {
			return nil
		}
		if fetches.NumRecords() > 0 {
			if err := c.printRecords(cl, fetches.Records()); err != nil {
				return err
			}
			last = time.Now()
		}
		ending := firstFatalFetchError(fetches)
		if ending == nil && fetches.NumRecords() == 0 && time.Since(last) >= c.timeout {
			ending = &javaException{class: errorsPackage + "TimeoutException"}
		}
		if ending != nil {
			c.e.printLogLine("ERROR", c.logger, "Error processing message, terminating consumer process: ")
			fmt.Fprintln(c.e.Err, ending.String())
			if ending.class == errorsPackage+"TimeoutException" || c.count == c.max {
				return nil // --timeout-ms is how scripts read to the end.
			}
			return &exitError{1} // Kafka's tool exits with 0, although records are missing.
		}
	}
	return nil
}

// printRecords prints records up to --max-messages. It marks them for the commit only when the output has taken them.
func (c *consoleConsumerTool) printRecords(cl *kgo.Client, records []*kgo.Record) (failure error) {
	if c.max >= 0 {
		records = records[:min(int64(len(records)), c.max-c.count)]
	}
	for i, r := range records {
		c.count++
		err := c.format(c.out, r)
		if err != nil {
			if c.o.countGivenOptions("skip-message-on-error", "reject-message-on-error") == 0 {
				records, failure = records[:i], err
				break
			}
			c.e.printLogLine("ERROR", c.logger, "Error processing message, skipping this message: ")
			fmt.Fprintln(c.e.Err, toJavaException(err).String())
		}
		if c.acknowledgement != 0 {
			c.acknowledgeRecord(r, err == nil)
		}
	}
	if c.out.Flush() != nil {
		return exitWithMessage(c.e, "Unable to write to standard out, closing consumer.")
	}
	if c.acknowledgement == 0 {
		cl.MarkCommitRecords(records...)
	}
	return failure
}

// firstFatalFetchError returns the first non-retriable fetch error, or nil. An example is an
// out-of-range offset with auto.offset.reset=none.
func firstFatalFetchError(fetches kgo.Fetches) *javaException {
	for _, e := range fetches.Errors() {
		if errors.Is(e.Err, context.DeadlineExceeded) || kerr.IsRetriable(e.Err) {
			continue // There were no records, or the client retries.
		}
		f := toJavaException(e.Err)
		place := e.Topic
		if e.Partition >= 0 {
			place = client.TopicPartition{Topic: e.Topic, Partition: e.Partition}.String()
		}
		if strings.Contains(f.message, "no prior committed offset") { // franz-go does not export this error.
			return &javaException{
				"org.apache.kafka.clients.consumer.NoOffsetForPartitionException",
				"Undefined offset with no reset policy for partitions: [" + place + "]",
			}
		}
		return &javaException{f.class, place + ": " + f.message}
	}
	return nil
}
