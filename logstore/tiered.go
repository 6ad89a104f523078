package logstore

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/producer"
)

// A tiered log has two start offsets. LocalStartOffset is the first offset on this disk, and the other files of this
// package call it the start. StartOffset is Kafka's log start offset. The records between the two are in a bucket.
//
// The log start offset rises only if records are deleted on purpose. It never follows from the files that are on disk,
// because the leader deletes from the bucket what is below it.

// tieredName is the file with the log start offset and the leader epochs of a tiered log. Its first line has a
// version, the log start offset, the two offsets of an epochGap, and the CRC-32C of these offsets and the rest. The rest
// is like leader-epoch-checkpoint.
const tieredName = ".moldau_tiered"

// tieredState is what a log knows of its records in the bucket. It is immutable.
type tieredState struct {
	start int64
	// isGuess is true if the file was missing. start is 0 then, until the ledger or the leader tells more.
	isGuess bool
	isNew   bool                       // See MayBeNewlyTiered.
	epochs  checkpoint.LeaderEpochList // They count only below the epochs on disk.
	gap     epochGap
}

// tieredFile holds the tiered part of a Log.
type tieredFile struct {
	state    atomic.Pointer[tieredState] // Nil unless the log is tiered, or still has records in the bucket.
	uploaded atomic.Int64                // See SetUploadedEnd.

	sync.Mutex              // Held while the file is written.
	saved      *tieredState // What the file has; nil if there is none.
}

// StartOffset returns Kafka's log start offset: the first offset of the partition, on this disk or in the bucket.
// Without tiered storage it is LocalStartOffset.
func (l *Log) StartOffset() int64 {
	start, _ := l.StartOffsets()
	return start
}

// StartOffsets returns StartOffset and LocalStartOffset. They differ only if the bucket has the records between them.
func (l *Log) StartOffsets() (start, local int64) {
	local = l.LocalStartOffset() // First, because a deletion raises it last.
	if t := l.tiered.state.Load(); t != nil {
		return min(t.start, local), local
	}
	return local, local
}

// IsTieredStartGuess reports whether the replica has lost its log start offset, so that StartOffset may be too low.
func (l *Log) IsTieredStartGuess() bool {
	t := l.tiered.state.Load()
	return t != nil && t.isGuess
}

// MayBeNewlyTiered reports whether the log start offset is a guess, although the log had no record that only a bucket has when
// it last ran. A clean stop says so in its manifest, and checkpoint.Deleted does after a crash.
func (l *Log) MayBeNewlyTiered() bool {
	t := l.tiered.state.Load()
	return t != nil && t.isGuess && t.isNew
}

// deletedForCheckpoint returns the entry of checkpoint.Deleted. A topic can become tiered while this replica is down, and
// without the entry its deleted records would then look like uploaded ones that the bucket has lost.
func (l *Log) deletedForCheckpoint() (end int64, needed bool) {
	start, local := l.StartOffsets()
	return local, local > 0 && (start == local || l.MayBeNewlyTiered())
}

// SetUploadedEnd lets local retention delete the segments below end. A confirmed ledger must cover them. The log
// forgets the offset at a restart.
func (l *Log) SetUploadedEnd(end int64) { l.tiered.uploaded.Store(end) }

// UploadedEnd returns the last value of SetUploadedEnd, or 0.
func (l *Log) UploadedEnd() int64 { return l.tiered.uploaded.Load() }

// changeTiered changes the state, if the log has one. The caller holds l.writer.
func (l *Log) changeTiered(change func(*tieredState)) {
	old := l.tiered.state.Load()
	if old == nil {
		return
	}
	next := *old
	change(&next)
	if next.start != old.start || next.isGuess != old.isGuess || next.isNew != old.isNew || next.gap != old.gap || !slices.Equal(next.epochs, old.epochs) {
		l.tiered.state.Store(&next)
		l.requestFlushCheck()
	}
}

// raiseTieredStart records that the records below offset are deleted on purpose.
func (l *Log) raiseTieredStart(offset int64) {
	l.changeTiered(func(t *tieredState) {
		if offset > t.start {
			t.start, t.isGuess = offset, false
		}
		if offset >= t.gap.end {
			t.gap = epochGap{}
		}
	})
}

// resetTiered records that the log begins at start, and has nothing in the bucket.
func (l *Log) resetTiered(start int64) {
	l.SetUploadedEnd(0)
	l.changeTiered(func(t *tieredState) { *t = tieredState{start: start} })
}

