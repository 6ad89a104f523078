package controller

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Log directory ids with a special meaning. Kafka reserves the ids 0 to 99 for this purpose.
var (
	dirMigrating  = kafkaid.ID{}      // The record is older than KIP-858, which added directories.
	dirUnassigned = kafkaid.ID{15: 1} // The broker has not chosen a directory yet.
	dirLost       = kafkaid.ID{15: 2} // The directory failed.
)

// LostDirID returns the directory id with which a broker reports that a replica has lost its records.
func LostDirID() kafkaid.ID { return dirLost }

// IsUnassignedDirID reports whether id stands for a replica whose broker has not named a directory yet.
func IsUnassignedDirID(id kafkaid.ID) bool { return id == dirMigrating || id == dirUnassigned }

func isReservedDirID(id kafkaid.ID) bool {
	return [15]byte(id[:15]) == [15]byte{} && id[15] < 100
}

// metadataReplayer applies metadata records to the cluster state and collects the changes since the
// last image.
//
// Records between BeginTransaction and EndTransaction are applied immediately, but must not be
// visible in images until the transaction ends. The field "before" holds the state from the start
// of the open transaction. An abort restores that state.
type metadataReplayer struct {
	clusterState
	supported map[string]FeatureLevelRange
	changes   *deltaBuilder // The changes since the last image; nil before the first image.

	before        *clusterState // The state before the open transaction; nil if none is open.
	beforeChanges *deltaBuilder

	outdatedRecords int // See Image.OutdatedRecords.
}

func newMetadataReplayer(supported map[string]FeatureLevelRange) *metadataReplayer {
	return &metadataReplayer{clusterState: newClusterState(), supported: supported}
}

// replay applies one record. It fails if this release does not support the record, or if
// the record contradicts the state.
func (mr *metadataReplayer) replay(offset int64, value []byte) error {
	r, err := metadata.DecodeRecord(value)
	if err != nil {
		return err
	}
	mr.end = offset + 1
	if err := mr.applyRecord(r); err != nil {
		return fmt.Errorf("%s: %w", r.RecordType(), err)
	}
	return nil
}

func (mr *metadataReplayer) applyRecord(r metadata.Record) error {
	switch r := r.(type) {
	case *metadata.TopicRecord:
		return mr.applyTopicRecord(r)
	case *metadata.PartitionRecord:
		return mr.applyPartitionRecord(r)
	case *metadata.PartitionChangeRecord:
		return mr.applyPartitionChangeRecord(r)
	case *metadata.RemoveTopicRecord:
		return mr.applyRemoveTopicRecord(r)
	case *metadata.ClearELRRecord:
		return mr.applyClearELRRecord(r)
	case *metadata.ConfigRecord:
		mr.applyConfigRecord(r)
	case *metadata.FeatureLevelRecord:
		return mr.applyFeatureLevelRecord(r)
	case *metadata.ProducerIDsRecord:
		if r.NextProducerID <= mr.producerID {
			return fmt.Errorf("next producer id falls from %d to %d", mr.producerID, r.NextProducerID)
		}
		mr.producerID = r.NextProducerID
	case *metadata.BeginTransactionRecord, *metadata.EndTransactionRecord, *metadata.AbortTransactionRecord:
		return mr.applyTransactionRecord(r)
	case *metadata.NoOpRecord, *metadata.ZkMigrationStateRecord:
	case *metadata.RegisterBrokerRecord:
		mr.setBroker(&Broker{
			ID: r.BrokerID, Epoch: r.BrokerEpoch, Incarnation: r.IncarnationID,
			Endpoints: endpointsFromRecord(r.EndPoints), Rack: r.Rack,
			Fenced: r.Fenced, ShuttingDown: r.InControlledShutdown,
			Features: featureRangesFromRecord(r.Features), Dirs: r.LogDirs, Cordoned: r.CordonedLogDirs,
			registered: mr.end - 1,
		})
	case *metadata.UnregisterBrokerRecord:
		if _, err := mr.findBrokerByIDAndEpoch(r.BrokerID, r.BrokerEpoch); err != nil {
			return err
		}
		mr.brokers.Delete(r.BrokerID)
		mr.changes.markBrokerChanged(r.BrokerID)
	case *metadata.FenceBrokerRecord:
		return mr.applyRegistrationChangeRecord(&metadata.BrokerRegistrationChangeRecord{BrokerID: r.ID, BrokerEpoch: r.Epoch, Fenced: metadata.Fence})
	case *metadata.UnfenceBrokerRecord:
		return mr.applyRegistrationChangeRecord(&metadata.BrokerRegistrationChangeRecord{BrokerID: r.ID, BrokerEpoch: r.Epoch, Fenced: metadata.Unfence})
	case *metadata.BrokerRegistrationChangeRecord:
		return mr.applyRegistrationChangeRecord(r)
	case *metadata.RegisterControllerRecord:
		mr.controllers.Set(r.ControllerID, &Controller{
			ID: r.ControllerID, Incarnation: r.IncarnationID,
			Endpoints: endpointsFromRecord(r.EndPoints), Features: featureRangesFromRecord(r.Features),
		})
	case *metadata.UnregisterControllerRecord:
		if _, ok := mr.controllers.Delete(r.ControllerID); !ok {
			return fmt.Errorf("controller %d is not registered", r.ControllerID)
		}
	case *metadata.AccessControlEntryRecord:
		mr.removeACL(r.ID)
		mr.acls.Set(string(r.ID[:]), r)
		mr.aclIndex.Add(r)
		mr.changes.markSecurityChanged()
	case *metadata.RemoveAccessControlEntryRecord:
		mr.removeACL(r.ID)
		mr.changes.markSecurityChanged()
	case *metadata.UserScramCredentialRecord:
		mr.credentials.Set(scramCredentialKey(r.Mechanism, r.Name), r)
		mr.changes.markSecurityChanged()
	case *metadata.RemoveUserScramCredentialRecord:
		mr.credentials.Delete(scramCredentialKey(r.Mechanism, r.Name))
		mr.changes.markSecurityChanged()
	case *metadata.DelegationTokenRecord:
		mr.tokens.Set(r.TokenID, r)
		mr.changes.markSecurityChanged()
	case *metadata.RemoveDelegationTokenRecord:
		mr.tokens.Delete(r.TokenID)
		mr.changes.markSecurityChanged()
	case *metadata.ClientQuotaRecord:
		if r.Remove {
			mr.quotas.Delete(quotaKey(r))
		} else {
			mr.quotas.Set(quotaKey(r), r)
		}
		mr.changes.markQuotasChanged()
	default:
		panic(fmt.Sprintf("BUG: the controller cannot apply %s", r.RecordType()))
	}
	return nil
}

