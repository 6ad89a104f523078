package migration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"github.com/moldau-broker/moldau/internal/lineage"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TieredPartition is a partition that Apache Kafka has tiered.
type TieredPartition struct {
	Topic     string
	TopicID   kafkaid.ID
	Partition int32
	// Start is the log start offset. The bucket must have the offsets from there to Needed, because a disk may lack them.
	Start, Needed int64
	// Imported is the offset up to which the bucket has the records or knows that they are deleted. Bucket.Read sets it.
	Imported int64

	epochs []manifest.Epoch // Of a replica's records below Needed, if they are known.
}

func (p *TieredPartition) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Partition) }

// Missing returns how many offsets the bucket lacks.
func (p *TieredPartition) Missing() int64 { return max(p.Needed-max(p.Imported, p.Start), 0) }

// Bucket is the store into which a cluster's tiered records are imported. Any goroutine may use it.
type Bucket struct{ reads, writes objectstore.Store }

// OpenBucket returns an error if the store belongs to another cluster. Only the first write makes an empty store the
// cluster's.
func OpenBucket(ctx context.Context, s objectstore.Store, clusterID string) (*Bucket, error) {
	switch owner, err := objectstore.Owner(ctx, s); {
	case errors.Is(err, objectstore.ErrNotFound):
	case err != nil:
		return nil, err
	case !lineage.AreRelated(owner, clusterID):
		return nil, fmt.Errorf("%w, %q, and this is %q: use another prefix", objectstore.ErrForeign, owner, clusterID)
	}
	return &Bucket{s, objectstore.NewGuard(s, objectstore.GuardConfig{ClusterID: clusterID})}, nil
}

// parallelReads is how many segment manifests Read loads at once.
const parallelReads = 16

// Read sets Imported of each partition.
func (b *Bucket) Read(ctx context.Context, partitions []*TieredPartition) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var readers sync.WaitGroup
	for first := range parallelReads {
		readers.Go(func() {
			for i := first; i < len(partitions) && ctx.Err() == nil; i += parallelReads {
				if err := b.read(ctx, partitions[i]); err != nil {
					stop(err)
				}
			}
		})
	}
	readers.Wait()
	return context.Cause(ctx)
}

func (b *Bucket) read(ctx context.Context, p *TieredPartition) error {
	l, err := remote.FolderOf(b.reads, p.TopicID, p.Partition).NewestManifest(ctx)
	if p.Imported = 0; errors.Is(err, remote.ErrNoManifest) {
		return nil
	}
	if err == nil {
		p.Imported = max(l.Start, l.End)
		if at := l.DivergesAt(p.epochs, l.End); at < min(l.End, p.Needed) { // A leader would truncate the segment manifest there.
			p.Imported = at
		}
	}
	return err
}

// Import and ImportedSegment are the argument and the progress of Bucket.Import.
type (
	Import          = remote.Import
	ImportedSegment = manifest.Entry
)

// Import copies records of a partition into the bucket.
func (b *Bucket) Import(ctx context.Context, p *TieredPartition, o Import) error {
	return remote.FolderOf(b.writes, p.TopicID, p.Partition).Import(ctx, o)
}

func settingsKey(topicID kafkaid.ID) string {
	return "imports/" + topicID.String()
}

// SaveSettings stores the settings that a topic had before its uploads were paused. Nil means that one was not set.
func (b *Bucket) SaveSettings(ctx context.Context, topicID kafkaid.ID, settings map[string]*string) error {
	data, err := json.Marshal(settings)
	if err != nil {
		return err
	}
	return objectstore.PutBytes(ctx, b.writes, settingsKey(topicID), data)
}

// SavedSettings returns what SaveSettings has stored, or nil.
func (b *Bucket) SavedSettings(ctx context.Context, topicID kafkaid.ID) (settings map[string]*string, err error) {
	data, err := objectstore.GetAll(ctx, b.reads, settingsKey(topicID))
	if errors.Is(err, objectstore.ErrNotFound) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(data, &settings)
	}
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", settingsKey(topicID), err)
	}
	return settings, nil
}

// DropSettings deletes what SaveSettings has stored.
func (b *Bucket) DropSettings(ctx context.Context, topicID kafkaid.ID) error {
	return b.writes.Delete(ctx, settingsKey(topicID))
}
