package controller

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

func topicNames(topics []*Topic) []string {
	var out []string
	for _, t := range topics {
		out = append(out, t.Name)
	}
	return out
}

func (c *cluster) deleteTopic(name string) {
	c.t.Helper()
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Version = 5
	req.TopicNames = []string{name}
	if got := mustSend[*kmsg.DeleteTopicsResponse](c, req).Topics[0].ErrorCode; got != 0 {
		c.t.Fatalf("deleting %s: error %d", name, got)
	}
}

// TestDelta checks that each image reports how it differs from the previous image.
func TestDelta(t *testing.T) {
	c := newCluster(t, 2)
	if d := c.images[0].DeltaFromPreviousImage(); !d.Full || d.Since != -1 {
		t.Errorf("the first image: %+v", d)
	}
	c.createTopics(newTopic("a", 1, 2, "retention.ms=5"), newTopic("b", 1, 2))
	if d := c.image().DeltaFromPreviousImage(); !cmp.Equal(topicNames(d.Created), []string{"a", "b"}) || d.Changed != nil || d.Deleted != nil ||
		!cmp.Equal(d.Configs, []ConfigResource{{KindTopic, "a"}}) || d.Brokers != nil || d.Features || d.Full {
		t.Errorf("created: %+v", d)
	}
	c.createPartitions("b", 2)
	if d := c.image().DeltaFromPreviousImage(); !cmp.Equal(topicNames(d.Changed), []string{"b"}) || d.Created != nil || len(d.Changed[0].Partitions) != 2 {
		t.Errorf("grown: %+v", d)
	}
	c.deleteTopic("a")
	if d := c.image().DeltaFromPreviousImage(); !cmp.Equal(topicNames(d.Deleted), []string{"a"}) || !cmp.Equal(d.Configs, []ConfigResource{{KindTopic, "a"}}) {
		t.Errorf("deleted: %+v", d)
	}
	c.heartbeat(2, func(r *kmsg.BrokerHeartbeatRequest) { r.WantFence = true })
	if d := c.image().DeltaFromPreviousImage(); !cmp.Equal(d.Brokers, []int32{2}) || !cmp.Equal(topicNames(d.Changed), []string{"b"}) {
		t.Errorf("fenced: %+v", d)
	}
	for i := 1; i < len(c.images); i++ {
		if got, want := c.images[i].DeltaFromPreviousImage().Since, c.images[i-1].Offset; got != want {
			t.Errorf("image %d leads away from %d, the one before is at %d", i, got, want)
		}
	}
}

// TestOnlyCommittedIsPublished checks that an image contains only committed records, and that an
// image never changes after it is published.
func TestOnlyCommittedIsPublished(t *testing.T) {
	c := newCluster(t, 1)
	c.createTopics(newTopic("a", 1, 1))
	before, shown := len(c.images), dumpState(&c.image().state)
	c.Log.PauseCommits()
	if _, answered := c.SubmitAndGetReply(ClientRequest{Body: createTopicsRequest(newTopic("b", 1, 1))}); answered {
		t.Error("answered before it was committed")
	}
	first := c.Log.LogEndOffset()
	c.SubmitAndGetReply(ClientRequest{Body: alterConfigsRequest(KindTopic, "a", configEdit{"retention.ms", 0, "5"})})
	c.SubmitAndGetReply(ClientRequest{Body: createTopicsRequest(newTopic("c", 1, 1))})
	if len(c.images) != before {
		t.Fatalf("%d images were published of what is not committed", len(c.images)-before)
	}
	c.Log.CommitUpTo(first)
	c.SubmitAndGetReply(ClientRequest{Body: kmsg.NewPtrListPartitionReassignmentsRequest()}) // Any request makes the shard notice the commit.
	if im := c.image(); len(c.images) != before+1 || im.Offset != first || im.TopicCount() != 2 || im.ResourceConfig(KindTopic, "a") != nil {
		t.Errorf("%d images, the last at %d with %d topics", len(c.images)-before, im.Offset, im.TopicCount())
	}
	c.CommitAll()
	im := c.image()
	if len(c.images) != before+2 || im.Offset != c.Log.LogEndOffset() || im.TopicCount() != 3 || im.ResourceConfig(KindTopic, "a")["retention.ms"] != "5" {
		t.Errorf("%d images, the last at %d", len(c.images)-before, im.Offset)
	}
	if d := im.DeltaFromPreviousImage(); d.Since != first || !cmp.Equal(topicNames(d.Created), []string{"c"}) || !cmp.Equal(d.Configs, []ConfigResource{{KindTopic, "a"}}) {
		t.Errorf("the delta of two steps: %+v", d)
	}
	if diff := cmp.Diff(shown, dumpState(&c.images[before-1].state)); diff != "" {
		t.Errorf("an image changed after it was published\n%s", diff)
	}
}