// AdoptLedger takes what the replica may have lost from a confirmed ledger: the leader epochs of the records in the
// bucket, and the certainty about the log start offset. The caller must raise that offset to the ledger's start.
func (l *Log) AdoptLedger(start int64, epochs []EpochEntry) {
	l.writer.Lock()
	defer l.writer.Unlock()
	l.changeTiered(func(t *tieredState) {
		if t.gap.end > 0 {
			t.fillGap(epochs)
		}
		// A follower that has lost the file stores only the epochs that it had on disk.
		lacksOldest := len(t.epochs) == 0 || len(epochs) > 0 && max(epochs[0].Start, t.start) < t.epochs[0].Start
		if t.isGuess || lacksOldest && start < l.LocalStartOffset() {
			all := toEpochList(epochs)
			if len(t.epochs) > 0 { // The ledger may end before them.
				all.TruncateFromEnd(t.epochs[0].Start)
			}
			for _, e := range t.epochs {
				all.Assign(e.Epoch, e.Start)
			}
			t.start, t.isGuess, t.epochs = max(t.start, min(start, l.LocalStartOffset())), false, all
		}
	})
}

// EpochEntry is a leader epoch and the offset of its first record.
type EpochEntry = checkpoint.EpochEntry

func toEpochList(epochs []EpochEntry) (list checkpoint.LeaderEpochList) {
	for _, e := range epochs {
		list.Assign(e.Epoch, e.Start)
	}
	return list
}

// applyTieredConfig follows a change of Config.Tiered.
func (l *Log) applyTieredConfig(c *Config) {
	t := l.tiered.state.Load()
	// Without DeleteTiered the setting was lost and not switched off, so the records in the bucket still count.
	hasNoneInBucket := t != nil && (c.DeleteTiered || t.start >= l.LocalStartOffset())
	switch {
	case c.Tiered && t == nil:
		l.tiered.state.Store(&tieredState{start: l.LocalStartOffset()})
		l.requestFlushCheck()
	case !c.Tiered && hasNoneInBucket:
		l.tiered.state.Store(nil)
		l.requestFlushCheck()
	}
}

// loadTiered reads the file after the log is loaded. Without the file, a tiered log assumes that the bucket has all
// earlier records. isNew says that the log needed no file when it last ran.
func (l *Log) loadTiered(exists, isNew bool) error {
	if err := l.readTiered(exists, isNew); err != nil || !l.keepsKafkaFiles() {
		return err
	}
	return l.writeEpochs() // Only now are all epochs known.
}

func (l *Log) readTiered(exists, isNew bool) error {
	c := l.config.Load()
	if c.Tiered {
		l.tiered.state.Store(&tieredState{isGuess: l.LocalStartOffset() > 0, isNew: isNew})
	}
	if !exists {
		return nil
	}
	data, err := l.dir.ReadFile(tieredName)
	if err != nil {
		return err
	}
	t, ok := decodeTiered(data)
	if !ok {
		l.store.logger.Warn("file is damaged, the log start offset is taken from the bucket or the leader", slog.String("path", l.filePath(tieredName)))
		t = &tieredState{isGuess: true}
	}
	l.tiered.saved = t
	l.tiered.state.Store(t)
	l.changeTiered(func(t *tieredState) { // A crash may have undone more than the file says.
		t.start = min(t.start, l.LocalStartOffset())
		t.gap.end = min(t.gap.end, l.LocalStartOffset())
		if t.gap.end <= t.gap.from {
			t.gap = epochGap{}
		}
	})
	l.applyTieredConfig(c)
	return nil
}

func encodeTiered(t *tieredState) []byte {
	epochs := checkpoint.EncodeLeaderEpochs(t.epochs)
	offsets := fmt.Appendf(nil, "%d %d %d", t.start, t.gap.from, t.gap.end)
	sum := crc32.Checksum(slices.Concat(offsets, epochs), castagnoli)
	return fmt.Appendf(nil, "1 %s %08x\n%s", offsets, sum, epochs)
}

func decodeTiered(data []byte) (t *tieredState, ok bool) {
	t = new(tieredState)
	head, rest, _ := bytes.Cut(data, []byte("\n"))
	_, err := fmt.Sscanf(string(head), "1 %d %d %d", &t.start, &t.gap.from, &t.gap.end)
	if err == nil {
		t.epochs, err = checkpoint.DecodeLeaderEpochs(rest)
	}
	return t, err == nil && bytes.Equal(encodeTiered(t), data)
}

