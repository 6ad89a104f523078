package logstore

import (
	"cmp"
	"errors"

	"github.com/moldau-broker/moldau/logstore/internal/snapshots"
)

// afterRangeIsRepairedLocked derives again what a corrupt range has kept from being derived, once no other corrupt range is in the way.
func (l *Log) afterRangeIsRepairedLocked() error {
	if !l.verifier.NeedsRewrite() {
		return nil
	}
	return l.reindexLocked()
}

// reindexLocked replays the segments whose indexes are wrong or uncertain. Call it after a corrupt range has gone.
func (l *Log) reindexLocked() error {
	st := l.state.Load()
	if !l.verifier.HasSeenFault() {
		return nil
	}
	todo, wasUncertain := l.verifier.SegmentsToReindex(true), st.activeSegment().TxnUncertainty() != nil
	if len(todo) == 0 {
		return nil
	}
	l.writer.touched = true
	defer sealer{l}.record(todo...)
	r := l.snapshots.NewReplay(st.segments, st.start)
	for _, seg := range todo {
		if err := l.reindexInUse(r, st.segmentIndexOf(seg.BaseOffset())); err != nil {
			return l.wrapIOError("rebuild the indexes", err)
		}
	}
	if wasUncertain {
		return l.reloadProducerState(st.end.Offset)
	}
	return nil
}

// reindexInUse is Replay.Reindex for a log that has readers. It verifies the segment first, and syncs it afterwards.
func (l *Log) reindexInUse(r *snapshots.Replay, i int) error {
	st := l.state.Load()
	seg := st.segments[i]
	if _, err := seg.RestoreFiles(); err != nil {
		return err
	}
	found, err := seg.Adopt(seg.Size(), seg.Size(), l.check(st).Rules(i))
	if l.verifier.Report(seg, found); err == nil {
		found, err = seg.RestoreSums()
		l.verifier.Report(seg, found)
	}
	if err != nil {
		return err
	}
	defer l.excludeSyncs()()
	end, _ := seg.ScanForEndOffset() // The sums have it.
	err = r.Reindex(i, seg.KnownTxns(end))
	l.publishLocked(func(s *logState) { s.edits = s.edits.afterOverwrite() })
	if err := errors.Join(err, seg.StoreIndexes()); err != nil {
		seg.MarkForRewrite()
		l.verifier.NoteFault()
		return err
	}
	l.sync.names.recordChange()
	point := seg.BeginSync()
	if err := l.failIf("sync of rebuilt indexes", cmp.Or(seg.Sync(true), l.snapshots.Sync(), l.syncDirectories())); err != nil {
		return err
	}
	point.Done(seg != st.activeSegment())
	return nil
}