// TestTransactionIsHidden checks that no image shows the records of an open or aborted metadata
// transaction.
func TestTransactionIsHidden(t *testing.T) {
	r := NewImageBuilder(testCluster, nil)
	var offset int64
	replay := func(recs ...metadata.Record) {
		t.Helper()
		for _, rec := range recs {
			value := metadata.EncodeRecord(rec, metadata.Level42IV1.RecordVersion(rec))
			if err := r.Replay(coordinator.RecordMetadata{Offset: offset}, coordinator.Record{Value: value}); err != nil {
				t.Fatal(err)
			}
			offset++
		}
	}
	topic := func(n byte) *metadata.TopicRecord {
		return &metadata.TopicRecord{Name: fmt.Sprintf("t%d", n), TopicID: kafkaid.ID{n}}
	}
	replay(&metadata.FeatureLevelRecord{Name: metadata.FeatureMetadataVersion, FeatureLevel: 29}, topic(1))
	if im, ok := r.Image(offset, 1, 1); !ok || im.TopicCount() != 1 {
		t.Fatal("no first image")
	}
	replay(topic(2), &metadata.BeginTransactionRecord{}, topic(3), &metadata.RemoveTopicRecord{TopicID: kafkaid.ID{1}})
	if _, ok := r.Image(offset, 1, 1); ok {
		t.Error("an image in the midst of a transaction")
	}
	replay(&metadata.AbortTransactionRecord{}, topic(4))
	im, ok := r.Image(offset, 1, 1)
	if d := im.DeltaFromPreviousImage(); !ok || im.TopicCount() != 3 || !cmp.Equal(topicNames(d.Created), []string{"t2", "t4"}) || d.Deleted != nil {
		t.Errorf("after the abort: %d topics, %+v", im.TopicCount(), d)
	}
	replay(&metadata.BeginTransactionRecord{}, topic(5), &metadata.RemoveTopicRecord{TopicID: kafkaid.ID{1}}, &metadata.EndTransactionRecord{})
	im, ok = r.Image(offset, 1, 1)
	if d := im.DeltaFromPreviousImage(); !ok || im.TopicCount() != 3 || !cmp.Equal(topicNames(d.Created), []string{"t5"}) || !cmp.Equal(topicNames(d.Deleted), []string{"t1"}) {
		t.Errorf("after the end: %d topics, %+v", im.TopicCount(), d)
	}
}

// TestOpenTransactionIsAborted checks that a new controller aborts a metadata transaction that the
// previous controller left open.
func TestOpenTransactionIsAborted(t *testing.T) {
	s := New(Config{ClusterID: testCluster, Schema: KafkaConfigSchema{}})
	for i, rec := range []metadata.Record{
		&metadata.BeginTransactionRecord{},
		&metadata.FeatureLevelRecord{Name: metadata.FeatureMetadataVersion, FeatureLevel: 29},
	} {
		if err := s.Replay(coordinator.RecordMetadata{Offset: int64(i)}, coordinator.Record{Value: metadata.EncodeRecord(rec, 0)}); err != nil {
			t.Fatal(err)
		}
	}
	eff := s.OnLoaded(coordinator.CallContext{NextOffset: s.end})
	for i, rec := range eff.Records {
		if err := s.Replay(coordinator.RecordMetadata{Offset: s.end}, rec); err != nil {
			t.Fatalf("record %d: %v", i, err)
		}
	}
	if s.before != nil || s.level != metadata.Level42IV1 || s.featureLevel(metadata.FeatureGroup) != 1 {
		t.Errorf("level %s, group.version %d, a transaction is open: %v", s.level, s.featureLevel(metadata.FeatureGroup), s.before != nil)
	}
}

