package replica_test

import (
	"errors"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

func TestTopicComesAndGoes(t *testing.T) {
	h := newSingleBroker(t)
	var unknown *replica.UnknownPartitionError
	if _, err := h.m.Partition("t", 0); !errors.As(err, &unknown) {
		t.Fatal(err)
	}
	h.c.createTopic()
	p := h.partition()
	mustProduce(t, p, "a", "b")
	if got := readValues(t, p, 0, replica.Uncommitted); got != "a b" {
		t.Errorf("reads %q", got)
	}
	if _, err := h.m.Partition("t", 1); !errors.As(err, &unknown) {
		t.Error("partition 1:", err)
	}
	// Add a partition, delete the topic, and then create a new topic with the same name.
	h.c.commitMetadata(partitionRecord(id1, 1, []int32{1}, []int32{1}, 0))
	if _, err := h.m.Partition("t", 1); err != nil {
		t.Error(err)
	}
	h.c.commitMetadata(&metadata.RemoveTopicRecord{TopicID: id1})
	if _, err := h.m.Partition("t", 0); !errors.As(err, &unknown) {
		t.Error(err)
	}
	var lost *replica.NotLeaderError
	if _, err := p.Produce(time.Now(), batchOf("x"), replica.ProduceOptions{}); !errors.As(err, &lost) {
		t.Error("produce to a deleted partition:", err)
	}
	h.c.commitMetadata(topicRecords("t", id2, []int32{1}, []int32{1})...)
	if fresh := h.partition(); fresh.Log().EndOffset() != 0 || fresh.ID().TopicID != id2 {
		t.Error("the new topic has the old one's records")
	}
	want := []string{
		"t-0 epoch 0 leads true", "t-1 epoch 0 leads true", "t-0 epoch 0 leads false gone", "t-1 epoch 0 leads false gone",
		"t-0 epoch 0 leads true",
	}
	wantLeadershipChanges(t, h, want...)
}

// TestTopicReplacedUnseen checks that the broker drops the old log if a topic is deleted and created
// again between two metadata images.
func TestTopicReplacedUnseen(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	mustProduce(t, h.partition(), "old")
	recs := append([]metadata.Record{&metadata.RemoveTopicRecord{TopicID: id1}}, topicRecords("t", id2, []int32{1}, []int32{1})...)
	h.c.commitMetadata(recs...)
	if got := readValues(t, h.partition(), 0, replica.Uncommitted); got != "" {
		t.Errorf("reads %q of the topic before", got)
	}
	wantLeadershipChanges(t, h, "t-0 epoch 0 leads true", "t-0 epoch 0 leads false gone", "t-0 epoch 0 leads true")
}

func TestChangeOfOnePartitionLeavesTheOthersAlone(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	h.c.commitMetadata(partitionRecord(id1, 1, []int32{1}, []int32{1}, 0))
	before := h.m.TableOf("t")
	untouched := h.partition()
	*untouched.Assigned() = nil // An applier that looks at the replica sets this again.
	change := metadata.NewPartitionChangeRecord(id1, 1)
	change.Leader = 1
	h.c.commitMetadata(change)
	if after := h.m.TableOf("t"); after != before || *untouched.Assigned() != nil {
		t.Error("the applier has copied the topic's table, or has looked at a partition that has not changed")
	}
	if p, err := h.m.Partition("t", 1); err != nil || p.LeaderAndISR().LeaderEpoch != 1 {
		t.Errorf("the change was not applied (error %v)", err)
	}
}

// wantLeadershipChanges checks which leadership changes the broker's Leadership callback has received.
func wantLeadershipChanges(t *testing.T, h *testBroker, want ...string) {
	t.Helper()
	if !slices.Equal(h.led, want) {
		t.Errorf("leadership: %q, want %q", h.led, want)
	}
}

// TestGoneIsTold checks that the Leadership callback reports the removal of a replica that is not the
// leader. The broker also skips a metadata image, so it must apply the next image in full.
func TestGoneIsTold(t *testing.T) {
	c := newCluster(t, 2)
	c.createTopic()
	c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, PartitionID: 0, Leader: 2, ISR: []int32{1, 2}})
	recs := append([]metadata.Record{&metadata.RemoveTopicRecord{TopicID: id1}}, topicRecords("t", id2, []int32{1}, []int32{1})...)
	c.commitMetadataTo(nil, recs...)
	h := c.homes[0]
	h.buildImage() // Build an image that the replica manager never applies.
	c.commitMetadata(&metadata.RegisterBrokerRecord{BrokerID: 2, BrokerEpoch: 20, LogDirs: []kafkaid.ID{{2}}})
	wantLeadershipChanges(t, h, "t-0 epoch 0 leads true", "t-0 epoch 0 leads false", "t-0 epoch 1 leads false gone", "t-0 epoch 0 leads true")
}

