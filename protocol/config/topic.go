package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Names of the topic settings that other packages use. topicSettings lists all topic settings.
const (
	CleanupPolicy            = "cleanup.policy"
	CompressionType          = "compression.type"
	CompressionGzipLevel     = "compression.gzip.level"
	CompressionLZ4Level      = "compression.lz4.level"
	CompressionZstdLevel     = "compression.zstd.level"
	DeadLetterOptIn          = "errors.deadletterqueue.group.enable"
	DeleteRetentionMs        = "delete.retention.ms"
	DeletionProtection       = "moldau.deletion.protection"
	FileDeleteDelayMs        = "file.delete.delay.ms"
	FlushMessages            = "flush.messages"
	FlushMs                  = "flush.ms"
	IndexIntervalBytes       = "index.interval.bytes"
	InternalSegmentBytes     = "internal.segment.bytes"
	KeySchemaValidation      = "confluent.key.schema.validation"
	KeySubjectStrategy       = "confluent.key.subject.name.strategy"
	MaxCompactionLagMs       = "max.compaction.lag.ms"
	MaxDecompressedBytes     = "max.decompressed.message.bytes"
	MaxMessageBytes          = "max.message.bytes"
	MessageTimestampAfterMs  = "message.timestamp.after.max.ms"
	MessageTimestampBeforeMs = "message.timestamp.before.max.ms"
	MessageTimestampType     = "message.timestamp.type"
	MinCleanableDirtyRatio   = "min.cleanable.dirty.ratio"
	MinCompactionLagMs       = "min.compaction.lag.ms"
	MinInsyncReplicas        = "min.insync.replicas"
	Preallocate              = "preallocate"
	RetentionBytes           = "retention.bytes"
	RetentionMs              = "retention.ms"
	SegmentBytes             = "segment.bytes"
	SegmentIndexBytes        = "segment.index.bytes"
	SegmentJitterMs          = "segment.jitter.ms"
	SegmentMs                = "segment.ms"
	UncleanLeaderElection    = "unclean.leader.election.enable"
	ValueSchemaValidation    = "confluent.value.schema.validation"
	ValueSubjectStrategy     = "confluent.value.subject.name.strategy"
)

const (
	maxLong = "9223372036854775807"
	minute  = 60 * 1000
	hour    = 60 * minute
)

var topicDefs = newSettingsTable(slices.Concat(topicSettings(), schemaIDSettings(), tableSettings(), []*SettingDefinition{mirrorTopicSetting()}))

// LookupTopicSetting returns the definition of a topic setting.
func LookupTopicSetting(name string) (*SettingDefinition, bool) {
	d, ok := topicDefs.byName[name]
	return d, ok
}

// TopicSettings lists the topic settings, sorted by name.
func TopicSettings() []*SettingDefinition { return topicDefs.sorted }

// TopicSettingsToDescribe lists the settings that a topic shows to clients: those of Apache Kafka, and of the
// others only those that the topic sets. So a tool that copies all settings to Apache Kafka keeps working.
func TopicSettingsToDescribe(set map[string]string) []*SettingDefinition {
	all := append(slices.Clone(topicDefs.sorted), topicDefs.byName[InternalSegmentBytes])
	return slices.DeleteFunc(all, func(d *SettingDefinition) bool {
		_, isSet := set[d.Name]
		return !isSet && (d.Internal || strings.HasPrefix(d.Name, "confluent.") || strings.HasPrefix(d.Name, "moldau."))
	})
}

// ValidateTopicSettings validates the names and values of one topic's settings, and returns the
// normalized settings. It also checks for conflicts between settings; for that check, it calls def to
// get the default of a setting that the topic does not set. The error messages match Kafka's.
func ValidateTopicSettings(set map[string]string, def func(name string) string) (map[string]string, error) {
	out := make(map[string]string, len(set))
	for _, name := range sortedKeys(set) {
		d, ok := LookupTopicSetting(name)
		if !ok {
			return nil, &UnknownTopicSettingError{name}
		}
		v, err := d.NormalizeValue(set[name])
		if err != nil {
			return nil, err
		}
		out[name] = v
	}
	value := func(name string) string {
		if v, ok := out[name]; ok {
			return v
		}
		return def(name)
	}
	least, most := SettingValueGetter(value).Int(MinCompactionLagMs), SettingValueGetter(value).Int(MaxCompactionLagMs)
	if least > most {
		return nil, &ConflictingSettingsError{fmt.Sprintf("conflict topic config setting %s (%d) > %s (%d)",
			MinCompactionLagMs, least, MaxCompactionLagMs, most)}
	}
	return out, nil
}

