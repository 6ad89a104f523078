package storage

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// All lists all scenarios of this package.
var All = []scenario.Scenario{
	{ID: "storage.delete-all-then-produce", Level: scenario.Core, Rule: "After all records are deleted, the next record gets the next offset.", Sources: []string{"KIP-107"}, Run: testDeleteAllRecordsThenProduce},
	{ID: "storage.delete-to-end-again", Level: scenario.Core, Rule: "DeleteRecords can delete all records of a log repeatedly, also of several segments.", Sources: []string{"KIP-107"}, Run: testDeleteAllRecordsRepeatedly},
	{ID: "storage.segments", Level: scenario.Core, Rule: "Fetch reads across many small segments from any offset.", Sources: []string{"LocalLog.java"}, Run: testReadAcrossSegments},
	{ID: "storage.segment-ms", Level: scenario.Core, Rule: "Rolling segments by time leaves no gap in the offsets.", Sources: []string{"LogSegment.java"}, Run: testSegmentsRollByTime},
	{ID: "storage.delete-records.middle", Level: scenario.Detail, Rule: "After a deletion to the middle of a batch a fetch from there returns the whole batch.", Sources: []string{"KIP-107"}, Run: testDeleteRecordsInsideBatch},
	{ID: "storage.times-across-segments", Level: scenario.Core, Rule: "ListOffsets finds a record by timestamp in any segment.", Sources: []string{"KIP-33"}, Run: testTimestampLookupAcrossSegments},
}

func testDeleteAllRecordsThenProduce(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduceBatches(topic, 10)
	scenario.RequireEqual(t, "low watermark", t.DeleteRecords(topic, -1).LowWatermark, 10)
	scenario.RequireEqual(t, "base offset", t.MustProduce(topic, scenario.NewBatchFromValues("b")), 10)
	scenario.RequireEqualLists(t, "records", scenario.RecordValues(t.ReadRecords(topic, 10)), []string{"b"})
	scenario.RequireEqual(t, "log start", t.StartOffset(topic), 10)
}

func testDeleteAllRecordsRepeatedly(t *scenario.T) {
	topic := t.CreateUniqueTopic(1, "segment.bytes=1048576")
	for round := range int64(4) {
		for range 3 {
			t.MustProduce(topic, scenario.NewBatchOfSize(700_000))
		}
		end := (round + 1) * 3
		scenario.RequireEqual(t, "end", t.EndOffset(topic), end)
		scenario.RequireEqual(t, "low watermark", t.DeleteRecords(topic, -1).LowWatermark, end)
		scenario.RequireEqual(t, "start", t.StartOffset(topic), end)
		p := t.Fetch(t.NewestAPIVersion(kmsg.Fetch, 11), topic, end)
		t.RequireNoErrorCode("fetch", p.ErrorCode)
		scenario.RequireEqual(t, "bytes", len(p.RecordBatches), 0)
	}
}

func testReadAcrossSegments(t *scenario.T) {
	topic := t.CreateUniqueTopic(1, "segment.bytes=1048576")
	const n = 12
	for range n {
		t.MustProduce(topic, scenario.NewBatchOfSize(400_000))
	}
	for from := range int64(n) {
		at := from
		for at < n {
			rs := t.ReadRecords(topic, at)
			if len(rs) == 0 {
				t.Fatalf("nothing at offset %d of %d", at, n)
			}
			for _, r := range rs {
				scenario.RequireEqual(t, "offset", r.Offset, at)
				at++
			}
		}
	}
}

func testSegmentsRollByTime(t *scenario.T) {
	topic := t.CreateUniqueTopic(1, "segment.ms=50")
	for want := range int64(5) {
		scenario.RequireEqual(t, "base offset", t.MustProduce(topic, scenario.NewBatchFromValues("a")), want)
		t.Sleep(80 * time.Millisecond)
	}
	var seen []int64
	t.WaitUntil("five records", func() bool {
		seen = append(seen, scenario.RecordOffsets(t.ReadRecords(topic, int64(len(seen))))...)
		return len(seen) >= 5
	})
	scenario.RequireEqualLists(t, "offsets", seen, []int64{0, 1, 2, 3, 4})
}

func testDeleteRecordsInsideBatch(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("a", "b", "c", "d"))
	scenario.RequireEqual(t, "low watermark", t.DeleteRecords(topic, 2).LowWatermark, 2)
	scenario.RequireEqual(t, "start", t.StartOffset(topic), 2)
	scenario.RequireEqualLists(t, "offsets", scenario.RecordOffsets(t.ReadRecords(topic, 2)), []int64{0, 1, 2, 3})
}

func testTimestampLookupAcrossSegments(t *scenario.T) {
	topic := t.CreateUnlimitedRetentionTopic("segment.bytes=1048576")
	for i := range int64(6) {
		b := scenario.NewBatchOfSize(500_000)
		b.Records[0].At = 1000 * (i + 1)
		t.MustProduce(topic, b)
	}
	t.ForEachAPIVersion(kmsg.ListOffsets, 1, 11, func(v int16) {
		for i := range int64(6) {
			t.RequireOffsetForTimestamp(v, topic, 1000*(i+1)-1, i, 1000*(i+1))
		}
		t.RequireOffsetForTimestamp(v, topic, 6001, -1, -1)
	})
}
