package clients

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
	"github.com/moldau-broker/moldau/compat/scenario/client"
)

// franzgoScenarios test the franz-go client without consumer groups.
var franzgoScenarios = []scenario.Scenario{
	{ID: "clients.franz-go.codecs", Level: scenario.Core, Rule: "franz-go reads back what it wrote with every codec: null and empty values, headers and timestamps.", Sources: []string{"DefaultRecordBatch.java"}, Run: testFranzCompressionCodecs},
	{ID: "clients.franz-go.broken-connections", Level: scenario.Core, Rule: "A producer of franz-go writes each record once and in order, although some responses are lost with their connections.", Sources: []string{"KIP-98"}, Run: testFranzSurvivesBrokenConnections},
	{ID: "clients.franz-go.large", Level: scenario.Core, Rule: "franz-go reads a record that is larger than all limits of its fetches.", Sources: []string{"KIP-74"}, Run: testFranzReadsLargeRecord},
	{ID: "clients.franz-go.out-of-range", Level: scenario.Core, Rule: "A consumer of franz-go whose offset was deleted continues at the start of the log, or returns an error if it is configured so.", Sources: []string{"UnifiedLog.java"}, Run: testFranzOffsetOutOfRange},
	{ID: "clients.franz-go.fenced", Level: scenario.Core, Rule: "The second producer with a transactional id fences the first, whose records are invisible with read_committed.", Sources: []string{"KIP-98"}, Run: testFranzFencesOldProducer},
	{ID: "clients.franz-go.exactly-once", Level: scenario.Core, Rule: "A group of franz-go that copies a topic in transactions copies each record once, although some are aborted and one is left open.", Sources: []string{"KIP-447"}, Limit: time.Minute, Run: testFranzExactlyOnce},
	{ID: "clients.franz-go.admin", Level: scenario.Core, Rule: "The admin client of franz-go creates, changes, describes and deletes topics and groups.", Sources: []string{"ControllerApis.scala"}, Run: testFranzAdmin},
}

// produceWithFranz produces records with a franz-go client. An error fails the scenario.
func produceWithFranz(t *scenario.T, cl *kgo.Client, records ...*kgo.Record) {
	t.RequireNoError("produce by franz-go", cl.ProduceSync(t.Context(), records...).FirstErr())
}

// newNumberedRecords returns n records with consecutive numbers as values. It distributes them
// round-robin over the partitions.
func newNumberedRecords(topic string, partitions, from, n int) (all []*kgo.Record) {
	for i := range n {
		all = append(all, &kgo.Record{Topic: topic, Partition: int32(i % partitions), Value: fmt.Append(nil, from+i)})
	}
	return all
}

// checkSameElements fails the scenario unless both lists have the same elements in any order.
func checkSameElements(t *scenario.T, what string, got, want []string) {
	got, want = slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))
	if slices.Equal(got, want) {
		return
	}
	count := map[string]int{}
	for _, v := range got {
		count[v]++
	}
	for _, v := range want {
		count[v]--
	}
	var missing, more []string
	for _, v := range slices.Compact(append(got, want...)) {
		switch {
		case count[v] < 0:
			missing = append(missing, v)
		case count[v] > 0:
			more = append(more, v)
		}
		count[v] = 0
	}
	t.Fatalf("%s: %s are missing, %s too many", what, scenario.FormatValue(missing), scenario.FormatValue(more))
}

func testFranzCompressionCodecs(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	start := time.UnixMilli(time.Now().UnixMilli())
	for name, codec := range scenario.InOrder(map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
		"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}) {
		t.SetFailurePrefix(name)
		producer := client.NewFranzClient(t, kgo.ProducerBatchCompression(codec), kgo.ProducerLinger(5*time.Millisecond))
		sent := []*kgo.Record{
			{Value: []byte("value")},
			{Key: []byte("key")},
			{Key: []byte{}, Value: []byte{}},
			{Key: []byte("key"), Value: []byte(strings.Repeat("long ", 2000))},
			{Value: []byte("headers"), Headers: []kgo.RecordHeader{{Key: "a", Value: []byte("1")}, {Key: "a", Value: nil}, {Key: "", Value: []byte{}}}},
			{Value: []byte("time"), Timestamp: start.Add(-time.Minute)},
		}
		for _, r := range sent {
			r.Topic = topic
			if r.Timestamp.IsZero() {
				r.Timestamp = start
			}
		}
		produceWithFranz(t, producer, sent...)
		reader := client.NewFranzClient(t, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(sent[0].Offset)}}))
		for i, r := range client.PollFranzRecords(t, reader, len(sent)) {
			scenario.RequireEqual(t, fmt.Sprint("record ", i), formatFranzRecord(r), formatFranzRecord(sent[i]))
		}
	}
	t.SetFailurePrefix("")
}

