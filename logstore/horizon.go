package logstore

import (
	"encoding/binary"
	"time"

	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/internal/journal"
)

// Each replica compacts its own log. This file records how far that has gone, so that the replicas can tell whether one
// log can continue another. See docs/internals/adr/0041-rebuild-and-salvage.md.

// noHorizon is shared by the logs that compaction has not changed.
var noHorizon = new(compact.Horizon)

// Horizon returns how far compaction has changed the log. The offsets are stored before the log changes, so the result
// covers everything that an earlier read has seen.
func (l *Log) Horizon() compact.Horizon {
	removals := l.cleaning.Removals()
	if l.horizon.Load() == nil {
		l.horizon.CompareAndSwap(nil, l.loadHorizon())
	}
	h := *l.horizon.Load()
	h.Removals = removals
	return h
}

func (l *Log) loadHorizon() *compact.Horizon {
	var h compact.Horizon
	if value, ok := l.Store().journal.Get(l.journalKey(journal.Horizon, 0)); ok {
		h.Values, h.Deletions = int64(binary.BigEndian.Uint64(value)), int64(binary.BigEndian.Uint64(value[8:]))
	}
	// Apache Kafka has compacted the log, or the journal was lost. Either way, the cleaner may have removed deletions.
	if cleaned := l.CompactedOffset(); cleaned > h.Values {
		h.Values, h.Deletions = cleaned, cleaned
	}
	if h == *noHorizon {
		return noHorizon
	}
	return &h
}

// InheritHorizon must succeed before a follower appends batches from a log with the given horizon.
func (l *Log) InheritHorizon(source compact.Horizon) error {
	own := l.Horizon()
	if l.EndOffset() > l.StartOffset() { // The records in the bucket count, too.
		source.Values, source.Deletions = max(source.Values, own.Values), max(source.Deletions, own.Deletions)
	}
	if source.Values == own.Values && source.Deletions == own.Deletions {
		return nil
	}
	if err := l.CreateFiles(); err != nil { // A startup drops the journal's entries of a log without files.
		return err
	}
	if err := l.allowGaps(); err != nil {
		return l.wrapIOError("store the compaction horizon", err)
	}
	l.writer.Lock()
	defer l.writer.Unlock()
	if l.EndOffset() == l.StartOffset() {
		return l.storeHorizonLocked(source)
	}
	return l.raiseHorizonLocked(source)
}

// LimitHorizon lowers the horizon to the log end offset. A new leader calls it, because other records will get the
// offsets from there on.
func (l *Log) LimitHorizon() error {
	l.writer.Lock()
	defer l.writer.Unlock()
	h, end := l.Horizon(), l.EndOffset()
	h = compact.Horizon{Values: min(h.Values, end), Deletions: min(h.Deletions, end)}
	err := l.storeHorizonLocked(h)
	if err != nil { // The stored horizon is only too high, which at worst costs a rebuild after a restart.
		l.horizon.Store(&h)
	}
	return err
}

func (l *Log) raiseHorizonLocked(to compact.Horizon) error {
	h := l.Horizon()
	return l.storeHorizonLocked(compact.Horizon{Values: max(h.Values, to.Values), Deletions: max(h.Deletions, to.Deletions)})
}

func (l *Log) storeHorizonLocked(h compact.Horizon) error {
	if old := l.Horizon(); h.Values == old.Values && h.Deletions == old.Deletions {
		return nil
	}
	if err := l.checkOpen(); err != nil {
		return err
	}
	value := binary.BigEndian.AppendUint64(nil, uint64(h.Values))
	var b journal.Batch
	b.Set(l.journalKey(journal.Horizon, 0), binary.BigEndian.AppendUint64(value, uint64(h.Deletions)))
	err := l.writeJournal(&b)
	if err == nil {
		err = l.Store().journal.Sync()
	}
	if err != nil {
		return l.wrapIOError("store the compaction horizon", err)
	}
	l.horizon.Store(&compact.Horizon{Values: h.Values, Deletions: h.Deletions})
	return nil
}

// SetCleanerHold makes the cleaner ask hold before it plans a round. It calls hold without a lock.
func (l *Log) SetCleanerHold(hold func(now time.Time) compact.Hold) { l.cleaning.SetHold(hold) }

// CompactedOffset returns the offset up to which the log is compacted, or 0.
func (l *Log) CompactedOffset() int64 { return l.cleaning.Compacted() }

// CertainlyCompactedOffset is like CompactedOffset, but leaves out the offsets that the cleaner must read again.
func (l *Log) CertainlyCompactedOffset() int64 { return l.cleaning.Confirmed() }