func scramCredentialKey(mechanism int8, user string) string {
	return string([]byte{byte(mechanism)}) + user
}

// quotaKey returns the map key of a quota. Keys sort by entity and then by quota name. The
// order of the entity's components does not affect the key.
func quotaKey(r *metadata.ClientQuotaRecord) string {
	parts := slices.SortedFunc(slices.Values(r.Entity), func(a, b metadata.QuotaEntity) int {
		return cmp.Compare(a.Type, b.Type)
	})
	var key strings.Builder
	for _, p := range parts {
		key.WriteString(p.Type)
		if p.Name != nil {
			key.WriteString("\x01" + *p.Name)
		}
		key.WriteByte(0)
	}
	return key.String() + "\x00" + r.Name
}

func (mr *metadataReplayer) applyTopicRecord(r *metadata.TopicRecord) error {
	if old, ok := mr.topics.Get(r.Name); ok {
		return fmt.Errorf("topic %s exists, with id %x", r.Name, old.ID[:])
	}
	if old, ok := mr.topicByID(r.TopicID); ok {
		return fmt.Errorf("topic id %x exists, of %s", r.TopicID[:], old.Name)
	}
	mr.setTopic(&Topic{ID: r.TopicID, Name: r.Name, owner: mr.generation})
	if key, ok := topicNameCollisionKey(r.Name); ok {
		mr.collisions.Set(key+r.Name, r.Name)
	}
	mr.changes.markTopicCreated(r.TopicID)
	return nil
}

func (mr *metadataReplayer) applyPartitionRecord(r *metadata.PartitionRecord) error {
	t, ok := mr.topicByID(r.TopicID)
	if !ok {
		return fmt.Errorf("no topic has the id %x", r.TopicID[:])
	}
	if r.PartitionID < 0 || int(r.PartitionID) > len(t.Partitions) {
		return fmt.Errorf("partition %d of %s, which has %d", r.PartitionID, t.Name, len(t.Partitions))
	}
	dirs, err := replicaDirsOrDefault(r.Directories, len(r.Replicas))
	if err != nil {
		return fmt.Errorf("partition %s-%d: %w", t.Name, r.PartitionID, err)
	}
	p := &Partition{
		ID: r.PartitionID, Replicas: r.Replicas, ISR: r.ISR, Adding: r.AddingReplicas, Removing: r.RemovingReplicas,
		Directories: dirs, ELR: nilIfEmpty(r.ELR), LastKnownELR: nilIfEmpty(r.LastKnownELR),
		Leader: r.Leader, LeaderEpoch: r.LeaderEpoch, PartitionEpoch: r.PartitionEpoch,
		Recovering: r.LeaderRecoveryState == metadata.Recovering, isLossless: r.Lossless, uncleanEpoch: r.LeaderEpoch - r.CleanEpochs,
		lossEpoch: r.LossEpoch, truncations: r.Truncations,
	}
	p.shareLists(t)
	mr.setPartition(t, p)
	mr.changes.markTopicChanged(r.TopicID)
	return nil
}

