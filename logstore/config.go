package logstore

import (
	"errors"
	"fmt"
	"math"
	"time"
)

// Config configures one log. The zero value of a field means its default, except for booleans.
type Config struct {
	// SegmentBytes is the maximum size of a segment. Default 1 GiB, at most 2^31-1. It corresponds to
	// Kafka's segment.bytes.
	SegmentBytes int64
	// SegmentAge is the maximum difference between timestamps in a segment. Default 7 days. It
	// corresponds to Kafka's segment.ms.
	SegmentAge time.Duration
	// SegmentJitter is the maximum random time that is subtracted from SegmentAge, so that many logs
	// do not roll their segments at the same time. Default 0. It corresponds to Kafka's
	// segment.jitter.ms.
	SegmentJitter time.Duration
	// SegmentIndexBytes is the maximum size of each index of a segment. Default 10 MiB. It
	// corresponds to Kafka's segment.index.bytes.
	SegmentIndexBytes int64
	// IndexIntervalBytes is the number of log bytes between two index entries. Default 4096. It
	// corresponds to Kafka's index.interval.bytes.
	IndexIntervalBytes int64

	// RetentionBytes is the log size above which old segments are removed. Zero (the default) or a
	// negative value means no limit. It corresponds to Kafka's retention.bytes.
	RetentionBytes int64
	// RetentionAge is how long a segment is kept after its newest timestamp. The default is 7 days,
	// and a negative value means forever. It corresponds to Kafka's retention.ms.
	RetentionAge time.Duration
	// RetentionFromWrite also keeps a segment for RetentionAge after its last write, however old its timestamps are.
	RetentionFromWrite bool
	// Delete and Compact correspond to the values "delete" and "compact" of Kafka's cleanup.policy.
	// If both are false, the log removes only segments below the log start offset.
	Delete, Compact bool

	// Tiered is Kafka's remote.storage.enable: segments may leave the disk once a bucket has them; see tiered.go.
	// DeleteTiered is remote.log.delete.on.disable, and CopyDisabled is remote.log.copy.disable; see tieredkafka.go.
	Tiered, DeleteTiered, CopyDisabled bool
	// LocalRetentionBytes and LocalRetentionAge are like RetentionBytes and RetentionAge, for what a tiered log keeps
	// on disk. Zero keeps nothing, and a negative value means no limit. They correspond to Kafka's local.retention.bytes
	// and local.retention.ms.
	LocalRetentionBytes int64
	LocalRetentionAge   time.Duration
	// A closed segment is due for its upload when CopyLagBytes follow it, or when it has the age CopyLagAge. Zero means
	// at once, and a negative value means never. They correspond to remote.copy.lag.bytes and remote.copy.lag.ms.
	CopyLagBytes int64
	CopyLagAge   time.Duration

	// MinCleanableRatio is the fraction of uncompacted data, from 0 to 1, above which a log is
	// compacted. Default 0.5; negative means 0. It corresponds to Kafka's min.cleanable.dirty.ratio.
	MinCleanableRatio float64
	// MinCompactionLag delays the compaction of a segment until its newest record has this age. It
	// corresponds to Kafka's min.compaction.lag.ms.
	MinCompactionLag time.Duration
	// MaxCompactionLag is the age after which a record is compacted, regardless of MinCleanableRatio.
	// The active segment is rolled when it reaches this age. Default: never. It corresponds to
	// Kafka's max.compaction.lag.ms.
	MaxCompactionLag time.Duration
	// DeleteRetention is how long compaction keeps tombstones. It also applies to a transaction
	// marker after all records of its transaction are removed. Default 24 hours. It corresponds to
	// Kafka's delete.retention.ms.
	DeleteRetention time.Duration

	// FlushMessages is the number of unsynced records at which Append starts to set
	// AppendResult.FlushDue. Default: never. It corresponds to Kafka's flush.messages.
	FlushMessages int64
	// FlushInterval is the age of an unsynced record after which Store.RunMaintenance syncs the log.
	// Default: never. It corresponds to Kafka's flush.ms.
	FlushInterval time.Duration

	// FileDeleteDelay is how long the files of removed segments are kept. Default 1 minute. It
	// corresponds to Kafka's file.delete.delay.ms.
	FileDeleteDelay time.Duration
	// ProducerIDExpiry is how long an idle producer is remembered. Default 1 day. It corresponds to
	// Kafka's producer.id.expiration.ms.
	ProducerIDExpiry time.Duration
	// Preallocate reserves SegmentBytes of disk space for each new segment. It corresponds to Kafka's
	// preallocate.
	Preallocate bool
}

// withDefaults returns c with defaults for all zero fields.
func (c Config) withDefaults() Config {
	c.SegmentBytes = orDefault(c.SegmentBytes, 1<<30)
	c.SegmentAge = orDefault(c.SegmentAge, 7*24*time.Hour)
	c.SegmentIndexBytes = orDefault(c.SegmentIndexBytes, 10<<20)
	c.IndexIntervalBytes = orDefault(c.IndexIntervalBytes, 4096)
	c.RetentionBytes = orDefault(c.RetentionBytes, -1)
	c.RetentionAge = orDefault(c.RetentionAge, 7*24*time.Hour)
	c.MinCleanableRatio = orDefault(c.MinCleanableRatio, 0.5)
	c.DeleteRetention = orDefault(c.DeleteRetention, 24*time.Hour)
	c.FlushMessages = orDefault(c.FlushMessages, math.MaxInt64)
	c.FileDeleteDelay = orDefault(c.FileDeleteDelay, time.Minute)
	c.ProducerIDExpiry = orDefault(c.ProducerIDExpiry, 24*time.Hour)
	return c
}

func orDefault[T comparable](v, def T) T {
	var zero T
	if v == zero {
		return def
	}
	return v
}

// maxSegmentAge returns the maximum difference between timestamps in a segment. In a compacted log it
// is at most MaxCompactionLag, because records cannot be compacted until their segment is rolled.
func (c *Config) maxSegmentAge() time.Duration {
	if c.Compact && c.MaxCompactionLag > 0 {
		return min(c.SegmentAge, c.MaxCompactionLag)
	}
	return c.SegmentAge
}

// Validate returns one error for each field that is out of range.
func (c Config) Validate() error {
	c = c.withDefaults()
	var errs []error
	between := func(name string, v, lo, hi int64) {
		if v < lo || v > hi {
			errs = append(errs, fmt.Errorf("%s is %d, want %d to %d", name, v, lo, hi))
		}
	}
	between("segment.bytes", c.SegmentBytes, 14, math.MaxInt32)
	between("segment.index.bytes", c.SegmentIndexBytes, 4, math.MaxInt32)
	between("index.interval.bytes", c.IndexIntervalBytes, 0, math.MaxInt32)
	between("segment.ms", c.SegmentAge.Milliseconds(), 1, math.MaxInt64)
	between("segment.jitter.ms", c.SegmentJitter.Milliseconds(), 0, math.MaxInt64)
	between("flush.messages", c.FlushMessages, 1, math.MaxInt64)
	between("flush.ms", c.FlushInterval.Milliseconds(), 0, math.MaxInt64)
	between("file.delete.delay.ms", c.FileDeleteDelay.Milliseconds(), 0, math.MaxInt64)
	return errors.Join(errs...)
}
