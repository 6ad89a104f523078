package datadir

import (
	"cmp"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// salvagedMetadata builds the cluster's metadata from the readable records of a log. It skips a
// record that cannot be applied, for example because the record of its topic is lost.
type salvagedMetadata struct {
	builder *controller.ImageBuilder
	intact  bool // No corruption precedes the current batch.

	// unsupported is the first error of a record that no corruption precedes. Another release wrote such a record.
	unsupported error
	skipped     int
	topicIDs    map[string]kafkaid.ID
	deleted     map[kafkaid.ID]bool // The ids of deleted topics.
	zkMigration int8                // The state in the last ZkMigrationStateRecord.
}

func newSalvagedMetadata(clusterID string) *salvagedMetadata {
	return &salvagedMetadata{
		builder:  controller.NewImageBuilder(clusterID, nil),
		topicIDs: map[string]kafkaid.ID{}, deleted: map[kafkaid.ID]bool{},
	}
}

func (m *salvagedMetadata) replayBatch(b batch.Batch, intact bool) {
	m.intact = intact
	if _, err := coordinator.ReplayBatch(m, b); err != nil {
		m.unsupported = cmp.Or(m.unsupported, err)
	}
}

// Replay implements coordinator.LogReplayer.
func (m *salvagedMetadata) Replay(at coordinator.RecordMetadata, rec coordinator.Record) error {
	r, err := metadata.DecodeRecord(rec.Value)
	if err != nil {
		return err // The checksum was right, so this is not corruption.
	}
	_, isFeature := r.(*metadata.FeatureLevelRecord)
	switch r := r.(type) {
	case *metadata.TopicRecord:
		if old, ok := m.topicIDs[r.Name]; ok && !m.intact && !m.deleted[old] { // The record of its deletion is lost.
			m.apply(&metadata.RemoveTopicRecord{TopicID: old})
			m.deleted[old] = true
		}
		m.topicIDs[r.Name] = r.TopicID
	case *metadata.RemoveTopicRecord:
		m.deleted[r.TopicID] = true
	case *metadata.ZkMigrationStateRecord:
		m.zkMigration = r.State
	}
	if err = m.builder.Replay(at, rec); err != nil && !m.intact && !isFeature {
		m.skipped++
		return nil
	}
	return err
}

// ReplayTxnMarker implements coordinator.LogReplayer.
func (*salvagedMetadata) ReplayTxnMarker(int64, int16, bool) {}

// apply applies a record that is not from the log.
func (m *salvagedMetadata) apply(r metadata.Record) {
	if m.builder.Replay(coordinator.RecordMetadata{}, coordinator.Record{Value: metadata.EncodeRecord(r, metadata.NewestLevel.RecordVersion(r))}) != nil {
		m.skipped++
	}
}

// endOpenTransaction ends a metadata transaction that the log leaves open. A controller would abort it.
// If records are lost, its end may be among them, and an abort would drop all later records.
func (m *salvagedMetadata) endOpenTransaction(recordsLost bool) {
	switch _, closed := m.builder.Image(0, -1, 0); {
	case closed:
	case recordsLost:
		m.apply(&metadata.EndTransactionRecord{})
	default:
		m.apply(&metadata.AbortTransactionRecord{})
	}
}

// image returns the current metadata. Call endOpenTransaction first.
func (m *salvagedMetadata) image() *controller.Image {
	im, _ := m.builder.Image(0, -1, 0)
	return im
}
