package logstore

import (
	"slices"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/internal/retention"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/snapshots"
	"github.com/moldau-broker/moldau/logstore/internal/tiered"
	"github.com/moldau-broker/moldau/logstore/producer"
)

// This file is the side of a log that faces the bucket. Package tiered tells what to upload, and removes uploaded segments
// from the disk. The log exchanges its producer state with the bucket, so that an empty replica can continue from there.
// The log need not have Config.Tiered for any of these methods.

func (l *Log) tiering() tiered.Manager { return tiered.NewManager(&l.bucket, tieredLog{logAccess{l}}) }

// IsStartGuess reports whether the replica has lost its log start offset, so that the offset may be too low.
func (l *Log) IsStartGuess() bool { return l.tiering().IsStartGuess() }

// MayBeNewlyTiered reports whether the topic may have become tiered while this replica was down.
func (l *Log) MayBeNewlyTiered() bool { return l.tiering().MayBeNew() }

// ReleasedEnd returns the offset below which records are known to have left the disk on purpose. It is LocalStartOffset, unless
// the replica has lost its journal.
func (l *Log) ReleasedEnd() int64 { return l.bucket.State().ReleasedEnd(l.LocalStartOffset()) }

// SetUploadedEnd lets local retention delete the segments below end. A confirmed segment manifest must cover them.
func (l *Log) SetUploadedEnd(end int64) { l.tiering().SetUploadedEnd(end) }

// UploadedEnd returns the last value of SetUploadedEnd since the log was opened, or 0.
func (l *Log) UploadedEnd() int64 { return l.tiering().UploadedEnd() }

// AdoptManifest takes the log start offset and the leader epochs of the bucket from a confirmed segment manifest.
func (l *Log) AdoptManifest(start int64, epochs []EpochEntry) {
	l.tiering().AdoptManifest(start, epochs)
}

// DropUploadedCorruption removes the corrupt segments that the bucket has, and all segments before them.
func (l *Log) DropUploadedCorruption(now time.Time) error {
	return l.tiering().DropUploadedCorruption(now)
}

// storedTieredState returns the state in the journal.
func (l *Log) storedTieredState() (_ tiered.State, exists bool) {
	value, _ := l.Store().journal.Get(l.journalKey(journal.Tiered, 0))
	return tiered.Decode(value)
}

// loadTieredState restores the state after the log's segments are loaded. Without a stored state, a tiered log assumes that the
// bucket has all earlier records.
func (l *Log) loadTieredState() error {
	c, local := l.config.Load(), l.LocalStartOffset()
	if s, ok := l.storedTieredState(); ok {
		s.Start = min(s.Start, local) // A crash may have undone more than the journal says.
		l.bucket.SetState(&s)
		l.bucket.Configure(c.tiering(), local)
	} else if c.Tiered {
		s, recorded := l.Store(), l.Store().recordedStart(l.key())
		expected := max(s.points[l.key()].start, recorded, sealer{l}.offset(journal.LocalStart))
		l.bucket.SetState(&tiered.State{IsGuess: local > 0, MayBeNew: recorded == local, Expected: expected, Found: local})
	}
	l.snapshots.SetLostBelow(max(l.snapshots.LostBelow(), sealer{l}.offset(journal.LostProducers)))
	l.recordStartLocked()
	if l.HasLostProducers() {
		sealer{l}.record()
	}
	if c.keepsKafkaFiles() {
		return l.writeEpochs() // Only now are all epochs known.
	}
	return nil
}

// Backlog describes the records from an offset on, as far as uploads are concerned.
type Backlog = tiered.Backlog

// BacklogFrom returns what a bucket that ends at the offset "from" lacks.
func (l *Log) BacklogFrom(now time.Time, from int64) (b Backlog, err error) {
	err = l.withView(func(st *logState) error {
		b, err = tiered.BacklogOf(tieredSnapshot{snapshotAccess{l, st}}, l.config.Load().tiering(), now, from)
		return err
	})
	return b, err
}