// UnknownTopicSettingError means that there is no topic setting with this name. Its message matches
// Kafka's.
type UnknownTopicSettingError struct{ Name string }

func (e *UnknownTopicSettingError) Error() string { return "Unknown topic config name: " + e.Name }

// ConflictingSettingsError means that the values of two settings conflict. Its message matches Kafka's.
type ConflictingSettingsError struct{ Why string }

func (e *ConflictingSettingsError) Error() string { return e.Why }

func sameNameSynonym(name string) []Synonym           { return []Synonym{{name, 1}} }
func logPrefixedSynonym(name string) []Synonym        { return []Synonym{{"log." + name, 1}} }
func logCleanerPrefixedSynonym(name string) []Synonym { return []Synonym{{"log.cleaner." + name, 1}} }

var throttledReplicas = regexp.MustCompile(`^\d+:\d+$`)

// throttledReplicasValidator returns a validator for a list of throttled replicas. It accepts `*` or
// partition:broker pairs.
func throttledReplicasValidator() valueValidator {
	return valueValidator{list: func(items []string) string {
		if len(items) == 1 && items[0] == "*" {
			return ""
		}
		for _, item := range items {
			if !throttledReplicas.MatchString(item) {
				return "must be the literal '*' or a list of replicas in the following format: " +
					"[partitionId]:[brokerId],[partitionId]:[brokerId],..."
			}
		}
		return ""
	}}
}

func gzipLevelValidator() valueValidator {
	return integerValidator("Value must be between 1 and 9 or equal to -1",
		func(n int64) bool { return n == -1 || n >= 1 && n <= 9 })
}

