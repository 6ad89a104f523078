package logstore

import (
	"log/slog"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/internal/verify"
)

// verifiedLog implements verify.Log.
type verifiedLog struct{ logAccess }

func (l verifiedLog) IsCompacted() bool { return l.config.Load().Compact }
func (l verifiedLog) OnCorruption()     { l.requestFlushCheck() } // For passCorruptRanges.

// check returns the checks for a state of the log.
func (l *Log) check(st *logState) verify.Check { return l.verifier.At(st.list()) }

// CorruptRanges returns the corrupt ranges that cost records, in ascending order. None reaches below the log start offset.
func (l *Log) CorruptRanges() []CorruptRange { return l.verifier.Ranges() }

// Corruption returns the first corrupt range, or nil.
func (l *Log) Corruption() *CorruptRangeError { return l.verifier.CorruptionFrom(0) }

// CorruptionFrom is like Corruption for the offsets from the given one on. If an open transaction begins before a corrupt
// range, the corrupt range may have had some of its records, or the marker of an earlier transaction of its producer.
func (l *Log) CorruptionFrom(offset int64) *CorruptRangeError {
	return l.verifier.CorruptionFrom(offset)
}

// CheckEnd truncates the corrupt ranges that end the log above its high watermark, and quarantines their bytes. The other replicas may never
// have had these records, so no refill would come. LostEnd then reports the truncation. Call it after Load, and only if other replicas exist.
func (l *Log) CheckEnd() error {
	st := l.state.Load()
	from := st.end.Offset
	for _, h := range slices.Backward(l.CorruptRanges()) {
		if h.To == from && from > st.hw.Offset {
			from = h.From
		}
	}
	if from == st.end.Offset {
		return nil
	}
	l.store.logger.Warn("the last batches of a log are corrupt; they are kept aside and copied again",
		slog.String("dir", l.Dir()), slog.Int64("from_offset", from), slog.Int64("to_offset", st.end.Offset))
	l.writer.Lock()
	l.setLostEnd()
	l.writer.Unlock()
	return l.QuarantineAndTruncate(from)
}

// LostEnd reports whether the startup has found the newest records corrupt or missing. The log ends before them, so it may lack
// committed records. The next append or AcceptLostEnd makes it false.
func (l *Log) LostEnd() bool {
	l.writer.Lock()
	defer l.writer.Unlock()
	return l.writer.lostEnd
}

// AcceptLostEnd is for a replica that has become the leader. An idle log may never get an append.
func (l *Log) AcceptLostEnd() {
	l.writer.Lock()
	defer l.writer.Unlock()
	l.forgetLostEnd()
}

// setLostEnd must come before the truncation. Otherwise a startup after a second crash would see a whole log,
// and the replica could lead without committed records. The caller holds l.writer, or is loading the log.
func (l *Log) setLostEnd() {
	l.writer.lostEnd = true
	var b journal.Batch
	b.Set(l.journalKey(journal.LostEnd, 0), nil)
	l.Store().journal.Apply(l.withTopicID(&b))
	if err := l.Store().journal.Sync(); err != nil { // A broker must be able to start on a full disk.
		l.store.logger.Warn("the loss of a log's end is not stored yet, and the next startup may not know of it", slog.String("dir", l.Dir()), slog.Any("err", err))
	}
}

// forgetLostEnd is for a log that has gone on. The caller holds l.writer, or is loading the log.
func (l *Log) forgetLostEnd() {
	if l.writer.lostEnd {
		l.writer.lostEnd = false
		var b journal.Batch
		b.Delete(l.journalKey(journal.LostEnd, 0))
		l.Store().journal.Apply(&b)
	}
}

// EndOfSeenBatches returns where the corrupt ranges begin that end the offsets [from, to), or "to". It reads nothing, because the disk may hang.
func (l *Log) EndOfSeenBatches(from, to int64, ranges []CorruptRange) int64 {
	hasGaps := l.MayBeCompacted()
	for from < to {
		i := slices.IndexFunc(ranges, func(h CorruptRange) bool { return h.From < to && (to <= h.To || hasGaps && from < h.To) })
		if i < 0 {
			return to
		}
		to = ranges[i].From
	}
	return from
}
