package lives

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// TestCompactedRuns checks that every fetch returns a record, even where compaction has emptied whole
// segments and the fetch limit fits only one batch. This matters because some clients conclude from a
// response without records that a record exceeds their limit, and stop reading the partition. To run
// the test against Apache Kafka, set log.cleaner.backoff.ms=1000 there.
func TestCompactedRuns(t *testing.T) {
	runWithConfigAndLimit(t, time.Minute, func(t *scenario.T) {
		topic := t.CreateUniqueTopic(1, "cleanup.policy=compact", "segment.bytes=1048576", "min.cleanable.dirty.ratio=0")
		for i := range 6 {
			for range 4 { // Each batch is a segment.
				t.MustProduce(topic, newLargeBatch("again", "again", "again"))
			}
			t.MustProduce(topic, newLargeBatch("again", "again", fmt.Sprint("key", i)))
		}
		t.MustProduce(topic, newLargeBatch("again", "again", "end")) // The active segment is not compacted.
		want := []string{"key0", "key1", "key2", "key3", "key4", "again", "key5", "again", "again", "end"}
		t.WaitUntil("compaction of all but the open segment", func() bool {
			keys, empty := readWithSmallFetches(t, topic)
			return slices.Equal(keys, want) && empty == 0
		})
	}, "log.cleaner.backoff.ms=1000")
}

// newLargeBatch returns a batch with one record of 200,000 bytes for each key. With three keys, the batch is
// larger than half a segment.
func newLargeBatch(keys ...string) scenario.Batch {
	var b scenario.Batch
	for _, k := range keys {
		b.Records = append(b.Records, scenario.Record{Key: []byte(k), Value: []byte(strings.Repeat("x", 200_000))})
	}
	return b
}

// readWithSmallFetches reads a whole topic with a fetch limit that fits only one full batch. It returns the
// record keys and the number of responses that had no record.
func readWithSmallFetches(t *scenario.T, topic string) (keys []string, empty int) {
	const limit = 610_000
	version := t.NewestAPIVersion(kmsg.Fetch, 11)
	end := t.EndOffset(topic)
	for at := t.StartOffset(topic); at < end; {
		req := t.NewFetchRequest(version, topic, scenario.PartitionToFetch{Offset: at, MaxBytes: limit})
		req.MaxBytes = limit
		p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.FetchResponse](t, version, req).Topics).Partitions)
		t.RequireNoErrorCode("fetch of "+topic, p.ErrorCode)
		batches := t.DecodeBatches(p.RecordBatches)
		if len(batches) == 0 {
			t.Fatalf("nothing at offset %d of %d", at, end)
		}
		records := t.DecodeRecords(p.RecordBatches)
		if len(records) == 0 {
			empty++
		}
		for _, r := range records {
			if r.Offset >= at {
				keys = append(keys, string(r.Key))
			}
		}
		last := batches[len(batches)-1]
		at = last.Base + int64(last.LastDelta) + 1
	}
	return keys, empty
}
