package logstore

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// No checksum covers the leader epoch of a batch. This file makes holes of the batches whose wrong epoch a scan does not find.

// wrongEpochsName is the file with the batches in which a scrub has found a wrong leader epoch. A start after a crash takes the
// epochs from the batches, so it would believe them. Each line has the base offset and the wrong epoch.
const wrongEpochsName = ".moldau_wrong_epochs"

const wrongEpochFormat = "%d %d\n"

// noteWrongEpoch only logs a failure, because the repair must go on.
func (l *Log) noteWrongEpoch(offset int64, epoch int32) {
	l.writer.Lock()
	defer l.writer.Unlock()
	if l.checkWritableLocked() != nil {
		return
	}
	line := fmt.Appendf(nil, wrongEpochFormat, offset, epoch)
	text, err := l.readSideFile(wrongEpochsName)
	if err == nil && !strings.Contains("\n"+string(text), "\n"+string(line)) {
		l.hasWrongEpochs.Store(true)
		err = l.dir.ReplaceSideFile(wrongEpochsName, append(line, text...))
	}
	if err != nil {
		l.store.logger.Warn("a wrong leader epoch was not noted; if this node crashes before the repair, run moldau cluster verify", slog.String("dir", l.Dir()), slog.Any("err", err))
	}
}

// wrongEpochOf returns the leader epoch of the batch that begins a hole, and whether the list has another. A scan finds an epoch
// that is out of order, but after a crash it may lack the list or the neighbor that has shown that.
func (l *Log) wrongEpochOf(seg *segment.Segment, h Hole, list checkpoint.LeaderEpochList) (epoch int32, isWrong bool) {
	var header bytes.Buffer
	if h.SizeBytes < batch.HeaderLen || h.Unreadable || l.copyHole(&header, seg, Hole{Position: h.Position, SizeBytes: batch.HeaderLen}) != nil || header.Len() < batch.HeaderLen {
		return 0, false
	}
	b, want := batch.Batch(header.Bytes()), list.EpochForOffset(h.From)
	return b.LeaderEpoch(), b.BaseOffset() == h.From && b.Size() == int(h.SizeBytes) && want >= 0 && b.LeaderEpoch() != want
}

// recallWrongEpochs makes holes of the noted batches that still have their wrong epoch.
func (l *Log) recallWrongEpochs() error {
	if !l.hasWrongEpochs.Load() {
		return nil
	}
	text, err := l.readSideFile(wrongEpochsName)
	st := l.state.Load()
	for line := range strings.Lines(string(text)) {
		var offset int64
		var epoch int32
		if _, err := fmt.Sscanf(line, wrongEpochFormat, &offset, &epoch); err == nil && offset >= st.start {
			l.blameBatch(st, offset, "a scrub has found its leader epoch wrong", func(b batch.Batch) bool { return b.BaseOffset() == offset && b.LeaderEpoch() == epoch })
		}
	}
	return err
}

// forgetWrongEpochsLocked comes after a repair. A note that stays costs at most one more. The caller holds l.writer.
func (l *Log) forgetWrongEpochsLocked() {
	if l.hasWrongEpochs.Load() && l.Damage() == nil && l.dir.DeleteDurably(wrongEpochsName) == nil {
		l.hasWrongEpochs.Store(false)
	}
}

// blameNextBatch makes a hole of the log's batch after b if it has a lower leader epoch, and reports that. A scan cannot tell
// which of the two is damaged. It usually blames the first, but b is known to be right.
func (p *Patch) blameNextBatch(b batch.Batch) bool {
	return p.log.blameBatch(p.st, b.NextOffset(), "its leader epoch is below that of the batch before it", func(next batch.Batch) bool {
		return 0 <= next.LeaderEpoch() && next.LeaderEpoch() < b.LeaderEpoch()
	})
}

// blamePreviousBatch is blameNextBatch for a scan that has blamed the second of the two. b is the first batch for the hole h.
func (p *Patch) blamePreviousBatch(b batch.Batch, h Hole) bool {
	if h.From <= p.st.start || b.LeaderEpoch() < 0 {
		return false
	}
	return p.log.blameBatch(p.st, h.From-1, "its leader epoch is above that of the next batch", func(previous batch.Batch) bool {
		if previous.BaseOffset() >= h.From || previous.LeaderEpoch() <= b.LeaderEpoch() {
			return false
		}
		damaged, _ := p.DamagedBytes(h.From)
		return bytes.HasPrefix(damaged, b[:batch.HeaderLen]) // Otherwise the bit may have flipped at the other replica.
	})
}

// blameBatch makes a hole of the first batch from an offset on if isWrong says so, and reports that.
func (l *Log) blameBatch(st *logState, offset int64, reason string, isWrong func(batch.Batch) bool) bool {
	for b, err := range l.Batches(offset, st.end.Offset) {
		if err != nil || !isWrong(b) {
			return false
		}
		seg := st.segments[st.segmentIndexOf(b.BaseOffset())]
		truncations := seg.Truncations()
		if at, ok, err := seg.FindBatchByOffset(b.BaseOffset(), seg.Size()); ok && err == nil && l.isCurrent(st, seg) {
			l.recordHoles(seg, []Hole{{Position: at.Position, SizeBytes: at.SizeBytes, From: b.BaseOffset(), To: b.NextOffset(), Reason: reason}}, truncations)
		}
		return true
	}
	return false
}