// formatFranzRecord formats a record as text, distinguishing null values from empty ones.
func formatFranzRecord(r *kgo.Record) string {
	out := fmt.Appendf(nil, "%d: %s %s %d", r.Offset, quoteOrNull(r.Key), quoteOrNull(r.Value), r.Timestamp.UnixMilli())
	for _, h := range r.Headers {
		out = fmt.Appendf(out, " %s=%s", h.Key, quoteOrNull(h.Value))
	}
	return string(out)
}

func quoteOrNull(b []byte) string {
	if b == nil {
		return "null"
	}
	return fmt.Sprintf("%q", b)
}

func testFranzSurvivesBrokenConnections(t *scenario.T) {
	t.RequireAPIs(kmsg.InitProducerID)
	const n, cuts = 2000, 5
	topic := t.CreateUniqueTopic(1)
	lossy := client.NewDisconnectingDialer(t)
	producer := client.NewFranzClient(t, kgo.Dialer(lossy.DialContext), kgo.ProducerBatchMaxBytes(2000), kgo.RetryBackoffFn(func(int) time.Duration { return time.Millisecond }))
	produceWithFranz(t, producer, newNumberedRecords(topic, 1, 0, 1)...)
	lossy.Left.Store(cuts)
	produceWithFranz(t, producer, newNumberedRecords(topic, 1, 1, n-1)...)
	scenario.RequireEqual(t, "broken connections", lossy.Cuts.Load(), cuts)
	reader := client.NewFranzClient(t, kgo.ConsumeTopics(topic))
	scenario.RequireEqualLists(t, "values", client.FranzRecordValues(client.PollFranzRecords(t, reader, n)), client.ConsecutiveNumberStrings(0, n))
	scenario.RequireEqual(t, "end of the log", t.EndOffset(topic), n)
}

func testFranzReadsLargeRecord(t *scenario.T) {
	const size = 5 << 20
	topic := t.CreateUniqueTopic(1, fmt.Sprint("max.message.bytes=", size+1024))
	producer := client.NewFranzClient(t, kgo.ProducerBatchMaxBytes(size+1024), kgo.ProducerBatchCompression(kgo.NoCompression()))
	produceWithFranz(t, producer, &kgo.Record{Topic: topic, Value: make([]byte, size)}, &kgo.Record{Topic: topic, Value: []byte("after")})
	reader := client.NewFranzClient(t, kgo.ConsumeTopics(topic), kgo.FetchMaxBytes(64<<10), kgo.FetchMaxPartitionBytes(1<<10))
	got := client.PollFranzRecords(t, reader, 2)
	scenario.RequireEqual(t, "bytes of the large record", len(got[0].Value), size)
	scenario.RequireEqual(t, "the next record", string(got[1].Value), "after")
}

func testFranzOffsetOutOfRange(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	produceWithFranz(t, client.NewFranzClient(t), newNumberedRecords(topic, 1, 0, 10)...)
	t.RequireNoErrorCode("delete records", t.DeleteRecords(topic, 4).ErrorCode)
	at := kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(2)}})
	scenario.RequireEqualLists(t, "values", client.FranzRecordValues(client.PollFranzRecords(t, client.NewFranzClient(t, at), 6)), client.ConsecutiveNumberStrings(4, 6))
	strict := client.NewFranzClient(t, at, kgo.ConsumeResetOffset(kgo.NoResetOffset()))
	err := strict.PollFetches(t.Context()).Err()
	if !errors.Is(err, kerr.OffsetOutOfRange) {
		t.Fatalf("a consumer without offset reset: got %v, want OFFSET_OUT_OF_RANGE", err)
	}
}

