package logstore

import (
	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/producer"
)

// A tiered log that loses its producer snapshots cannot rebuild them from its disk, because the older batches are in the bucket.
// Its producer state is then unknown, and not empty: a transaction may be open there, and a retry may repeat a batch there.
// The journal remembers this until RestoreProducers brings the state back from the bucket, or the log begins anew.

// HasLostProducers reports whether the log may have forgotten the producers of the records in the bucket. It does not wait.
func (l *Log) HasLostProducers() bool {
	below := l.snapshots.LostBelow()
	if below == 0 {
		return false
	}
	start, local := l.StartOffsets()
	return start < min(local, below)
}

// addLostProducers adds the entry with which the next startup knows what HasLostProducers does.
func (s sealer) addLostProducers(b *journal.Batch) {
	if s.log.HasLostProducers() {
		s.update(b, journal.LostProducers, 0, encodeOffset(s.log.snapshots.LostBelow()))
	}
}

// forgetLostProducers is for a log whose producer state is complete again. The caller holds l.writer.
func (l *Log) forgetLostProducers() {
	if l.snapshots.LostBelow() > 0 {
		var b journal.Batch
		l.snapshots.SetLostBelow(0)
		sealer{l}.update(&b, journal.LostProducers, 0, nil)
		l.Store().journal.Apply(&b)
	}
}

// FirstOffsetOnDisk returns the offset for which RestoreProducers needs the producers.
func (l *Log) FirstOffsetOnDisk() int64 { return l.state.Load().firstOffset() }

// RestoreProducers takes the producers that the bucket has at the offset "first", and derives all later snapshots and transaction
// indexes from them again. It returns ErrStale unless first is still the result of FirstOffsetOnDisk.
func (l *Log) RestoreProducers(first int64, producers []producer.SnapshotEntry) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	st := l.state.Load()
	if err := l.checkWritableLocked(); err != nil || !l.HasLostProducers() {
		return err
	} else if st.firstOffset() != first {
		return ErrStale
	}
	l.writer.touched = true
	if err := l.snapshots.Delete(func(offset int64) bool { return offset > first }); err != nil {
		return l.wrapIOError("restore the producers", err)
	}
	if err := l.snapshots.AddDurably(first, producer.EncodeSnapshot(producers)); err != nil {
		return l.wrapIOError("restore the producers", err)
	}
	for _, seg := range st.segments {
		seg.MarkForRewrite()
	}
	l.verifier.NoteFault()
	if err := l.reindexLocked(); err != nil {
		return err
	}
	if err := l.reloadProducerState(st.end.Offset); err != nil {
		return l.wrapIOError("restore the producers", err)
	}
	l.forgetLostProducers()
	return nil
}
