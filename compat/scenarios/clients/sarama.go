package clients

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
	"github.com/moldau-broker/moldau/compat/scenario/client"
)

// saramaScenarios test the sarama client. sarama is configured with a Kafka release, which
// determines the request versions that it uses.
var saramaScenarios = []scenario.Scenario{
	{ID: "clients.sarama.codecs", Level: scenario.Core, Rule: "sarama reads back what it wrote with every codec: null and empty values, headers and timestamps.", Sources: []string{"DefaultRecordBatch.java"}, Run: repeatForAllKafkaReleases(testSaramaCompressionCodecs)},
	{ID: "clients.sarama.broken-connections", Level: scenario.Core, Rule: "An idempotent producer of sarama writes each record once and in order, although some responses are lost with their connections.", Sources: []string{"KIP-98"}, Run: repeatForAllKafkaReleases(testSaramaSurvivesBrokenConnections)},
	{ID: "clients.sarama.group", Level: scenario.Core, Rule: "Members of a group of sarama share the partitions, take over from a member that leaves, and continue at the committed offsets.", Sources: []string{"GroupMetadataManager.java"}, Limit: time.Minute, Run: repeatForAllKafkaReleases(testSaramaConsumerGroup)},
	{ID: "clients.sarama.offsets", Level: scenario.Core, Rule: "The offset manager of sarama finds the offsets and metadata that an earlier one committed.", Sources: []string{"OffsetMetadataManager.java"}, Run: repeatForAllKafkaReleases(testSaramaOffsetManager)},
	{ID: "clients.sarama.out-of-range", Level: scenario.Core, Rule: "sarama returns its out-of-range error for an offset outside of the log.", Sources: []string{"UnifiedLog.java"}, Run: repeatForAllKafkaReleases(testSaramaOffsetOutOfRange)},
	{ID: "clients.sarama.transactions", Level: scenario.Core, Rule: "With read_committed, consumers see the records and group offsets of committed transactions of sarama, and nothing of aborted ones.", Sources: []string{"KIP-98"}, Run: repeatForAllKafkaReleases(testSaramaTransactions)},
	{ID: "clients.sarama.admin", Level: scenario.Core, Rule: "The admin client of sarama creates, changes, describes and deletes topics and groups.", Sources: []string{"ControllerApis.scala"}, Run: repeatForKafkaReleases(client.SaramaReleases[1:], testSaramaAdmin)}, // Skips release 1.0, for which sarama uses request versions that Kafka 4.0 removed.
}

// repeatForAllKafkaReleases returns a scenario function that calls run once for each Kafka release in
// client.SaramaReleases.
func repeatForAllKafkaReleases(run func(s *client.SaramaFixture)) func(t *scenario.T) {
	return repeatForKafkaReleases(client.SaramaReleases, run)
}

func repeatForKafkaReleases(releases []sarama.KafkaVersion, run func(s *client.SaramaFixture)) func(t *scenario.T) {
	return func(t *scenario.T) {
		for _, release := range releases {
			t.SetFailurePrefix("as " + release.String())
			run(&client.SaramaFixture{T: t, Release: release})
		}
		t.SetFailurePrefix("")
	}
}

func testSaramaCompressionCodecs(s *client.SaramaFixture) {
	topic := s.T.CreateUniqueTopic(1)
	codecs := []sarama.CompressionCodec{sarama.CompressionNone, sarama.CompressionGZIP, sarama.CompressionSnappy, sarama.CompressionLZ4}
	if s.Release.IsAtLeast(sarama.V2_1_0_0) {
		codecs = append(codecs, sarama.CompressionZSTD)
	}
	start := time.UnixMilli(time.Now().UnixMilli())
	for _, codec := range codecs {
		c := s.NewConfig()
		c.Producer.Compression = codec
		sent := []*sarama.ProducerMessage{
			{Value: sarama.StringEncoder("value")},
			{Key: sarama.StringEncoder("key")},
			{Key: sarama.ByteEncoder{}, Value: sarama.ByteEncoder{}},
			{Key: sarama.StringEncoder("key"), Value: sarama.StringEncoder(strings.Repeat("long ", 2000))},
			{Value: sarama.StringEncoder("headers"), Headers: []sarama.RecordHeader{{Key: []byte("a"), Value: []byte("1")}, {Key: []byte("a"), Value: []byte("2")}}},
			{Value: sarama.StringEncoder("time"), Timestamp: start.Add(-time.Minute)},
		}
		for _, m := range sent {
			m.Topic = topic
			if m.Timestamp.IsZero() {
				m.Timestamp = start
			}
		}
		s.T.RequireNoError(codec.String(), s.NewProducer(c).SendMessages(sent))
		for i, m := range s.ReadRecords(c, topic, sent[0].Offset, len(sent)) {
			scenario.RequireEqual(s.T, fmt.Sprint(codec, ", record ", i), formatSaramaRecord(m.Offset, m.Key, m.Value, m.Timestamp), formatSaramaRecord(sent[i].Offset, encodeSaramaValue(sent[i].Key), encodeSaramaValue(sent[i].Value), sent[i].Timestamp))
			scenario.RequireEqual(s.T, fmt.Sprint(codec, ", headers of record ", i), len(m.Headers), len(sent[i].Headers))
			for j, h := range m.Headers {
				scenario.RequireEqual(s.T, "header", string(h.Key)+"="+string(h.Value), string(sent[i].Headers[j].Key)+"="+string(sent[i].Headers[j].Value))
			}
		}
	}
}

