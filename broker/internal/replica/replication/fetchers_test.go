package replication

import (
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// TestPartitionsAreSpreadOverFetchers follows six partitions whose leader has no address, so nothing is sent.
func TestPartitionsAreSpreadOverFetchers(t *testing.T) {
	slow.Test(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	f := NewFetcherManager(FetcherOptions{NodeID: 1, Logger: slog.New(slog.DiscardHandler)})
	store, err := logstore.Open(logstore.Options{Dir: "/data", FS: vfs.NewMemFS(), Rand: rand.New(rand.NewPCG(1, 2))})
	must(err)
	dirs := logdir.Single(store, vfs.NewMemFS())
	replicas := replica.New(replica.Options{Dirs: dirs, NodeID: 1, Fetch: f.OnPartitionChanged})
	defer replicas.CloseUncleanly()
	defer f.Close()
	images, offset, id := controller.NewImageBuilder("cluster", nil), int64(0), kafkaid.ID{1}
	cfg := func(string) replica.TopicConfig { return replica.TopicConfig{ThrottledFollowers: "*"} }
	commit := func(r metadata.Record) *controller.Image {
		must(images.Replay(coordinator.RecordMetadata{Offset: offset}, coordinator.Record{Value: metadata.EncodeRecord(r, metadata.NewestLevel.RecordVersion(r))}))
		offset++
		im, _ := images.Image(offset, 1, 1)
		return im
	}
	apply := func(r metadata.Record) { must(replicas.ApplyMetadataImage(commit(r), cfg)) }
	want := func(when string, usual []int, slowed ...int) {
		t.Helper()
		got := map[bool][]int{}
		for each, partitions := range f.mu.load {
			got[each.slowed] = slices.Sorted(slices.Values(append(got[each.slowed], partitions)))
		}
		if !slices.Equal(got[false], usual) || !slices.Equal(got[true], slowed) {
			t.Errorf("%s: the fetchers have %v partitions and the slowed ones %v, want %v and %v", when, got[false], got[true], usual, slowed)
		}
	}
	must(replicas.LoadLogs(t.Context(), commit(&metadata.FeatureLevelRecord{Name: metadata.FeatureMetadataVersion, FeatureLevel: int16(metadata.NewestLevel)}), cfg))
	apply(&metadata.TopicRecord{Name: "t", TopicID: id})
	for p := range int32(6) {
		apply(&metadata.PartitionRecord{TopicID: id, PartitionID: p, Replicas: []int32{2, 1}, ISR: []int32{2, 1}, Leader: 2, Directories: make([]kafkaid.ID, 2)})
	}
	want("by default", []int{6})
	f.SetFetchersPerLeader(100)
	want("with more fetchers than partitions", []int{1, 1, 1, 1, 1, 1})
	f.SetFetchersPerLeader(2)
	want("with two fetchers", []int{3, 3})

	change := metadata.NewPartitionChangeRecord(id, 0)
	change.ISR = []int32{2}
	apply(change)
	want("with a replica that is not in sync", []int{2, 3}, 1)
	change.ISR, change.Leader = []int32{1}, 1
	apply(change)
	want("when that replica leads", []int{2, 3})

	f.SetFetchersPerLeader(1)
	journal := kafkaid.ID{3}
	apply(&metadata.TopicRecord{Name: config.TablesTopic, TopicID: journal})
	apply(&metadata.PartitionRecord{TopicID: journal, Replicas: []int32{2, 1}, ISR: []int32{2, 1}, Leader: 2, Directories: make([]kafkaid.ID, 2)})
	want("with a journal, whose syncs must not delay the others", []int{1, 5})
	apply(&metadata.RemoveTopicRecord{TopicID: journal})
	want("without it", []int{5})

	for p := range int32(maxFetcherPartitions - 5) {
		commit(&metadata.PartitionRecord{TopicID: id, PartitionID: 6 + p, Replicas: []int32{2, 1}, ISR: []int32{2, 1}, Leader: 2, Directories: make([]kafkaid.ID, 2)})
	}
	apply(&metadata.TopicRecord{Name: "u", TopicID: kafkaid.ID{2}})
	want("with as many as a request may list", []int{maxFetcherPartitions})
	change.Leader, change.ISR = 2, []int32{2, 1}
	apply(change)
	want("with one more", []int{1, maxFetcherPartitions})
}
