package controller

import (
	"testing"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

func TestImageFromSnapshotListsDeletedTopics(t *testing.T) {
	b := NewImageBuilder("cluster", nil)
	fromSnapshot := func(offset int64, topics ...*metadata.TopicRecord) *MetadataDelta {
		b.Reset()
		for _, r := range topics {
			if err := b.Replay(coordinator.RecordMetadata{}, coordinator.Record{Value: metadata.EncodeRecord(r, 0)}); err != nil {
				t.Fatal(err)
			}
		}
		im, _ := b.Image(offset, 1, 1)
		return im.DeltaFromPreviousImage()
	}
	kept, old := &metadata.TopicRecord{Name: "kept", TopicID: kafkaid.ID{1}}, &metadata.TopicRecord{Name: "again", TopicID: kafkaid.ID{2}}
	fromSnapshot(10, kept, old)
	d := fromSnapshot(20, kept, &metadata.TopicRecord{Name: "again", TopicID: kafkaid.ID{3}})
	if !d.Full || len(d.Deleted) != 1 || d.Deleted[0].ID != old.TopicID {
		t.Errorf("got %+v, want a full delta that deletes the first topic \"again\"", d)
	}
}
