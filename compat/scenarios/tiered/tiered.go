// Package tiered contains the scenarios for tiered storage (KIP-405). They apply only to a broker with
// remote.log.storage.system.enable=true. The broker should check retention often, as scripts/with-tiered-broker makes it do.
package tiered

import (
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// limit is generous, because Apache Kafka loads its topic of segments before the first upload.
const limit = 3 * time.Minute

// All lists all scenarios of this package.
var All = []scenario.Scenario{
	{ID: "tiered.offsets.specials", Level: scenario.Core, Rule: "ListOffsets returns the earliest offset, the earliest local offset, the latest tiered offset and the earliest offset that is not tiered yet.", Sources: []string{"KIP-405", "KIP-1005", "KIP-1023"}, Since: "4.2", Limit: limit, Run: testSpecialOffsets},
	{ID: "tiered.offsets.nothing-tiered", Level: scenario.Core, Rule: "Before the first upload there is no tiered offset, and the first pending one is the log start.", Sources: []string{"KIP-1023"}, Since: "4.2", Limit: limit, Run: testNothingTiered},
	{ID: "tiered.offsets.by-time", Level: scenario.Core, Rule: "ListOffsets by timestamp finds records that are only in remote storage.", Sources: []string{"KIP-405"}, Since: "3.9", Limit: limit, Run: testSearchByTime},
	{ID: "tiered.offsets.max-timestamp", Level: scenario.Detail, Rule: "ListOffsets for the highest timestamp searches only the local log.", Sources: []string{"KIP-405"}, Since: "3.9", Limit: limit, Run: testMaxTimestamp},
	{ID: "tiered.offsets.epoch", Level: scenario.Core, Rule: "OffsetForLeaderEpoch and ListOffsets know the leader epoch of records that are only in remote storage.", Sources: []string{"KIP-405"}, Since: "3.9", Limit: limit, Run: testEpochs},
	{ID: "tiered.fetch.records", Level: scenario.Core, Rule: "A consumer gets the records that are only in remote storage, also from the middle of a segment.", Sources: []string{"KIP-405"}, Since: "3.9", Limit: limit, Run: testFetch},
	{ID: "tiered.fetch.aborted", Level: scenario.Core, Rule: "A read_committed consumer learns of an aborted transaction whose marker is in a later segment.", Sources: []string{"KIP-405"}, Since: "3.9", Limit: limit, Run: testAborted},
	{ID: "tiered.delete.records", Level: scenario.Core, Rule: "DeleteRecords moves the log start within the records that are only in remote storage.", Sources: []string{"KIP-405"}, Since: "3.9", Limit: limit, Run: testDeleteRecords},
	{ID: "tiered.delete.retention", Level: scenario.Core, Rule: "retention.bytes counts tiered segments, and deletes the oldest.", Sources: []string{"KIP-405"}, Since: "3.9", Limit: limit, Run: testRetention},
	{ID: "tiered.disable.copy", Level: scenario.Core, Rule: "With remote.log.copy.disable the tiered records stay readable.", Sources: []string{"KIP-950"}, Since: "3.9", Limit: limit, Run: testCopyDisabled},
	{ID: "tiered.disable.delete", Level: scenario.Core, Rule: "Disabling remote storage needs remote.log.delete.on.disable, and moves the log start to the local start.", Sources: []string{"KIP-950"}, Since: "3.9", Limit: limit, Run: testDisable},
	{ID: "tiered.configs.rejected", Level: scenario.Detail, Rule: "A tiered topic cannot be compacted, keep more on disk than in all, or upload later than it deletes.", Sources: []string{"KIP-950", "KIP-1241"}, Since: "4.4", Limit: limit, Run: testRefusedSettings},
	{ID: "tiered.log-dirs.size", Level: scenario.Detail, Rule: "DescribeLogDirs counts only the bytes on disk.", Sources: []string{"KIP-405"}, Since: "3.9", Limit: limit, Run: testLogDirSize},
}

// A segment holds one batch of this size, and local retention keeps one closed segment.
const batchBytes = 600 << 10

var tieredSettings = []string{"remote.storage.enable=true", "segment.bytes=1048576", "local.retention.bytes=1000000", "retention.ms=-1"}

func tryCreate(t *scenario.T, settings ...string) kmsg.CreateTopicsResponseTopic {
	req := scenario.NewCreateTopicsRequest(t.UniqueName("topic"), 1, settings...)
	req.ValidateOnly = true
	return t.TryCreateTopic(t.NewestAPIVersion(kmsg.CreateTopics, 5), req)
}

func newTopic(t *scenario.T) string {
	t.RequireBrokerConfig("remote.log.storage.system.enable", "true")
	return t.CreateUniqueTopic(1, tieredSettings...)
}

// fill appends batches of one record with these timestamps.
func fill(t *scenario.T, topic string, timestamps ...int64) {
	for _, at := range timestamps {
		b := scenario.NewBatchOfSize(batchBytes)
		b.Records[0].At = at
		t.MustProduce(topic, b)
	}
}

func awaitOffset(t *scenario.T, topic string, which, want int64) {
	t.WaitUntil("segments to move", func() bool { return t.ListOffset(9, topic, which).Offset == want })
}

// newFilledTopic returns a topic with the offsets 0 to 5, of which 0 to 4 are tiered, and 4 and 5 are on disk.
func newFilledTopic(t *scenario.T) string {
	topic := newTopic(t)
	fill(t, topic, 1000, 9000, 3000, 4000, 5000, 6000)
	awaitOffset(t, topic, -5, 4)
	awaitOffset(t, topic, -4, 4)
	return topic
}

// fetch repeats a fetch until it has records or an error.
func fetch(t *scenario.T, topic string, offset int64) (p kmsg.FetchResponseTopicPartition) {
	req := t.NewFetchRequest(12, topic, scenario.PartitionToFetch{Offset: offset})
	req.IsolationLevel, req.MaxWaitMillis = 1, 500
	t.WaitUntil("records", func() bool {
		p = scenario.RoundTrip[*kmsg.FetchResponse](t, 12, req).Topics[0].Partitions[0]
		return p.ErrorCode != 0 || len(p.RecordBatches) > 0
	})
	return p
}

func requireRecordAt(t *scenario.T, topic string, offset int64) kmsg.FetchResponseTopicPartition {
	p := fetch(t, topic, offset)
	t.RequireNoErrorCode("fetch", p.ErrorCode)
	scenario.RequireEqual(t, "first offset", t.DecodeRecords(p.RecordBatches)[0].Offset, offset)
	return p
}

func testSpecialOffsets(t *scenario.T) {
	topic := newFilledTopic(t)
	for which, want := range scenario.InOrder(map[int64]int64{-1: 6, -2: 0, -4: 4, -5: 4, -6: 5}) {
		t.RequireOffsetForTimestamp(11, topic, which, want, -1)
	}
}

func testNothingTiered(t *scenario.T) {
	topic := newTopic(t)
	fill(t, topic, 1000)
	for which, want := range scenario.InOrder(map[int64]int64{-4: 0, -5: -1, -6: 0}) {
		t.RequireOffsetForTimestamp(11, topic, which, want, -1)
	}
}

func testSearchByTime(t *scenario.T) {
	topic := newFilledTopic(t)
	t.RequireOffsetForTimestamp(9, topic, 500, 0, 1000)
	t.RequireOffsetForTimestamp(9, topic, 5500, 1, 9000)
	t.RequireOffsetForTimestamp(9, topic, 9001, -1, -1)
}

func testMaxTimestamp(t *scenario.T) {
	scenario.RequireEqual(t, "offset", t.ListOffset(9, newFilledTopic(t), -3).Offset, 5)
}

func testEpochs(t *scenario.T) {
	topic := newFilledTopic(t)
	for _, which := range []int64{-2, -4, -5, 500} {
		scenario.RequireEqual(t, "leader epoch", t.ListOffset(9, topic, which).LeaderEpoch, 0)
	}
	scenario.RequireEqual(t, "end of the epoch", t.OffsetForLeaderEpoch(3, topic, 0, -1, 0).EndOffset, 6)
}

func testFetch(t *scenario.T) {
	topic := newTopic(t)
	t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	t.MustProduce(topic, scenario.NewBatchFromValues("b"))
	fill(t, topic, 1, 2, 3, 4)
	awaitOffset(t, topic, -4, 4)
	for offset := range int64(6) {
		p := requireRecordAt(t, topic, offset)
		scenario.RequireEqualLists(t, "log start, stable offset and high watermark", []int64{p.LogStartOffset, p.LastStableOffset, p.HighWatermark}, []int64{0, 6, 6})
	}
	scenario.RequireEqual(t, "value", string(t.DecodeRecords(fetch(t, topic, 1).RecordBatches)[0].Value), "b")
}

func testAborted(t *scenario.T) {
	topic := newTopic(t)
	p := t.NewTxnV1Producer()
	p.Produce(topic, 1, 0)
	fill(t, topic, 1, 2)
	p.EndTransaction(false, topic)
	fill(t, topic, 3, 4, 5)
	awaitOffset(t, topic, -4, 5)
	aborted := scenario.RequireOneElement(t, "aborted transactions", requireRecordAt(t, topic, 0).AbortedTransactions)
	scenario.RequireEqualLists(t, "producer and first offset", []int64{aborted.ProducerID, aborted.FirstOffset}, []int64{p.ID, 0})
}

func testDeleteRecords(t *scenario.T) {
	topic := newFilledTopic(t)
	scenario.RequireEqual(t, "low watermark", t.DeleteRecords(topic, 2).LowWatermark, 2)
	t.RequireOffsetForTimestamp(9, topic, -2, 2, -1)
	t.RequireOffsetForTimestamp(9, topic, -4, 4, -1)
	t.RequireOffsetForTimestamp(9, topic, 500, 2, 3000)
	t.RequireErrorCode("fetch", fetch(t, topic, 1).ErrorCode, kerr.OffsetOutOfRange)
	requireRecordAt(t, topic, 2)
}

func testRetention(t *scenario.T) {
	topic := newFilledTopic(t)
	t.AlterTopicConfigs(topic, scenario.NewSetConfigChange("retention.bytes", "2000000"))
	awaitOffset(t, topic, -2, 2)
	requireRecordAt(t, topic, 2)
}

func testCopyDisabled(t *scenario.T) {
	topic := newFilledTopic(t)
	t.AlterTopicConfigs(topic, scenario.NewSetConfigChange("remote.log.copy.disable", "true"), scenario.NewSetConfigChange("local.retention.bytes", "-2"))
	t.WaitForTopicConfig(topic, "remote.log.copy.disable", "true")
	t.Sleep(time.Second)
	fill(t, topic, 7000, 8000)
	t.Sleep(3 * time.Second)
	t.RequireOffsetForTimestamp(9, topic, -5, 4, -1)
	requireRecordAt(t, topic, 0)
}

func testDisable(t *scenario.T) {
	topic, off := newFilledTopic(t), scenario.NewSetConfigChange("remote.storage.enable", "false")
	refused := t.AlterConfigs(1, kmsg.ConfigResourceTypeTopic, topic, off)
	t.RequireErrorCode("switching off", refused.ErrorCode, kerr.InvalidConfig)
	t.CheckErrorMessage(refused.ErrorMessage, "It is invalid to disable remote storage without deleting remote data. If you want to keep")
	t.AlterTopicConfigs(topic, off, scenario.NewSetConfigChange("remote.log.delete.on.disable", "true"))
	awaitOffset(t, topic, -2, 4)
	t.RequireErrorCode("fetch", fetch(t, topic, 3).ErrorCode, kerr.OffsetOutOfRange)
}

func testRefusedSettings(t *scenario.T) {
	newTopic(t)
	const policy = "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list."
	for settings, message := range scenario.InOrder(map[string]string{
		"cleanup.policy=compact":                            policy,
		"cleanup.policy=compact,delete":                     policy,
		"retention.ms=10 local.retention.ms=11":             "Invalid value 11 for configuration local.retention.ms: Value must not be more than retention.ms property value: 10",
		"retention.bytes=10 local.retention.bytes=-1":       "Invalid value -1 for configuration local.retention.bytes: Value must not be -1 as retention.bytes value is set as 10.",
		"retention.ms=10 remote.copy.lag.ms=11":             "Invalid value 11 for configuration remote.copy.lag.ms: Value must not exceed local.retention.ms (effective value: 10)",
		"local.retention.bytes=10 remote.copy.lag.bytes=11": "Invalid value 11 for configuration remote.copy.lag.bytes: Value must not exceed local.retention.bytes (effective value: 10)",
		"remote.log.copy.disable=true local.retention.ms=10": "When `remote.log.copy.disable` is set to true, the `local.retention.ms` and `retention.ms` " +
			"must be set to the identical value because there will be no more logs copied to the remote storage.",
	}) {
		got := tryCreate(t, append(strings.Fields(settings), "remote.storage.enable=true")...)
		t.RequireErrorCode(settings, got.ErrorCode, kerr.InvalidConfig)
		t.CheckErrorMessage(got.ErrorMessage, message)
	}
}

func testLogDirSize(t *scenario.T) {
	topic := newFilledTopic(t)
	req := &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{{Topic: topic, Partitions: []int32{0}}}}
	dirs := scenario.RoundTrip[*kmsg.DescribeLogDirsResponse](t, 2, req).Dirs
	dirs = slices.DeleteFunc(dirs, func(d kmsg.DescribeLogDirsResponseDir) bool { return len(d.Topics) == 0 })
	scenario.RequireEqual(t, "batches on disk", scenario.RequireOneElement(t, "directories", dirs).Topics[0].Partitions[0].Size/batchBytes, 2)
}
