package controller

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/formattest"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// readKafkaGoldenLog returns the offsets and records of a metadata log that Apache Kafka 4.2.2 wrote. The
// golden test of package protocol/metadata describes this log.
func readKafkaGoldenLog(t testing.TB) (offsets []int64, records []coordinator.Record) {
	t.Helper()
	text := formattest.ReadFile(t, "../../protocol/metadata/testdata/kafka-4.2.2-log.txt")
	for line := range strings.Lines(string(text)) {
		part := strings.SplitN(line, "\t", 4)
		if part[1] != "record" {
			continue
		}
		offset, err := strconv.ParseInt(part[0], 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		value := formattest.Unhex(t, part[2])
		offsets = append(offsets, offset)
		records = append(records, coordinator.Record{Value: value})
	}
	return offsets, records
}

// TestKafkaLog replays a metadata log that Kafka wrote, and checks the resulting image.
func TestKafkaLog(t *testing.T) {
	offsets, records := readKafkaGoldenLog(t)
	r := NewImageBuilder(testCluster, nil)
	for i, rec := range records {
		if err := r.Replay(coordinator.RecordMetadata{Offset: offsets[i]}, rec); err != nil {
			t.Fatalf("offset %d: %v", offsets[i], err)
		}
	}
	im, ok := r.Image(offsets[len(offsets)-1]+1, 1, 3)
	if !ok {
		t.Fatal("a transaction is open")
	}
	var topics []string
	for topic := range im.Topics() {
		topics = append(topics, topic.Name+" "+strconv.Itoa(len(topic.Partitions)))
	}
	if diff := cmp.Diff([]string{"golden.one 5", "second-topic 2"}, topics); diff != "" {
		t.Errorf("topics (-want +got)\n%s", diff)
	}
	if got := im.ResourceConfig(KindTopic, "golden.one"); !cmp.Equal(got, map[string]string{"cleanup.policy": "compact,delete", "min.insync.replicas": "2"}) {
		t.Errorf("settings %v", got)
	}
	b, ok := im.Broker(1)
	if e, has := b.Endpoint("PLAINTEXT"); !ok || !b.Fenced || b.Epoch != 129 || !has || e.Port != 19192 {
		t.Errorf("broker %+v", b)
	}
	// The broker was stopped before the log was copied. The partition therefore has no leader, but
	// has an eligible leader replica.
	if p, _ := im.Partition("second-topic", 1); p.Leader != -1 || !cmp.Equal(p.ELR, []int32{1}) || !cmp.Equal(p.LastKnownELR, []int32{1}) {
		t.Errorf("partition %+v", p)
	}
	if _, ok := im.SCRAMCredential(2, "bob"); !ok {
		t.Error("bob's SCRAM-SHA-512 credential is missing")
	}
	if _, ok := im.SCRAMCredential(1, "bob"); ok {
		t.Error("bob's SCRAM-SHA-256 credential was deleted, and is there")
	}
	if im.MetadataVersion() != metadata.Level42IV1 || im.NextProducerID() != 1000 || im.Epoch != 3 || im.ControllerID() != 1 {
		t.Errorf("level %s, producer id %d, epoch %d, controller %d", im.MetadataVersion(), im.NextProducerID(), im.Epoch, im.ControllerID())
	}
}

// TestKafkaLogIsTakenOver checks that a controller can load a metadata log that Kafka wrote, and
// appends no records when it starts.
func TestKafkaLogIsTakenOver(t *testing.T) {
	offsets, records := readKafkaGoldenLog(t)
	s := New(Config{ClusterID: testCluster, NodeID: 1, Schema: KafkaConfigSchema{}})
	for i, rec := range records {
		if err := s.Replay(coordinator.RecordMetadata{Offset: offsets[i]}, rec); err != nil {
			t.Fatalf("offset %d: %v", offsets[i], err)
		}
	}
	if eff := s.OnLoaded(coordinator.CallContext{NextOffset: s.end}); len(eff.Records) != 0 {
		t.Errorf("it begins with %d records", len(eff.Records))
	}
}

// recordNormalizer formats metadata records so that the logs of two clusters can be compared. It replaces or
// omits the values that differ between clusters, such as IDs, broker epochs and addresses.
type recordNormalizer struct {
	topics map[kafkaid.ID]string // Placeholders for topic IDs, in order of appearance.
	epochs map[int64]int         // Placeholders for broker epochs, in order of appearance.
}

func (n *recordNormalizer) topicPlaceholder(id kafkaid.ID) string {
	if n.topics[id] == "" {
		n.topics[id] = fmt.Sprintf("topic%d", len(n.topics))
	}
	return n.topics[id]
}

func (n *recordNormalizer) epochPlaceholder(epoch int64) int {
	if _, ok := n.epochs[epoch]; !ok {
		n.epochs[epoch] = len(n.epochs)
	}
	return n.epochs[epoch]
}

// formatRecord formats a record as one line. It returns "" for the record types that the comparison ignores.
func (n *recordNormalizer) formatRecord(r metadata.Record) string {
	switch r := r.(type) {
	case *metadata.TopicRecord:
		return fmt.Sprintf("topic %s is %s", r.Name, n.topicPlaceholder(r.TopicID))
	case *metadata.RemoveTopicRecord:
		return "remove " + n.topicPlaceholder(r.TopicID)
	case *metadata.PartitionRecord:
		id := n.topicPlaceholder(r.TopicID)
		r.TopicID, r.Directories = kafkaid.ID{}, make([]kafkaid.ID, len(r.Directories))
		return fmt.Sprintf("partition of %s %+v", id, *r)
	case *metadata.PartitionChangeRecord:
		id := n.topicPlaceholder(r.TopicID)
		r.TopicID = kafkaid.ID{}
		return fmt.Sprintf("change of %s %+v", id, *r)
	case *metadata.BrokerRegistrationChangeRecord:
		epoch := n.epochPlaceholder(r.BrokerEpoch)
		r.BrokerEpoch = 0
		return fmt.Sprintf("broker of epoch %d %+v", epoch, *r)
	case *metadata.RegisterBrokerRecord:
		return fmt.Sprintf("broker %d has epoch %d, fenced %v, shutting down %v, %d directory, %d features",
			r.BrokerID, n.epochPlaceholder(r.BrokerEpoch), r.Fenced, r.InControlledShutdown, len(r.LogDirs), len(r.Features))
	case *metadata.ProducerIDsRecord:
		return fmt.Sprintf("producer ids up to %d, epoch %d", r.NextProducerID, n.epochPlaceholder(r.BrokerEpoch))
	case *metadata.ConfigRecord, *metadata.ClearELRRecord, *metadata.FeatureLevelRecord:
		return formatRecord(r)
	}
	return ""
}

// formatNormalizedLog formats a metadata log as one line for each record, so that two logs can be compared. It
// sorts consecutive config records, because Kafka writes them in the order of a hash map.
func formatNormalizedLog(t *testing.T, records []coordinator.Record) []string {
	t.Helper()
	n := recordNormalizer{map[kafkaid.ID]string{}, map[int64]int{}}
	var lines []string
	configs := 0 // How many of the last lines are settings.
	for _, rec := range records {
		r, err := metadata.DecodeRecord(rec.Value)
		if err != nil {
			t.Fatal(err)
		}
		line := n.formatRecord(r)
		if line == "" {
			continue
		}
		lines = append(lines, line)
		if _, ok := r.(*metadata.ConfigRecord); ok {
			configs++
			slices.Sort(lines[len(lines)-configs:])
		} else {
			configs = 0
		}
	}
	return lines
}

// TestSameRecordsAsKafka checks that the controller writes the same records as Apache Kafka 4.2.2. It
// repeats the requests that produced Kafka's golden log, and compares the two logs record by record.
func TestSameRecordsAsKafka(t *testing.T) {
	c := newCluster(t, 1)
	c.createTopics(newTopic("golden.one", 3, 1, "cleanup.policy=compact", "min.insync.replicas=1", "retention.ms=1000000"))
	c.createTopics(newTopic("to-be-deleted", 1, 1))
	c.deleteTopic("to-be-deleted")
	c.createPartitions("golden.one", 5)
	c.alterConfigs(KindTopic, "golden.one", configEdit{"min.insync.replicas", 0, "2"}, configEdit{"cleanup.policy", 2, "delete"}, configEdit{"retention.ms", 1, "<null>"})
	c.alterConfigs(KindBroker, "", configEdit{"min.insync.replicas", 0, "1"}, configEdit{"log.cleaner.threads", 0, "1"})
	c.alterConfigs(KindBroker, "1", configEdit{"log.cleaner.threads", 0, "1"})
	for level, kind := range []int8{2, 1} {
		c.updateFeature("streams.version", int16(level), kind)
	}
	ids := kmsg.NewPtrAllocateProducerIDsRequest()
	ids.BrokerID, ids.BrokerEpoch = 1, c.epochs[1]
	mustSend[*kmsg.AllocateProducerIDsResponse](c, ids)
	c.createTopics(newTopic("second-topic", 2, 1))
	stop := func() {
		for range 2 {
			c.heartbeat(1, func(r *kmsg.BrokerHeartbeatRequest) { r.WantShutdown = true })
		}
	}
	stop()
	req := registrationRequest(1, 2)
	req.PreviousBrokerEpoch = c.epochs[1]
	c.epochs[1] = mustSend[*kmsg.BrokerRegistrationResponse](c, req).BrokerEpoch
	c.heartbeat(1)
	stop()

	_, kafka := readKafkaGoldenLog(t)
	var ours []coordinator.Record
	err := c.Log.Replay(t.Context(), func(b batch.Batch) error {
		it := b.Records(1 << 20)
		defer it.Close()
		for it.Next() {
			ours = append(ours, coordinator.Record{Value: slices.Clone(it.Record().Value)})
		}
		return it.Err()
	})
	if err != nil {
		t.Fatal(err)
	}
	// Kafka does not note that a user has chosen min.insync.replicas.
	got := slices.DeleteFunc(formatNormalizedLog(t, ours), func(record string) bool { return strings.Contains(record, chosenKey) })
	if diff := cmp.Diff(formatNormalizedLog(t, kafka), got); diff != "" {
		t.Errorf("(-kafka +ours)\n%s", diff)
	}
}
