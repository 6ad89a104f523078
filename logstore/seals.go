package logstore

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/internal/recovery"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// sealer keeps the journal's record of what a log holds: the seal of each segment, the leader epochs and a few offsets. Package recovery
// compares the files with that record at startup. The metadata log has none. The caller of each method holds Log.writer, or is loading
// the log.
//
// The journal never claims more than the files have:
//
//   - A seal is written after its batches, and says that they are synced only after their sync.
//   - A truncation and a replacement of segments are synced to the journal before a file changes.
//   - Batches behind the last seal continue the log, so that their offsets and epochs are known, too. An append that
//     begins a leader epoch or has a gap is announced first.
type sealer struct{ log *Log }

// noEpoch is the value of Log.writer.announcedEpoch that makes the next append write to the journal.
const noEpoch = batch.NoLeaderEpoch - 1

func (s sealer) isOff() bool {
	l := s.log
	if l.topic == metadataTopic || !l.onDisk.Load() || l.Err() != nil { // The state of a failed log may not match its files.
		return true
	} else if !l.closed.Load() {
		return false
	}
	current, _ := l.Store().Log(l.topic, l.partition)
	return current != l // The log is deleted.
}

func (s sealer) get(kind journal.Kind) ([]byte, bool) {
	return s.log.Store().journal.Get(s.log.journalKey(kind, 0))
}

func (s sealer) offset(kind journal.Kind) int64 {
	value, _ := s.get(kind)
	return decodeOffset(value)
}

// update adds an entry to a batch, unless the journal has it. A nil value deletes the entry.
func (s sealer) update(b *journal.Batch, kind journal.Kind, offset int64, value []byte) (changed bool) {
	key := s.log.journalKey(kind, offset)
	switch old, _ := s.log.Store().journal.Get(key); {
	case bytes.Equal(old, value):
		return false
	case value == nil:
		b.Delete(key)
	default:
		b.Set(key, value)
	}
	return true
}

// finish completes a batch that changes the record.
func (s sealer) finish(b *journal.Batch) *journal.Batch {
	if !b.IsEmpty() {
		s.update(b, journal.Idle, 0, nil)
	}
	return s.log.withTopicID(b)
}

// addSeal reports whether the journal had another seal of the segment, and whether there will be no newer one.
func (s sealer) addSeal(b *journal.Batch, seg *segment.Segment) (changed, isFinal bool) {
	seal, ok := seg.Seal()
	return ok && s.update(b, journal.Seal, seg.BaseOffset(), seal.Encode()), !ok || seal.IsFinal
}

// addNewest adds the seals of the segments that may have changed. These are the newest, unless the log has had a fault.
// It also adds the open transactions.
func (s sealer) addNewest(b *journal.Batch) { s.addSealsBackward(b, false) }

// addSealsBackward is addNewest. For a roll, it stops at the first unchanged segment, because thousands may wait for their sync,
// after which all are recorded again. But it does not stop early behind a final seal, which later calls would not pass.
func (s sealer) addSealsBackward(b *journal.Batch, isRoll bool) {
	l, segs := s.log, s.log.state.Load().segments
	s.addOpenTxns(b)
	hadFault := l.verifier.HasSeenFault()
	for i, seg := range slices.Backward(segs) {
		changed, isFinal := s.addSeal(b, seg)
		isRoll = isRoll && !isFinal
		if !changed && (isFinal || isRoll && i+2 < len(segs)) && i+1 < len(segs) && !hadFault {
			break
		}
	}
}

func (s sealer) addEpochs(b *journal.Batch, list checkpoint.LeaderEpochList) {
	s.update(b, journal.Epochs, 0, checkpoint.EncodeLeaderEpochs(list))
}

func (s sealer) storedEpochs() checkpoint.LeaderEpochList {
	l := s.log
	l.mu.Lock()
	list := l.mu.epochs.Clone()
	l.mu.Unlock()
	list.TruncateFromEnd(l.EndOffset()) // An epoch without a batch is announced with its first one.
	return list
}

