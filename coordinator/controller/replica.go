package controller

import "github.com/moldau-broker/moldau/coordinator"

// ImageBuilder builds metadata images by replaying the log that the active controller wrote. It
// receives only committed records: first those of a snapshot, then those that follow in the
// log. Only one goroutine may use it.
type ImageBuilder struct {
	clusterID string
	journal   *metadataReplayer
	published int64
	last      *Image // The newest image, or nil.
}

// NewImageBuilder returns an ImageBuilder that has not replayed any records. supported holds the
// feature levels that this node supports; nil means SupportedFeatures().
func NewImageBuilder(clusterID string, supported map[string]FeatureLevelRange) *ImageBuilder {
	if supported == nil {
		supported = SupportedFeatures()
	}
	return &ImageBuilder{clusterID: clusterID, journal: newMetadataReplayer(supported), published: -1}
}

// Reset forgets the replayed records, because the records of a snapshot follow. The next image still
// lists the topics that were deleted since the last one.
func (r *ImageBuilder) Reset() {
	next := newMetadataReplayer(r.journal.supported)
	next.outdatedRecords, r.journal = r.journal.outdatedRecords, next
}

// Replay applies one metadata record. After an error, the metadata lacks that record, so only a repair may go on.
func (r *ImageBuilder) Replay(at coordinator.RecordMetadata, rec coordinator.Record) error {
	return r.journal.replay(at.Offset, rec.Value)
}

// ReplayTxnMarker does nothing, because the metadata log has no transaction markers.
func (r *ImageBuilder) ReplayTxnMarker(int64, int16, bool) {}

// IsEmpty reports whether the builder has not yet replayed the cluster's bootstrap records, which
// set metadata.version.
func (r *ImageBuilder) IsEmpty() bool { return r.journal.level == 0 }

// Image returns the current cluster metadata as an Image, whose delta lists the changes since the
// previous image. offset must be the offset after the last replayed record. Image returns false while
// a metadata transaction is open, so that readers never see part of a transaction.
func (r *ImageBuilder) Image(offset int64, controllerID, epoch int32) (*Image, bool) {
	j := r.journal
	if j.before != nil {
		return nil, false
	}
	im := &Image{Offset: offset, Epoch: epoch, ClusterID: r.clusterID, OutdatedRecords: j.outdatedRecords, controller: controllerID, state: j.readOnlyCopy()}
	im.delta = j.changes.build(r.published, &im.state)
	if im.delta.Full && r.last != nil {
		for t := range r.last.Topics() {
			if _, ok := im.TopicByID(t.ID); !ok {
				im.delta.Deleted = append(im.delta.Deleted, t)
			}
		}
	}
	j.changes = newDeltaBuilder()
	r.published, r.last = offset, im
	return im, true
}

// ClusterStateSnapshot is a point-in-time copy of an ImageBuilder's state. A newly elected controller
// starts from this copy. Creating the copy takes constant time regardless of the cluster size.
type ClusterStateSnapshot struct{ state, before *clusterState }

// SnapshotClusterState returns a copy of the builder's cluster state. A newly elected controller passes it
// to NewFromSnapshot as its initial state.
func (r *ImageBuilder) SnapshotClusterState() *ClusterStateSnapshot {
	s := &ClusterStateSnapshot{state: r.journal.writableCopy()}
	if r.journal.before != nil {
		s.before = r.journal.before.writableCopy()
	}
	return s
}

// writableCopy returns a writable copy of the state. The copy and the original can be modified
// independently.
func (s *clusterState) writableCopy() *clusterState {
	c := s.readOnlyCopy()
	c.generation++ // Marks the existing topics as shared, so they are copied on write.
	return &c
}

// NewFromSnapshot returns a controller whose initial state is a copy of the given metadata
// snapshot. It must not be called concurrently with the same snapshot.
func NewFromSnapshot(cfg Config, seed *ClusterStateSnapshot) *Shard {
	s := New(cfg)
	s.clusterState = *seed.state.writableCopy()
	if seed.before != nil {
		s.before = seed.before.writableCopy()
	}
	s.imageEnd = s.end
	return s
}