func formatSaramaRecord(offset int64, key, value []byte, at time.Time) string {
	return fmt.Sprintf("%d: %s %s %d", offset, quoteOrNull(key), quoteOrNull(value), at.UnixMilli())
}

func encodeSaramaValue(e sarama.Encoder) []byte {
	if e == nil {
		return nil
	}
	b, _ := e.Encode() // Encoding byte slices and strings cannot fail.
	if b == nil {
		b = []byte{}
	}
	return b
}

func testSaramaSurvivesBrokenConnections(s *client.SaramaFixture) {
	s.T.RequireAPIs(kmsg.InitProducerID)
	const n, cuts = 40, 5
	topic := s.T.CreateUniqueTopic(1)
	c := s.NewConfig()
	lossy := client.NewDisconnectingDialer(s.T)
	c.Net.Proxy.Dialer = lossy
	c.Producer.Idempotent = true
	p := s.NewProducer(c)
	s.ProduceNumberedRecords(p, topic, 1, 0, 1)
	lossy.Left.Store(cuts)
	for i := 1; i < n; i++ {
		s.ProduceNumberedRecords(p, topic, 1, i, 1)
	}
	scenario.RequireEqual(s.T, "broken connections", lossy.Cuts.Load(), cuts)
	scenario.RequireEqualLists(s.T, "values", client.SaramaRecordValues(s.ReadRecords(s.NewConfig(), topic, 0, n)), client.ConsecutiveNumberStrings(0, n))
	scenario.RequireEqual(s.T, "end of the log", s.T.EndOffset(topic), n)
}

func testSaramaConsumerGroup(s *client.SaramaFixture) {
	const partitions = 4
	topic, group := s.T.CreateUniqueTopic(partitions), s.T.NewGroupID()
	a, b := s.NewGroupMember(group, topic), s.NewGroupMember(group, topic)
	s.WaitForAssignments([]*client.SaramaGroupMember{a, b}, 2, 2)
	p := s.NewProducer(s.NewConfig())
	s.ProduceNumberedRecords(p, topic, partitions, 0, 40)
	ofA, ofB := s.ReadRecordsFromGroupMember(a, 20), s.ReadRecordsFromGroupMember(b, 20)
	checkSameElements(s.T, "records of two members", client.SaramaRecordValues(append(ofA, ofB...)), client.ConsecutiveNumberStrings(0, 40))
	a.Commit(ofA)
	b.Commit(ofB)
	b.Leave()
	s.WaitForAssignments([]*client.SaramaGroupMember{a}, partitions)
	s.ProduceNumberedRecords(p, topic, partitions, 40, 40)
	checkSameElements(s.T, "records of the remaining member", client.SaramaRecordValues(s.ReadRecordsFromGroupMember(a, 40)), client.ConsecutiveNumberStrings(40, 40))
	a.Leave() // This member leaves without committing its offsets.
	again := s.NewGroupMember(group, topic)
	checkSameElements(s.T, "records after the commit", client.SaramaRecordValues(s.ReadRecordsFromGroupMember(again, 40)), client.ConsecutiveNumberStrings(40, 40))
	again.Leave()
}