// record brings the journal up to date, for the newest segments and the given ones. It does not sync.
func (s sealer) record(older ...*segment.Segment) { s.recordWith(s.begin(), older, false) }

func (s sealer) recordWith(b *journal.Batch, older []*segment.Segment, isRoll bool) {
	if s.isOff() {
		return
	}
	l, epochs := s.log, s.storedEpochs()
	wasDue := l.isSealDue.Swap(false)
	for _, seg := range older {
		s.addSeal(b, seg)
	}
	s.addSealsBackward(b, isRoll && !wasDue)
	s.addEpochs(b, epochs)
	if latestEpoch(epochs) != l.writer.announcedEpoch {
		l.writer.announcedEpoch = noEpoch
	}
	s.update(b, journal.GapEnd, 0, encodeOffset(min(s.offset(journal.GapEnd), l.EndOffset())))
	if start, local := l.StartOffsets(); start < local || s.offset(journal.LocalStart) > 0 {
		s.update(b, journal.LocalStart, 0, encodeOffset(l.ReleasedEnd()))
	}
	s.addLostProducers(b)
	s.update(b, journal.Compacted, 0, encodeOffset(l.cleaning.Confirmed()))
	l.Store().journal.Apply(s.finish(b))
}

// recordLoaded replaces the record with the state of a log that was just loaded. wasAdopted says that there was none.
func (s sealer) recordLoaded(wasAdopted bool) {
	l, b := s.log, s.begin()
	segs := l.state.Load().segments
	for _, e := range l.Store().journal.Entries(l.key().journalID()) {
		seg := segmentAt(segs, e.Offset)
		if e.Kind == journal.Seal && (seg == nil || seg.NeedsAdoption()) {
			b.Delete(e.Key)
		}
	}
	if wasAdopted && !s.isOff() { // Nobody has announced its gaps.
		var gaps journal.Batch
		s.update(&gaps, journal.GapEnd, 0, encodeOffset(l.EndOffset()))
		l.Store().journal.Apply(l.withTopicID(&gaps))
	}
	s.recordWith(b, segs, false)
}

// forgetEarlierFiles is for a log that creates its directory. The journal may still describe one that could not be deleted, or the copy of a move.
func (s sealer) forgetEarlierFiles() {
	l, b := s.log, new(journal.Batch)
	for _, e := range l.Store().journal.Entries(l.key().journalID()) {
		if e.Kind.DescribesFiles() && e.Kind != journal.StartOffset {
			b.Delete(e.Key)
		}
	}
	l.Store().journal.Apply(b)
}

// announce must succeed before batches are appended. It writes to the journal only for a gap, for a new leader epoch, and for the first
// append of this process. The next flush then syncs the journal.
func (s sealer) announce(batches []byte, x batchSummary, hasGap bool) error {
	l := s.log
	if !hasGap && x.epoch == l.writer.announcedEpoch || s.isOff() {
		return nil
	}
	epochs, b := s.storedEpochs(), new(journal.Batch)
	l.mu.Lock()
	if last, ok := l.mu.epochs.Latest(); ok {
		epochs.Assign(last.Epoch, last.Start)
	}
	l.mu.Unlock()
	gapEpochs := x.gapEpochs
	for h, rest, err := batch.ParseStoredHeader(batches); err == nil; h, rest, err = batch.ParseStoredHeader(rest) {
		for ; len(gapEpochs) > 0 && gapEpochs[0].Start <= h.BaseOffset(); gapEpochs = gapEpochs[1:] {
			epochs.Assign(gapEpochs[0].Epoch, gapEpochs[0].Start)
		}
		if h.LeaderEpoch() >= 0 {
			epochs.Assign(h.LeaderEpoch(), h.BaseOffset())
		}
	}
	s.addNewest(b)
	b.Set(l.journalKey(journal.Epochs, 0), checkpoint.EncodeLeaderEpochs(epochs))
	if hasGap {
		b.Set(l.journalKey(journal.GapEnd, 0), encodeOffset(x.last+1))
	}
	l.writer.announcedEpoch = noEpoch
	if err := l.Store().journal.Write(s.finish(b)); err != nil {
		return err
	}
	l.writer.announcedEpoch = x.epoch
	l.sync.announcements.recordChange()
	return nil
}

