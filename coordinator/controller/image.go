package controller

import (
	"iter"
	"maps"
	"slices"

	"github.com/tidwall/btree"

	"github.com/moldau-broker/moldau/coordinator/controller/acl"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Image is the cluster's state at one offset of the metadata log. It is immutable, and
// any goroutine may read it; the values it returns are read-only. A request should use
// one image from beginning to end.
//
// Creating an image takes constant time regardless of the cluster size, because the image
// shares all unchanged data with earlier images.
type Image struct {
	// Offset is the first metadata log offset that is not yet applied to this Image. Kafka's protocol
	// uses the last applied offset instead, which is Offset-1.
	Offset int64
	// Epoch is the quorum's leader epoch.
	Epoch int32
	// ClusterID is the cluster's id, 22 characters of base64.
	ClusterID string
	// OutdatedRecords counts the records of release 0.3.0 that this node has replayed, and at which a controller of Apache Kafka
	// would crash; see SettingOf. A snapshot of this Image has none of them.
	OutdatedRecords int

	controller int32
	delta      *MetadataDelta
	state      clusterState
}

// ControllerID returns the active controller's id, or -1 if it is unknown.
func (im *Image) ControllerID() int32 { return im.controller }

// DeltaFromPreviousImage returns the changes to the cluster metadata since the previously published Image.
func (im *Image) DeltaFromPreviousImage() *MetadataDelta { return im.delta }

// IsReplicaDirOnline reports whether a broker is registered with the directory of its replica of p. Only
// such a replica can be elected.
func (im *Image) IsReplicaDirOnline(p *Partition, broker int32) bool {
	return im.state.isReplicaDirOnline(p, broker)
}

// Topic finds a topic by name.
func (im *Image) Topic(name string) (*Topic, bool) { return im.state.topics.Get(name) }

// TopicByID finds a topic by id.
func (im *Image) TopicByID(id kafkaid.ID) (*Topic, bool) { return im.state.topicByID(id) }

// Topics lists all topics, sorted by name.
func (im *Image) Topics() iter.Seq[*Topic] { return btreeValues(im.state.topics) }

// TopicCount returns the number of topics.
func (im *Image) TopicCount() int { return im.state.topics.Len() }

// Partition finds a partition by topic name and partition id.
func (im *Image) Partition(topic string, id int32) (*Partition, bool) {
	t, ok := im.Topic(topic)
	if !ok {
		return nil, false
	}
	return t.partition(id)
}

// Partition finds a partition of the topic.
func (t *Topic) Partition(id int32) (*Partition, bool) { return t.partition(id) }

// Broker finds a registered broker, fenced or not.
func (im *Image) Broker(id int32) (*Broker, bool) { return im.state.brokers.Get(id) }

// Brokers lists the registered brokers, fenced or not, sorted by id.
func (im *Image) Brokers() iter.Seq[*Broker] { return btreeValues(im.state.brokers) }

// Controller finds a registered controller.
func (im *Image) Controller(id int32) (*Controller, bool) { return im.state.controllers.Get(id) }

// Controllers lists the registered controllers, sorted by id.
func (im *Image) Controllers() iter.Seq[*Controller] { return btreeValues(im.state.controllers) }

// Endpoint returns the address of one of the broker's listeners.
func (b *Broker) Endpoint(listener string) (Endpoint, bool) {
	for _, e := range b.Endpoints {
		if e.Listener == listener {
			return e, true
		}
	}
	return Endpoint{}, false
}

// ResourceConfig returns the settings that were set for a resource, or nil if there are none.
func (im *Image) ResourceConfig(kind ConfigResourceType, name string) map[string]string {
	return im.state.resourceConfig(ConfigResource{kind, name})
}

// ConfigResources lists the resources that have settings, sorted by kind and name. It leaves out the permit to stop,
// the losses, the restarts, the times of creation, the number of promotions and the choice of min.insync.replicas, which are only stored like settings.
func (im *Image) ConfigResources() iter.Seq[ConfigResource] {
	return func(yield func(ConfigResource) bool) {
		im.state.configs.Scan(func(key string, _ map[string]string) bool {
			r := ConfigResource{ConfigResourceType(key[0]), key[1:]}
			return r.Kind == KindBroker && slices.Contains([]string{permitResource, lossesResource, chosenResource, promotionsResource}, r.Name) || r.HasRestarts() ||
				r.HasCreationTime() || yield(r)
		})
	}
}

// FeatureLevel returns the finalized level of a feature, or 0 if it has none. It does not cover
// kraft.version, which the Raft quorum manages.
func (im *Image) FeatureLevel(name string) int16 { return im.state.featureLevel(name) }

// FeatureLevels returns the finalized levels of all features that have one.
func (im *Image) FeatureLevels() map[string]int16 {
	out := maps.Collect(im.state.features.Scan)
	if im.state.level != 0 {
		out[metadata.FeatureMetadataVersion] = int16(im.state.level)
	}
	return out
}

// MetadataVersion returns the finalized level of metadata.version. It returns 0 if no record has set
// the level yet.
func (im *Image) MetadataVersion() metadata.VersionLevel { return im.state.level }

// IsELREnabled reports whether eligible leader replicas are enabled (KIP-966).
func (im *Image) IsELREnabled() bool { return im.state.isELREnabled() }

// NextProducerID returns the first producer id that is not allocated yet.
func (im *Image) NextProducerID() int64 { return max(im.state.producerID, 0) }

// ACLs lists the ACLs, sorted by id.
func (im *Image) ACLs() iter.Seq[*metadata.AccessControlEntryRecord] {
	return btreeValues(im.state.acls)
}

// ACLIndex returns the index used to authorize requests and to search for ACLs. The caller must not
// change the index.
func (im *Image) ACLIndex() *acl.Index { return &im.state.aclIndex }

// SCRAMCredential finds a user's SCRAM credential.
func (im *Image) SCRAMCredential(mechanism int8, user string) (*metadata.UserScramCredentialRecord, bool) {
	return im.state.credentials.Get(scramCredentialKey(mechanism, user))
}

// SCRAMCredentials lists the SCRAM credentials, sorted by mechanism and user.
func (im *Image) SCRAMCredentials() iter.Seq[*metadata.UserScramCredentialRecord] {
	return btreeValues(im.state.credentials)
}

// Quotas lists the client quotas, sorted by entity and name.
func (im *Image) Quotas() iter.Seq[*metadata.ClientQuotaRecord] { return btreeValues(im.state.quotas) }

// DelegationToken finds a delegation token by id. The token may have expired.
func (im *Image) DelegationToken(id string) (*metadata.DelegationTokenRecord, bool) {
	return im.state.tokens.Get(id)
}

// DelegationTokens lists the delegation tokens, sorted by id.
func (im *Image) DelegationTokens() iter.Seq[*metadata.DelegationTokenRecord] {
	return btreeValues(im.state.tokens)
}

func btreeValues[K interface{ ~int32 | ~string }, V any](m *btree.Map[K, V]) iter.Seq[V] {
	return func(yield func(V) bool) {
		m.Scan(func(_ K, v V) bool { return yield(v) })
	}
}