func testSaramaOffsetManager(s *client.SaramaFixture) {
	topic, group := s.T.CreateUniqueTopic(1), s.T.NewGroupID()
	client, err := sarama.NewClient(s.BootstrapAddrs(), s.NewConfig())
	s.T.RequireNoError("a client", err)
	s.CloseOnCleanup(client.Close)
	manage := func(use func(sarama.OffsetManager, sarama.PartitionOffsetManager)) {
		m, err := sarama.NewOffsetManagerFromClient(group, client)
		s.T.RequireNoError("an offset manager", err)
		p, err := m.ManagePartition(topic, 0)
		s.T.RequireNoError("a partition's offset", err)
		use(m, p)
		p.AsyncClose()
		m.Commit() // Write the pending offsets before the manager closes.
		s.T.RequireNoError("end of a partition's offset", p.Close())
		s.T.RequireNoError("end of an offset manager", m.Close())
	}
	manage(func(m sarama.OffsetManager, p sarama.PartitionOffsetManager) {
		offset, metadata := p.NextOffset()
		scenario.RequireEqual(s.T, "an offset without a commit", fmt.Sprint(offset, metadata), fmt.Sprint(sarama.OffsetOldest, ""))
		p.MarkOffset(7, "seven")
		m.Commit()
	})
	manage(func(m sarama.OffsetManager, p sarama.PartitionOffsetManager) {
		offset, metadata := p.NextOffset()
		scenario.RequireEqual(s.T, "the committed offset", fmt.Sprint(offset, metadata), fmt.Sprint(7, "seven"))
		p.ResetOffset(3, "three")
		m.Commit()
	})
	scenario.RequireEqual(s.T, "the offset that was reset", s.T.CommittedOffset(s.T.NewestAPIVersion(kmsg.OffsetFetch, 5), group, topic, 0).Offset, 3)
}

func testSaramaOffsetOutOfRange(s *client.SaramaFixture) {
	topic := s.T.CreateUniqueTopic(1)
	s.ProduceNumberedRecords(s.NewProducer(s.NewConfig()), topic, 1, 0, 5)
	s.T.RequireNoErrorCode("delete records", s.T.DeleteRecords(topic, 2).ErrorCode)
	consumer, err := sarama.NewConsumer(s.BootstrapAddrs(), s.NewConfig())
	s.T.RequireNoError("a consumer", err)
	s.CloseOnCleanup(consumer.Close)
	for _, at := range []int64{1, 6} {
		if _, err := consumer.ConsumePartition(topic, 0, at); !errors.Is(err, sarama.ErrOffsetOutOfRange) {
			s.T.Fatalf("consume at %d of 2 to 5: got %v, want %v", at, err, sarama.ErrOffsetOutOfRange)
		}
	}
	scenario.RequireEqualLists(s.T, "values from the oldest", client.SaramaRecordValues(s.ReadRecords(s.NewConfig(), topic, sarama.OffsetOldest, 3)), client.ConsecutiveNumberStrings(2, 3))
}

func testSaramaTransactions(s *client.SaramaFixture) {
	s.T.RequireAPIs(kmsg.AddOffsetsToTxn, kmsg.TxnOffsetCommit)
	topic, group := s.T.CreateUniqueTopic(1), s.T.NewGroupID()
	c := s.NewConfig()
	c.Producer.Idempotent = true
	c.Producer.Transaction.ID, c.Producer.Transaction.Timeout = s.T.NewTransactionalID(), time.Minute
	c.Producer.Transaction.Retry.Backoff = 20 * time.Millisecond
	p := s.NewProducer(c)
	for i, commit := range []bool{true, false, true} {
		s.T.RequireNoError("begin", p.BeginTxn())
		s.ProduceNumberedRecords(p, topic, 1, 10*i, 10)
		s.T.RequireNoError("offsets", p.AddOffsetsToTxn(map[string][]*sarama.PartitionOffsetMetadata{topic: {{Partition: 0, Offset: int64(10 * (i + 1)), LeaderEpoch: -1}}}, group))
		end := p.AbortTxn
		if commit {
			end = p.CommitTxn
		}
		s.T.RequireNoError("end", end())
		want := []int64{10, 10, 30}[i]
		scenario.WaitUntilEqual(s.T, "the group's offset", func() int64 {
			return s.T.CommittedOffset(s.T.NewestAPIVersion(kmsg.OffsetFetch, 5), group, topic, 0).Offset
		}, want)
	}
	committed := s.NewConfig()
	committed.Consumer.IsolationLevel = sarama.ReadCommitted
	scenario.RequireEqualLists(s.T, "committed", client.SaramaRecordValues(s.ReadRecords(committed, topic, 0, 20)), append(client.ConsecutiveNumberStrings(0, 10), client.ConsecutiveNumberStrings(20, 10)...))
	scenario.RequireEqualLists(s.T, "all", client.SaramaRecordValues(s.ReadRecords(s.NewConfig(), topic, 0, 30)), client.ConsecutiveNumberStrings(0, 30))
}