// begin returns an empty batch, apart from the removal of the record of a replacement that has ended or failed.
func (s sealer) begin() *journal.Batch {
	b, id := new(journal.Batch), s.log.key().journalID()
	if len(s.log.Store().journal.All(id, journal.Replaced)) > 0 {
		b.DeleteKind(id, journal.Replaced)
		b.DeleteKind(id, journal.NewSeal)
	}
	return b
}

// beginTruncation must succeed before the newest segments are dropped, or a segment is truncated.
// Otherwise an old seal could fetch the removed batches back. cut is nil if no segment is shortened.
func (s sealer) beginTruncation(drop []*segment.Segment, cut *segmentTruncation) error {
	if s.isOff() {
		return nil
	}
	l, dropsAll := s.log, len(drop) == len(s.log.state.Load().segments)
	if dropsAll || cut != nil { // Otherwise only the empty segment of a failed append goes.
		if err := l.fenceLocked(); err != nil {
			return err
		}
	}
	b := s.begin()
	s.deleteSeals(b, drop)
	if dropsAll {
		s.update(b, journal.Epochs, 0, nil)
	} else if cut != nil {
		s.addTruncation(b, cut)
	}
	l.writer.announcedEpoch = noEpoch
	if cut != nil || slices.ContainsFunc(drop, func(seg *segment.Segment) bool { return seg.Size() > 0 }) {
		return l.Store().journal.Commit(s.finish(b))
	}
	l.Store().journal.Apply(s.finish(b)) // This undoes a failed append, which must also work on a full disk.
	if err := l.Store().journal.Sync(); !vfs.IsNoSpace(err) {
		return err
	}
	return nil
}

// beginReplacement must succeed before the synced segments of a job replace closed ones. Until endEdit, a startup accepts either.
func (s sealer) beginReplacement(e edit) error {
	if s.isOff() {
		return nil
	}
	l, b, st := s.log, s.begin(), s.log.state.Load()
	for _, seg := range e.drop {
		s.addSeal(b, seg)
	}
	end := st.endOfSegment(st.segmentIndexOf(e.drop[len(e.drop)-1].BaseOffset()))
	b.Set(l.journalKey(journal.Replaced, e.drop[0].BaseOffset()), encodeOffset(end))
	for _, seg := range e.add {
		seg.BeginSync().Done(true)
		seal, _ := seg.Seal()
		b.Set(l.journalKey(journal.NewSeal, seg.BaseOffset()), seal.Encode())
	}
	return l.Store().journal.Commit(s.finish(b))
}

// segmentTruncation is a segment with the mark at which it is about to end.
type segmentTruncation struct {
	seg *segment.Segment
	end segment.Mark
}

// addTruncation adds the seal of a segment that is about to be truncated.
func (s sealer) addTruncation(b *journal.Batch, cut *segmentTruncation) {
	seal, ok := cut.seg.Seal()
	if !ok {
		return
	}
	short := segment.Seal{Written: cut.end, Synced: seal.Synced, Txns: segment.TxnSeal{End: cut.seg.BaseOffset()}}
	if seal.Synced.Position >= cut.end.Position {
		short.Synced = cut.end
	}
	b.Set(s.log.journalKey(journal.Seal, cut.seg.BaseOffset()), short.Encode())
}

func (s sealer) deleteSeals(b *journal.Batch, segs []*segment.Segment) {
	for _, seg := range segs {
		s.update(b, journal.Seal, seg.BaseOffset(), nil)
	}
}

