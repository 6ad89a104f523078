package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
)

var transactionsCommand = &commandSpec{
	prog: "kafka-transactions.sh", help: "Show transactions and producers, and find and abort hanging transactions.",
	params: []argumentSpec{
		{long: "--version", short: "-v", flag: true, help: "print the version"},
		{long: "--command-config", help: "a properties file for the admin client"},
		{long: "--bootstrap-server", required: true, help: "bootstrap brokers, HOST:PORT[,...]"},
	},
	subs: []*commandSpec{
		{prog: "kafka-transactions.sh list", help: "List the transactional ids.", params: []argumentSpec{
			{long: "--duration-filter", help: "only transactions that began more than these milliseconds ago"},
			{long: "--transactional-id-pattern", help: "only ids that match this regular expression"},
		}},
		{prog: "kafka-transactions.sh describe", help: "Show the state of a transactional id.", params: []argumentSpec{
			{long: "--transactional-id", required: true, help: "the id"},
		}},
		{prog: "kafka-transactions.sh describe-producers", help: "Show the producers of a partition.", params: []argumentSpec{
			{long: "--broker-id", help: "ask this replica instead of the leader"},
			{long: "--topic", required: true, help: "the topic"},
			{long: "--partition", required: true, help: "the partition"},
		}},
		{prog: "kafka-transactions.sh abort", help: "Write an abort marker to a partition.", params: []argumentSpec{
			{long: "--topic", required: true, help: "the topic"},
			{long: "--partition", required: true, help: "the partition"},
			{long: "--start-offset", help: "the first offset of the transaction"},
			{long: "--producer-id", help: "instead of --start-offset, with both epochs"},
			{long: "--producer-epoch", help: "the producer's epoch"},
			{long: "--coordinator-epoch", help: "the coordinator's epoch"},
		}},
		{prog: "kafka-transactions.sh find-hanging", help: "Find open transactions that no coordinator will end.", params: []argumentSpec{
			{long: "--broker-id", help: "search the replicas of this broker"},
			{long: "--max-transaction-timeout", help: "only transactions without a batch for more than these minutes; default 15"},
			{long: "--topic", help: "search this topic"},
			{long: "--partition", help: "search this partition of the topic"},
		}},
		{prog: "kafka-transactions.sh forceTerminateTransaction", help: "Abort the open transaction of an id, and fence its producer.", params: []argumentSpec{
			{long: "--transactionalId", required: true, help: "the id"},
		}},
	},
}

// transactionNumbers lists the options of kafka-transactions that are numbers, with their Java types.
var transactionNumbers = []struct {
	option, class string
	bits          int
}{
	{"--duration-filter", "Long", 64},
	{"--broker-id", "Integer", 32},
	{"--max-transaction-timeout", "Integer", 32},
	{"--partition", "Integer", 32},
	{"--start-offset", "Long", 64},
	{"--producer-id", "Long", 64},
	{"--producer-epoch", "Short", 16},
	{"--coordinator-epoch", "Integer", 32},
}

// transactionTool is one run of kafka-transactions.
type transactionTool struct {
	*Env
	*parsedArgs

	cl      *client.Client
	numbers map[string]int64
}

// runKafkaTransactions implements the kafka-transactions command.
func runKafkaTransactions(ctx context.Context, e *Env, args []string) error {
	if len(args) > 0 && (args[0] == "--version" || args[0] == "-v") {
		fmt.Fprintln(e.Out, kafkaVersion)
		return nil
	}
	p, err := transactionsCommand.parse(e, args)
	if _, ok := errors.AsType[*exitError](err); ok {
		return &exitError{1} // Also for --help.
	}
	if err != nil {
		return err
	}
	t := transactionTool{Env: e, parsedArgs: p, numbers: map[string]int64{
		"--duration-filter": -1, "--broker-id": client.AnyBroker, "--max-transaction-timeout": 15,
	}}
	for _, n := range transactionNumbers {
		if !p.has(n.option) {
			continue
		}
		if t.numbers[n.option], err = strconv.ParseInt(p.stringValue(n.option), 10, n.bits); err != nil {
			return transactionsCommand.findSubcommand(p.command).exitWithUsageError(e,
				"argument %s: could not convert '%s' to %s (For input string: %[2]q)", n.option, p.stringValue(n.option), n.class)
		}
	}
	if t.cl, err = connectAdminClient(ctx, e, p, "listNodes"); err != nil {
		return err
	}
	defer t.cl.Close()
	return map[string]func(context.Context) error{
		"list": t.list, "describe": t.describe, "describe-producers": t.describeProducers,
		"abort": t.abort, "find-hanging": t.findHanging, "forceTerminateTransaction": t.terminate,
	}[p.command](ctx)
}

