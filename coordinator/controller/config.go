package controller

import (
	"cmp"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Config configures a controller. Only ClusterID and Schema are required.
type Config struct {
	// NodeID is this controller's node.id.
	NodeID int32
	// ClusterID is the cluster's id from meta.properties. Brokers of other clusters
	// cannot register.
	ClusterID string
	// FirstProducerID is the lowest producer id to assign. Default 0.
	FirstProducerID int64
	// Schema validates the settings of topics, brokers, groups and client metrics.
	Schema ConfigSchema
	// Bootstrap holds the records that the controller writes first if the metadata log is
	// empty. Default BootstrapRecords(Level42IV1).
	Bootstrap []metadata.Record
	// FirstUsers holds initial SCRAM credentials. The controller creates them when it becomes active,
	// if the cluster has no SCRAM credentials at that time.
	FirstUsers []*metadata.UserScramCredentialRecord
	// FirstUsersApplied reports whether the cluster has had FirstUsers before. The controller then does
	// not create them again, so that deleted users stay deleted. It may be nil.
	FirstUsersApplied func() bool
	// NodeUsers returns the users as which this node logs in to other nodes. They cannot be deleted. It may be nil.
	NodeUsers func() []string
	// Tokens configures delegation tokens. Default: disabled.
	Tokens DelegationTokenConfig
	// Supported holds the feature levels that this controller supports. Default
	// SupportedFeatures().
	Supported map[string]FeatureLevelRange
	// NumPartitions and ReplicationFactor are used when a CreateTopics request passes -1 for these
	// values. They correspond to Kafka's num.partitions and default.replication.factor. The defaults
	// are one partition, and a replica on each broker, up to three.
	NumPartitions     int32
	ReplicationFactor int16
	// MinInsyncReplicas is the cluster-wide min.insync.replicas that is set when a new cluster
	// is created. By default it is 1, until raiseMinISR replaces it.
	MinInsyncReplicas int
	// NoTopicDeletion makes the controller reject DeleteTopics requests, like
	// delete.topic.enable=false in Kafka.
	NoTopicDeletion bool
	// SessionTimeout is the time without a heartbeat after which a broker is fenced.
	// Default 9s. Kafka's broker.session.timeout.ms.
	SessionTimeout time.Duration
	// ShortSessionTimeout replaces SessionTimeout for brokers with FeatureShortSession. Default
	// SessionTimeout.
	ShortSessionTimeout time.Duration
	// EarlyFencing ends the session of a broker as soon as its process is known to have ended. The
	// controller then sends Probe messages.
	EarlyFencing bool
	// ProbedListener names the listener of a broker that a Probe connects to. If the broker has no such
	// listener, its first one is used.
	ProbedListener string
	// Predecessor is called once, when the controller becomes active. Default: there is none.
	Predecessor func() Predecessor
	// BalanceInterval is how often the controller moves leadership back to preferred replicas. The
	// default is 5 minutes, and a negative value turns this off. It corresponds to Kafka's
	// leader.imbalance.check.interval.seconds and auto.leader.rebalance.enable.
	BalanceInterval time.Duration
	// UncleanInterval is how often the controller runs unclean leader elections for leaderless
	// partitions whose topic allows them. Default 5m; a negative value turns this off. Kafka's
	// unclean.leader.election.interval.ms.
	UncleanInterval time.Duration
	// RecoveryWait is how long a partition without a leader waits for the replicas that are away, although a replica
	// that has restarted says that it has lost nothing. Default 10s. In all other cases it waits without a limit.
	RecoveryWait time.Duration
	// KRaftVersion returns the finalized level of kraft.version. The Raft quorum stores this level in
	// control records, not in metadata records. Default: always 1.
	KRaftVersion func() int16
	// Voters returns the node ids of the quorum's voters. Default: only NodeID.
	Voters func() []int32
	// Leader returns the node id and the epoch of the quorum's leader. The controller stores them in
	// each metadata image. The default function returns NodeID and epoch 0.
	Leader func() (id, epoch int32)
	// Publish is called with each new metadata image, in offset order. It must return immediately,
	// because the controller handles no input during the call. It is nil if an ImageBuilder builds the
	// images instead.
	Publish func(*Image)
}

func (c Config) withDefaults() Config {
	if c.Bootstrap == nil {
		c.Bootstrap = BootstrapRecords(metadata.Level42IV1)
	}
	if c.Supported == nil {
		c.Supported = SupportedFeatures()
	}
	c.NumPartitions = cmp.Or(c.NumPartitions, 1)
	c.SessionTimeout = cmp.Or(c.SessionTimeout, 9*time.Second)
	c.ShortSessionTimeout = cmp.Or(c.ShortSessionTimeout, c.SessionTimeout)
	c.BalanceInterval = cmp.Or(c.BalanceInterval, 5*time.Minute)
	c.UncleanInterval = cmp.Or(c.UncleanInterval, 5*time.Minute)
	c.RecoveryWait = cmp.Or(c.RecoveryWait, 10*time.Second)
	if c.KRaftVersion == nil {
		c.KRaftVersion = func() int16 { return 1 }
	}
	if c.Predecessor == nil {
		c.Predecessor = func() Predecessor { return Predecessor{} }
	}
	if c.Voters == nil {
		c.Voters = func() []int32 { return []int32{c.NodeID} }
	}
	if c.Leader == nil {
		c.Leader = func() (int32, int32) { return c.NodeID, 0 }
	}
	return c
}

// ConfigResourceType is the type of a resource that has settings, such as a topic or a broker.
// Kafka's requests and records use the same numeric values.
type ConfigResourceType int8

// Resource types. BROKER_LOGGER is not listed, because each broker keeps its logger settings locally,
// outside the cluster metadata.
const (
	KindTopic         ConfigResourceType = 2
	KindBroker        ConfigResourceType = 4 // The resource name is the broker id, or "" for all brokers.
	KindClientMetrics ConfigResourceType = 16
	KindGroup         ConfigResourceType = 32
)

// ConfigResource names one resource that has settings.
type ConfigResource struct {
	Kind ConfigResourceType
	Name string
}

// ConfigSchema validates settings. All maps are read-only.
type ConfigSchema interface {
	// ValidateChange validates all settings that a resource would have after a change. The two maps hold the
	// settings before and after the change. The client sees the error's text. The error code is
	// INVALID_CONFIG unless the error is an *APIError.
	ValidateChange(r ConfigResource, before, after map[string]string) error
	// IsListTypeConfig reports whether a setting's value is a list. Only lists support the operations APPEND and
	// SUBTRACT.
	IsListTypeConfig(kind ConfigResourceType, key string) bool
	// DefaultValue returns a setting's default value. APPEND and SUBTRACT start from this value if
	// the resource does not override the setting.
	DefaultValue(kind ConfigResourceType, key string) string
	// EffectiveTopicConfigValue returns the effective value of a topic setting, given the topic's own
	// settings, the per-broker settings and the cluster-wide settings.
	EffectiveTopicConfigValue(key string, topic, broker, cluster map[string]string) string
	// TopicConfigs returns the effective settings of a topic for a CreateTopics response, sorted by
	// name.
	TopicConfigs(topic, broker, cluster map[string]string) []kmsg.CreateTopicsResponseTopicConfig
}

// FeatureLevelRange is the range of feature levels that a node supports.
type FeatureLevelRange struct {
	Min, Max int16
}

func (r FeatureLevelRange) contains(level int16) bool { return r.Min <= level && level <= r.Max }
