// Package quarantine keeps the records that a log truncates although they may have been committed. The records of one
// truncation are a Tail, and a Shelf has the tails of one data directory.
//
// A tail is a folder with a description and data files in Kafka's format, so `moldau dump-log` reads them. After a power
// cut, each record is in the log, in the tail, or in both. docs/internals/adr/0024-quarantined-records.md has the rules.
//
// Begin with keep.go. shelf.go lists and deletes tails, describe.go stores what they are, and read.go reads them. The
// owner of a log decides which truncations are kept.
package quarantine

import (
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Tail describes the records that one truncation has removed.
type Tail struct {
	ID        string     `json:"id"`
	NodeID    int32      `json:"node_id"`
	Topic     string     `json:"topic"`
	TopicID   kafkaid.ID `json:"topic_id"`
	Partition int32      `json:"partition"`
	// From is the first offset. The first batch may also have earlier ones, which were deleted.
	From int64 `json:"from"`
	// HighWatermark is that of the log before the truncation. Records above it may have been committed, too.
	HighWatermark int64     `json:"high_watermark"`
	Time          time.Time `json:"time"`
	Pieces        []Piece   `json:"pieces"` // Ascending, and at least one.
	// Finished is false if the truncation runs or was interrupted. The log may then still have records that the tail lacks.
	Finished bool `json:"finished"`
}

// Piece is what a tail has of one segment.
type Piece struct {
	Extent

	KeptEnd int64 `json:"kept_end"` // The offsets from here to End are not kept.
	Bytes   int64 `json:"bytes"`    // Of its file; 0 if it has none.
	// CorruptOffsets counts the offsets below KeptEnd whose bytes were known to be corrupt, or could not be read.
	CorruptOffsets int64 `json:"damaged_offsets,omitempty"`
	// IsShortened says that there was room only for a copy of the first batches.
	IsShortened bool `json:"shortened,omitempty"`
}

// Extent is a range of offsets. Two equal extents of a partition have the same records.
type Extent struct {
	Base      int64 `json:"base"`
	End       int64 `json:"end"`
	LastEpoch int32 `json:"last_epoch"` // The leader epoch of the last offset.
}

func (p *Piece) fileName() string { return logfiles.FileName(p.Base, logfiles.LogSuffix) }

func (p *Piece) giveUp() { p.KeptEnd, p.Bytes, p.CorruptOffsets = p.Base, 0, 0 }

// End returns the offset after the last one that was truncated.
func (t *Tail) End() int64 { return t.Pieces[len(t.Pieces)-1].End }

// Bytes returns the size of the kept batches.
func (t *Tail) Bytes() (n int64) {
	for _, p := range t.Pieces {
		n += p.Bytes
	}
	return n
}

// MissingOffsets returns how many offsets were truncated and could not be kept, or were lost before.
func (t *Tail) MissingOffsets() (n int64) {
	for _, p := range t.Pieces {
		n += p.End - max(p.KeptEnd, t.From) + p.CorruptOffsets
	}
	return n
}

// folderBytes is about what a tail needs besides its batches. It limits the number of small tails.
const folderBytes = 12 << 10

func (t *Tail) diskBytes() int64 {
	if n := t.Bytes(); n > 0 {
		return n + folderBytes
	}
	return 0
}

// folderName begins like that of the partition, for people and for `moldau dump-log`. A name has at most 255 bytes.
func (t *Tail) folderName() string {
	return fmt.Sprintf("%.200s-%d.%s", t.Topic, t.Partition, t.ID)
}

// continuesWith reports whether the next tail is the rest of this one, whose truncation was interrupted.
func (t *Tail) continuesWith(next *Tail) bool {
	sameLog := t.Topic == next.Topic && t.TopicID == next.TopicID && t.Partition == next.Partition
	if t.Finished || !sameLog || len(next.Pieces) > len(t.Pieces) {
		return false
	}
	return slices.EqualFunc(t.Pieces[:len(next.Pieces)], next.Pieces, func(a, b Piece) bool { return a.Extent == b.Extent })
}

func (t *Tail) clone() Tail {
	c := *t
	c.Pieces = slices.Clone(t.Pieces)
	return c
}

func (t *Tail) logAttrs(more ...any) []any {
	return append([]any{
		slog.String("id", t.ID), slog.String("topic", t.Topic), slog.Int("partition", int(t.Partition)),
		slog.Int64("first_offset", t.From), slog.Int64("last_offset", t.End()-1), slog.Int64("high_watermark", t.HighWatermark),
	}, more...)
}