// SaveTieredStart makes the log start offset of a tiered log durable. Maintenance does that within a second.
func (l *Log) SaveTieredStart() error {
	l.tiered.Lock()
	defer l.tiered.Unlock()
	if l.closed.Load() { // The directory may belong to another log by now.
		return nil
	}
	return l.saveTieredLocked()
}

func (l *Log) saveTieredLocked() (err error) {
	t := l.tiered.state.Load()
	switch {
	case t == l.tiered.saved, !l.onDisk.Load():
		return nil
	case t == nil:
		err = l.dir.DeleteDurably(tieredName)
	case t.isGuess, l.tiered.saved == nil && l.LocalStartOffset() == 0: // A start assumes the same without the file.
		return nil
	default:
		err = l.dir.ReplaceFile(tieredName, encodeTiered(t))
	}
	if err != nil {
		return l.wrapIOError("write "+tieredName, err)
	}
	l.tiered.saved = t
	return nil
}

// allEpochsLocked returns the leader epochs from the log start offset on. The caller holds l.mu.
func (l *Log) allEpochsLocked() checkpoint.LeaderEpochList {
	if t := l.tiered.state.Load(); t != nil {
		return l.joinEpochsLocked(t, t.start)
	}
	return l.mu.epochs
}

// joinEpochsLocked returns the leader epochs of the bucket from an offset on, and those of the disk.
func (l *Log) joinEpochsLocked(t *tieredState, from int64) checkpoint.LeaderEpochList {
	local := l.state.Load().start
	if len(t.epochs) == 0 || t.start >= local {
		return l.mu.epochs
	}
	all := append(make(checkpoint.LeaderEpochList, 0, len(t.epochs)+len(l.mu.epochs)), t.epochs...)
	if len(l.mu.epochs) > 0 {
		local = max(local, l.mu.epochs[0].Start) // Retention cuts the epochs before it publishes the new start.
	}
	all.TruncateFromEnd(local)
	all.TruncateFromStart(from)
	for _, e := range l.mu.epochs {
		all.Assign(e.Epoch, e.Start)
	}
	return all
}

// Epochs returns the leader epochs from the log start offset on, as far as the replica knows them. The epoch before a gap seems
// to cover it; see KnownEpochs.
func (l *Log) Epochs() []EpochEntry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]EpochEntry(nil), l.allEpochsLocked()...)
}

// applyLocalRetention removes segments that the bucket has. It also rolls the active segment if that is due to leave
// the disk, because only closed segments are uploaded.
func (l *Log) applyLocalRetention(now time.Time) (removed int, err error) {
	c, uploaded := l.config.Load(), l.UploadedEnd()
	if !c.Tiered || c.Compact {
		return 0, nil
	}
	if keepsAll := c.LocalRetentionBytes < 0 && c.LocalRetentionAge < 0; keepsAll && l.countUploadedUpToDamage() == 0 {
		return 0, nil
	}
	// The epochs must outlive the segments. Their file is written without l.writer, so that no append waits.
	if uploaded > l.LocalStartOffset() {
		l.writer.Lock()
		epochs := toEpochList(l.Epochs())
		epochs.TruncateFromEnd(uploaded)
		l.changeTiered(func(t *tieredState) { t.epochs, t.isNew = epochs, false })
		l.writer.Unlock()
		if err := l.saveBeforeRemoval(); err != nil {
			return 0, err
		}
	}
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkWritableLocked(); err != nil || !l.config.Load().Tiered {
		return 0, err
	}
	segs, err := l.localRetentionInfos(c.LocalRetentionAge >= 0)
	if err != nil {
		return 0, l.wrapIOError("retention", err)
	}
	due := 0
	if c.LocalRetentionBytes >= 0 {
		due = countSegmentsOverSizeLimit(segs, c.LocalRetentionBytes)
	}
	if c.LocalRetentionAge >= 0 {
		due += countExpiredSegments(segs[due:], c.LocalRetentionAge, now)
	}
	due = max(due, l.countUploadedUpToDamage())
	limit := min(uploaded, l.UploadedEnd(), l.HighWatermark()) // A truncation may have come in between.
	removed = min(due, countOldestSegmentsWhile(segs, func(r segmentRetentionInfo) bool { return !r.active && r.end <= limit }))
	// While older segments wait for their upload, a roll would only make small segments.
	if due == len(segs) && removed == due-1 && segs[removed].bytes > 0 {
		if err := l.roll(now, l.writer.tail.Load()); err != nil {
			return 0, l.wrapIOError("roll", err)
		}
		l.requestFlushCheck()
	}
	if removed == 0 {
		return 0, nil
	}
	if err := l.endTxnsOfUploadedHoles(now, removed); err != nil {
		return 0, l.wrapIOError("retention", err)
	}
	if err := l.removeOldestSegments(now, removed); err != nil {
		return 0, err
	}
	l.store.logger.Info("segments removed", slog.String("dir", l.Dir()), slog.String("rule", "local retention"),
		slog.Int("count", removed), slog.Int64("local_start", l.LocalStartOffset()))
	return removed, nil
}