// TestReplayRefuses checks that Replay returns an error for a record that contradicts the earlier
// records, or that needs a newer version of the controller.
func TestReplayRefuses(t *testing.T) {
	id := kafkaid.ID{1}
	change := metadata.NewPartitionChangeRecord(id, 1)
	for name, recs := range map[string][]metadata.Record{
		"level from the future":        {&metadata.FeatureLevelRecord{Name: metadata.FeatureMetadataVersion, FeatureLevel: int16(metadata.NewestLevel) + 1}},
		"unknown feature":              {&metadata.FeatureLevelRecord{Name: "nosuch.version", FeatureLevel: 1}},
		"topic twice":                  {&metadata.TopicRecord{Name: "a", TopicID: id}, &metadata.TopicRecord{Name: "a", TopicID: kafkaid.ID{2}}},
		"topic id twice":               {&metadata.TopicRecord{Name: "a", TopicID: id}, &metadata.TopicRecord{Name: "b", TopicID: id}},
		"partition of no topic":        {&metadata.PartitionRecord{TopicID: id}},
		"partition 1 before 0":         {&metadata.TopicRecord{Name: "a", TopicID: id}, &metadata.PartitionRecord{TopicID: id, PartitionID: 1}},
		"directories of others":        {&metadata.TopicRecord{Name: "a", TopicID: id}, &metadata.PartitionRecord{TopicID: id, Replicas: []int32{1}, Directories: []kafkaid.ID{{9}, {8}}}},
		"change of no topic":           {change},
		"change of no partition":       {&metadata.TopicRecord{Name: "a", TopicID: id}, change},
		"removal of no topic":          {&metadata.RemoveTopicRecord{TopicID: id}},
		"ELR of no topic":              {&metadata.ClearELRRecord{TopicName: "a"}},
		"producer ids fall":            {&metadata.ProducerIDsRecord{NextProducerID: 5}, &metadata.ProducerIDsRecord{NextProducerID: 5}},
		"change of no broker":          {&metadata.BrokerRegistrationChangeRecord{BrokerID: 1}},
		"change of another epoch":      {&metadata.RegisterBrokerRecord{BrokerID: 1, BrokerEpoch: 1}, &metadata.FenceBrokerRecord{ID: 1, Epoch: 2}},
		"unregistration of no broker":  {&metadata.UnregisterBrokerRecord{BrokerID: 1}},
		"unregistration of no control": {&metadata.UnregisterControllerRecord{ControllerID: 1}},
		"end of no transaction":        {&metadata.EndTransactionRecord{}},
		"transaction in transaction":   {&metadata.BeginTransactionRecord{}, &metadata.BeginTransactionRecord{}},
	} {
		t.Run(name, func(t *testing.T) {
			r := NewImageBuilder(testCluster, nil)
			for i, rec := range recs {
				value := metadata.EncodeRecord(rec, metadata.Level42IV1.RecordVersion(rec))
				err := r.Replay(coordinator.RecordMetadata{Offset: int64(i)}, coordinator.Record{Value: value})
				if last := i == len(recs)-1; last != (err != nil) {
					t.Errorf("record %d: %v", i, err)
				}
			}
		})
	}
}

// newLargeCluster returns a cluster with three brokers and the given number of partitions, in topics of 100
// partitions each.
func newLargeCluster(b *testing.B, partitions int) *cluster {
	c := newCluster(b, 3)
	for i := 0; i < partitions; i += 1000 {
		var topics []kmsg.CreateTopicsRequestTopic
		for j := range 10 {
			topics = append(topics, newTopic(fmt.Sprintf("topic-%06d", i/100+j), 100, 3))
		}
		c.createTopics(topics...)
	}
	c.images = nil
	return c
}

// BenchmarkCreateTopic measures creating one topic and publishing the new image, in a small and in a
// large cluster. The time should not grow in proportion to the size of the cluster.
func BenchmarkCreateTopic(b *testing.B) {
	for _, n := range []int{1000, 100_000} {
		b.Run(fmt.Sprintf("partitions=%d", n), func(b *testing.B) {
			c := newLargeCluster(b, n)
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				c.createTopics(newTopic(fmt.Sprintf("new-%09d", i), 1, 1))
			}
		})
	}
}

// BenchmarkImage measures building an image of a cluster with 100,000 partitions.
func BenchmarkImage(b *testing.B) {
	s := newLargeCluster(b, 100_000).shard()
	b.ReportAllocs()
	for b.Loop() {
		s.Image(s.end, 1)
	}
}

