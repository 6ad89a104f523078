package replica

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/broker/internal/replica/throttle"
	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/codec"
	"github.com/moldau-broker/moldau/protocol/config"
)

// TopicConfig is a topic's configuration in the form that its partitions use.
type TopicConfig struct {
	// Log configures the log: segments, retention, flush.
	Log logstore.Config
	// MinISR is min.insync.replicas; 0 means 1.
	MinISR int
	// Rules are the validation rules for produced batches. Partition.Produce fills in their fields
	// NowMs and AllowZstd for each request.
	Rules batch.ValidationRules
	// SchemaIDs says whether produced records must name a registered schema.
	SchemaIDs SchemaIDConfig
	// ThrottledLeaders and ThrottledFollowers are this broker's part of leader.replication.throttled.replicas
	// and follower.replication.throttled.replicas.
	ThrottledLeaders, ThrottledFollowers throttle.Replicas
	// Mirror is moldau.mirror.
	Mirror config.MirrorLink
}

// NewTopicConfig builds a TopicConfig from a topic's settings. v must already include the broker's
// defaults.
func NewTopicConfig(v config.SettingValueGetter) TopicConfig {
	policy := config.SplitList(v(config.CleanupPolicy))
	has := func(want string) bool { return slices.Contains(policy, want) }
	c := TopicConfig{
		MinISR: int(v.Int(config.MinInsyncReplicas)), SchemaIDs: newSchemaIDConfig(v),
		Log: logstore.Config{
			SegmentBytes:       v.Int(config.SegmentBytes),
			SegmentAge:         v.DurationFromMillis(config.SegmentMs),
			SegmentJitter:      v.DurationFromMillis(config.SegmentJitterMs),
			SegmentIndexBytes:  v.Int(config.SegmentIndexBytes),
			IndexIntervalBytes: zeroLimitToOne(v.Int(config.IndexIntervalBytes)),
			RetentionBytes:     zeroLimitToOne(v.Int(config.RetentionBytes)),
			RetentionAge:       zeroLimitToOne(v.DurationFromMillis(config.RetentionMs)),
			Delete:             has("delete"),
			Compact:            has("compact"),
			MinCleanableRatio:  zeroRatioToNegative(v.Float(config.MinCleanableDirtyRatio)),
			MinCompactionLag:   v.DurationFromMillis(config.MinCompactionLagMs),
			DeleteRetention:    zeroLimitToOne(v.DurationFromMillis(config.DeleteRetentionMs)),
			FlushMessages:      v.Int(config.FlushMessages),
			FileDeleteDelay:    zeroLimitToOne(v.DurationFromMillis(config.FileDeleteDelayMs)),
			Preallocate:        v.Bool(config.Preallocate),
		},
		Rules: batch.ValidationRules{
			LogAppendTime: v(config.MessageTimestampType) == "LogAppendTime",
			BeforeMaxMs:   v.Int(config.MessageTimestampBeforeMs),
			AfterMaxMs:    v.Int(config.MessageTimestampAfterMs),
			Compacted:     has("compact"),
			// max.message.bytes=0 must reject every batch, but MaxBytes=0 means "unlimited". So 0 is
			// replaced with 1, which rejects every batch.
			MaxBytes:       int(zeroLimitToOne(v.Int(config.MaxMessageBytes))),
			MaxRecordBytes: zeroLimitToOne(v.Int(config.MaxDecompressedBytes)),
		},
	}
	if v(config.InternalSegmentBytes) != "" {
		c.Log.SegmentBytes = v.Int(config.InternalSegmentBytes)
	}
	if d := v.DurationFromMillis(config.FlushMs); d < math.MaxInt64 {
		c.Log.FlushInterval = zeroLimitToOne(d)
	}
	if d := v.DurationFromMillis(config.MaxCompactionLagMs); d < math.MaxInt64 {
		c.Log.MaxCompactionLag = d
	}
	c.Rules.Recompress, c.Rules.Codec, c.Rules.Level = compressionCodecAndLevel(v)
	c.setTiering(v)
	if c.Mirror = config.ParseMirrorLink(v(config.Mirror)); c.Mirror.IsSet() {
		// The log start follows the source's. Our own retention could pass it, because our segments end elsewhere.
		c.Log.RetentionBytes, c.Log.RetentionAge = -1, -1
	}
	return c
}

