package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/recordtext"
	"github.com/moldau-broker/moldau/internal/textfile"
)

var producerOptions = []optionSpec{
	{name: "topic", arity: argument, help: "Required: the topic to write to."},
	bootstrapOrBrokerList,
	{name: "sync", help: "Wait for each record before the next."},
	{name: "compression-codec", arity: optional, help: "none, gzip, snappy, lz4 or zstd; gzip if none is named."},
	{name: "batch-size", arity: argument, kind: integer, help: "Bytes of a batch at most (batch.size)."},
	{name: "message-send-max-retries", arity: argument, kind: integer, help: "Without effect (retries)."},
	{name: "retry-backoff-ms", arity: argument, kind: long, help: "Without effect (retry.backoff.ms)."},
	{name: "timeout", arity: argument, kind: long, help: "Without effect (linger.ms): records do not wait."},
	{name: "request-required-acks", arity: argument, help: "Whose acknowledgement to wait for: all, -1, 0 or 1."},
	{name: "request-timeout-ms", arity: argument, kind: integer, help: "Without effect (request.timeout.ms)."},
	{name: "metadata-expiry-ms", arity: argument, kind: long, help: "Without effect (metadata.max.age.ms)."},
	{name: "max-block-ms", arity: argument, kind: long, help: "How long to wait for a broker and the topic."},
	{name: "max-memory-bytes", arity: argument, kind: long, help: "Without effect (buffer.memory)."},
	{name: "max-partition-memory-bytes", arity: argument, kind: integer, help: "An older name of --batch-size."},
	{name: "line-reader", arity: argument, help: "The reader; only Kafka's LineMessageReader."},
	{name: "socket-buffer-size", arity: argument, kind: integer, help: "Without effect (send.buffer.bytes)."},
	{name: "property", arity: argument, help: "An older name of --reader-property."},
	{name: "reader-property", arity: argument, help: "parse.key, key.separator, parse.headers, headers.delimiter, headers.separator, " +
		"headers.key.separator, ignore.error or null.marker, key=value; may be repeated."},
	{name: "reader-config", arity: argument, help: "A properties file with the same."},
	{name: "producer-property", arity: argument, help: "An older name of --command-property."},
	{name: "command-property", arity: argument, help: "A producer's setting, key=value; may be repeated."},
	{name: "producer.config", arity: argument, help: "An older name of --command-config."},
	{name: "command-config", arity: argument, help: "A properties file for the producer."},
}

// deprecatedOptionAlias pairs the deprecated name of an option with its current name. A command line
// must not use both names.
type deprecatedOptionAlias struct{ old, now, warning string }

// runKafkaConsoleProducer implements kafka-console-producer. It sends each line of standard input as a
// record.
func runKafkaConsoleProducer(ctx context.Context, e *Env, args []string) error {
	o, err := parseProducerArgs(e, args)
	if err != nil {
		return err
	}
	settings, reader, err := loadProducerConfigAndParser(o)
	var opts []kgo.Opt
	if err == nil {
		opts, err = producerClientOptions(settings)
	}
	if err != nil {
		return e.exitWithException(err)
	}
	seeds, err := e.parseBootstrapServers(ctx, o.stringValue("bootstrap-server"))
	if err != nil {
		return e.exitWithException(newKafkaException(noProducer))
	}
	cl, err := e.newClientAndCheckLogin(ctx, seeds, settings, opts)
	if err != nil {
		return e.exitWithException(err)
	}
	defer cl.Close()
	return e.produceLines(ctx, client.Wrap(cl, requestTimeoutOfProducer), o, settings, reader)
}

// requestTimeoutOfProducer is the default of request.timeout.ms in Kafka's producer.
const requestTimeoutOfProducer = 30 * time.Second

// exitWithException prints err as a Java exception and returns an error that makes the tool exit.
func (e *Env) exitWithException(err error) error {
	if f := toJavaException(err); !isReported(err) && !strings.HasPrefix(f.class, "joptsimple.") {
		return exitWithMessage(e, "%s", f.String())
	}
	return e.exitWithExceptionMessage(err)
}

