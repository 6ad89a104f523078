package controller

import "github.com/moldau-broker/moldau/coordinator"

// Replica builds metadata images by replaying the log that the active controller wrote. It
// receives only committed records: first those of a snapshot, then those that follow in the
// log. Only one goroutine may use it.
type Replica struct {
	clusterID string
	journal   *journal
	published int64
}

// NewReplica returns a Replica that has not replayed any records. supported holds the feature
// levels that this node supports; nil means SupportedFeatures().
func NewReplica(clusterID string, supported map[string]FeatureRange) *Replica {
	if supported == nil {
		supported = SupportedFeatures()
	}
	return &Replica{clusterID: clusterID, journal: newJournal(supported), published: -1}
}

// Replay applies one record. After an error the replica must not be used any more.
func (r *Replica) Replay(at coordinator.At, rec coordinator.Record) error {
	return r.journal.replay(at.Offset, rec.Value)
}

// ReplayMarker does nothing: the metadata log has no producers.
func (r *Replica) ReplayMarker(int64, int16, bool) {}

// Empty reports whether the replica has not yet replayed the cluster's bootstrap records,
// which set metadata.version.
func (r *Replica) Empty() bool { return r.journal.level == 0 }

// Image returns the image at offset, which must be the end of the records replayed so far. It
// returns false while a metadata transaction is open, because an image must not contain a
// partial transaction. The image's delta is relative to the previously returned image.
func (r *Replica) Image(offset int64, controllerID, epoch int32) (*Image, bool) {
	j := r.journal
	if j.before != nil {
		return nil, false
	}
	im := &Image{Offset: offset, Epoch: epoch, ClusterID: r.clusterID, controller: controllerID, state: j.copy()}
	im.delta = j.changes.delta(r.published, &im.state)
	j.changes = newChanges()
	r.published = offset
	return im, true
}

// Seed is a point-in-time copy of a Replica's state, from which a new active controller
// starts. Creating a Seed takes constant time regardless of the cluster size.
type Seed struct{ state, before *state }

// Seed returns a copy of the replica's state. A newly elected controller passes it to NewFrom
// as its initial state.
func (r *Replica) Seed() *Seed {
	s := &Seed{state: r.journal.fork()}
	if r.journal.before != nil {
		s.before = r.journal.before.fork()
	}
	return s
}

// fork returns a writable copy of the state. The copy and the original can be modified
// independently.
func (s *state) fork() *state {
	c := s.copy()
	c.generation++ // Marks the existing topics as shared, so they are copied on write.
	return &c
}

// NewFrom returns a controller whose initial state is seed, the state that a Replica built
// from the log so far. It must not be called concurrently with the same seed.
func NewFrom(cfg Config, seed *Seed) *Shard {
	s := New(cfg)
	s.state = *seed.state.fork()
	if seed.before != nil {
		s.before = seed.before.fork()
	}
	s.imageEnd = s.end
	return s
}