func (c *TopicConfig) setTiering(v config.SettingValueGetter) {
	l := &c.Log
	if l.Tiered, l.DeleteTiered = v.Bool(config.RemoteStorageEnable), v.Bool(config.RemoteDeleteOnDisable); !l.Tiered {
		return
	}
	// The controller refuses both for a topic, but the brokers' default can change later. A cleaner would drop tombstones
	// whose keys stay in the bucket.
	l.Compact, c.Rules.Compacted = false, false
	localBytes, localAge := v.LocalRetention(config.LocalRetentionBytes), v.DurationFromMillis(config.LocalRetentionMs)
	if v.Int(config.LocalRetentionMs) == -2 {
		localAge = v.DurationFromMillis(config.RetentionMs)
	}
	l.LocalRetentionBytes, l.LocalRetentionAge = localBytes, localAge
	if l.CopyDisabled = v.Bool(config.RemoteCopyDisable); l.CopyDisabled {
		l.LocalRetentionBytes, l.LocalRetentionAge = -1, -1
	}
	if l.CopyLagBytes = v.Int(config.RemoteCopyLagBytes); l.CopyLagBytes < 0 {
		l.CopyLagBytes = localBytes
	}
	if l.CopyLagAge = v.DurationFromMillis(config.RemoteCopyLagMs); l.CopyLagAge < 0 {
		l.CopyLagAge = localAge
	}
}

// SetThrottledReplicas reads from a topic's settings which of its replicas on the broker are throttled.
func (c *TopicConfig) SetThrottledReplicas(topicSettings map[string]string, broker int32) {
	c.ThrottledLeaders = throttle.ParseReplicas(topicSettings[config.LeaderThrottledReplicas], broker)
	c.ThrottledFollowers = throttle.ParseReplicas(topicSettings[config.FollowerThrottledReplicas], broker)
}

// zeroLimitToOne replaces 0 with 1, because logstore treats 0 as "use the default". A limit of one
// byte or one nanosecond has the same effect as a limit of 0.
func zeroLimitToOne[T ~int64](n T) T {
	if n == 0 {
		return 1
	}
	return n
}

// zeroRatioToNegative replaces a ratio of 0 with -1, because logstore treats 0 as "use the default".
func zeroRatioToNegative(r float64) float64 {
	if r == 0 {
		return -1
	}
	return r
}

// compressionCodecAndLevel returns the codec and level that the topic's compression.type selects.
// recompress is false for compression.type=producer, which keeps the producer's compression.
func compressionCodecAndLevel(v config.SettingValueGetter) (recompress bool, c codec.Codec, level int) {
	name := v(config.CompressionType)
	switch strings.ToLower(name) {
	case "producer":
		return false, codec.None, codec.DefaultLevel
	case "uncompressed":
		return true, codec.None, codec.DefaultLevel
	}
	c, ok := codec.Parse(name)
	if !ok {
		panic("BUG: compression.type was accepted with the value " + name)
	}
	switch c {
	case codec.Gzip:
		level = int(v.Int(config.CompressionGzipLevel))
	case codec.LZ4:
		level = int(v.Int(config.CompressionLZ4Level))
	case codec.Zstd:
		level = int(v.Int(config.CompressionZstdLevel))
	}
	if level == -1 && c == codec.Gzip {
		level = codec.DefaultLevel
	}
	return true, c, level
}

// ReplicationTimeouts holds the broker's replication timeouts.
type ReplicationTimeouts struct {
	// LagTime is Kafka's replica.lag.time.max.ms; 0 means 30 s.
	LagTime time.Duration
	// Backoff is Kafka's replica.fetch.backoff.ms; 0 means 1 s.
	Backoff time.Duration
	// CompactionHold is moldau.compaction.hold.ms: how much longer tombstones and markers stay while a replica is out of sync,
	// and how long compaction and retention wait for Readers.
	CompactionHold time.Duration
}

func (t ReplicationTimeouts) withDefaults() ReplicationTimeouts {
	if t.LagTime == 0 {
		t.LagTime = 30 * time.Second
	}
	if t.Backoff == 0 {
		t.Backoff = time.Second
	}
	return t
}

func (p *Partition) replicationConfig() state.Config {
	t := p.opt.Timing
	return state.Config{MinISR: int32(p.config.Load().MinISR), LagTime: t.LagTime, Backoff: t.Backoff, FlushedOnly: p.commitsAfterSync()}
}

func isJournal(topic, schemasTopic string) bool {
	return topic == schemasTopic || config.IsJournalTopic(topic)
}

// SchemaIDConfig says whether the keys and the values of a topic must name a registered schema, and under which subject.
type SchemaIDConfig struct {
	Key, Value                 bool
	KeyStrategy, ValueStrategy schemaid.Strategy
}

func newSchemaIDConfig(v config.SettingValueGetter) SchemaIDConfig {
	return SchemaIDConfig{
		Key: v.Bool(config.KeySchemaValidation), KeyStrategy: schemaid.ParseStrategy(v(config.KeySubjectStrategy)),
		Value: v.Bool(config.ValueSchemaValidation), ValueStrategy: schemaid.ParseStrategy(v(config.ValueSubjectStrategy)),
	}
}

// checkClientsMayWrite returns a *PolicyViolationError if the topic is read-only for clients.
func (c *TopicConfig) checkClientsMayWrite(topic string) error {
	if link := &c.Mirror; link.IsSet() {
		return &PolicyViolationError{fmt.Sprintf(
			"the topic %s is a read-only mirror of the source %s; write there, or run: moldau mirror promote %[2]s %[1]s",
			topic, link.Source)}
	}
	return nil
}
