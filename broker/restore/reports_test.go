package restore_test

import (
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/config"
)

// These tests come from faults of other systems; docs/evidence/bucket.md lists them.

// extremeValues returns the lowest and the highest of some numbers that a setting allows, or its other legal words.
func extremeValues(d *config.SettingDefinition) []string {
	values := strings.Fields("true false * LogAppendTime zstd uncompressed compact compact,delete")
	isNumber := slices.Contains([]config.ValueType{config.Int, config.Long, config.Double}, d.Type)
	if isNumber {
		values = strings.Fields(fmt.Sprint(int64(math.MinInt64), math.MinInt32, -131072, -2, -1, 0, 1, 4, 9, 17, 22, 1<<20, math.MaxInt32, int64(math.MaxInt64)))
	}
	values = slices.DeleteFunc(values, func(v string) bool { _, err := d.NormalizeValue(v); return err != nil })
	if isNumber {
		return []string{values[0], values[len(values)-1]}
	}
	return values
}

// describeTopics returns the settings and the offsets of topics.
func (c *cluster) describeTopics(topics []string) map[string]string {
	ctx, got := c.t.Context(), map[string]string{}
	configs, err := c.admin.DescribeTopicConfigs(ctx, topics...)
	must(c.t, err)
	ends, err := c.admin.ListEndOffsets(ctx, topics...)
	must(c.t, err)
	for _, topic := range configs {
		got[topic.Name] = fmt.Sprint(topic.Err, ends[topic.Name][0].Err, ends[topic.Name][0].Offset)
		for _, s := range topic.Configs {
			got[topic.Name+" "+s.Key] = s.MaybeValue()
		}
	}
	return got
}

// Each topic gets its setting when it has records already, so these may be too large or too old for it (redpanda#13727).
func TestExtremeSettingsComeBack(t *testing.T) {
	slow.Test(t)
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old, records := newCluster(t, store, 1).start(), []string{"a=1", "b=" + strings.Repeat("x", 2000)}
		topics := map[string]bool{}
		for _, d := range config.TopicSettings() {
			for i, value := range extremeValues(d) {
				name := fmt.Sprint(strings.ReplaceAll(d.Name, ".", "-"), i)
				old.createTopic(name, 1)
				old.produce(old.kafka, name, records...)
				results, err := old.admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: d.Name, Value: &value}}, name)
				must(t, err)
				if topics[name] = true; results[0].Err != nil {
					t.Logf("%s=%s: %s", d.Name, value, results[0].ErrMessage)
				}
			}
		}
		names := slices.Sorted(maps.Keys(topics))
		time.Sleep(time.Minute)
		want := old.describeTopics(names)
		old.stop(nil)
		c := newCluster(t, store, 1)
		c.restore(restore.Options{})
		if diff := cmp.Diff(want, c.start().describeTopics(names)); diff != "" || len(names) < 60 {
			t.Errorf("of %d topics: %s", len(names), diff)
		}
		for _, name := range names {
			if !strings.HasPrefix(name, "retention-") { // Retention has taken those records.
				c.expect(name, "0:"+records[0]+" 1:"+records[1])
			}
		}
		if _, text, found := strings.Cut(c.log.String(), "level=ERROR"); found {
			t.Errorf("the log has an error:%.300s", text)
		}
	})
}

// The cluster goes on writing, merging and deleting during each drill, and half of the downloads are cut
// (litestream#805, #224, #585).
func TestRestoreDuringMergesAndRetention(t *testing.T) {
	slow.Test(t)
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := newCluster(t, store, 1, "moldau.backup.interval.ms=1000", "moldau.backup.retention.ms=120000").start()
		old.createTopic("t", 1)
		var acked, broken atomic.Int64
		var writing sync.WaitGroup
		defer writing.Wait()
		writing.Go(func() {
			for i := range 600 {
				if err := old.kafka.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Key: []byte("k"), Value: fmt.Append(nil, i)}).FirstErr(); err != nil {
					t.Error(err)
				}
				acked.Add(1)
				time.Sleep(time.Second)
			}
		})
		time.Sleep(3 * time.Minute)
		sweptMeanwhile := 0
		for acked.Load() < 550 {
			var seen sync.Map
			slowStore := store.With(func(call objectstore.Call) objectstore.Fault {
				if _, again := seen.LoadAndDelete(call); again || call.Op != objectstore.OpGet {
					return objectstore.Fault{Delay: time.Second}
				}
				seen.Store(call, nil)
				broken.Add(1)
				return objectstore.Fault{Delay: time.Second, Err: io.ErrUnexpectedEOF}
			})
			drill, least, packs := newCluster(t, slowStore, 1), acked.Load()-2, keysBelow(store, catalog.PacksFolder)
			_, err := drill.restoreNode(t.Context(), 1, restore.Options{ReadOnly: true, Apply: true})
			must(t, err)
			slowStore.SetFaults(nil)
			left := keysBelow(store, catalog.PacksFolder)
			sweptMeanwhile += len(slices.DeleteFunc(packs, func(key string) bool { return slices.Contains(left, key) }))
			got := strings.Fields(drill.start().read("t"))
			for i := range max(int(least), len(got)) {
				if i >= len(got) || got[i] != fmt.Sprintf("%d:k=%d", i, i) {
					t.Fatalf("record %d of at least %d is wrong or missing: %q", i, least, got)
				}
			}
			drill.stop(nil)
		}
		if synctest.Wait(); sweptMeanwhile == 0 || broken.Load() < 20 {
			t.Errorf("%d packs were deleted during a restore, and %d downloads cut", sweptMeanwhile, broken.Load())
		}
	})
}
