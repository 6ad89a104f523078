package logstore

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/internal/wal"
)

// This file has the two ways in which entries of the write-ahead log become void. A checkpoint voids those of the old file,
// and a fence voids those of one log. Both first sync the batches in their segments.

// maintain starts the jobs that wait for time to pass. It returns the error of the last checkpoint.
func (c *syncer) maintain(now time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.startRoundLocked()
	c.confirmIfIdleLocked()
	if since := c.mu.dirtySince; c.mu.walErr != nil || !since.IsZero() && now.Sub(since) >= c.opt.CheckpointInterval {
		c.startCheckpointLocked()
	}
	return c.mu.walErr
}

func (c *syncer) startCheckpointLocked() {
	if c.mu.hasCheckpoint {
		return
	}
	c.mu.hasCheckpoint = true
	c.startLocked(func() []*Log {
		err := c.checkpoint()
		c.mu.Lock()
		defer c.mu.Unlock()
		c.mu.hasCheckpoint, c.mu.walErr = false, err
		return nil
	})
}

// checkpoint switches the files of the write-ahead log, syncs the logs that have entries in the old file, and releases it.
// Rounds go on meanwhile. After an error, the old file stays, and the next call tries to release it.
func (c *syncer) checkpoint() error {
	logs, filledFor := c.switchFiles()
	c.writeBackSlowly(logs, filledFor)
	if err := c.syncForRelease(logs); err != nil {
		return err
	}
	c.takeTurn()
	defer c.releaseTurn()
	c.wal.frame, c.wal.plans = wal.Frame{}, nil // The memory of one large round must not stay for good.
	err := c.wal.writer.Release()
	if errors.Is(err, wal.ErrFull) {
		return c.clearWAL()
	} else if err == nil {
		c.wal.old = nil
	}
	return err
}

// switchFiles returns the logs that have entries in the old file, and for how long that file has taken entries.
func (c *syncer) switchFiles() (logs []*Log, filledFor time.Duration) {
	c.takeTurn()
	defer c.releaseTurn()
	if !c.wal.writer.HasOldFile() {
		c.wal.writer.Switch()
		c.wal.old, c.wal.active = c.wal.active, make(map[*Log]loggedEnd, len(c.wal.active))
		c.mu.Lock()
		filledFor, c.mu.dirtySince = c.store.now().Sub(c.mu.dirtySince), time.Time{}
		c.mu.Unlock()
	}
	return slices.SortedFunc(maps.Keys(c.wal.old), compareLogs), filledFor
}

// syncForRelease makes the entries of the given logs needless. Their seals then say how far the segments are durable, so a
// startup can still tell a corruption from a torn write.
func (c *syncer) syncForRelease(logs []*Log) error {
	if err := c.syncAllInPlace(logs); err != nil {
		return err
	}
	recordSeals(logs...)
	// A full disk must not keep the write-ahead log from giving its space back. Only the next maintenance then stores the seals.
	_ = c.store.journal.Sync()
	return nil
}

// clearWAL is the checkpoint for a disk that has no room for a frame. The caller has the turn, so rounds wait meanwhile.
func (c *syncer) clearWAL() error {
	logs := slices.AppendSeq(slices.Collect(maps.Keys(c.wal.old)), maps.Keys(c.wal.active))
	slices.SortFunc(logs, compareLogs)
	if err := c.syncForRelease(slices.Compact(logs)); err != nil {
		return err
	}
	if err := c.wal.writer.Clear(); err != nil {
		return err
	}
	c.wal.old, c.wal.active = nil, map[*Log]loggedEnd{}
	return nil
}

// fenceLocked must succeed before batches of the log are removed or replaced, or its directory is renamed. A replay would
// otherwise undo that change. Retention needs no fence, because a replay skips the segments below the log start offset.
//
// The caller holds l.writer until it has made its change. No round can add an entry meanwhile, because all records are durable.
// The errors are those of Flush.
func (l *Log) fenceLocked() error {
	if l.syncMode() != SyncAlways || !l.onDisk.Load() {
		return nil
	}
	if err := l.syncInPlace(nil); err != nil {
		return err
	}
	if s := (sealer{l}); l.Store().syncer.hasEntries(l) && !s.isOff() { // As for a checkpoint; see syncForRelease.
		b := new(journal.Batch)
		s.addNewest(b)
		l.Store().journal.Apply(s.finish(b))
		_ = l.Store().journal.SyncQuickly()
	}
	return l.voidEntries()
}

// hasEntries reports whether the write-ahead log may have entries of a log that are not void.
func (c *syncer) hasEntries(l *Log) bool {
	c.takeTurn()
	defer c.releaseTurn()
	return c.hasEntriesLocked(l)
}

// hasEntriesLocked is hasEntries for a caller that has the turn.
func (c *syncer) hasEntriesLocked(l *Log) bool {
	_, isActive := c.wal.active[l]
	_, isOld := c.wal.old[l]
	return isActive || isOld
}

// voidEntries is fenceLocked without the sync. It is for a log that is closed, and whose records nobody needs.
func (l *Log) voidEntries() error {
	if l.syncMode() != SyncAlways {
		return nil
	}
	if err := l.Store().syncer.fence(l); err != nil {
		return l.failUnlessDiskFull("fence", err)
	}
	return nil
}

// fence durably voids the entries of a log. Concurrent callers share their frames.
func (c *syncer) fence(l *Log) error {
	c.mu.Lock()
	c.mu.marks = slices.DeleteFunc(c.mu.marks, func(other *Log) bool { return other == l })
	c.mu.fences = append(c.mu.fences, l)
	c.mu.Unlock()

	c.takeTurn()
	defer c.releaseTurn()
	c.mu.Lock()
	logs := c.mu.fences
	if c.mu.fences = nil; !slices.Contains(logs, l) { // An earlier caller has taken the log, and may have failed.
		logs = append(logs, l)
	}
	c.mu.Unlock()
	var ids []wal.LogID
	for _, l := range logs {
		if c.hasEntriesLocked(l) {
			ids = append(ids, wal.LogID{Topic: l.topic, Partition: l.partition})
		}
	}
	if len(ids) == 0 {
		return nil
	}
	err := c.wal.writer.Fence(ids)
	if errors.Is(err, wal.ErrFull) {
		return c.clearWAL()
	} else if err != nil {
		return err
	}
	for _, l := range logs {
		delete(c.wal.active, l)
		delete(c.wal.old, l)
	}
	return nil
}