func testSaramaAdmin(s *client.SaramaFixture) {
	s.T.RequireAPIs(kmsg.CreatePartitions, kmsg.AlterConfigs, kmsg.DescribeConfigs, kmsg.DeleteRecords,
		kmsg.ListGroups, kmsg.DeleteGroups, kmsg.DeleteTopics)
	admin, err := sarama.NewClusterAdmin(s.BootstrapAddrs(), s.NewConfig())
	s.T.RequireNoError("an admin client", err)
	s.CloseOnCleanup(admin.Close)
	topic, group := s.T.UniqueName("admin"), s.T.NewGroupID()
	s.T.RequireNoError("create a topic", admin.CreateTopic(topic, &sarama.TopicDetail{NumPartitions: 2, ReplicationFactor: 1, ConfigEntries: map[string]*string{"retention.ms": new("1234567")}}, false))
	s.T.DeleteTopicOnCleanup(topic)
	s.T.WaitForPartitions(topic, 2)
	if err := admin.CreateTopic(topic, &sarama.TopicDetail{NumPartitions: 2, ReplicationFactor: 1}, false); !errors.Is(err, sarama.ErrTopicAlreadyExists) {
		s.T.Fatalf("create a topic twice: got %v, want %v", err, sarama.ErrTopicAlreadyExists)
	}
	s.ProduceNumberedRecords(s.NewProducer(s.NewConfig()), topic, 2, 0, 10)
	s.T.RequireNoError("more partitions", admin.CreatePartitions(topic, 3, nil, false))
	s.T.WaitForPartitions(topic, 3)
	s.T.RequireNoError("alter settings", admin.AlterConfig(sarama.TopicResource, topic, map[string]*string{"retention.ms": new("7654321")}, false))
	scenario.WaitUntilEqual(s.T, "the altered topic config retention.ms", func() string {
		described, err := admin.DescribeConfigs([]*sarama.ConfigResource{{Type: sarama.TopicResource, Name: topic, ConfigNames: []string{"retention.ms"}}}, sarama.DescribeConfigsOptions{})
		s.T.RequireNoError("describe settings", err)
		entries := scenario.RequireOneElement(s.T, "resources", described).Configs
		return scenario.RequireOneElement(s.T, "configs", entries).Value
	}, "7654321")
	topics, err := admin.ListTopics()
	s.T.RequireNoError("list topics", err)
	scenario.RequireEqual(s.T, "partitions", topics[topic].NumPartitions, 3)
	s.T.RequireNoError("delete records", admin.DeleteRecords(topic, map[int32]int64{0: 2}))
	scenario.RequireEqual(s.T, "start of the log", s.T.StartOffset(topic), 2)

	s.T.RequireNoErrorCode("commit", scenario.RequireOneElement(s.T, "partitions", s.T.CommitOffsets(s.T.NewestAPIVersion(kmsg.OffsetCommit, 8), group, topic, scenario.OffsetToCommit{Partition: 0, Offset: 4})))
	offsets, err := admin.ListConsumerGroupOffsets(group, map[string][]int32{topic: {0}})
	s.T.RequireNoError("offsets of a group", err)
	scenario.RequireEqual(s.T, "offset", offsets.GetBlock(topic, 0).Offset, 4)
	groups, err := admin.ListConsumerGroups()
	s.T.RequireNoError("list groups", err)
	_, listed := groups[group]
	scenario.RequireEqual(s.T, "the group is listed", listed, true)
	s.T.RequireNoError("delete the group", admin.DeleteConsumerGroup(group))
	s.T.RequireNoError("delete the topic", admin.DeleteTopic(topic))
	s.T.WaitUntil("the topic's end", func() bool { return !s.T.TopicExists(topic) })
}