func (t transactionTool) partition() client.TopicPartition {
	return client.TopicPartition{Topic: t.stringValue("--topic"), Partition: int32(t.numbers["--partition"])}
}

func (t transactionTool) broker() int32 { return int32(t.numbers["--broker-id"]) }

// fail prints what has failed and why, unless err is nil.
func (t transactionTool) fail(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return exitWithMessage(t.Env, "%s: %s. Enable debug logging for additional detail.", fmt.Sprintf(format, args...), toJavaException(err).message)
}

func cells(values ...any) (row []string) {
	for _, v := range values {
		row = append(row, fmt.Sprint(v))
	}
	return row
}

func (t transactionTool) list(ctx context.Context) error {
	req := &kmsg.ListTransactionsRequest{DurationFilterMillis: t.numbers["--duration-filter"]}
	if pattern := t.stringValue("--transactional-id-pattern"); pattern != "" {
		req.TransactionalIDPattern = &pattern
	}
	listed, err := t.cl.ListMatchingTransactions(ctx, req)
	if err != nil {
		return t.fail(err, "Failed to list transactions")
	}
	rows := [][]string{{"TransactionalId", "Coordinator", "ProducerId", "TransactionState"}}
	for _, l := range listed {
		rows = append(rows, cells(l.TransactionalID, l.Coordinator, l.ProducerID, l.TransactionState))
	}
	printTabSeparatedTable(t.Out, rows)
	return nil
}

func (t transactionTool) describe(ctx context.Context) error {
	id := t.stringValue("--transactional-id")
	d, err := t.cl.DescribeTransaction(ctx, id)
	if errors.Is(err, kerr.TransactionalIDNotFound) {
		err = exceptionForErrorCode(kerr.TransactionalIDNotFound, "DescribeTransactions request for transactionalId `"+id+"` failed because the ID could not be found")
	}
	if err != nil {
		return t.fail(err, "Failed to describe transaction state of transactional-id `%s`", id)
	}
	var start, duration any = "None", "None"
	if d.StartTimestamp >= 0 {
		start, duration = d.StartTimestamp, time.Now().UnixMilli()-d.StartTimestamp
	}
	var partitions []string
	for _, topic := range d.Topics.Sorted() {
		for _, n := range topic.Partitions {
			partitions = append(partitions, client.TopicPartition{Topic: topic.Topic, Partition: n}.String())
		}
	}
	printTabSeparatedTable(t.Out, [][]string{
		{
			"CoordinatorId", "TransactionalId", "ProducerId", "ProducerEpoch", "TransactionState", "TransactionTimeoutMs",
			"CurrentTransactionStartTimeMs", "TransactionDurationMs", "TopicPartitions",
		},
		cells(d.Coordinator, id, d.ProducerID, d.ProducerEpoch, d.State, d.TimeoutMillis, start, duration, strings.Join(partitions, ",")),
	})
	return nil
}

func (t transactionTool) describeProducers(ctx context.Context) error {
	producers, err := t.cl.PartitionProducers(ctx, t.broker(), []client.TopicPartition{t.partition()})
	if err != nil {
		asked := "leader"
		if t.has("--broker-id") {
			asked = fmt.Sprint("broker ", t.broker())
		}
		return t.fail(err, "Failed to describe producers for partition %s on %s", t.partition(), asked)
	}
	rows := [][]string{{"ProducerId", "ProducerEpoch", "LatestCoordinatorEpoch", "LastSequence", "LastTimestamp", "CurrentTransactionStartOffset"}}
	for _, p := range producers {
		var start any = "None"
		if p.CurrentTxnStartOffset >= 0 {
			start = p.CurrentTxnStartOffset
		}
		rows = append(rows, cells(p.ProducerID, p.ProducerEpoch, p.CoordinatorEpoch, p.LastSequence, p.LastTimestamp, start))
	}
	printTabSeparatedTable(t.Out, rows)
	return nil
}

