package kraft

import (
	"fmt"
	"slices"

	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// SnapshotID identifies a snapshot by its end offset (exclusive) and the epoch of its last
// record. The zero SnapshotID is the bootstrap snapshot, which is written when a directory is
// formatted and is never sent to other nodes.
type SnapshotID struct {
	End   int64
	Epoch int32
}

// EpochStartOffset is the first offset of a leader epoch.
type EpochStartOffset struct {
	Epoch int32
	Start int64
}

// EpochEndOffset is the offset after the last record of a leader epoch.
type EpochEndOffset struct {
	Epoch int32
	End   int64
}

// LogSummary describes the offsets, epochs, snapshots and voter sets of this node's metadata log,
// without the records. The StateMachine holds a LogSummary and updates it whenever the log changes.
type LogSummary struct {
	Start int64
	End   int64
	// Flushed is the offset below which everything is synced.
	Flushed int64
	// Epochs are the leader epochs in the log, in order.
	Epochs []EpochStartOffset
	// Newest is the newest snapshot. Oldest is the snapshot at the start of the log; it
	// is zero if the log begins at offset 0.
	Newest, Oldest SnapshotID
	// VoterSets lists the voter sets found in the newest snapshot and in the log, oldest first. It is
	// empty if kraft.version is 0.
	VoterSets []VoterSet
}

// VoterSet is the set of voters from a given log offset on. It takes effect as soon as its
// record is appended, even before the commit. It is immutable.
type VoterSet struct {
	// Offset is the log offset of the voters record, or -1 if the record comes from the
	// bootstrap snapshot.
	Offset       int64
	KRaftVersion int16
	Voters       []metadata.VoterNode
}

// BatchSummary describes a record batch of the metadata log.
type BatchSummary struct {
	Base  int64 // Offset of its first record.
	Next  int64 // Offset after its last record.
	Epoch int32
	// KRaftVersion and Voters hold the batch's kraft.version record and voters record. Each is nil if
	// the batch has no such record.
	KRaftVersion *metadata.KRaftVersionRecord
	Voters       *metadata.VotersRecord
}

// maxControlBytes is the maximum size of the records in one control batch.
const maxControlBytes = 1 << 20

// SummarizeBatches returns the offsets, leader epoch and control records of each batch, for use by
// the Raft state machine. The batches must be valid.
func SummarizeBatches(batches []batch.Batch) ([]BatchSummary, error) {
	out := make([]BatchSummary, 0, len(batches))
	for _, b := range batches {
		s := BatchSummary{Base: b.BaseOffset(), Next: b.NextOffset(), Epoch: b.LeaderEpoch()}
		if b.IsControl() {
			if err := s.readControlRecords(b); err != nil {
				return nil, fmt.Errorf("metadata batch at offset %d: %w", s.Base, err)
			}
		}
		out = append(out, s)
	}
	return slices.Clip(out), nil
}

func (s *BatchSummary) readControlRecords(b batch.Batch) error {
	it := b.Records(maxControlBytes)
	defer it.Close()
	for it.Next() {
		typ, ok := batch.ParseControlType(it.Record().Key)
		if !ok || typ != metadata.ControlVoters && typ != metadata.ControlKRaftVersion {
			continue
		}
		r, err := metadata.DecodeControlRecord(typ, it.Record().Value)
		if err != nil {
			return err
		}
		switch r := r.(type) {
		case *metadata.VotersRecord:
			s.Voters = r
		case *metadata.KRaftVersionRecord:
			s.KRaftVersion = r
		}
	}
	return it.Err()
}

// append updates the summary for a batch that is appended to the log.
func (l *LogSummary) append(b BatchSummary, kraftVersion int16) {
	if n := len(l.Epochs); n == 0 || l.Epochs[n-1].Epoch < b.Epoch {
		l.Epochs = append(slices.Clip(l.Epochs), EpochStartOffset{b.Epoch, b.Base})
	}
	if b.Voters != nil {
		set := VoterSet{Offset: b.Base, KRaftVersion: kraftVersion, Voters: b.Voters.Voters}
		if b.KRaftVersion != nil {
			set.KRaftVersion = b.KRaftVersion.KRaftVersion
		}
		l.VoterSets = append(slices.Clip(l.VoterSets), set)
	}
	l.End = b.Next
}

// truncate removes all records at or above an offset. The last voter set below that offset
// becomes current again.
func (l *LogSummary) truncate(to int64) {
	l.End, l.Flushed = to, min(l.Flushed, to)
	l.Epochs = l.Epochs[:countEntriesBelowOffset(l.Epochs, to, func(e EpochStartOffset) int64 { return e.Start })]
	l.VoterSets = l.VoterSets[:countEntriesBelowOffset(l.VoterSets, to, func(v VoterSet) int64 { return v.Offset })]
}

// pruneHistoryBeforeLogStart drops epochs and voter sets that ended below the start of the log.
func (l *LogSummary) pruneHistoryBeforeLogStart() {
	if n := countEntriesBelowOffset(l.Epochs, l.Start+1, func(e EpochStartOffset) int64 { return e.Start }); n > 0 {
		l.Epochs = slices.Clone(l.Epochs[n-1:])
		l.Epochs[0].Start = l.Start
	}
	if n := countEntriesBelowOffset(l.VoterSets, l.Start, func(v VoterSet) int64 { return v.Offset }); n > 1 {
		l.VoterSets = slices.Clone(l.VoterSets[n-1:])
	}
}

// countEntriesBelowOffset returns the number of elements whose offset is less than the given offset. The
// elements must be sorted by offset.
func countEntriesBelowOffset[T any](all []T, offset int64, of func(T) int64) int {
	n := 0
	for n < len(all) && of(all[n]) < offset {
		n++
	}
	return n
}

// EpochAt returns the epoch of the record at an offset in [Start, End).
func (l *LogSummary) EpochAt(offset int64) int32 { return epochAt(l.Epochs, offset) }

// lastEpoch is the epoch of the last record; 0 if there has never been one.
func (l *LogSummary) lastEpoch() int32 {
	if n := len(l.Epochs); n > 0 {
		return l.Epochs[n-1].Epoch
	}
	return l.Oldest.Epoch
}

// endOffsetForEpoch returns the log's largest leader epoch that is less than or equal to the given
// epoch, together with its end offset.
func (l *LogSummary) endOffsetForEpoch(epoch int32) EpochEndOffset {
	n := len(l.Epochs)
	for n > 0 && l.Epochs[n-1].Epoch > epoch {
		n--
	}
	switch {
	case n == len(l.Epochs):
		return EpochEndOffset{l.lastEpoch(), l.End}
	case n == 0 && l.Oldest != SnapshotID{}:
		return EpochEndOffset{l.Oldest.Epoch, l.Oldest.End}
	case n == 0:
		return EpochEndOffset{epoch, l.Epochs[0].Start}
	}
	return EpochEndOffset{l.Epochs[n-1].Epoch, l.Epochs[n].Start}
}

// checkFollowerDivergence checks a follower's fetch offset and last epoch against this log. It returns the
// diverging epoch if the follower must truncate its log, or a snapshot id if the follower must
// fetch that snapshot. Both results are nil if the logs match.
func (l *LogSummary) checkFollowerDivergence(offset int64, lastEpoch int32) (*EpochEndOffset, *SnapshotID) {
	switch {
	case offset == 0 && l.Newest != SnapshotID{}, // A snapshot is faster than fetching the whole log.
		offset < l.Start,
		l.Start > 0 && offset == l.Start && lastEpoch != l.Oldest.Epoch,
		lastEpoch < l.Oldest.Epoch:
		newest := l.Newest
		return nil, &newest
	case offset == 0:
		return nil, nil
	}
	if end := l.endOffsetForEpoch(lastEpoch); end.Epoch != lastEpoch || end.End < offset {
		return &end, nil
	}
	return nil, nil
}

// truncationOffset returns the offset to which a follower must truncate its log. d is the diverging
// epoch from the leader's response: in the leader's log, epoch d.Epoch ends at d.End.
//
// If the follower's log also has d.Epoch, the logs match up to the smaller of the two end offsets of
// that epoch. Otherwise they match at most up to the end of the follower's last epoch below d.Epoch.
// The follower then truncates there and asks the leader again (KIP-101, KIP-279).
func (l *LogSummary) truncationOffset(d EpochEndOffset) int64 {
	if d.Epoch == 0 {
		return min(d.End, l.End)
	}
	if own := l.endOffsetForEpoch(d.Epoch); own.Epoch != d.Epoch {
		return own.End
	} else {
		return min(own.End, d.End)
	}
}