// BenchmarkFollow measures searching 100,000 partitions for one that a given broker leads. The
// controller does this for each heartbeat of a broker in controlled shutdown.
func BenchmarkFollow(b *testing.B) {
	s := newLargeCluster(b, 100_000).shard()
	for b.Loop() {
		if s.leadsAnyPartition(99) {
			b.Fatal("broker 99 leads")
		}
	}
}

// BenchmarkReplay loads a log of 100,000 partitions.
func BenchmarkReplay(b *testing.B) {
	s := newLargeCluster(b, 100_000).shard()
	recs := slices.Collect(SnapshotRecords(s.Image(s.end, 1)))
	b.ReportAllocs()
	for b.Loop() {
		r := NewImageBuilder(testCluster, nil)
		for i, rec := range recs {
			if err := r.Replay(coordinator.RecordMetadata{Offset: int64(i)}, rec); err != nil {
				b.Fatal(err)
			}
		}
	}
}

// TestImagesAreReadWhileOthersAreMade checks that goroutines can read images without a lock while the
// controller builds new ones. It relies on the race detector.
func TestImagesAreReadWhileOthersAreMade(t *testing.T) {
	slow.Test(t)
	var latest atomic.Pointer[Image]
	c := newCluster(t, 2, func(cfg *Config) { cfg.Publish = func(im *Image) { latest.Store(im) } })
	done := make(chan struct{})
	var readers sync.WaitGroup
	for range 4 {
		readers.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				im := latest.Load()
				n := 0
				for topic := range im.Topics() {
					if byID, ok := im.TopicByID(topic.ID); !ok || byID != topic {
						t.Errorf("topic %s is not found by its id", topic.Name)
						return
					}
					im.ResourceConfig(KindTopic, topic.Name)
					n++
				}
				if n != im.TopicCount() {
					t.Errorf("%d topics are listed, %d there", n, im.TopicCount())
					return
				}
			}
		})
	}
	for i := range 300 {
		c.createTopics(newTopic(fmt.Sprintf("t%d", i), 2, 2, "retention.ms=5"))
		if i >= 50 {
			c.deleteTopic(fmt.Sprintf("t%d", i-50))
		}
	}
	close(done)
	readers.Wait()
}

// TestNewFromReplica checks that a shard can start from the state of an ImageBuilder at any offset,
// and then reaches the same state as a shard that has replayed the whole log. The shard and the
// ImageBuilder must not share mutable state.
func TestNewFromReplica(t *testing.T) {
	slow.Test(t)
	c := newCluster(t, 3)
	c.createTopics(newTopic("a", 3, 3, "retention.ms=5"), newTopic("b", 1, 1))
	c.createPartitions("b", 2)
	c.heartbeat(2, func(r *kmsg.BrokerHeartbeatRequest) { r.WantFence = true })
	c.deleteTopic("a")
	var recs [][]byte
	err := c.Log.Replay(t.Context(), func(b batch.Batch) error {
		it := b.Records(1 << 20)
		defer it.Close()
		for it.Next() {
			recs = append(recs, bytes.Clone(it.Record().Value))
		}
		return it.Err()
	})
	if err != nil {
		t.Fatal(err)
	}
	replay := func(r coordinator.LogReplayer, from, to int) {
		t.Helper()
		for i := from; i < to; i++ {
			if err := r.Replay(coordinator.RecordMetadata{Offset: int64(i)}, coordinator.Record{Value: recs[i]}); err != nil {
				t.Fatal(err)
			}
		}
	}
	all := New(Config{})
	replay(all, 0, len(recs))
	want := slices.Collect(SnapshotRecords(all.Image(0, 0)))
	for at := range recs {
		r := NewImageBuilder("", nil)
		replay(r, 0, at)
		seed := r.SnapshotClusterState()
		for range 2 { // The runtime may load the shard again.
			s := NewFromSnapshot(Config{}, seed)
			replay(s, at, len(recs))
			if diff := cmp.Diff(want, slices.Collect(SnapshotRecords(s.Image(0, 0)))); diff != "" {
				t.Fatalf("from offset %d: %s", at, diff)
			}
		}
		replay(r, at, len(recs))
		im, _ := r.Image(0, 0, 0)
		if diff := cmp.Diff(want, slices.Collect(SnapshotRecords(im))); diff != "" {
			t.Fatalf("the replica after a shard began at offset %d: %s", at, diff)
		}
	}
}
