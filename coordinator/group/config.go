package group

import (
	"log/slog"
	"math"
	"time"

	"github.com/moldau-broker/moldau/coordinator/group/assign"
)

// Config configures the group coordinator. Start from DefaultConfig, because zero values are
// not replaced with defaults.
type Config struct {
	// InitialRebalanceDelay is how long the first rebalance of an empty group waits for
	// more members. The group waits longer while more members join, up to the rebalance
	// timeout. Default 3 s. Kafka's group.initial.rebalance.delay.ms.
	InitialRebalanceDelay time.Duration
	// MinSession and MaxSession bound the session timeout of a classic member. Default 6
	// s and 30 min. Kafka's group.min.session.timeout.ms and
	// group.max.session.timeout.ms.
	MinSession, MaxSession time.Duration
	// NewMemberJoinTimeout is how long a new member may wait for its first rebalance. A waiting member
	// cannot send heartbeats, so only this timeout detects that it has died. Default 5 min. Kafka has
	// no such setting.
	NewMemberJoinTimeout time.Duration
	// MaxSize is how many members a group may have. Default 2^31-1. Kafka's
	// group.max.size.
	MaxSize int
	// OffsetMetadataMaxBytes limits the length of the metadata string of a committed offset. As in
	// Kafka, the length is measured in UTF-16 code units, not in bytes. Default 4096. Kafka's
	// offset.metadata.max.bytes.
	OffsetMetadataMaxBytes int
	// OffsetsRetention is how long offsets are kept after their group became empty. If clients commit
	// offsets without ever joining the group, the time counts from the commit. Default 7 days. Kafka's
	// offsets.retention.minutes.
	OffsetsRetention time.Duration
	// KeepsOffsetsInLog keeps an offset beyond OffsetsRetention while its partition still has the records from that
	// offset on, and memory is not scarce. The broker must then answer each LogStartsRequest. Kafka does not do that.
	KeepsOffsetsInLog bool
	// RetentionCheckInterval is how often expired offsets are deleted. Default 10 min.
	// Kafka's offsets.retention.check.interval.ms.
	RetentionCheckInterval time.Duration
	// Consumer configures groups of the consumer protocol (KIP-848).
	Consumer ConsumerConfig
	// NewTypes creates the plugins that implement additional group types, such as share groups and
	// streams groups. Each shard gets its own plugins. Default: no plugins.
	NewTypes func() []ProtocolPlugin
	// ReportsRebalances makes the shard send an activity.Event for each cause of a rebalance. Default false.
	ReportsRebalances bool
	// Logger logs what happens to groups. Default: nothing is logged.
	Logger *slog.Logger
}

// DefaultConfig returns Kafka's defaults.
func DefaultConfig() Config {
	return Config{
		InitialRebalanceDelay:  3 * time.Second,
		MinSession:             6 * time.Second,
		MaxSession:             30 * time.Minute,
		NewMemberJoinTimeout:   5 * time.Minute,
		MaxSize:                math.MaxInt32,
		OffsetMetadataMaxBytes: 4096,
		OffsetsRetention:       7 * 24 * time.Hour,
		RetentionCheckInterval: 10 * time.Minute,
		Consumer: ConsumerConfig{
			Session:            45 * time.Second,
			AssignmentInterval: time.Second,
			HeartbeatInterval:  5 * time.Second,
			MaxSize:            math.MaxInt32,
			Assignors:          []string{assign.UniformName, assign.RangeName},
			Upgrade:            true,
			Downgrade:          true,
			RegexRefresh:       10 * time.Minute,
		},
		Logger: slog.New(slog.DiscardHandler),
	}
}

// ConsumerConfig configures groups of the consumer protocol.
type ConsumerConfig struct {
	// Session is the session timeout: a member without a heartbeat for this time is
	// removed. Default 45 s. Kafka's group.consumer.session.timeout.ms; a group may have
	// its own value.
	Session time.Duration
	// HeartbeatInterval is how often members must send heartbeats. Default 5 s. Kafka's
	// group.consumer.heartbeat.interval.ms; a group may have its own value.
	HeartbeatInterval time.Duration
	// AssignmentInterval is the minimum time between two target assignments of a group. Default 1 s.
	// Kafka's group.consumer.assignment.interval.ms; a group may have its own value.
	AssignmentInterval time.Duration
	// MaxSize is how many members a group may have. Default 2^31-1. Kafka's
	// group.consumer.max.size.
	MaxSize int
	// Assignors lists the assignors that members may choose. The first is the default.
	// Default uniform and range. Kafka's group.consumer.assignors, except that custom
	// assignors are not supported.
	Assignors []string
	// Upgrade allows a classic group to become a consumer group when a member joins with the consumer
	// protocol. Downgrade allows the reverse when only classic members are left. Both default to true.
	// Kafka's group.consumer.migration.policy.
	Upgrade, Downgrade bool
	// RegexRefresh is how often subscription regexes are matched against the topics again, even if the
	// cluster metadata has not changed. Default 10 min. Kafka's
	// group.consumer.regex.refresh.interval.ms.
	RegexRefresh time.Duration
}