// replicaDirsOrDefault returns one log directory id for each replica. Records from before KIP-858
// list no directories, so each of their replicas gets the zero id (dirMigrating).
func replicaDirsOrDefault(dirs []kafkaid.ID, replicas int) ([]kafkaid.ID, error) {
	if !slices.ContainsFunc(dirs, func(d kafkaid.ID) bool { return d != dirMigrating }) {
		return make([]kafkaid.ID, replicas), nil
	}
	if len(dirs) != replicas {
		return nil, fmt.Errorf("%d directories for %d replicas", len(dirs), replicas)
	}
	return dirs, nil
}

// nilIfEmpty returns nil for an empty list, so that an empty list has only one representation
// when states are compared.
func nilIfEmpty[T any](v []T) []T {
	if len(v) == 0 {
		return nil
	}
	return v
}

func (mr *metadataReplayer) applyPartitionChangeRecord(r *metadata.PartitionChangeRecord) error {
	t, ok := mr.topicByID(r.TopicID)
	if !ok {
		return fmt.Errorf("no topic has the id %x", r.TopicID[:])
	}
	p, ok := t.partition(r.PartitionID)
	if !ok {
		return fmt.Errorf("partition %d of %s, which has %d", r.PartitionID, t.Name, len(t.Partitions))
	}
	next, err := p.copyAndApplyChange(r)
	if err != nil {
		return fmt.Errorf("partition %s-%d: %w", t.Name, p.ID, err)
	}
	next.shareLists(t)
	mr.noteDepartures(t.Name, p, next)
	mr.setPartition(t, next)
	mr.changes.markTopicChanged(r.TopicID)
	return nil
}

// copyAndApplyChange returns a copy of the partition with the change record applied.
func (p *Partition) copyAndApplyChange(r *metadata.PartitionChangeRecord) (*Partition, error) {
	n := *p
	n.PartitionEpoch++
	replaceIfNotNil(&n.ISR, r.ISR)
	replaceIfNotNil(&n.Replicas, r.Replicas)
	replaceIfNotNil(&n.Removing, r.RemovingReplicas)
	replaceIfNotNil(&n.Adding, r.AddingReplicas)
	replaceIfNotNil(&n.ELR, r.ELR)
	replaceIfNotNil(&n.LastKnownELR, r.LastKnownELR)
	replaceIfNotNil(&n.Directories, r.Directories)
	if r.Leader != metadata.LeaderAsBefore {
		n.Leader = r.Leader
		n.LeaderEpoch++
	}
	if r.LeaderRecoveryState != metadata.RecoveryAsBefore {
		n.Recovering = r.LeaderRecoveryState == metadata.Recovering
	}
	if r.Leader >= 0 {
		n.isLossless = r.Lossless
	}
	if n.Recovering {
		n.uncleanEpoch = n.LeaderEpoch
	}
	for _, t := range r.Truncations {
		n.truncations = n.truncations.With(t)
	}
	n.lossEpoch = max(n.lossEpoch, r.LossEpoch)
	if r.Leader >= 0 && n.Recovering && !r.Lossless && !p.MayBeComplete(r.Leader) {
		n.lossEpoch = n.LeaderEpoch
	}
	var err error
	n.Directories, err = replicaDirsOrDefault(n.Directories, len(n.Replicas))
	return &n, err
}

func replaceIfNotNil[T any](v *[]T, with []T) {
	if with != nil {
		*v = nilIfEmpty(with)
	}
}

