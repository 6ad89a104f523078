package reads

import (
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

func newLeaderWithARecord(t *testing.T, disk vfs.FS) *replica.Partition {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store, err := logstore.Open(logstore.Options{Dir: "/data", FS: disk, Rand: rand.New(rand.NewPCG(1, 2))})
	must(err)
	m := replica.New(replica.Options{Dirs: logdir.Single(store, disk), NodeID: 1})
	t.Cleanup(func() { must(m.CloseUncleanly()) })
	id, alone, images := kafkaid.ID{1}, []int32{1}, controller.NewImageBuilder("cluster", nil)
	for i, r := range []metadata.Record{
		&metadata.FeatureLevelRecord{Name: metadata.FeatureMetadataVersion, FeatureLevel: int16(metadata.Level42IV1)},
		&metadata.TopicRecord{Name: "t", TopicID: id},
		&metadata.PartitionRecord{TopicID: id, Replicas: alone, ISR: alone, Leader: 1, Directories: make([]kafkaid.ID, 1)},
	} {
		value := metadata.EncodeRecord(r, metadata.Level42IV1.RecordVersion(r))
		must(images.Replay(coordinator.RecordMetadata{Offset: int64(i)}, coordinator.Record{Value: value}))
	}
	im, _ := images.Image(3, 1, 1)
	cfg := func(string) replica.TopicConfig { return replica.TopicConfig{} }
	must(m.LoadLogs(t.Context(), im, cfg))
	must(m.ApplyMetadataImage(im, cfg))
	p, err := m.Partition("t", 0)
	must(err)
	b := batch.NewBuilder(batch.DefaultHeaderFields(0, -1))
	b.Append(time.Now().UnixMilli(), nil, []byte("x"))
	_, err = p.Append(time.Now(), b.Build(), replica.AppendOptions{Acks: replica.AcksLeader})
	must(err)
	return p
}

func TestOwnReadNeedsNoDiskAfterItsGuard(t *testing.T) {
	for _, isOwn := range []bool{false, true} {
		disk := vfs.NewFaultFS(vfs.NewMemFS())
		p := newLeaderWithARecord(t, disk)
		r, err := readOrGiveUp(p, time.Now(), Request{CurrentEpoch: -1, LastFetchedEpoch: -1, MinOne: true, IsOwn: isOwn})
		if err != nil {
			t.Fatal(err)
		}
		var hasRead atomic.Bool
		disk.SetBeforeCallHook(func(c vfs.FileSystemCall) { hasRead.CompareAndSwap(false, c.Op == vfs.OpRead) })
		if _, err := r.Span.ReadAt(make([]byte, r.Span.Len()), 0); err != nil || hasRead.Load() == isOwn {
			t.Errorf("IsOwn is %t, and the disk is read later: %t, %v", isOwn, hasRead.Load(), err)
		}
		r.Span.Release()
	}
}
