package cleaner

import (
	"sync"
	"time"

	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/verify"
	"github.com/moldau-broker/moldau/logstore/producer"
)

// Log is what the cleaner needs of a log. Values must be comparable.
type Log interface {
	// Name has the form "topic-0".
	Name() string
	SegmentDir() *segment.Dir
	Verifier() *verify.Verifier
	Progress() *Progress
	Settings() Settings
	// Trusted returns now, or an earlier time if the clock may have run ahead within the given age.
	Trusted(now time.Time, age time.Duration) time.Time
	// MayCompact reports whether the settings and the condition of the log allow a round to begin.
	MayCompact() bool
	// BeginJob returns false if the last compaction has not ended. Otherwise the caller must call EndJob.
	BeginJob() bool
	EndJob()
	Snapshot() Snapshot
}

// Snapshot is a log at the start of a round. Only a truncation changes its closed segments.
type Snapshot interface {
	// The lock keeps the log from changing. Methods that end in Locked need it.
	sync.Locker

	List() segment.List
	LastStableOffset() int64
	// DecidedEnd returns an offset below which all transactions have replicated markers.
	DecidedEnd() int64
	// NewestRecordTime returns the zero time for a segment without records.
	NewestRecordTime(*segment.Segment) (time.Time, error)
	// CheckTxnIndexes returns an error if the disk has changed a transaction index.
	CheckTxnIndexes() error
	AbortedTxns(from, upTo int64) ([]producer.AbortedTxn, error)
	// ProducerStates returns the present producers of the log.
	ProducerStates() []producer.SnapshotEntry

	// StaleOr returns logerr.ErrStale if the result of a read, err or nil, may come from other bytes than those of
	// the snapshot. Otherwise it returns err.
	StaleOr(err error) error
	// IsOvertaken reports whether the log would refuse the result of the round.
	IsOvertaken() bool

	// Flush syncs the closed segments, and the records below the high watermark.
	Flush() error
	// AllowGaps must succeed before a record is removed.
	AllowGaps() error
	// ReplaceLocked replaces the source segments with the compacted ones, whose files must be durable. end is the offset
	// after the last source, and horizon that of the round so far.
	ReplaceLocked(sources, fresh []*segment.Segment, end int64, horizon compact.Horizon) error
	// MarkCompacted records that the log is compacted up to an offset, unless the snapshot is stale.
	MarkCompacted(offset int64)
}
