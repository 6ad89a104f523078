package remote

import (
	"context"
	"fmt"
	"time"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// MarkDeleted records that a topic was deleted. Only this mark permits a sweep: a topic that is merely unknown may
// belong to metadata that was lost.
func MarkDeleted(ctx context.Context, s objectstore.Store, topicID kafkaid.ID) error {
	return Folder{Store: s, Prefix: DeletedFolder}.put(ctx, topicID.String(), nil)
}

// Sweep describes one run of SweepDeleted.
type Sweep struct {
	Generation int32
	// Before is the time before which a topic must have been marked, by the store's clock.
	Before time.Time
	// IsNeeded reports whether a restore point of a backup may need the topic, or the cluster has it again after a restore.
	IsNeeded func(topicID kafkaid.ID) bool
}

// sweepBatch bounds the memory of a listing.
const sweepBatch = 1000

// SweepDeleted deletes the objects of marked topics, and then their marks. It returns the time of the oldest mark
// that is too young, or zero. It deletes nothing if a newer generation has taken the bucket over.
func SweepDeleted(ctx context.Context, s objectstore.Store, o Sweep) (oldest time.Time, err error) {
	marks, err := s.List(ctx, DeletedFolder, "", 0)
	if err != nil {
		return oldest, err
	}
	for _, mark := range marks {
		id, ok := kafkaid.Parse(mark.Key[len(DeletedFolder):])
		switch {
		case !ok || o.IsNeeded(id):
		case !mark.Modified.Before(o.Before):
			if oldest.IsZero() || mark.Modified.Before(oldest) {
				oldest = mark.Modified
			}
		default:
			if err := sweepTopic(ctx, s, id, o.Generation); err != nil {
				return oldest, err
			}
			if err := s.Delete(ctx, mark.Key); err != nil {
				return oldest, err
			}
		}
	}
	return oldest, nil
}

func sweepTopic(ctx context.Context, s objectstore.Store, id kafkaid.ID, generation int32) error {
	for { // Each listing begins anew, because some servers continue in another order.
		newest, err := NewestGeneration(ctx, s)
		if err != nil {
			return err
		}
		if newest > generation {
			return fmt.Errorf("a restored cluster has taken the bucket over (generation %d, this cluster has %d); stop one of the two", newest, generation)
		}
		objects, err := s.List(ctx, TopicFolder(id), "", sweepBatch)
		if err != nil || len(objects) == 0 {
			return err
		}
		for _, o := range objects {
			if err := s.Delete(ctx, o.Key); err != nil {
				return err
			}
		}
	}
}