func parseProducerArgs(e *Env, args []string) (*parsedOptions, error) {
	o, err := e.parseArgsOrShowUsage(producerOptions, args, "This tool helps to read data from standard input and publish it to Kafka.")
	if err != nil {
		return nil, err
	}
	if err := e.checkRequiredOptions(o, "topic"); err != nil {
		return nil, err
	}
	names := []deprecatedOptionAlias{
		{"producer.config", "command-config", "Warning: --producer.config is deprecated and will be removed in a future version. Use --command-config instead."},
		{"producer-property", "command-property", "Warning: --producer-property is deprecated and will be removed in a future version. Use --command-property instead."},
		{"property", "reader-property", "Warning: --property is deprecated and will be removed in a future version. Use --reader-property instead."},
	}
	for _, r := range names {
		if o.has(r.old) && o.has(r.now) {
			return nil, e.exitWithUsage(producerOptions, "Options --%s and --%s cannot be specified together.", r.now, r.old)
		}
	}
	for _, r := range []deprecatedOptionAlias{names[1], names[0], names[2]} {
		o.applyDeprecatedAlias(e, r)
	}
	if o.has("max-partition-memory-bytes") {
		fmt.Fprintln(e.Out, "Warning: --max-partition-memory-bytes is deprecated and will be removed in Apache Kafka 5.0. Use --batch-size instead.")
	}
	if reader := o.stringValue("line-reader"); reader != "" && reader != "org.apache.kafka.tools.LineMessageReader" {
		return nil, exitWithMessage(e, "--line-reader %s is not supported by moldau's tools: only Kafka's LineMessageReader, which is the default", reader)
	}
	return o, e.validateBootstrapServers(o)
}

// applyDeprecatedAlias copies the arguments of a deprecated option to the option that replaces it, and
// prints a warning.
func (o *parsedOptions) applyDeprecatedAlias(e *Env, r deprecatedOptionAlias) {
	if !o.has(r.old) {
		return
	}
	fmt.Fprintln(e.Out, r.warning)
	o.args[r.now] = o.args[r.old]
	o.given = append(o.given, r.now)
}

// validateBootstrapServers checks the format of --bootstrap-server.
func (e *Env) validateBootstrapServers(o *parsedOptions) error {
	servers := o.stringValue("bootstrap-server")
	if strings.TrimSpace(servers) == "" {
		return e.exitWithUsage(o.known, "Error while validating the bootstrap address\n")
	}
	for server := range strings.SplitSeq(strings.TrimRight(servers, ","), ",") {
		if !serverPattern().MatchString(server) {
			return e.exitWithUsage(o.known, "Please provide valid host:port like host1:9091,host2:9092\n")
		}
	}
	return nil
}

// loadProducerConfigAndParser returns the producer's settings and the parser for input lines. It
// builds both from the command-line options and the properties files that they name.
func loadProducerConfigAndParser(o *parsedOptions) (properties, *textRecordParser, error) {
	if err := o.validateValues("reader-config"); err != nil {
		return nil, nil, err
	}
	file, err := loadProperties(o.stringValue("reader-config"))
	if err != nil {
		return nil, nil, err
	}
	reader, err := newTextRecordParser(file.withOverrides(o.allValues("reader-property")))
	if err != nil {
		return nil, nil, err
	}
	settings, err := loadProperties(o.stringValue("command-config"))
	if err != nil {
		return nil, nil, err
	}
	settings = settings.withOverrides(o.allValues("command-property"))
	settings["compression.type"] = "none"
	if o.has("compression-codec") {
		settings["compression.type"] = cmp.Or(o.stringValue("compression-codec"), "gzip")
	}
	for _, m := range [][3]string{ // Each entry is {setting name, option name, default value}.
		{"linger.ms", "timeout", "1000"},
		{"acks", "request-required-acks", "-1"},
		{"request.timeout.ms", "request-timeout-ms", "1500"},
		{"retries", "message-send-max-retries", "3"},
		{"retry.backoff.ms", "retry-backoff-ms", "100"},
		{"send.buffer.bytes", "socket-buffer-size", "102400"},
		{"buffer.memory", "max-memory-bytes", "33554432"},
		{"batch.size", "batch-size", ""},
		{"batch.size", "max-partition-memory-bytes", ""},
		{"metadata.max.age.ms", "metadata-expiry-ms", "300000"},
		{"max.block.ms", "max-block-ms", "60000"},
	} {
		if err := o.validateValues(m[1]); err != nil {
			return nil, nil, err
		}
		if _, ok := settings[m[0]]; o.has(m[1]) {
			settings[m[0]] = o.stringValue(m[1])
		} else if !ok {
			settings[m[0]] = m[2]
		}
	}
	return settings, reader, nil
}

