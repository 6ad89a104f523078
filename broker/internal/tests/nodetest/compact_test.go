package nodetest

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestCompactedTopic checks that compaction removes records but keeps the latest value of every key
// with its own header, also after a restart. It then changes cleanup.policy to delete and checks that
// DeleteRecords works. These are cases C05 and C09 of docs/evidence/cases.md.
func TestCompactedTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		settings := map[string]string{"log.cleaner.backoff.ms": "1000"}
		w := startBroker(t, disk, settings)
		cl := w.client()
		createCompactedTopic(t, cl, "table")
		want := map[string]string{}
		for i := range 300 {
			k, v := fmt.Sprint("key", i%17), fmt.Sprint("value", i)
			r := &kgo.Record{
				Topic: "table", Key: []byte(k), Value: []byte(v),
				Headers: []kgo.RecordHeader{{Key: "of", Value: []byte(k + v)}},
			}
			mustSucceed(t, cl.ProduceSync(t.Context(), r).FirstErr())
			want[k] = v
			time.Sleep(2 * time.Millisecond) // Each record gets its own segment.
		}
		time.Sleep(10 * time.Second)
		records, got := readLatestValues(t, w, "table", 300)
		if !maps.Equal(got, want) || records > 100 {
			t.Errorf("%d records, %v; want %v", records, got, want)
		}
		if out := w.log.String(); !strings.Contains(out, `msg="log compacted" dir=/data/table-0`) {
			t.Error("the cleaner told nothing")
		}
		cl.Close()
		w.shutdown()
		w = startBroker(t, disk, settings)
		cl = w.client()
		defer cl.Close()
		if again, got := readLatestValues(t, w, "table", 300); again != records || !maps.Equal(got, want) {
			t.Errorf("after a restart %d records, %v", again, got)
		}
		if code := alterSetting(t, cl, kmsg.ConfigResourceTypeTopic, "table", "cleanup.policy=delete"); code != 0 {
			t.Fatalf("changing cleanup.policy: error code %d", code)
		}
		deleteRecordsBefore(t, cl, "table", 300)
		w.shutdown()
	})
}

// TestCleanerSettings checks the effect of the broker's log.cleaner settings. It counts how often the
// cleaner compacts a topic that does not override them.
func TestCleanerSettings(t *testing.T) {
	slow.Test(t)
	for name, tc := range map[string]struct {
		settings    map[string]string
		wait        time.Duration
		least, most int
	}{
		"as it is":                {nil, 20 * time.Second, 1, 2},
		"not at all":              {map[string]string{"log.cleaner.enable": "false"}, time.Hour, 0, 0},
		"no threads":              {map[string]string{"log.cleaner.threads": "0"}, time.Hour, 0, 0},
		"backoff":                 {map[string]string{"log.cleaner.backoff.ms": "600000"}, 9 * time.Minute, 0, 0},
		"no backoff":              {map[string]string{"log.cleaner.backoff.ms": "0"}, time.Second, 1, 100},
		"backoff is over":         {map[string]string{"log.cleaner.backoff.ms": "600000"}, 11 * time.Minute, 1, 1},
		"ratio that is not met":   {map[string]string{"log.cleaner.min.cleanable.ratio": "1"}, time.Hour, 0, 0},
		"records are too young":   {map[string]string{"log.cleaner.min.compaction.lag.ms": "1800000"}, 29 * time.Minute, 0, 0},
		"and then old enough":     {map[string]string{"log.cleaner.min.compaction.lag.ms": "1800000"}, 31 * time.Minute, 1, 2},
		"records have waited":     {map[string]string{"log.cleaner.min.cleanable.ratio": "1", "log.cleaner.max.compaction.lag.ms": "1800000"}, 31 * time.Minute, 1, 2},
		"memory for few keys":     {map[string]string{"log.cleaner.dedupe.buffer.size": "96"}, 20 * time.Second, 5, 15},
		"a part of little memory": {map[string]string{"log.cleaner.dedupe.buffer.size": "96", "log.cleaner.io.buffer.load.factor": "0.4"}, 20 * time.Second, 20, 100},
		"slowly":                  {map[string]string{"log.cleaner.io.max.bytes.per.second": "100"}, 30 * time.Second, 0, 0},
		"slowly, to the end":      {map[string]string{"log.cleaner.io.max.bytes.per.second": "100"}, 10 * time.Minute, 1, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := startBroker(t, vfs.NewMemFS(), tc.settings)
				defer w.shutdown()
				cl := w.client()
				defer cl.Close()
				createTopicWithConfigs(t, cl, "table", map[string]string{"cleanup.policy": "compact", "segment.ms": "1"})
				for i := range 60 {
					r := &kgo.Record{Topic: "table", Key: fmt.Append(nil, i%30), Value: []byte("v")}
					mustSucceed(t, cl.ProduceSync(t.Context(), r).FirstErr())
					time.Sleep(2 * time.Millisecond) // Each record gets its own segment.
				}
				time.Sleep(tc.wait)
				n := strings.Count(w.log.String(), `msg="log compacted" dir=/data/table-0`)
				if n < tc.least || n > tc.most {
					t.Errorf("%d rounds, want %d to %d", n, tc.least, tc.most)
				}
			})
		})
	}
}

func createCompactedTopic(t *testing.T, cl *kgo.Client, topic string) {
	t.Helper()
	createTopicWithConfigs(t, cl, topic, map[string]string{"cleanup.policy": "compact", "segment.bytes": "1048576", "segment.ms": "1", "min.cleanable.dirty.ratio": "0.1"})
}

func createTopicWithConfigs(t *testing.T, cl *kgo.Client, topic string, settings map[string]string) {
	t.Helper()
	configs := map[string]*string{}
	for name, value := range settings {
		configs[name] = &value
	}
	_, err := kadm.NewClient(cl).CreateTopic(t.Context(), 1, 1, configs, topic)
	mustSucceed(t, err)
}

// readLatestValues reads a topic up to the record at offset end-1. It returns the number of records and the
// latest value of each key.
func readLatestValues(t *testing.T, w *testBroker, topic string, end int64) (records int, values map[string]string) {
	t.Helper()
	cl := w.client(kgo.ConsumeTopics(topic))
	defer cl.Close()
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	values = map[string]string{}
	for at := int64(0); at < end; {
		f := cl.PollFetches(ctx)
		if err := f.Err(); err != nil {
			t.Fatalf("after %d records: %v", records, err)
		}
		f.EachRecord(func(r *kgo.Record) {
			if len(r.Headers) != 1 || string(r.Headers[0].Value) != string(r.Key)+string(r.Value) {
				t.Errorf("record %s=%s has the headers %v", r.Key, r.Value, r.Headers)
			}
			values[string(r.Key)] = string(r.Value)
			records++
			at = r.Offset + 1
		})
	}
	return records, values
}

func deleteRecordsBefore(t *testing.T, cl *kgo.Client, topic string, offset int64) {
	t.Helper()
	resp, err := kadm.NewClient(cl).DeleteRecords(t.Context(), offsetAt(topic, offset))
	if p := resp[topic][0]; err != nil || p.Err != nil || p.LowWatermark != offset {
		t.Fatal(resp, err)
	}
}