func testFranzFencesOldProducer(t *scenario.T) {
	topic, id := t.CreateUniqueTopic(1), t.NewTransactionalID()
	transactional := func() *kgo.Client {
		cl := client.NewFranzClient(t, kgo.TransactionalID(id), kgo.TransactionTimeout(time.Minute))
		if _, _, err := cl.ProducerID(t.Context()); err != nil {
			t.Fatalf("a producer id: %v", err)
		}
		return cl
	}
	begin := func(cl *kgo.Client, value string) {
		t.RequireNoError("begin", cl.BeginTransaction())
		produceWithFranz(t, cl, &kgo.Record{Topic: topic, Value: []byte(value)})
	}
	first := transactional()
	begin(first, "by the first producer")
	second := transactional()
	if err := first.EndTransaction(t.Context(), kgo.TryCommit); !errors.Is(err, kerr.InvalidProducerEpoch) && !errors.Is(err, kerr.ProducerFenced) {
		t.Fatalf("commit of the fenced producer: got %v, want INVALID_PRODUCER_EPOCH or PRODUCER_FENCED", err)
	}
	begin(second, "by the second producer")
	t.RequireNoError("commit of the second producer", second.EndTransaction(t.Context(), kgo.TryCommit))
	reader := client.NewFranzClient(t, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	scenario.RequireEqualLists(t, "committed values", client.FranzRecordValues(client.PollFranzRecords(t, reader, 1)), []string{"by the second producer"})
}

func testFranzExactlyOnce(t *scenario.T) {
	t.RequireAPIs(kmsg.AddOffsetsToTxn, kmsg.TxnOffsetCommit)
	const n, partitions = 300, 3
	from, to, group, id := t.CreateUniqueTopic(partitions), t.CreateUniqueTopic(1), t.NewGroupID(), t.NewTransactionalID()
	produceWithFranz(t, client.NewFranzClient(t, kgo.RecordPartitioner(kgo.ManualPartitioner())), newNumberedRecords(from, partitions, 0, n)...)
	copied := 0
	for session, lives := range []int{4, 6, 1 << 30} { // The first two sessions close in the middle of a transaction.
		s, err := kgo.NewGroupTransactSession(
			kgo.SeedBrokers(t.CurrentBrokerAddr()), kgo.Dialer(t.DialContext), kgo.MetadataMinAge(50*time.Millisecond), kgo.FetchMaxWait(100*time.Millisecond),
			kgo.TransactionalID(id), kgo.ConsumerGroup(group), kgo.ConsumeTopics(from), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
			kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.HeartbeatInterval(200*time.Millisecond),
		)
		if err != nil {
			t.Fatalf("session %d: %v", session, err)
		}
		t.Cleanup(s.Close)
		for turn := 1; turn <= lives && copied < n; turn++ {
			copied += copyRecordsInTransaction(t, s, to, turn == lives, turn%3 == 0)
		}
		s.Close()
	}
	reader := client.NewFranzClient(t, kgo.ConsumeTopics(to), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	checkSameElements(t, "copied", client.FranzRecordValues(client.PollFranzRecords(t, reader, n)), client.ConsecutiveNumberStrings(0, n))
}

// copyRecordsInTransaction polls up to 20 records and produces their values to the topic "to" in one
// transaction. If leave is true, the transaction stays open. Otherwise it is committed, or aborted if
// abort is true. The function returns the number of committed records.
func copyRecordsInTransaction(t *scenario.T, s *kgo.GroupTransactSession, to string, leave, abort bool) int {
	polled := s.PollRecords(t.Context(), 20)
	t.RequireNoError("poll", polled.Err())
	t.RequireNoError("begin", s.Begin())
	var out []*kgo.Record
	for _, r := range polled.Records() {
		out = append(out, &kgo.Record{Topic: to, Value: r.Value})
	}
	t.RequireNoError("produce in a transaction", s.ProduceSync(t.Context(), out...).FirstErr())
	if leave {
		return 0
	}
	committed, err := s.End(t.Context(), kgo.TransactionEndTry(!abort))
	switch {
	case err != nil:
		t.Fatalf("end of a transaction: %v", err)
	case !committed:
		return 0
	}
	return len(out)
}

func testFranzAdmin(t *scenario.T) {
	t.RequireAPIs(kmsg.CreatePartitions, kmsg.IncrementalAlterConfigs, kmsg.DescribeConfigs, kmsg.DeleteRecords,
		kmsg.DescribeGroups, kmsg.DeleteGroups, kmsg.DeleteTopics)
	admin := kadm.NewClient(client.NewFranzClient(t))
	topic, group := t.UniqueName("admin"), t.NewGroupID()
	_, err := admin.CreateTopic(t.Context(), 2, 1, map[string]*string{"retention.ms": new("1234567")}, topic)
	t.RequireNoError("create a topic", err)
	t.DeleteTopicOnCleanup(topic)
	t.WaitForPartitions(topic, 2)
	produceWithFranz(t, client.NewFranzClient(t, kgo.RecordPartitioner(kgo.ManualPartitioner())), newNumberedRecords(topic, 2, 0, 10)...)

	more, err := admin.CreatePartitions(t.Context(), 1, topic)
	t.RequireNoError("more partitions", err)
	t.RequireNoError("more partitions", more.Error())
	t.WaitForPartitions(topic, 3)
	topics, err := admin.ListTopics(t.Context(), topic)
	t.RequireNoError("list topics", err)
	scenario.RequireEqual(t, "partitions", len(topics[topic].Partitions), 3)

	altered, err := admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Op: kadm.SetConfig, Name: "retention.ms", Value: new("7654321")}, {Op: kadm.AppendConfig, Name: "cleanup.policy", Value: new("compact")}}, topic)
	t.RequireNoError("alter settings", err)
	_, err = altered.On(topic, func(r *kadm.AlterConfigsResponse) error { return r.Err })
	t.RequireNoError("alter settings", err)
	for name, want := range scenario.InOrder(map[string]string{"retention.ms": "7654321", "cleanup.policy": "delete,compact"}) {
		scenario.WaitUntilEqual(t, "the altered topic config "+name, func() string {
			described, err := admin.DescribeTopicConfigs(t.Context(), topic)
			t.RequireNoError("describe settings", err)
			got := map[string]string{}
			for _, c := range described[0].Configs {
				got[c.Key] = c.MaybeValue()
			}
			return got[name]
		}, want)
	}

	deleted, err := admin.DeleteRecords(t.Context(), kadm.Offsets{topic: {0: {Topic: topic, Partition: 0, At: 2}}})
	t.RequireNoError("delete records", err)
	t.RequireNoError("delete records", deleted.Error())
	starts, err := admin.ListStartOffsets(t.Context(), topic)
	t.RequireNoError("starts", err)
	ends, err := admin.ListEndOffsets(t.Context(), topic)
	t.RequireNoError("ends", err)
	for p, want := range scenario.InOrder(map[int32][2]int64{0: {2, 5}, 1: {0, 5}, 2: {0, 0}}) {
		start, _ := starts.Lookup(topic, p)
		end, _ := ends.Lookup(topic, p)
		scenario.RequireEqual(t, fmt.Sprint("offsets of partition ", p), [2]int64{start.Offset, end.Offset}, want)
	}

	t.RequireNoError("commit", admin.CommitAllOffsets(t.Context(), group, kadm.Offsets{topic: {0: {Topic: topic, Partition: 0, At: 4}, 1: {Topic: topic, Partition: 1, At: 1}}}))
	lags, err := admin.Lag(t.Context(), group)
	t.RequireNoError("lag", err)
	lag := lags[group]
	t.RequireNoError("lag", lag.Error())
	scenario.RequireEqual(t, "lag of the group", lag.Lag.Total(), 5)
	removed, err := admin.DeleteGroups(t.Context(), group)
	t.RequireNoError("delete the group", err)
	t.RequireNoError("delete the group", removed.Error())
	gone, err := admin.DeleteTopics(t.Context(), topic)
	t.RequireNoError("delete the topic", err)
	t.RequireNoError("delete the topic", gone.Error())
	t.WaitUntil("the topic's end", func() bool { return !t.TopicExists(topic) })
}
