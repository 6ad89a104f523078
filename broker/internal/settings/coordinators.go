package settings

import (
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/group/sharegroup"
	"github.com/moldau-broker/moldau/coordinator/share"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/protocol/config"
)

// InternalTopic describes the topic in which a coordinator stores its state.
type InternalTopic struct {
	kmsg.CreateTopicsRequestTopic

	// CommitTimeout limits how long a write to the topic waits for the replicas.
	CommitTimeout time.Duration
}

// Groups holds the settings of the group coordinator.
type Groups struct {
	Topic       InternalTopic
	Shard       group.Config
	ShareGroups sharegroup.Config
}

// Transactions holds the settings of the transaction coordinator.
type Transactions struct {
	Topic InternalTopic
	Shard txn.Config
}

// Shares holds the settings of the share coordinator and of share sessions.
type Shares struct {
	Topic       InternalTopic
	Shard       share.Config
	MaxSessions int
}

// InternalTopics returns the topics of all coordinators.
func (s *Settings) InternalTopics() []InternalTopic {
	return []InternalTopic{s.Groups.Topic, s.Transactions.Topic, s.Shares.Topic}
}

func (s parser) parseCoordinators() {
	v := s.Values
	policy := strings.ToLower(v("group.consumer.migration.policy"))
	s.Groups = Groups{
		Topic: s.internalTopic(config.OffsetsTopic, "offsets.topic.", "offsets.commit.timeout.ms",
			[2]string{"cleanup.policy", "compact"},
			[2]string{"compression.type", "producer"}),
		Shard: group.Config{
			InitialRebalanceDelay:  v.DurationFromMillis("group.initial.rebalance.delay.ms"),
			MinSession:             v.DurationFromMillis("group.min.session.timeout.ms"),
			MaxSession:             v.DurationFromMillis("group.max.session.timeout.ms"),
			NewMemberJoinTimeout:   group.DefaultConfig().NewMemberJoinTimeout,
			MaxSize:                int(v.Int("group.max.size")),
			OffsetMetadataMaxBytes: int(v.Int("offset.metadata.max.bytes")),
			OffsetsRetention:       time.Duration(v.Int("offsets.retention.minutes")) * time.Minute,
			KeepsOffsetsInLog:      s.Static["offsets.retention.minutes"] == "",
			RetentionCheckInterval: v.DurationFromMillis("offsets.retention.check.interval.ms"),
			Consumer: group.ConsumerConfig{
				Session:            v.DurationFromMillis("group.consumer.session.timeout.ms"),
				HeartbeatInterval:  v.DurationFromMillis("group.consumer.heartbeat.interval.ms"),
				AssignmentInterval: v.DurationFromMillis("group.consumer.assignment.interval.ms"),
				MaxSize:            int(v.Int("group.consumer.max.size")),
				Assignors:          parseAssignors(v("group.consumer.assignors")),
				Upgrade:            policy == "bidirectional" || policy == "upgrade",
				Downgrade:          policy == "bidirectional" || policy == "downgrade",
				RegexRefresh:       v.DurationFromMillis("group.consumer.regex.refresh.interval.ms"),
			},
		},
		ShareGroups: sharegroup.Config{
			MaxSize:       int(v.Int("group.share.max.size")),
			RetryInterval: v.DurationFromMillis("group.share.initialize.retry.interval.ms"),
		},
	}
	s.Transactions = Transactions{
		// Kafka uses the transaction's timeout as the timeout for writing to __transaction_state.
		// This broker uses request.timeout.ms, because clients wait no longer than that anyway.
		Topic: s.internalTopic(config.TransactionsTopic, "transaction.state.log.", "request.timeout.ms",
			[2]string{"cleanup.policy", "compact"},
			[2]string{"compression.type", "uncompressed"},
			[2]string{"unclean.leader.election.enable", "false"},
			[2]string{"min.insync.replicas", v("transaction.state.log.min.isr")}),
		Shard: txn.Config{
			MaxTimeout:           v.DurationFromMillis("transaction.max.timeout.ms"),
			AbortInterval:        v.DurationFromMillis("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
			IDExpiration:         v.DurationFromMillis("transactional.id.expiration.ms"),
			IDExpirationInterval: v.DurationFromMillis("transaction.remove.expired.transaction.cleanup.interval.ms"),
		},
	}
	s.Shares = Shares{
		Topic: s.internalTopic(config.ShareStateTopic, "share.coordinator.state.topic.", "share.coordinator.write.timeout.ms",
			[2]string{"cleanup.policy", "delete"},
			[2]string{"compression.type", "producer"},
			[2]string{"min.insync.replicas", v("share.coordinator.state.topic.min.isr")},
			[2]string{"retention.ms", "-1"}),
		Shard: share.Config{
			UpdatesPerSnapshot:   int(v.Int("share.coordinator.snapshot.update.records.per.snapshot")),
			PruneInterval:        v.DurationFromMillis("share.coordinator.state.topic.prune.interval.ms"),
			ColdSnapshotInterval: v.DurationFromMillis("share.coordinator.cold.partition.snapshot.interval.ms"),
		},
		MaxSessions: int(v.Int("group.share.max.share.sessions")),
	}
}

// internalTopic reads the settings of a coordinator's topic. Their names begin with prefix, except that
// of the timeout.
func (s parser) internalTopic(name, prefix, timeout string, configs ...[2]string) InternalTopic {
	t := InternalTopic{CreateTopicsRequestTopic: kmsg.NewCreateTopicsRequestTopic(), CommitTimeout: s.Values.DurationFromMillis(timeout)}
	if s.Static[prefix+"replication.factor"] == "" { // A controller of Apache Kafka ignores the field, and takes Kafka's default.
		t.UnknownTags.Set(tagged.DefaultReplicas, nil)
	}
	t.Topic, t.NumPartitions, t.ReplicationFactor = name, int32(s.Values.Int(prefix+"num.partitions")), int16(s.Values.Int(prefix+"replication.factor"))
	for _, pair := range append(configs, [2]string{"segment.bytes", s.Values(prefix + "segment.bytes")}) {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: pair[0], Value: &pair[1]})
	}
	return t
}

// parseAssignors parses group.consumer.assignors. It also accepts Java class names, because
// configuration files for Kafka before 4.0 list the assignors that way. It leaves out other classes;
// the review of the settings warns about them.
func parseAssignors(list string) []string {
	const classes = "org.apache.kafka.coordinator.group.assignor."
	var names []string
	for _, name := range dropEmpty(config.SplitList(list)) {
		switch name {
		case "uniform", classes + "UniformAssignor":
			names = append(names, "uniform")
		case "range", classes + "RangeAssignor":
			names = append(names, "range")
		}
	}
	if names == nil {
		return group.DefaultConfig().Consumer.Assignors
	}
	return names
}