func (mr *metadataReplayer) applyRemoveTopicRecord(r *metadata.RemoveTopicRecord) error {
	t, ok := mr.topicIDs.Delete(string(r.TopicID[:]))
	if !ok {
		return fmt.Errorf("no topic has the id %x", r.TopicID[:])
	}
	mr.topics.Delete(t.Name)
	for _, p := range t.Partitions {
		mr.countReplicas(p.Replicas, -1)
	}
	if key, ok := topicNameCollisionKey(t.Name); ok {
		mr.collisions.Delete(key + t.Name)
	}
	mr.removeRestarts(t)
	mr.configs.Delete(configKey(creationResource(t.ID)))
	mr.changes.markTopicDeleted(t)
	resource := ConfigResource{KindTopic, t.Name}
	if _, ok := mr.configs.Delete(configKey(resource)); ok {
		mr.changes.markConfigChanged(resource)
	}
	return nil
}

func (mr *metadataReplayer) applyClearELRRecord(r *metadata.ClearELRRecord) error {
	var topics []*Topic
	if r.TopicName == "" {
		topics = mr.topics.Values()
	} else {
		t, ok := mr.topics.Get(r.TopicName)
		if !ok {
			return fmt.Errorf("no topic %s", r.TopicName)
		}
		topics = []*Topic{t}
	}
	for _, t := range topics {
		for i, p := range t.Partitions {
			hasELR := len(p.ELR) > 0 || len(p.LastKnownELR) > 0
			if !hasELR && !slices.ContainsFunc(p.departures, func(d departure) bool { return d.missedNoCommit }) {
				continue
			}
			n := *p
			if hasELR {
				n.ELR, n.LastKnownELR = nil, nil
				n.PartitionEpoch++
				mr.noteDepartures(t.Name, p, &n)
			}
			n.expireDepartures()
			t = mr.mutableTopic(t)
			t.Partitions[i] = &n
			mr.changes.markTopicChanged(t.ID)
		}
	}
	return nil
}

func (mr *metadataReplayer) applyConfigRecord(r *metadata.ConfigRecord) {
	resource, key := SettingOf(r)
	if resource.hasSuffix() && resource.Name == r.ResourceName {
		mr.outdatedRecords++
	}
	// Copy the map, because a published metadata image may still use it.
	next := maps.Clone(mr.resourceConfig(resource))
	switch {
	case r.Value == nil:
		delete(next, key)
	case next == nil:
		next = map[string]string{key: *r.Value}
	default:
		next[key] = *r.Value
	}
	if len(next) == 0 {
		mr.configs.Delete(configKey(resource))
	} else {
		mr.configs.Set(configKey(resource), next)
	}
	if resource.HasRestarts() {
		mr.markRestartsChanged(resource)
	} else if !resource.HasCreationTime() { // Only the active controller reads it.
		mr.changes.markConfigChanged(resource)
	}
}

func (mr *metadataReplayer) applyFeatureLevelRecord(r *metadata.FeatureLevelRecord) error {
	if r.Name == metadata.FeatureKRaftVersion {
		return nil // Kafka wrote this record by mistake (KAFKA-18979). kraft.version is stored in control records.
	}
	if rng := mr.supported[r.Name]; !rng.contains(r.FeatureLevel) {
		return fmt.Errorf("%s is at level %d, this release supports %d to %d: start a release that supports it",
			r.Name, r.FeatureLevel, rng.Min, rng.Max)
	}
	switch {
	case r.Name == metadata.FeatureMetadataVersion:
		mr.level = metadata.VersionLevel(r.FeatureLevel)
	case r.FeatureLevel == 0:
		mr.features.Delete(r.Name)
	default:
		mr.features.Set(r.Name, r.FeatureLevel)
	}
	mr.changes.markFeaturesChanged()
	return nil
}

func (mr *metadataReplayer) applyTransactionRecord(r metadata.Record) error {
	_, begin := r.(*metadata.BeginTransactionRecord)
	if begin == (mr.before != nil) {
		return fmt.Errorf("a metadata transaction is open: %v", mr.before != nil)
	}
	switch r.(type) {
	case *metadata.BeginTransactionRecord:
		before := mr.clusterState.readOnlyCopy()
		mr.before, mr.beforeChanges = &before, mr.changes
		if mr.changes != nil {
			mr.changes = newDeltaBuilder()
		}
	case *metadata.EndTransactionRecord:
		if mr.beforeChanges != nil {
			mr.beforeChanges.merge(mr.changes)
			mr.changes = mr.beforeChanges
		}
		mr.before, mr.beforeChanges = nil, nil
	case *metadata.AbortTransactionRecord:
		// Restore the state from before the transaction. Use a copy, because published metadata images
		// may share that state.
		generation, end := mr.generation, mr.end
		mr.clusterState, mr.changes = mr.before.readOnlyCopy(), mr.beforeChanges
		mr.generation, mr.end = generation+1, end
		mr.before, mr.beforeChanges = nil, nil
	}
	return nil
}
