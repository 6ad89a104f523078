package controller

import (
	"iter"
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// SnapshotRecords lists the records that rebuild the given cluster metadata from an empty state, in
// Kafka's order: metadata.version, other features, nodes, topics with their partitions, settings,
// quotas, producer ids, security. Each part is sorted by name or id, so that all nodes write the
// same bytes, unless they differ in a partition's LastUncleanEpoch, LossEpoch or Truncations.
func SnapshotRecords(im *Image) iter.Seq[coordinator.Record] {
	return func(yield func(coordinator.Record) bool) {
		for r := range im.state.snapshotRecords() {
			value := metadata.EncodeRecord(r, im.state.level.RecordVersion(r))
			if !yield(coordinator.Record{Value: value}) {
				return
			}
		}
	}
}

// snapshotRecords returns the unencoded metadata records that rebuild this cluster state from an
// empty state.
func (s *clusterState) snapshotRecords() iter.Seq[metadata.Record] {
	return func(yield func(metadata.Record) bool) {
		_ = s.yieldFeatureRecords(yield) && s.yieldBrokerAndControllerRecords(yield) && s.yieldTopicRecords(yield) &&
			s.yieldConfigRecords(yield) && s.yieldQuotaProducerAndAuthRecords(yield)
	}
}

func (s *clusterState) yieldFeatureRecords(yield func(metadata.Record) bool) bool {
	if s.level == 0 {
		return true // The log is still empty.
	}
	if !yield(&metadata.FeatureLevelRecord{Name: metadata.FeatureMetadataVersion, FeatureLevel: int16(s.level)}) {
		return false
	}
	for name, level := range s.features.Scan {
		if !yield(&metadata.FeatureLevelRecord{Name: name, FeatureLevel: level}) {
			return false
		}
	}
	return true
}

func (s *clusterState) yieldBrokerAndControllerRecords(yield func(metadata.Record) bool) bool {
	for b := range btreeValues(s.brokers) {
		if !yield(b.registrationRecord(s.level)) {
			return false
		}
	}
	for c := range btreeValues(s.controllers) {
		if !yield(&metadata.RegisterControllerRecord{
			ControllerID: c.ID, IncarnationID: c.Incarnation,
			EndPoints: endpointsToRecord(c.Endpoints), Features: featureRangesToRecord(c.Features),
		}) {
			return false
		}
	}
	return true
}

// registrationRecord returns the broker's registration as a record.
func (b *Broker) registrationRecord(level metadata.VersionLevel) *metadata.RegisterBrokerRecord {
	r := &metadata.RegisterBrokerRecord{
		BrokerID: b.ID, IncarnationID: b.Incarnation, BrokerEpoch: b.Epoch,
		EndPoints: endpointsToRecord(b.Endpoints), Features: featureRangesToRecord(b.Features),
		Rack: b.Rack, Fenced: b.Fenced, InControlledShutdown: b.ShuttingDown,
	}
	if level.RegisterBrokerRecordVersion() >= 3 {
		r.LogDirs = b.Dirs
	}
	if level.RegisterBrokerRecordVersion() >= 4 {
		r.CordonedLogDirs = b.Cordoned
	}
	return r
}

func endpointsToRecord(in []Endpoint) []metadata.Endpoint {
	var out []metadata.Endpoint
	for _, e := range in {
		out = append(out, metadata.Endpoint{Name: e.Listener, Host: e.Host, Port: e.Port, SecurityProtocol: e.Protocol})
	}
	return out
}

func featureRangesToRecord(in map[string]FeatureLevelRange) []metadata.SupportedFeatureRange {
	var out []metadata.SupportedFeatureRange
	for _, name := range slices.Sorted(maps.Keys(in)) {
		out = append(out, metadata.SupportedFeatureRange{Name: name, MinSupportedVersion: in[name].Min, MaxSupportedVersion: in[name].Max})
	}
	return out
}

func (s *clusterState) yieldTopicRecords(yield func(metadata.Record) bool) bool {
	for t := range btreeValues(s.topics) {
		if !yield(&metadata.TopicRecord{Name: t.Name, TopicID: t.ID}) {
			return false
		}
		for _, p := range t.Partitions {
			if !yield(s.partitionRecord(t.ID, p)) {
				return false
			}
		}
	}
	return true
}

// PartitionRecord returns the record that rebuilds a partition of the given topic.
func (im *Image) PartitionRecord(topic kafkaid.ID, p *Partition) *metadata.PartitionRecord {
	return im.state.partitionRecord(topic, p)
}

// partitionRecord returns the whole state of a partition as a record.
func (s *clusterState) partitionRecord(topic kafkaid.ID, p *Partition) *metadata.PartitionRecord {
	r := &metadata.PartitionRecord{
		PartitionID: p.ID, TopicID: topic,
		Replicas: p.Replicas, ISR: p.ISR, RemovingReplicas: p.Removing, AddingReplicas: p.Adding,
		Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch, CleanEpochs: p.LeaderEpoch - p.uncleanEpoch,
		LossEpoch: p.lossEpoch, Truncations: p.truncations,
	}
	if p.Recovering {
		r.LeaderRecoveryState, r.Lossless = metadata.Recovering, p.isLossless
	}
	if s.level.SupportsReplicaLogDirs() {
		r.Directories = p.Directories
	}
	if s.level.PartitionRecordVersion() >= 2 {
		r.ELR, r.LastKnownELR = nilIfEmpty(p.ELR), nilIfEmpty(p.LastKnownELR)
	}
	return r
}

func (s *clusterState) yieldConfigRecords(yield func(metadata.Record) bool) bool {
	for key, set := range s.configs.Scan {
		for _, name := range slices.Sorted(maps.Keys(set)) {
			if !yield(ConfigResource{ConfigResourceType(key[0]), key[1:]}.record(name, new(set[name]))) {
				return false
			}
		}
	}
	return true
}

func (s *clusterState) yieldQuotaProducerAndAuthRecords(yield func(metadata.Record) bool) bool {
	for r := range btreeValues(s.quotas) {
		if !yield(r) {
			return false
		}
	}
	if s.producerID >= 0 && !yield(&metadata.ProducerIDsRecord{BrokerID: -1, BrokerEpoch: -1, NextProducerID: s.producerID}) {
		return false
	}
	for r := range btreeValues(s.acls) {
		if !yield(r) {
			return false
		}
	}
	for r := range btreeValues(s.credentials) {
		if !yield(r) {
			return false
		}
	}
	for r := range btreeValues(s.tokens) {
		if !yield(r) {
			return false
		}
	}
	return true
}