// topicSettings lists the topic settings of Kafka 4.4, which Kafka defines in its class LogConfig.
func topicSettings() []*SettingDefinition {
	return []*SettingDefinition{
		{
			Name: CleanupPolicy, Type: List, Default: "delete", Class: Works, Synonyms: logPrefixedSynonym(CleanupPolicy),
			Doc:   "How old data goes: delete whole segments by age and size, compact by key, both, or (empty) never.",
			check: listValidator(true, "compact", "delete"),
		},
		{
			Name: DeletionProtection, Type: Boolean, Default: "false", Class: Works,
			Doc: "Whether the brokers refuse to delete the topic or its records. Retention and compaction still apply.",
		},
		{
			Name: CompressionType, Type: String, Default: "producer", Class: Works, Synonyms: sameNameSynonym(CompressionType),
			Doc:   "The codec that batches are kept in; producer keeps each as it was sent.",
			check: enumValidator("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"),
		},
		{
			Name: CompressionGzipLevel, Type: Int, Default: "-1", Class: Works, Synonyms: sameNameSynonym(CompressionGzipLevel),
			Doc: "The level used when the broker compresses with gzip; -1 is the codec's own default.", check: gzipLevelValidator(),
		},
		{
			Name: CompressionLZ4Level, Type: Int, Default: "9", Class: Works, Synonyms: sameNameSynonym(CompressionLZ4Level),
			Doc: "The level used when the broker compresses with lz4.", check: rangeValidator(1, 17),
		},
		{
			Name: CompressionZstdLevel, Type: Int, Default: "3", Class: Works, Synonyms: sameNameSynonym(CompressionZstdLevel),
			Doc: "The level used when the broker compresses with zstd.", check: rangeValidator(-131072, 22),
		},
		{
			Name: DeleteRetentionMs, Type: Long, Default: "86400000", Class: Works, Synonyms: logCleanerPrefixedSynonym(DeleteRetentionMs),
			Doc: "How long a tombstone of a compacted topic stays readable.", check: minValidator(0),
		},
		{
			Name: FileDeleteDelayMs, Type: Long, Default: "60000", Class: Works,
			Synonyms: logPrefixedSynonym("segment.delete.delay.ms"),
			Doc:      "How long the file of a removed segment stays on disk.", check: minValidator(0),
		},
		{
			Name: FlushMessages, Type: Long, Default: maxLong, Class: Works, Synonyms: logPrefixedSynonym("flush.interval.messages"),
			Doc:   "After how many records the log is forced to disk; 1 forces every batch before it is acknowledged.",
			check: minValidator(1),
		},
		{
			Name: FlushMs, Type: Long, Default: maxLong, Class: Works,
			Synonyms: []Synonym{{"log.flush.interval.ms", 1}, {"log.flush.scheduler.interval.ms", 1}},
			Doc:      "After how long a record is forced to disk.", check: minValidator(0),
		},
		{
			Name: DeadLetterOptIn, Type: Boolean, Default: "false", Class: Works,
			Doc: "Whether share groups may use the topic as their dead-letter topic.",
		},
		{
			Name: FollowerThrottledReplicas, Type: List, Default: "", Class: Works,
			Doc: "The replicas whose fetching is throttled while they are out of sync.", check: throttledReplicasValidator(),
		},
		{
			Name: LeaderThrottledReplicas, Type: List, Default: "", Class: Works,
			Doc: "The replicas whose serving to out-of-sync followers is throttled.", check: throttledReplicasValidator(),
		},
		{
			Name: IndexIntervalBytes, Type: Int, Default: "4096", Class: Works, Synonyms: logPrefixedSynonym(IndexIntervalBytes),
			Doc: "How many bytes of log are between two entries of the offset index.", check: minValidator(0),
		},
		{
			Name: "local.retention.bytes", Type: Long, Default: "-2", Class: Works, Synonyms: logPrefixedSynonym("local.retention.bytes"), check: minValidator(-2),
			Doc: "How many bytes of a tiered partition stay on disk; -2 follows retention.bytes.",
		},
		{
			Name: "local.retention.ms", Type: Long, Default: "-2", Class: Works, Synonyms: logPrefixedSynonym("local.retention.ms"), check: minValidator(-2),
			Doc: "How long the records of a tiered topic stay on disk; -2 follows retention.ms.",
		},
		{
			Name: MaxCompactionLagMs, Type: Long, Default: maxLong, Class: Works, Synonyms: logCleanerPrefixedSynonym(MaxCompactionLagMs),
			Doc: "The longest time a record may stay uncompacted.", check: minValidator(1),
		},
		{
			Name: MaxMessageBytes, Type: Int, Default: "1048588", Class: Works, Synonyms: sameNameSynonym("message.max.bytes"),
			Doc: "The largest record batch that is accepted, after compression.", check: minValidator(0),
		},
		{
			Name: MaxDecompressedBytes, Type: Int, Default: "2147483639", Class: Works,
			Synonyms: sameNameSynonym(MaxDecompressedBytes),
			Doc:      "The largest size of a single record after decompression.", check: minValidator(0),
		},
		{
			Name: MessageTimestampAfterMs, Type: Long, Default: "3600000", Class: Works,
			Synonyms: logPrefixedSynonym(MessageTimestampAfterMs),
			Doc:      "How far a record's timestamp may be ahead of the broker's clock.", check: minValidator(0),
		},
		{
			Name: MessageTimestampBeforeMs, Type: Long, Default: maxLong, Class: Works,
			Synonyms: logPrefixedSynonym(MessageTimestampBeforeMs),
			Doc:      "How far a record's timestamp may be behind the broker's clock.", check: minValidator(0),
		},
		{
			Name: MessageTimestampType, Type: String, Default: "CreateTime", Class: Works,
			Synonyms: logPrefixedSynonym(MessageTimestampType),
			Doc:      "Whether a record keeps the producer's timestamp or gets the time of its append.",
			check:    enumValidator("CreateTime", "LogAppendTime"),
		},
		{
			Name: MinCleanableDirtyRatio, Type: Double, Default: "0.5", Class: Works,
			Synonyms: logCleanerPrefixedSynonym("min.cleanable.ratio"),
			Doc:      "How much of a log must be uncompacted before the cleaner considers it.", check: rangeValidator(0, 1),
		},
		{
			Name: MinCompactionLagMs, Type: Long, Default: "0", Class: Works, Synonyms: logCleanerPrefixedSynonym(MinCompactionLagMs),
			Doc: "The shortest time a record stays uncompacted.", check: minValidator(0),
		},
		{
			Name: MinInsyncReplicas, Type: Int, Default: "1", Class: Works, Synonyms: sameNameSynonym(MinInsyncReplicas),
			Doc: "How many replicas must be in sync for acks=all to be accepted.", check: minValidator(1),
		},
		{
			Name: Preallocate, Type: Boolean, Default: "false", Class: Works, Synonyms: logPrefixedSynonym(Preallocate),
			Doc: "Whether a new segment's space is reserved on disk at once.",
		},
		{
			Name: "remote.copy.lag.bytes", Type: Long, Default: "-1", Class: Works, check: minValidator(-1), Synonyms: logPrefixedSynonym("remote.copy.lag.bytes"),
			Doc: "A segment is uploaded when this many bytes follow it, or by remote.copy.lag.ms; -1 follows local.retention.bytes.",
		},
		{
			Name: "remote.copy.lag.ms", Type: Long, Default: "0", Class: Works, check: minValidator(-1), Synonyms: logPrefixedSynonym("remote.copy.lag.ms"),
			Doc: "A segment is uploaded at this age, or by remote.copy.lag.bytes; -1 follows local.retention.ms.",
		},
		{
			Name: "remote.log.copy.disable", Type: Boolean, Default: "false", Class: Works,
			Doc: "Whether a tiered topic uploads nothing more. What is in the bucket can still be read.",
		},
		{
			Name: "remote.log.delete.on.disable", Type: Boolean, Default: "false", Class: Works,
			Doc: "Whether turning tiered storage off may delete what is in the bucket.",
		},
		{
			Name: "remote.storage.enable", Type: Boolean, Default: "false", Class: Works,
			Doc: "Whether closed segments go to the bucket of moldau.remote.url, so that they can leave the disk.",
		},
		{
			Name: RetentionBytes, Type: Long, Default: "-1", Class: Works, Synonyms: logPrefixedSynonym(RetentionBytes),
			Doc: "How large a partition may grow before old segments are deleted; negative is without limit.",
		},
		{
			Name: RetentionMs, Type: Long, Default: "604800000", Class: Works,
			Synonyms: []Synonym{{"log.retention.ms", 1}, {"log.retention.minutes", minute}, {"log.retention.hours", hour}},
			Doc:      "How old records grow before their segment is deleted; -1 keeps them for ever.", check: minValidator(-1),
		},
		{
			// Kafka 4 requires segment.bytes to be at least 1 MiB. Moldau keeps Kafka 3's minimum of
			// 14 bytes, because test suites written for Kafka 3.x set values below 1 MiB
			// (docs/reference/deviations.md#segment-bytes-minimum).
			Name: SegmentBytes, Type: Int, Default: "1073741824", Class: Works, Synonyms: logPrefixedSynonym(SegmentBytes),
			Doc: "How large a segment grows before the next one begins.", check: minValidator(14),
		},
		{
			Name: SegmentIndexBytes, Type: Int, Default: "10485760", Class: Works, Synonyms: logPrefixedSynonym("index.size.max.bytes"),
			Doc: "How large an index grows before the next segment begins.", check: minValidator(4),
		},
		{
			Name: SegmentJitterMs, Type: Long, Default: "0", Class: Works,
			Synonyms: []Synonym{{"log.roll.jitter.ms", 1}, {"log.roll.jitter.hours", hour}},
			Doc:      "The most that is taken at random from segment.ms, so that not all logs roll together.", check: minValidator(0),
		},
		{
			Name: SegmentMs, Type: Long, Default: "604800000", Class: Works,
			Synonyms: []Synonym{{"log.roll.ms", 1}, {"log.roll.hours", hour}},
			Doc:      "How old a segment grows before the next one begins.", check: minValidator(1),
		},
		{
			Name: UncleanLeaderElection, Type: Boolean, Default: "false", Class: Works, Synonyms: sameNameSynonym(UncleanLeaderElection),
			Doc: "Whether a replica that lacks records may lead when no other is left.",
		},
		{
			// Kafka's own tests use this setting to get small segments. DescribeConfigs never
			// returns it.
			Name: InternalSegmentBytes, Type: Int, NoDefault: true, Class: Works, Internal: true,
			Doc: "Replaces segment.bytes; for Kafka's tests.", check: minValidator(14),
		},
	}
}