// ProducerSnapshotAt returns the producer state at a batch boundary on disk, in the format of a snapshot file. If that
// file is missing, it replays the batches after an earlier one.
func (l *Log) ProducerSnapshotAt(offset int64) ([]byte, error) {
	if entries, err := l.snapshots.Read(offset); err == nil {
		return producer.EncodeSnapshot(entries), nil
	}
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkWritableLocked(); err != nil {
		return nil, err
	}
	p, uncertainFrom, err := l.snapshots.Rebuild(l.state.Load().list(), offset)
	if err != nil {
		return nil, l.wrapIOError("read", err)
	} else if uncertainFrom != snapshots.NoUncertainty {
		return nil, &CorruptRangeError{Dir: l.Dir(), From: uncertainFrom, To: offset}
	}
	return p.EncodeSnapshot(), nil
}

// ContinueFromBucket removes all records of a tiered log. The log is then empty at the offset end, and the bucket has
// the records from start to end. epochs are their leader epochs, and producers is the snapshot at end. After a crash,
// the log has either all of this, or an end that is not higher than before.
func (l *Log) ContinueFromBucket(start, end int64, epochs []EpochEntry, producers []byte) error {
	entries, err := producer.DecodeSnapshot(producers)
	if err != nil {
		return err
	}
	// After an unclean election, the snapshot may be from beyond the end.
	entries = slices.DeleteFunc(entries, func(e producer.SnapshotEntry) bool { return e.LastOffset >= end || e.TxnFirst >= end })
	if err := l.CreateFiles(); err != nil {
		return err
	}
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkWritableLocked(); err != nil {
		return err
	}
	now, list := l.store.now(), tiered.EpochList(epochs)
	list.TruncateFromEnd(end)
	before := l.bucket.State()
	l.bucket.SetState(&tiered.State{Start: min(start, end), Epochs: list})
	l.recordStartLocked()
	if err := l.beginReset(new(journal.Batch)); err != nil {
		return l.abandonReset(before, err)
	}
	if err := l.resetToEmptyWith(now, end, producer.EncodeSnapshot(entries)); err != nil {
		return err
	}
	l.sync.flushed.Store(end) // An empty segment has nothing to sync.
	l.mu.Lock()
	l.mu.producers.LoadSnapshot(entries, end)
	l.mu.epochsDirty = l.mu.epochsDirty || l.config.Load().keepsKafkaFiles()
	l.mu.Unlock()
	return nil
}

// tiering returns the settings that package tiered needs.
func (c *Config) tiering() tiered.Settings {
	return tiered.Settings{
		Tiered: c.Tiered, DeleteTiered: c.DeleteTiered, Compact: c.Compact,
		LocalRetentionBytes: c.LocalRetentionBytes, LocalRetentionAge: c.LocalRetentionAge, CopyLagBytes: c.CopyLagBytes, CopyLagAge: c.CopyLagAge,
	}
}

// tieredLog implements tiered.Log.
type tieredLog struct{ logAccess }

func (l tieredLog) Settings() tiered.Settings { return l.config.Load().tiering() }
func (l tieredLog) RecordStartLocked()        { l.recordStartLocked() }
func (l tieredLog) SyncJournal() error        { return l.Store().journal.Sync() }

func (l tieredLog) RetentionInfosLocked(withTimes bool) ([]retention.Segment, error) {
	return l.segmentRetentionInfos(withTimes)
}

func (l tieredLog) RollLocked(now time.Time) error {
	if err := l.roll(now, l.writer.tail.Load()); err != nil {
		return err
	}
	l.requestFlushCheck()
	return nil
}

func (l tieredLog) RemoveOldestLocked(now time.Time, segments int) error {
	return l.removeOldestSegments(now, segments)
}

// tieredSnapshot implements tiered.Snapshot.
type tieredSnapshot struct{ snapshotAccess }

func (s tieredSnapshot) FlushedOffset() int64 { return s.log.FlushedOffset() }

func (s tieredSnapshot) PositionOf(offset int64) (segment.LogPosition, error) {
	at, err := s.log.positionOfOffset(s.st, offset)
	return segment.LogPosition(at), err
}
