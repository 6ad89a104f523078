package kafkatools

import (
	"cmp"
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client/recordtext"
)

// runKafkaConsoleShareConsumer implements kafka-console-share-consumer.
func runKafkaConsoleShareConsumer(ctx context.Context, e *Env, args []string) error {
	const defaultName = "console-share-consumer"
	o, err := parseShareConsumerArgs(e, args)
	if err != nil {
		return err
	}
	c := &consoleConsumerTool{
		e: e, o: o, out: recordtext.NewGroupOutput(ctx, e.Out), logger: "org.apache.kafka.tools.consumer.ConsoleShareConsumer", acknowledgement: kgo.AckAccept,
	}
	if o.has("reject") {
		c.acknowledgement = kgo.AckReject
	} else if o.has("release") {
		c.acknowledgement = kgo.AckRelease
	}
	if err := c.configure(); err != nil {
		return err
	}
	return c.reportFailure(c.run(ctx, []kgo.Opt{
		kgo.ClientID(cmp.Or(c.settings["client.id"], defaultName)), kgo.ShareGroup(cmp.Or(c.group, defaultName)),
		kgo.ConsumeTopics(o.stringValue("topic")), kgo.AllowAutoTopicCreation(), kgo.FetchMaxWait(500 * time.Millisecond),
	}))
}

func parseShareConsumerArgs(e *Env, args []string) (*parsedOptions, error) {
	known := append(
		excludeOptionSpecs(consumerOptions, "include", "partition", "offset", "consumer.config", "from-beginning", "skip-message-on-error", "isolation-level", "group"),
		optionSpec{name: "group", arity: argument, help: "The share group. The default is console-share-consumer."},
		optionSpec{name: "consumer-config", arity: argument, help: "An older name of --command-config."},
		optionSpec{name: "reject", help: "Reject the printed records instead of accepting them."},
		optionSpec{name: "release", help: "Release the printed records, so that they are delivered again."},
		optionSpec{name: "reject-message-on-error", help: "Reject a record that cannot be printed, and continue."},
	)
	o, err := e.parseArgsOrShowUsage(known, args, "This tool helps to read data from Kafka topics using share groups and outputs it to standard output.")
	if err != nil {
		return nil, err
	}
	switch {
	case !o.has("topic"):
		return nil, e.exitWithUsage(known, "--topic is a required argument")
	case o.has("reject") && o.has("release"):
		return nil, e.exitWithUsage(known, "At most one of --reject and --release may be specified.")
	}
	return o, e.checkCommonConsumerOptions(o, "consumer-config")
}

// acknowledgeRecord flushes the output and then acknowledges the share group record. If the record
// could not be formatted, it acknowledges the record with the type Reject instead.
func (c *consoleConsumerTool) acknowledgeRecord(r *kgo.Record, formatted bool) {
	switch {
	case !formatted:
		r.Ack(kgo.AckReject)
	case c.out.Flush() == nil: // If Flush fails, the caller gets the same error from its own Flush.
		r.Ack(c.acknowledgement)
	}
}