// countUploadedUpToDamage counts the oldest segments, up to the last one that has a hole and is uploaded.
func (l *Log) countUploadedUpToDamage() (n int) {
	if !l.dir.HasSeenHoles() {
		return 0
	}
	segs, uploaded := l.state.Load().segments, l.UploadedEnd()
	for i := 1; i < len(segs) && segs[i].BaseOffset() <= uploaded; i++ {
		if len(segs[i-1].Holes()) > 0 {
			n = i
		}
	}
	return n
}

// DropUploadedDamage removes the damaged segments that the bucket has, and all before them. That is the repair of a
// tiered log, because the other replicas may no longer have these records on disk.
func (l *Log) DropUploadedDamage(now time.Time) error {
	if l.countUploadedUpToDamage() == 0 {
		return nil
	}
	_, err := l.applyLocalRetention(now)
	return err
}

// saveBeforeRemoval writes the file even if the log still begins at 0.
func (l *Log) saveBeforeRemoval() error {
	l.tiered.Lock()
	defer l.tiered.Unlock()
	if l.closed.Load() {
		return &ClosedError{l.Dir()}
	}
	if l.tiered.saved == nil {
		l.tiered.saved = new(tieredState)
	}
	return l.saveTieredLocked()
}

// localRetentionInfos is like segmentRetentionInfos, but a timestamp in the future does not keep a segment on the disk.
func (l *Log) localRetentionInfos(withTimes bool) ([]segmentRetentionInfo, error) {
	infos, err := l.segmentRetentionInfos(withTimes)
	if err != nil || !withTimes {
		return infos, err
	}
	now := l.store.now()
	for i, seg := range l.state.Load().segments {
		if infos[i].newest.After(now) {
			if infos[i].newest, err = seg.ModTime(); err != nil {
				return nil, err
			}
		}
	}
	return infos, nil
}

// Backlog describes the records from an offset on, as far as uploads are concerned.
type Backlog struct {
	// Closed is the end of the closed segments. Stable is the end of those that are also synced and below the last
	// stable offset. Due is the end of those whose copy lag has also passed.
	Closed, Stable, Due int64
	// Segments and ClosedBytes count the closed segments. Bytes also counts the active one.
	Segments           int
	ClosedBytes, Bytes int64
	// Oldest is the time of the newest record in the oldest closed segment; zero if there is none.
	Oldest time.Time
}

// BacklogFrom returns what a bucket that ends at the offset "from" lacks.
func (l *Log) BacklogFrom(now time.Time, from int64) (b Backlog, err error) {
	err = l.withView(func(st *logState) error {
		b, err = l.backlogFrom(st, now, from)
		return err
	})
	return b, err
}

func (l *Log) backlogFrom(st *logState, now time.Time, from int64) (b Backlog, err error) {
	c := l.config.Load()
	from = max(from, st.start)
	segs, first := st.segments, st.segmentIndexOf(from)
	b.Closed, b.Stable, b.Due = from, from, from
	for _, seg := range segs[first:] {
		b.Bytes += seg.Size()
	}
	b.Segments, b.ClosedBytes = len(segs)-1-first, b.Bytes-st.activeSegment().Size()
	if from > segs[first].BaseOffset() && from < st.end.Offset { // Another replica has uploaded a part of this segment.
		if at, err := l.positionOfOffset(st, from); err == nil && at.Segment == segs[first].BaseOffset() {
			b.Bytes, b.ClosedBytes = b.Bytes-at.Position, max(b.ClosedBytes-at.Position, 0)
		}
	}
	if b.Segments > 0 && l.areClosedGivenUp(st, from) { // The upload of the next segment will cover their offsets.
		b.Segments, b.ClosedBytes = 0, 0
		return b, nil
	}
	stable, after, due := min(l.decidedEnd(st), l.FlushedOffset()), b.Bytes, true
	for i := first; i+1 < len(segs); i++ {
		b.Closed, after = segs[i+1].BaseOffset(), after-segs[i].Size()
		var newest time.Time
		if i == first || due && c.CopyLagAge > 0 {
			if newest, err = l.newestRecordTime(segs[i]); err != nil {
				return b, l.wrapIOError("read", err)
			}
		}
		if i == first {
			b.Oldest = newest
		}
		due = due && c.hasCopyLagPassed(now.Sub(newest), after)
		if b.Closed <= stable {
			if b.Stable = b.Closed; due {
				b.Due = b.Closed
			}
		}
	}
	return b, nil
}

