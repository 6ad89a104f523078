package logstore

import (
	"context"
	"sync/atomic"
	"time"
)

// This file tells the broker which records survive a power cut. rounds.go makes them durable.

// SyncMode says when a store makes appends durable.
type SyncMode int8

const (
	// SyncOnRequest syncs a log only after Log.RequestSync or Log.Flush, as Apache Kafka does. There is no write-ahead log.
	SyncOnRequest SyncMode = iota
	// SyncAlways makes each append part of the next round, and keeps a write-ahead log.
	SyncAlways
	// SyncAssumed is for a file system in memory that never loses a write. An append counts as durable at once, the store
	// starts no goroutine, and it calls no listener.
	SyncAssumed
)

// SyncOptions say how a store makes appends durable. The zero value of a field means its default.
type SyncOptions struct {
	Mode SyncMode
	// DirectBytes is the size from which a log's new batches are synced in their segment, and not copied to the
	// write-ahead log. Default 256 KiB.
	DirectBytes int64
	// CheckpointBytes and CheckpointInterval limit how much a file of the write-ahead log takes, and for how long, before
	// a checkpoint syncs its batches in their segments. Defaults 128 MiB and 30 s. A small disk lowers the size; see syncer.fitToDisk.
	CheckpointBytes    int64
	CheckpointInterval time.Duration
	// Manual is for a simulation, which must choose when a round runs. The store then starts no goroutine for syncs, and leaves
	// them to Store.RunRound. Log.WaitDurable runs them itself, and leaves only the listeners.
	Manual bool
}

func (o SyncOptions) withDefaults() SyncOptions {
	o.DirectBytes = orDefault(o.DirectBytes, 256<<10)
	o.CheckpointBytes = orDefault(o.CheckpointBytes, 128<<20)
	o.CheckpointInterval = orDefault(o.CheckpointInterval, 30*time.Second)
	return o
}

// durability is the part of a Log that rounds use.
type durability struct {
	// The records below end are in the write-ahead log, or synced in their segments. Changed under Log.sync.mu.
	end atomic.Int64
	// recordedStart is the log start offset in the journal, and start is the one that is synced there. Changed under Log.sync.mu.
	start, recordedStart atomic.Int64

	isQueued    atomic.Bool           // The log waits for a round, or a round or a direct sync has it.
	isRequested atomic.Bool           // RequestSync was called since the last round took the log. Only SyncOnRequest uses it.
	failure     atomic.Pointer[error] // Of the last round or direct sync; nil after a success.
	listener    atomic.Pointer[func(error)]
}

// SyncMode returns Options.Sync.Mode.
func (s *Store) SyncMode() SyncMode { return s.opt.Sync.Mode }

// MayHaveLostCommits reports whether records may be gone that were below their logs' durable offsets, or that the last run
// has acknowledged without a sync. It is false after a power cut if the write-ahead log was whole. The result never changes.
func (s *Store) MayHaveLostCommits() bool { return s.mayHaveLostCommits }

// syncMode returns the mode of the log's store. The metadata log always has SyncOnRequest, because the quorum syncs it.
func (l *Log) syncMode() SyncMode {
	if l.topic == metadataTopic {
		return SyncOnRequest
	}
	return l.Store().SyncMode()
}

// DurableOffset returns the offset below which all records survive a power cut. Unlike FlushedOffset, it counts the records
// that only the write-ahead log has durably. A truncation lowers it.
func (l *Log) DurableOffset() int64 {
	if l.syncMode() == SyncAssumed {
		return l.EndOffset()
	}
	return min(max(l.durable.end.Load(), l.sync.flushed.Load()), l.EndOffset())
}

// DurableStartOffset returns the value of StartOffset that survives a power cut.
func (l *Log) DurableStartOffset() int64 {
	// A start offset that was never recorded is that of the first segment, or comes from the last run.
	if d := &l.durable; l.syncMode() == SyncAssumed || d.start.Load() >= d.recordedStart.Load() {
		return l.StartOffset()
	}
	return min(l.durable.start.Load(), l.StartOffset())
}