func TestRestartKeepsWhatIsAssigned(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	h.c.commitMetadata(topicRecords("gone", id2, []int32{1}, []int32{1})...)
	mustProduce(t, h.partition(), "a", "b")
	if err := h.m.Close(7); err != nil {
		t.Fatal(err)
	}
	// The second topic is deleted while the broker is down.
	rm := &metadata.RemoveTopicRecord{TopicID: id2}
	h.c.commitMetadataTo(nil, rm)
	h.start()
	if epoch, clean := h.store.WasCleanShutdown(); epoch != 7 || !clean {
		t.Error("clean shutdown:", epoch, clean)
	}
	p := h.partition()
	if got := readValues(t, p, 0, replica.Uncommitted); got != "a b" {
		t.Errorf("reads %q", got)
	}
	if _, err := h.m.Partition("gone", 0); err == nil {
		t.Error("a deleted topic is back")
	}
	if _, ok := h.store.Log("gone", 0); ok {
		t.Error("its log was opened")
	}
}

func TestReassignedAway(t *testing.T) {
	c := newCluster(t, 2)
	c.createTopic()
	none := int32(2)
	c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, PartitionID: 0, Leader: none, Replicas: []int32{2}, ISR: []int32{2}, Directories: make([]kafkaid.ID, 1)})
	if _, err := c.homes[0].m.Partition("t", 0); err == nil {
		t.Error("still here")
	}
	if _, ok := c.homes[0].store.Log("t", 0); ok {
		t.Error("its log is still here")
	}
	if v := c.homes[1].partition().LeaderAndISR(); v.Role != state.Leader || v.LeaderEpoch != 1 {
		t.Errorf("the other broker: %+v", v)
	}
}

func TestSettingsApplyLive(t *testing.T) {
	c := newCluster(t, 2)
	c.commitMetadata(topicRecords("t", id1, []int32{1, 2}, []int32{1})...)
	h := c.homes[0]
	p := h.partition()
	if _, err := p.Produce(time.Now(), batchOf("a"), replica.ProduceOptions{Acks: replica.AcksAll}); err != nil {
		t.Fatal(err)
	}
	cfg := defaultTopicConfig()
	cfg.MinISR, cfg.Log.RetentionBytes = 2, 12345
	h.cfg["t"] = cfg
	value := "2"
	c.commitMetadata(&metadata.ConfigRecord{ResourceType: 2, ResourceName: "t", Name: config.MinInsyncReplicas, Value: &value})
	var few *replica.NotEnoughReplicasError
	if _, err := p.Produce(time.Now(), batchOf("b"), replica.ProduceOptions{Acks: replica.AcksAll}); !errors.As(err, &few) || few.Appended {
		t.Error("acks=all below the minimum:", err)
	}
	if _, err := p.Produce(time.Now(), batchOf("b"), replica.ProduceOptions{Acks: replica.AcksLeader}); err != nil {
		t.Error("acks=1 below the minimum:", err)
	}
	if got := p.Log().Config().RetentionBytes; got != 12345 {
		t.Error("retention.bytes:", got)
	}
	// A change of the default broker config reloads the config of every topic.
	delete(h.cfg, "t")
	c.commitMetadata(&metadata.ConfigRecord{ResourceType: 4, ResourceName: "", Name: config.MinInsyncReplicas, Value: &value})
	if _, err := p.Produce(time.Now(), batchOf("c"), replica.ProduceOptions{Acks: replica.AcksAll}); err != nil {
		t.Error("the minimum is still 2:", err)
	}
}

// TestLogThatCannotBeOpened checks that a partition goes offline if the store has a log of an older
// topic with the same name, and cannot delete that log.
func TestLogThatCannotBeOpened(t *testing.T) {
	h := newSingleBroker(t)
	old, err := h.store.CreateLog("t", 0, id2, defaultTopicConfig().Log)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := old.Append(time.Now(), batchOf("x"), 0, producer.Client); err != nil {
		t.Fatal(err)
	}
	h.fault.AddRule(vfs.FaultRule{Op: vfs.OpRename, Err: errors.New("broken disk"), Times: 1})
	h.c.failing = true
	h.c.createTopic()
	var off *replica.OfflineError
	if _, err := h.m.Partition("t", 0); !errors.As(err, &off) {
		t.Fatal("not offline:", err)
	}
	if !strings.Contains(h.log.String(), "broken disk") || !strings.Contains(h.log.String(), "level=ERROR") {
		t.Errorf("log: %s", h.log.String())
	}
	if got := h.m.CountOffline(); got != 1 {
		t.Error("offline:", got)
	}
	// Delete the topic and create a new one with the same name. The earlier failure must not affect
	// the new topic.
	h.c.failing = false
	h.c.commitMetadata(&metadata.RemoveTopicRecord{TopicID: id1})
	var unknown *replica.UnknownPartitionError
	if _, err := h.m.Partition("t", 0); !errors.As(err, &unknown) {
		t.Error("after the topic went:", err)
	}
	h.c.commitMetadata(topicRecords("t", kafkaid.ID{4}, []int32{1}, []int32{1})...)
	if _, err := h.m.Partition("t", 0); err != nil {
		t.Error("a new topic of that name:", err)
	}
	// Other topics still work.
	h.c.failing = false
	h.c.commitMetadata(topicRecords("u", kafkaid.ID{3}, []int32{1}, []int32{1})...)
	if _, err := h.m.Partition("u", 0); err != nil {
		t.Error(err)
	}
}

