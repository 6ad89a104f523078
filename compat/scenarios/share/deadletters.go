package share

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var deadLetterScenarios = []scenario.Scenario{
	{ID: "share.dead-letter.reject", Level: scenario.Core, Rule: "Only a rejected record gets a dead letter, which names its origin and has no key or value.", Sources: []string{"KIP-1191"}, Since: "4.4", Run: testRejectWritesDeadLetter},
	{ID: "share.dead-letter.delivery-limit", Level: scenario.Core, Rule: "A record that reaches the delivery limit gets a dead letter.", Sources: []string{"KIP-1191"}, Since: "4.4", Run: testDeliveryLimitWritesDeadLetter},
	{ID: "share.dead-letter.copy", Level: scenario.Core, Rule: "If the group asks for copies, dead letters have the keys and values of the records, also of compressed ones.", Sources: []string{"KIP-1191"}, Since: "4.4", Run: testDeadLetterCopiesRecord},
	{ID: "share.dead-letter.partition", Level: scenario.Core, Rule: "The partition of a dead letter is that of the record, modulo the number of partitions.", Sources: []string{"KIP-1191"}, Since: "4.4", Run: testDeadLetterPartitionSelection},
	{ID: "share.dead-letter.unsuitable-topic", Level: scenario.Core, Rule: "A topic gets no dead letters unless it allows them and has the configured prefix, and the group continues.", Sources: []string{"KIP-1191"}, Since: "4.4", Run: testInvalidDeadLetterTopicIsNotUsed},
	{ID: "share.dead-letter.missing-topic", Level: scenario.Core, Rule: "By default, the broker does not create a missing dead-letter topic, and the group continues.", Sources: []string{"KIP-1191"}, Since: "4.4", Run: testMissingDeadLetterTopic},
}

const (
	deadLetterTopicSetting = "errors.deadletterqueue.topic.name="
	acceptsDeadLetters     = "errors.deadletterqueue.group.enable=true"
)

func newDeadLetterTopic(t *scenario.T, partitions int32, settings ...string) string {
	t.NewestAPIVersion(kmsg.ShareFetch, 2) // It skips the scenario if the broker has no share groups.
	topic := "dlq." + t.UniqueName("t")
	t.CreateTopic(topic, partitions, settings...)
	return topic
}

func waitForDeadLetters(t *scenario.T, topic string, partition int32, count int) (letters []scenario.DecodedRecord) {
	t.WaitUntil("dead letters", func() bool {
		letters = t.ReadPartitionRecords(topic, partition, 0)
		return len(letters) >= count
	})
	scenario.RequireEqual(t, "dead letters", len(letters), count)
	return letters
}

// requireDeadLetterHeaders checks all headers of a record in the dead-letter topic. The original
// record must come from partition 0 of the fixture's topic.
func (q *groupFixture) requireDeadLetterHeaders(letter scenario.DecodedRecord, offset, deliveryCount int, message string) {
	var got []string
	var errorMessage *string
	for _, header := range letter.Headers {
		if header.Key == "__dlq.errors.message" {
			errorMessage = new(string(header.Value))
		} else {
			got = append(got, header.Key+"="+string(header.Value))
		}
	}
	scenario.RequireEqualLists(q.t, "headers", got, []string{
		"__dlq.errors.topic=" + q.topic, "__dlq.errors.partition=0", "__dlq.errors.offset=" + strconv.Itoa(offset),
		"__dlq.errors.group=" + q.group, "__dlq.errors.delivery.count=" + strconv.Itoa(deliveryCount),
	})
	q.t.CheckErrorMessage(errorMessage, message)
}

func testRejectWritesDeadLetter(t *scenario.T) {
	topic := newDeadLetterTopic(t, 1, acceptsDeadLetters)
	m := newMemberWithAcquiredRecords(t, 3, deadLetterTopicSetting+topic)
	m.acknowledge(newAcknowledgement(0, 2, accept, reject, gap))
	m.waitForLag(0)
	letter := waitForDeadLetters(t, topic, 0, 1)[0]
	m.requireDeadLetterHeaders(letter, 1, 1, "Offset rejected by client.")
	scenario.RequireEqual(t, "key and value are null", letter.Key == nil && letter.Value == nil, true)
}

func testDeliveryLimitWritesDeadLetter(t *scenario.T) {
	topic := newDeadLetterTopic(t, 1, acceptsDeadLetters)
	m := newMemberWithAcquiredRecords(t, 1, deadLetterTopicSetting+topic, "share.delivery.count.limit=2")
	m.acknowledge(newAcknowledgement(0, 0, release))
	m.requireAcquiredRanges("0#2")
	m.acknowledge(newAcknowledgement(0, 0, release))
	m.requireDeadLetterHeaders(waitForDeadLetters(t, topic, 0, 1)[0], 0, 2, "Offset delivery count exceeded the threshold.")
	m.requireNothingToAcquire()
}

func testDeadLetterCopiesRecord(t *scenario.T) {
	topic := newDeadLetterTopic(t, 1, acceptsDeadLetters)
	m := newGroupFixture(t, 1, deadLetterTopicSetting+topic, "errors.deadletterqueue.copy.record.enable=true").joinNewMember()
	batch := scenario.NewBatchFromValues("a", "b")
	batch.Codec = scenario.CodecGzip
	t.MustProduce(m.topic, batch)
	m.requireAcquiredRanges("0-1#1")
	m.acknowledge(newAcknowledgement(0, 1, reject))
	letters := waitForDeadLetters(t, topic, 0, 2)
	scenario.RequireEqualLists(t, "values", scenario.RecordValues(letters), []string{"a", "b"})
	scenario.RequireEqual(t, "key", string(letters[1].Key), "k1")
}

func testDeadLetterPartitionSelection(t *scenario.T) {
	topic := newDeadLetterTopic(t, 2, acceptsDeadLetters)
	t.MovePartitionLeaders(topic, slices.Max(t.DefaultReplicaIDs())) // In a cluster, the dead letter may have to go to another broker.
	m := newGroupFixture(t, 4, deadLetterTopicSetting+topic).joinNewMember()
	m.produceToPartition(3, 1)
	m.requireAcquiredRanges("0#1")
	req := m.newAcknowledgeRequest(newAcknowledgement(0, 0, reject))
	req.Topics[0].Partitions[0].Partition = 3
	t.RequireNoErrorCode("reject", m.sendAcknowledgeRequest(req))
	t.RunOnBroker(slices.Max(t.DefaultReplicaIDs()), func() { waitForDeadLetters(t, topic, 1, 1) })
}

func testInvalidDeadLetterTopicIsNotUsed(t *scenario.T) {
	for _, topic := range []string{newDeadLetterTopic(t, 1), t.CreateUniqueTopic(1, acceptsDeadLetters)} {
		m := newMemberWithAcquiredRecords(t, 1, deadLetterTopicSetting+topic)
		m.acknowledge(newAcknowledgement(0, 0, reject))
		m.waitForLag(0)
		scenario.RequireEqual(t, "records in "+topic, t.EndOffset(topic), 0)
	}
}

func testMissingDeadLetterTopic(t *scenario.T) {
	topic := "dlq." + t.UniqueName("t")
	m := newMemberWithAcquiredRecords(t, 1, deadLetterTopicSetting+topic)
	m.acknowledge(newAcknowledgement(0, 0, reject))
	m.waitForLag(0)
	scenario.RequireEqual(t, "the topic exists", t.TopicExists(topic), false)
}