func (t transactionTool) abort(ctx context.Context) error {
	at := t.partition()
	m := kmsg.WriteTxnMarkersRequestMarker{
		ProducerID: t.numbers["--producer-id"], ProducerEpoch: int16(t.numbers["--producer-epoch"]), CoordinatorEpoch: int32(t.numbers["--coordinator-epoch"]),
		Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: at.Topic, Partitions: []int32{at.Partition}}},
	}
	switch {
	case t.has("--start-offset"):
		producers, err := t.cl.PartitionProducers(ctx, client.AnyBroker, []client.TopicPartition{at})
		if err != nil {
			return t.fail(err, "Failed to validate producer state for partition %s", at)
		}
		start := t.numbers["--start-offset"]
		i := slices.IndexFunc(producers, func(p client.PartitionProducer) bool { return start >= 0 && p.CurrentTxnStartOffset == start })
		if i < 0 {
			return exitWithMessage(t.Env, "Could not find any open transactions starting at offset %d on partition %s", start, at)
		}
		m.ProducerID, m.ProducerEpoch, m.CoordinatorEpoch = producers[i].ProducerID, int16(producers[i].ProducerEpoch), producers[i].CoordinatorEpoch
	case !t.has("--producer-id"):
		return exitWithMessage(t.Env, "The transaction to abort must be identified either with --start-offset (for brokers on 3.0 or above) "+
			"or with --producer-id, --producer-epoch, and --coordinator-epoch (for older brokers)")
	case !t.has("--producer-epoch"):
		return exitWithMessage(t.Env, "Missing required argument --producer-epoch")
	case !t.has("--coordinator-epoch"):
		return exitWithMessage(t.Env, "Missing required argument --coordinator-epoch")
	}
	m.CoordinatorEpoch = max(m.CoordinatorEpoch, 0) // It is -1 before the producer's first marker.
	resp, err := client.SendRequest[*kmsg.WriteTxnMarkersResponse](ctx, t.cl, &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{m}})
	if err == nil {
		err = firstMarkerError(resp)
	}
	return t.fail(err, "Failed to abort transaction AbortTransactionSpec(topicPartition=%s, producerId=%d, producerEpoch=%d, coordinatorEpoch=%d)",
		at, m.ProducerID, m.ProducerEpoch, m.CoordinatorEpoch)
}

func firstMarkerError(resp *kmsg.WriteTxnMarkersResponse) error {
	for _, m := range resp.Markers {
		for _, topic := range m.Topics {
			if len(topic.Partitions) > 0 {
				return kerr.ErrorForCode(topic.Partitions[0].ErrorCode)
			}
		}
	}
	return errors.New("the broker did not answer for the partition")
}

func (t transactionTool) findHanging(ctx context.Context) error {
	switch {
	case !t.has("--topic") && !t.has("--broker-id"):
		return exitWithMessage(t.Env, "The `find-hanging` command requires either --topic or --broker-id to limit the scope of the search")
	case !t.has("--topic") && t.has("--partition"):
		return exitWithMessage(t.Env, "The --partition argument requires --topic to be provided")
	}
	partitions, err := t.partitionsToSearch(ctx)
	if err != nil {
		return err
	}
	hanging, err := t.cl.FindHangingTransactions(ctx, t.broker(), partitions, time.Duration(t.numbers["--max-transaction-timeout"])*time.Minute)
	if err != nil {
		return t.fail(err, "Failed to search %d partitions", len(partitions))
	}
	rows := [][]string{{"Topic", "Partition", "ProducerId", "ProducerEpoch", "CoordinatorEpoch", "StartOffset", "LastTimestamp", "Duration(min)"}}
	for _, p := range hanging {
		rows = append(rows, cells(p.Topic, p.Partition, p.ProducerID, p.ProducerEpoch, p.CoordinatorEpoch, p.CurrentTxnStartOffset,
			p.LastTimestamp, int64(time.Since(time.UnixMilli(p.LastTimestamp))/time.Minute)))
	}
	printTabSeparatedTable(t.Out, rows)
	return nil
}

func (t transactionTool) partitionsToSearch(ctx context.Context) (partitions []client.TopicPartition, _ error) {
	if t.has("--partition") {
		return []client.TopicPartition{t.partition()}, nil
	}
	var names []string
	if t.has("--topic") {
		names = []string{t.stringValue("--topic")}
	}
	m, err := t.cl.ReadMetadata(ctx, client.AnyBroker, names)
	if err != nil {
		return nil, t.fail(err, "Failed to list topics")
	}
	for _, topic := range m.Topics {
		if err := kerr.ErrorForCode(topic.ErrorCode); err != nil {
			return nil, t.fail(err, "Failed to describe %d topics", len(m.Topics))
		}
		for _, p := range topic.Partitions {
			if !t.has("--broker-id") || slices.Contains(p.Replicas, t.broker()) {
				partitions = append(partitions, client.TopicPartition{Topic: *topic.Topic, Partition: p.Partition})
			}
		}
	}
	return partitions, nil
}

func (t transactionTool) terminate(ctx context.Context) error {
	id := t.stringValue("--transactionalId")
	return t.fail(t.cl.FenceProducer(ctx, id), "Failed to force terminate transactionalId `%s`", id)
}