// areClosedGivenUp reports whether the closed segments have only skipped holes from an offset on.
func (l *Log) areClosedGivenUp(st *logState, from int64) bool {
	if !l.dir.HasSeenHoles() {
		return false
	}
	for _, seg := range st.segments[st.segmentIndexOf(from) : len(st.segments)-1] {
		for _, h := range seg.Holes() {
			if h.Skipped && h.From <= from {
				from = max(from, h.To)
			}
		}
	}
	return from >= st.activeSegment().BaseOffset()
}

// hasCopyLagPassed reports whether a closed segment is due for its upload. age is that of its newest record, which is
// negative for a timestamp in the future. bytesAfter counts the bytes of the later segments.
func (c *Config) hasCopyLagPassed(age time.Duration, bytesAfter int64) bool {
	hasNoLag := c.CopyLagAge == 0 || c.CopyLagBytes == 0
	isFarBehind := c.CopyLagBytes > 0 && bytesAfter >= c.CopyLagBytes
	isOld := c.CopyLagAge > 0 && (age >= c.CopyLagAge || age < 0)
	return hasNoLag || isFarBehind || isOld
}

// ProducerSnapshotAt returns the producer state at a batch boundary on disk, in the format of a snapshot file. If that
// file is missing, it replays the batches after an earlier one.
func (l *Log) ProducerSnapshotAt(offset int64) ([]byte, error) {
	if entries, err := l.readProducerSnapshot(offset); err == nil {
		return producer.EncodeSnapshot(entries), nil
	}
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkWritableLocked(); err != nil {
		return nil, err
	}
	p, err := l.rebuildProducerState(l.store.now(), l.state.Load(), offset)
	if err != nil {
		return nil, l.wrapIOError("read", err)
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
	now, list := l.store.now(), toEpochList(epochs)
	list.TruncateFromEnd(end)
	before := l.tiered.state.Swap(&tieredState{start: min(start, end), epochs: list})
	if err := l.saveBeforeRemoval(); err != nil {
		return l.abandonReset(before, err)
	}
	if err := l.resetToEmptyWith(now, end, producer.EncodeSnapshot(entries)); err != nil {
		return err
	}
	l.sync.flushed.Store(end) // An empty segment has nothing to sync.
	l.mu.Lock()
	l.mu.producers.LoadSnapshot(entries, end, now.UnixMilli())
	l.mu.epochsDirty = l.mu.epochsDirty || l.keepsKafkaFiles()
	l.mu.Unlock()
	return nil
}

// ReopenTxns durably replaces the producers of a log that has lost them. open are the transactions that the bucket has as open
// at the offset end. It does nothing and returns false unless the disk is empty at that offset.
func (l *Log) ReopenTxns(now time.Time, end int64, open []producer.SnapshotEntry) (bool, error) {
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkWritableLocked(); err != nil || l.LocalStartOffset() != end || l.writer.tail.Load() != end {
		return false, err
	}
	if err := l.dir.ReplaceFile(logfiles.FileName(end, logfiles.SnapshotSuffix), producer.EncodeSnapshot(open)); err != nil {
		return false, l.wrapIOError("write", err)
	}
	if !slices.Contains(l.writer.snapshots, end) {
		l.writer.snapshots = append(l.writer.snapshots, end)
	}
	if err := l.reloadProducerState(now, end); err != nil {
		return false, l.markFailed(err)
	}
	return true, nil
}

// storeFirstSnapshot durably writes the producer snapshot of an empty log. It must come before the segment's file.
// Otherwise a crash could leave a log that knows no producers, and accepts their batches twice.
func (l *Log) storeFirstSnapshot(offset int64, snapshot []byte) error {
	if snapshot == nil {
		return nil
	}
	if err := l.dir.ReplaceFile(logfiles.FileName(offset, logfiles.SnapshotSuffix), snapshot); err != nil {
		return err
	}
	l.writer.snapshots = append(l.writer.snapshots, offset)
	return nil
}