// producerClientOptions converts the producer settings to franz-go client options.
func producerClientOptions(s properties) ([]kgo.Opt, error) {
	invalid := func(name, words string) error {
		return newConfigException(fmt.Sprintf("Invalid value %s for configuration %s: String must be one of: %s", s[name], name, words))
	}
	codec, ok := client.ParseCompressionCodec(s["compression.type"])
	if !ok {
		return nil, invalid("compression.type", "none, gzip, snappy, lz4, zstd")
	}
	id := cmp.Or(s["client.id"], "console-producer")
	opts := append(client.ProducerOptions(), kgo.ProducerBatchCompression(codec), kgo.AllowAutoTopicCreation(), kgo.ClientID(id),
		kgo.UnknownTopicRetries(20), kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil)))
	acks, ok := client.ProducerOptionsForAcks(s["acks"])
	if !ok {
		return nil, invalid("acks", "all, -1, 0, 1")
	}
	opts = append(opts, acks...)
	if s["enable.idempotence"] == "false" {
		opts = append(opts, kgo.DisableIdempotentWrite())
	}
	return opts, nil
}

const callbackLogger = "org.apache.kafka.clients.producer.internals.ErrorLoggingCallback"

// produceLines sends the lines of standard input. Kafka's tool exits with 0 after it has logged a failed record. This one
// does not, because a script would take the records for stored.
func (e *Env) produceLines(ctx context.Context, cl *client.Client, o *parsedOptions, settings properties, parser *textRecordParser) error {
	block := settings.durationFromMillis("max.block.ms", time.Minute)
	p := &client.Producer{Client: cl, Topic: o.stringValue("topic"), Timeout: block}
	if n, err := strconv.Atoi(settings["batch.size"]); err == nil {
		p.BatchBytes = max(n, 1)
	}
	delivery := settings.durationFromMillis("delivery.timeout.ms", 2*time.Minute)
	p.OnStored = func(client.Outgoing) {
		p.Timeout = delivery // max.block.ms limits only the wait for the topic.
	}
	p.OnRejected = func(r client.Outgoing, why *client.RejectedError) error {
		exception := exceptionForErrorCode(why.Code, fmt.Sprintf("line %d: %v", r.Place, why))
		if o.has("sync") {
			return exception
		}
		e.printLogLine("ERROR", callbackLogger, fmt.Sprintf("Error when sending message to topic %s with key: %s, value: %s with error:",
			r.Topic, formatLengthOrNull(r.Key), formatLengthOrNull(r.Value)))
		fmt.Fprintln(e.Err, exception.String())
		return nil
	}
	if o.has("sync") {
		p.BatchBytes = 1
	}
	err := p.Run(ctx, parser.parseRecords(recordtext.Input{From: e.In, Name: "standard input"}))
	_, isNotText := errors.AsType[*textfile.EncodingError](err)
	timedOut := errors.Is(err, context.DeadlineExceeded)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return &exitError{130} // The conventional exit code after SIGINT.
	case isNotText:
		return exitWithMessage(e, "%v, or send its bytes as they are with moldau produce --binary", err)
	case errors.Is(err, client.ErrRejected):
		return exitWithMessage(e, "%v", err)
	case errors.Is(err, kerr.UnknownTopicOrPartition), timedOut && p.Stored == 0:
		err = &javaException{errorsPackage + "TimeoutException", fmt.Sprintf("Topic %s not present in metadata after %d ms.", p.Topic, block.Milliseconds())}
	case timedOut:
		err = &javaException{errorsPackage + "TimeoutException", fmt.Sprintf("Only %d of %d records were acknowledged after %d ms.", p.Stored, p.Sent, delivery.Milliseconds())}
	}
	return e.exitWithException(err)
}

func formatLengthOrNull(b []byte) string {
	if b == nil {
		return "null"
	}
	return fmt.Sprintf("%d bytes", len(b))
}