// endEdit records an edit whose files are in place. It does not sync.
func (s sealer) endEdit(e edit) {
	if e.kind == truncationEdit || e.kind == resetEdit { // Their callers have more to do.
		return
	}
	b := s.begin()
	s.deleteSeals(b, slices.DeleteFunc(slices.Clone(e.drop), func(seg *segment.Segment) bool { return segmentAt(e.add, seg.BaseOffset()) != nil }))
	s.recordWith(b, e.add, e.kind == rollEdit)
}

// readSeals returns the entries of a kind that holds seals, by base offset.
func readSeals(j *journal.Journal, log journal.LogID, kind journal.Kind) map[int64]segment.Seal {
	entries := j.All(log, kind)
	seals := make(map[int64]segment.Seal, len(entries))
	for _, e := range entries {
		if seal, ok := segment.DecodeSeal(e.Value); ok {
			seals[e.Offset] = seal
		}
	}
	return seals
}

// readReplacement returns nil unless a crash has interrupted a replacement of segments, or its record.
func readReplacement(j *journal.Journal, log journal.LogID) *recovery.Replacement {
	replaced := j.All(log, journal.Replaced)
	if len(replaced) == 0 {
		return nil
	}
	return &recovery.Replacement{Seals: readSeals(j, log, journal.NewSeal), From: replaced[0].Offset, To: decodeOffset(replaced[0].Value)}
}

// encodeOffset returns nil for 0, which needs no entry.
func encodeOffset(offset int64) []byte {
	if offset == 0 {
		return nil
	}
	return binary.BigEndian.AppendUint64(nil, uint64(offset))
}

func decodeOffset(value []byte) int64 {
	if len(value) == 0 {
		return 0
	}
	return int64(binary.BigEndian.Uint64(value))
}

// recordSeals gives the logs their provisional seals. It waits for no writer, but leaves the seal to its append or to the next call.
func recordSeals(logs ...*Log) {
	for _, l := range logs {
		if !l.writer.TryLock() {
			l.isSealDue.Store(true)
			l.requestFlushCheck()
			continue
		}
		sealer{l}.record()
		l.writer.Unlock()
	}
}

// adoptionBytes is how much one maintenance reads to seal the segments that it has found without seals.
const adoptionBytes = 32 << 20

// adoptSegments goes on with the logs in Store.unsealed, oldest segment first.
func (s *Store) adoptSegments() {
	s.unsealed.Lock()
	logs := s.unsealed.logs
	s.unsealed.logs = nil
	s.unsealed.Unlock()
	slices.SortFunc(logs, compareLogs)
	budget := int64(adoptionBytes)
	for _, l := range logs {
		if l.closed.Load() {
			continue
		}
		// An error is left to the readers and to the scrub. The next startup tries again.
		if isDone, err := (sealer{l}).adopt(&budget); !isDone && err == nil {
			s.unsealed.add(l)
		}
	}
}

// adopt seals segments until it has read the given number of bytes. Unlike the other methods, it takes Log.writer itself.
func (s sealer) adopt(budget *int64) (isDone bool, _ error) {
	const segmentCostBytes = 256 << 10 // For its system calls.
	l := s.log
	for i, seg := range l.state.Load().segments {
		if !seg.NeedsAdoption() {
			continue
		} else if *budget <= 0 {
			return false, nil
		}
		step := func(maxBytes int64) error {
			st := l.state.Load()
			if i >= len(st.segments) || st.segments[i] != seg {
				return nil
			}
			left := seg.BytesToAdopt()
			found, err := seg.Adopt(maxBytes, st.maxReadPositionInSegment(i, st.end), l.check(st).Rules(i))
			*budget -= left - seg.BytesToAdopt() + segmentCostBytes
			l.verifier.Report(seg, found)
			return err
		}
		err := step(*budget)
		l.writer.Lock()
		if err == nil && seg.NeedsAdoption() && seg.BytesToAdopt() < adoptionBytes/8 { // Appends would always be ahead.
			err = step(adoptionBytes)
		}
		if l.state.Load().has(seg) {
			s.record(seg)
		}
		l.writer.Unlock()
		if err != nil || seg.NeedsAdoption() {
			return false, err
		}
	}
	return true, nil
}
