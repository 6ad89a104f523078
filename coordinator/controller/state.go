package controller

import (
	"slices"

	"github.com/tidwall/btree"

	"github.com/moldau-broker/moldau/coordinator/controller/acl"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Topic holds the metadata of one topic. It must not be modified once it is part of a metadata
// snapshot (Image).
type Topic struct {
	ID         kafkaid.ID
	Name       string
	Partitions []*Partition // By partition id.

	// owner implements copy-on-write: a clusterState may modify this Topic in place only if
	// clusterState.generation equals owner. See mutableTopic.
	owner uint64
}

// Partition holds the metadata of one partition. It is immutable.
type Partition struct {
	ID             int32
	Replicas       []int32 // Broker ids, the preferred leader first.
	ISR            []int32
	Adding         []int32      // Replicas that a reassignment adds.
	Removing       []int32      // Replicas that a reassignment removes.
	Directories    []kafkaid.ID // The directory of each replica.
	ELR            []int32      // Eligible leader replicas.
	LastKnownELR   []int32      // The last leader, while the partition has none.
	Leader         int32        // The leader's broker id, or -1 if there is no leader.
	LeaderEpoch    int32
	PartitionEpoch int32
	Recovering     bool // An unclean election chose the leader, which has not recovered yet.

	isLossless bool
	departures []departure // Of the replicas that are neither in sync nor eligible, as far as they are known.
	// uncleanEpoch can differ between nodes; see LastUncleanEpoch.
	uncleanEpoch int32
	lossEpoch    int32
	truncations  metadata.Truncations
}

// IsLossless reports whether the last election was unclean only by its form, because the controller has seen that the
// winner has all committed records. It counts only while the partition is recovering.
func (p *Partition) IsLossless() bool { return p.isLossless }

// LastUncleanEpoch returns the newest leader epoch whose leader may have lacked committed records, or 0. A snapshot of
// Apache Kafka does not tell that, so the leader epoch that it has counts as such.
func (p *Partition) LastUncleanEpoch() int32 { return p.uncleanEpoch }

// LossEpoch returns the newest leader epoch that is known to have begun after a possible loss, or 0: its leader was not known
// to be complete, or has reported a loss itself. Unlike LastUncleanEpoch, it is never a guess. A snapshot of Apache Kafka
// forgets it.
func (p *Partition) LossEpoch() int32 { return p.lossEpoch }

// Truncations returns where the partition may have lost committed records, as its leaders have reported it. A snapshot of
// Apache Kafka or of Moldau 0.3.0 forgets them.
func (p *Partition) Truncations() metadata.Truncations { return p.truncations }

// MayBeComplete reports whether a replica has had all committed records when it last ran, as far as the metadata knows.
func (p *Partition) MayBeComplete(id int32) bool {
	return slices.Contains(p.ISR, id) || slices.Contains(p.ELR, id) || slices.Contains(p.LastKnownELR, id)
}

// Endpoint is the address of one listener of a node.
type Endpoint struct {
	Listener string
	Host     string
	Port     uint16
	Protocol int16 // 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
}

// Broker is a registered broker. It is immutable.
type Broker struct {
	ID           int32
	Epoch        int64 // The metadata log offset at which the broker registered.
	Incarnation  kafkaid.ID
	Endpoints    []Endpoint
	Rack         *string
	Fenced       bool
	ShuttingDown bool
	Features     map[string]FeatureLevelRange
	Dirs         []kafkaid.ID // Online log directories.
	Cordoned     []kafkaid.ID // Directories that take no new replicas; nil until the broker reports them.

	// registered is the offset of the broker's registration record in the metadata log. This offset
	// may be greater than the broker epoch. The broker stays fenced until it has applied the record.
	registered int64
	// lastActive is the broker's newest registration that was unfenced, which may be this one.
	lastActive Registration
	// previousEpoch is the epoch of the registration before this one; 0 if that is unknown.
	previousEpoch int64
}

// Registration identifies one registration of a broker.
type Registration struct {
	Epoch       int64
	Incarnation kafkaid.ID
}

// LastActive returns the broker's newest registration that was ever unfenced. It is zero if there is
// none, or if the image was built from a snapshot that does not tell.
func (b *Broker) LastActive() Registration { return b.lastActive }

// IsActive reports whether the broker may be in an ISR and lead partitions.
func (b *Broker) IsActive() bool { return !b.Fenced && !b.ShuttingDown }

// Controller is a registered controller. It is immutable.
type Controller struct {
	ID          int32
	Incarnation kafkaid.ID
	Endpoints   []Endpoint
	Features    map[string]FeatureLevelRange
}

// clusterState is the cluster's state after all records replayed so far. Copying it takes constant
// time, because the B-trees are copy-on-write.
type clusterState struct {
	end      int64 // The offset after the last record applied.
	level    metadata.VersionLevel
	features *btree.Map[string, int16] // Finalized levels, except metadata.version. Level 0 is not stored.

	brokers     *btree.Map[int32, *Broker]
	controllers *btree.Map[int32, *Controller]
	topics      *btree.Map[string, *Topic]
	topicIDs    *btree.Map[string, *Topic] // Keyed by the raw 16-byte topic id.
	configs     *btree.Map[string, map[string]string]
	producerID  int64 // The next producer id to allocate; -1 before the first allocation.
	// collisions finds topics whose names collide in Kafka's metrics, such as "a.b" and "a_b", or on a
	// case-insensitive file system. It holds the topics with '.', '_' or a capital letter in their names. Each key is
	// the result of topicNameCollisionKey, followed by the real topic name.
	collisions *btree.Map[string, string]
	// replicaCounts has the number of replicas by broker id.
	replicaCounts *btree.Map[int32, int64]

	quotas      *btree.Map[string, *metadata.ClientQuotaRecord]
	acls        *btree.Map[string, *metadata.AccessControlEntryRecord]
	aclIndex    acl.Index // The same ACLs as in acls, indexed for authorization.
	credentials *btree.Map[string, *metadata.UserScramCredentialRecord]
	tokens      *btree.Map[string, *metadata.DelegationTokenRecord]

	// generation implements copy-on-write for topics. It increases each time the state is copied. A
	// topic from another generation (see Topic.owner) is shared, so it must be copied before it is
	// modified.
	generation uint64
}

func newClusterState() clusterState {
	return clusterState{
		features:    new(btree.Map[string, int16]),
		brokers:     new(btree.Map[int32, *Broker]),
		controllers: new(btree.Map[int32, *Controller]),
		topics:      new(btree.Map[string, *Topic]),
		topicIDs:    new(btree.Map[string, *Topic]),
		configs:     new(btree.Map[string, map[string]string]),
		producerID:  -1,
		collisions:  new(btree.Map[string, string]),
		quotas:      new(btree.Map[string, *metadata.ClientQuotaRecord]),
		acls:        new(btree.Map[string, *metadata.AccessControlEntryRecord]),
		credentials: new(btree.Map[string, *metadata.UserScramCredentialRecord]),
		tokens:      new(btree.Map[string, *metadata.DelegationTokenRecord]),
		generation:  1,

		replicaCounts: new(btree.Map[int32, int64]),
	}
}

// readOnlyCopy returns a read-only copy of the state. Later changes to the original do not affect the
// copy.
func (s *clusterState) readOnlyCopy() clusterState {
	c := *s
	c.features = s.features.Copy()
	c.brokers = s.brokers.Copy()
	c.controllers = s.controllers.Copy()
	c.topics = s.topics.Copy()
	c.topicIDs = s.topicIDs.Copy()
	c.configs = s.configs.Copy()
	c.collisions = s.collisions.Copy()
	c.replicaCounts = s.replicaCounts.Copy()
	c.quotas = s.quotas.Copy()
	c.acls = s.acls.Copy()
	c.credentials = s.credentials.Copy()
	c.tokens = s.tokens.Copy()
	s.generation++
	return c
}

func (s *clusterState) topicByID(id kafkaid.ID) (*Topic, bool) { return s.topicIDs.Get(string(id[:])) }

// setTopic stores a topic by name and by id.
func (s *clusterState) setTopic(t *Topic) {
	s.topics.Set(t.Name, t)
	s.topicIDs.Set(string(t.ID[:]), t)
}

// mutableTopic returns a version of t that may be modified in place. It copies t only if t is part
// of an immutable metadata snapshot (Image). So a series of changes to one topic needs only one
// copy.
func (s *clusterState) mutableTopic(t *Topic) *Topic {
	if t.owner == s.generation {
		return t
	}
	own := *t
	own.owner = s.generation
	own.Partitions = slices.Clone(t.Partitions)
	s.setTopic(&own)
	return &own
}

func (s *clusterState) setPartition(t *Topic, p *Partition) {
	t = s.mutableTopic(t)
	if int(p.ID) == len(t.Partitions) {
		t.Partitions = append(t.Partitions, p)
		s.countReplicas(p.Replicas, 1)
		return
	}
	if old := t.Partitions[p.ID].Replicas; !slices.Equal(old, p.Replicas) {
		s.countReplicas(old, -1)
		s.countReplicas(p.Replicas, 1)
	}
	t.Partitions[p.ID] = p
}

// configKey returns a resource's key in clusterState.configs. Keys sort by resource type, then by
// name.
func configKey(r ConfigResource) string { return string([]byte{byte(r.Kind)}) + r.Name }

func (s *clusterState) resourceConfig(r ConfigResource) map[string]string {
	c, _ := s.configs.Get(configKey(r))
	return c
}

// defaultBrokerConfig returns the dynamic settings that apply to every broker.
func (s *clusterState) defaultBrokerConfig() map[string]string {
	return s.resourceConfig(ConfigResource{KindBroker, ""})
}

// featureLevel returns the finalized level of a feature, or 0 if it has none. It does not cover
// kraft.version, which is stored in control records.
func (s *clusterState) featureLevel(name string) int16 {
	if name == metadata.FeatureMetadataVersion {
		return int16(s.level)
	}
	level, _ := s.features.Get(name)
	return level
}

// isELREnabled reports whether the feature eligible.leader.replicas.version is on (KIP-966).
func (s *clusterState) isELREnabled() bool { return s.featureLevel(metadata.FeatureELR) >= 1 }

// isReplicaDirOnline reports whether a broker is registered with the directory of its replica.
func (s *clusterState) isReplicaDirOnline(p *Partition, broker int32) bool {
	b, registered := s.brokers.Get(broker)
	return registered && b.HasDirOf(p)
}

// isBrokerActive reports whether a broker may be in an ISR and lead partitions.
func (s *clusterState) isBrokerActive(id int32) bool {
	b, ok := s.brokers.Get(id)
	return ok && b.IsActive()
}

// partition finds a partition by id.
func (t *Topic) partition(id int32) (*Partition, bool) {
	if id < 0 || int(id) >= len(t.Partitions) {
		return nil, false
	}
	return t.Partitions[id], true
}

// isReassigning reports whether a reassignment of the partition is in progress.
func (p *Partition) isReassigning() bool { return len(p.Adding) > 0 || len(p.Removing) > 0 }

// preferredLeader returns the replica that should lead: the first one.
func (p *Partition) preferredLeader() int32 {
	if len(p.Replicas) == 0 {
		return metadata.NoLeader
	}
	return p.Replicas[0]
}

// replicaLogDir returns the log directory of a broker's replica.
func (p *Partition) replicaLogDir(broker int32) (kafkaid.ID, bool) {
	i := slices.Index(p.Replicas, broker)
	if i < 0 || i >= len(p.Directories) {
		return kafkaid.ID{}, false
	}
	return p.Directories[i], true
}