func gaugeValue(t *testing.T, from prometheus.Gatherer, name string) float64 {
	t.Helper()
	families, err := from.Gather()
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric()[0].GetGauge().GetValue()
		}
	}
	t.Fatalf("no metric %s: %v", name, err)
	return 0
}

func TestConfigOf(t *testing.T) {
	c := replica.NewTopicConfig(config.LayeredSettings{}.TopicSettingGetter())
	if c.MinISR != 1 || !c.Log.Delete || c.Log.Compact || c.Log.SegmentBytes != 1<<30 || c.Log.RetentionAge != 7*24*time.Hour ||
		c.Log.RetentionBytes != -1 || c.Log.FlushInterval != 0 || c.Rules.MaxBytes != 1048588 || c.Rules.Recompress || c.Log.FlushMessages == 1 {
		t.Errorf("defaults: %+v", c)
	}
	if err := c.Log.Validate(); err != nil {
		t.Error(err)
	}
	c = replica.NewTopicConfig(config.LayeredSettings{Topic: map[string]string{
		config.CleanupPolicy: "compact,delete", config.CompressionType: "gzip", config.CompressionGzipLevel: "3",
		config.RetentionMs: "0", config.RetentionBytes: "0", config.FlushMessages: "1", config.FlushMs: "0",
		config.MessageTimestampType: "LogAppendTime", config.MinInsyncReplicas: "2",
	}}.TopicSettingGetter())
	if !c.Log.Compact || !c.Log.Delete || !c.Rules.Compacted || !c.Rules.Recompress || c.Rules.Level != 3 || !c.Rules.LogAppendTime ||
		c.Log.RetentionAge != 1 || c.Log.RetentionBytes != 1 || c.Log.FlushInterval != 1 || c.Log.FlushMessages != 1 || c.MinISR != 2 {
		t.Errorf("set: %+v", c)
	}
	c = replica.NewTopicConfig(config.LayeredSettings{Topic: map[string]string{config.MaxMessageBytes: "0", config.MaxDecompressedBytes: "0"}}.TopicSettingGetter())
	if c.Rules.MaxBytes != 1 || c.Rules.MaxRecordBytes != 1 { // In the rules, 0 would mean no limit.
		t.Errorf("limits of 0 bytes: %+v", c.Rules)
	}
	for _, name := range []string{"uncompressed", "zstd", "lz4", "snappy", "producer"} {
		c := replica.NewTopicConfig(config.LayeredSettings{Topic: map[string]string{config.CompressionType: name}}.TopicSettingGetter())
		if c.Rules.Recompress != (name != "producer") {
			t.Error(name, c.Rules)
		}
	}
}

func TestMetrics(t *testing.T) {
	reg := prometheus.NewRegistry()
	m := replica.NewMetrics(reg)
	all, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	if problems, err := promlint.NewWithMetricFamilies(all).Lint(); err != nil || len(problems) > 0 {
		t.Error(err, problems)
	}
	h := newSingleBroker(t)
	m.Watch(h.m.Manager)
	h.c.createTopic()
	if got := gaugeValue(t, reg, "moldau_replica_leaders"); got != 1 {
		t.Error("leaders:", got)
	}
}

func BenchmarkLookup(b *testing.B) {
	h := newSingleBroker(b)
	h.c.createTopic()
	b.ReportAllocs()
	for b.Loop() {
		if _, err := h.m.Partition("t", 0); err != nil {
			b.Fatal(err)
		}
	}
}

// TestMetadataWithoutTopic checks that the broker rejects a metadata image that is older than the
// last one. If a newer image lacks a topic whose deletion the broker never saw, the broker must keep
// the log as a stray directory.
func TestMetadataWithoutTopic(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	mustProduce(t, h.partition(), "a")
	image := func(offset int64) *controller.Image {
		im, ok := controller.NewImageBuilder("cluster", nil).Image(offset, 1, 1)
		if !ok {
			t.Fatal("no image")
		}
		return im
	}
	var old *replica.StaleMetadataImageError
	if err := h.m.ApplyMetadataImage(image(1), h.topicConfig); !errors.As(err, &old) {
		t.Errorf("an older image: %v", err)
	}
	if got := readValues(t, h.partition(), 0, replica.Uncommitted); got != "a" {
		t.Errorf("the log holds %q", got)
	}
	if err := h.m.ApplyMetadataImage(image(1000), h.topicConfig); err != nil {
		t.Fatal(err)
	}
	files, err := h.mem.ReadDir("/data")
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(files, func(f fs.DirEntry) bool { return strings.HasSuffix(f.Name(), "-stray") }) {
		t.Errorf("no directory was set aside: %v", files)
	}
}
