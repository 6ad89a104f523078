package logstore

import (
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/snapshots"
)

// snapshotLog implements snapshots.Log.
type snapshotLog struct{ logAccess }

func (l snapshotLog) ProducerIDExpiry() time.Duration { return l.config.Load().ProducerIDExpiry }
func (l snapshotLog) NoteNameChange()                 { l.sync.names.recordChange() }

// takeProducerSnapshot writes a snapshot of the producer state as of offset, unless a snapshot at or
// above offset exists. The recovery point does not advance past the snapshot until the
// snapshot is synced. The caller holds l.writer.
func (l *Log) takeProducerSnapshot(offset int64) error {
	if offset <= 0 || l.snapshots.Newest() >= offset {
		return nil
	}
	if l.state.Load().activeSegment().TxnUncertainty() != nil { // See snapshots.Replay.
		return nil
	}
	l.mu.Lock()
	l.mu.producers.SetAppliedEndOffset(offset)
	bytes := l.mu.producers.EncodeSnapshot()
	l.mu.Unlock()
	return l.snapshots.Add(offset, bytes)
}

// loadProducerState rebuilds the producer state as of the offset "end". It reads the newest producer
// snapshot at or below that offset, and replays the batches after the snapshot. If the snapshot is
// corrupt, it deletes it and uses the previous one. It does not simply start with an empty state,
// because the log would then accept duplicate batches.
func (l *Log) loadProducerState(st *logState, end int64) error {
	if err := l.snapshots.Delete(func(o int64) bool { return o > end || o < st.firstOffset() }); err != nil {
		return err
	}
	p, uncertainFrom, err := l.snapshots.Rebuild(st.list(), end)
	if err != nil {
		return err
	}
	if active := st.activeSegment(); uncertainFrom != snapshots.NoUncertainty && active.TxnUncertainty() == nil { // The entries of later aborts will come from this state.
		active.SetTxnUncertainty(&segment.TxnUncertainty{From: uncertainFrom, Known: active.KnownTxns(end)})
	}
	p.RemoveTxnsBelowHighWatermark(st.hw.Offset) // The replay has ended them. They would hold the last stable offset back.
	l.loadedEnd.Store(end)
	l.mu.Lock()
	p.CopyVerificationGuardCounter(l.mu.producers)
	l.mu.producers, l.mu.checkedEnd = p, min(l.mu.checkedEnd, end)
	l.mu.Unlock()
	return nil
}

// decidedEnd returns an offset below which all transactions have replicated markers. The next leader may lack any other
// marker, and end its transaction in the other way.
func (l *Log) decidedEnd(st *logState) int64 {
	if l.isBelowLoadedEnd(st) {
		return 0
	}
	return st.stable.Offset
}

// MayHaveUnreplicatedMarkers reports whether FirstUnstableOffset may miss a transaction, as it does after a start or a truncation.
func (l *Log) MayHaveUnreplicatedMarkers() bool { return l.isBelowLoadedEnd(l.state.Load()) }

func (l *Log) isBelowLoadedEnd(st *logState) bool {
	return st.hw.Offset < min(l.loadedEnd.Load(), st.end.Offset)
}

// reloadProducerState rebuilds the producer state after the log was truncated to the given end offset.
func (l *Log) reloadProducerState(end int64) error {
	st := l.state.Load()
	if err := l.loadProducerState(st, end); err != nil {
		return err
	}
	l.publishLocked(func(*logState) {})
	return l.finishLocked(func() error { return l.takeProducerSnapshot(l.writer.tail.Load()) })
}