// SetSyncListener sets the function that is called after each round or direct sync that had the log. Its argument is nil,
// or an error as from Flush. After a full disk, RunMaintenance tries again.
//
// The listener runs on a goroutine of the store, which holds no lock. Calls may overlap and may come late, so the listener
// must read DurableOffset itself. Close does not wait for it. A nil function removes the listener.
func (l *Log) SetSyncListener(listener func(error)) {
	if listener == nil {
		l.durable.listener.Store(nil)
	} else {
		l.durable.listener.Store(&listener)
	}
}

// RequestSync starts making the log's records and its start offset durable, and does not wait. The listener is called when
// that is done, even if a Flush was faster.
//
// With SyncAlways, one round takes all logs of the store that have changed. So a caller with many logs should append to all of
// them before its first call.
func (l *Log) RequestSync() {
	c := l.Store().syncer // Only once, because the log may move meanwhile.
	switch l.syncMode() {
	case SyncOnRequest:
		l.durable.isRequested.Store(true)
		l.enqueueIn(c)
	case SyncAlways:
		if l.hasUnsyncedChanges() {
			l.enqueueIn(c)
		}
	case SyncAssumed:
	}
	if l.durable.isQueued.Load() {
		c.startRound()
	}
}

// WaitDurable calls RequestSync, and waits until the records below the offset end and the present start offset are durable.
// It does not wait for records that a truncation has removed. The errors are those of Flush and of ctx.
func (l *Log) WaitDurable(ctx context.Context, end int64) error {
	d := &l.durable
	start, earlierFailure := d.recordedStart.Load(), d.failure.Load()
	isDone := func() bool {
		hasStart := d.start.Load() >= min(start, d.recordedStart.Load()) || l.syncMode() == SyncAssumed
		return hasStart && l.DurableOffset() >= min(end, l.EndOffset())
	}
	for !isDone() {
		c := l.Store().syncer
		progress, isStopped := c.nextProgress()
		if err := l.checkOpen(); err != nil {
			return err
		} else if isStopped {
			return &ClosedError{l.Dir()}
		}
		if failure := d.failure.Load(); failure != nil && failure != earlierFailure {
			return *failure
		}
		l.RequestSync()
		if c.runManualJobs(); isDone() || l.Store().syncer != c { // After a move, the other store makes the progress.
			continue
		}
		select {
		case <-progress:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

func (l *Log) hasUnsyncedChanges() bool {
	return l.DurableOffset() < l.EndOffset() || l.durable.start.Load() < l.durable.recordedStart.Load()
}

// needsRound reports whether the log has changes that a round must make durable.
func (l *Log) needsRound() bool {
	mode := l.syncMode()
	return mode == SyncAlways && l.hasUnsyncedChanges() || mode == SyncOnRequest && l.durable.isRequested.Load()
}

// enqueueIfAlways makes a log that has changed part of the next round, if its store has SyncAlways. It starts no round.
func (l *Log) enqueueIfAlways() {
	if l.syncMode() == SyncAlways {
		l.enqueueIn(l.Store().syncer)
	}
}

func (l *Log) enqueueIn(c *syncer) {
	if !l.durable.isQueued.Load() && !l.durable.isQueued.Swap(true) {
		c.enqueue(l)
	}
}

// noteRecordedStart is called after the log start offset was written to the journal. wasKnown says that the journal had it already.
func (l *Log) noteRecordedStart(start int64, wasKnown bool) {
	d := &l.durable
	l.sync.mu.Lock()
	if start < d.start.Load() || wasKnown && d.start.Load() == d.recordedStart.Load() {
		d.start.Store(start)
	}
	d.recordedStart.Store(start)
	l.sync.mu.Unlock()
	if d.start.Load() < start {
		l.enqueueIfAlways()
	}
}

// advanceDurableStart is called after a sync of the journal that has covered the given start offset.
func (l *Log) advanceDurableStart(start int64) {
	l.sync.mu.Lock()
	defer l.sync.mu.Unlock()
	l.durable.start.Store(max(l.durable.start.Load(), min(start, l.durable.recordedStart.Load())))
}

// advanceDurableOffset records that all records of the state st are durable. It does nothing if a truncation has come since,
// because the same offsets may then hold other records.
func (l *Log) advanceDurableOffset(st *logState) {
	l.sync.mu.Lock()
	defer l.sync.mu.Unlock()
	if l.staleOr(st, nil) == nil {
		l.durable.end.Store(max(l.durable.end.Load(), st.end.Offset))
	}
}
