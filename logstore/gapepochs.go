package logstore

import (
	"slices"
	"sort"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// Compaction or corruption can remove the first batches of a leader epoch, or all of them. A follower that
// learned its epochs only from the batches would take the epoch before for longer than it was. As a leader
// it would then confirm a reader of another history. So the leader sends its epochs with the batches.
//
// An empty batch for each epoch would be simpler. But kafka-go fails at two empty batches in a row.

// EpochsAfter returns the leader epochs that a follower lacks whose log ends at an offset, in a leader epoch or -1.
func (l *Log) EpochsAfter(epoch int32, offset int64) []EpochEntry {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := l.mu.epochs
	first := sort.Search(len(list), func(i int) bool { return list[i].Epoch > epoch && (i+1 == len(list) || list[i+1].Start > offset) })
	return slices.Clone(list[first:])
}

// findGapEpochs returns the epochs that begin with some valid batches or in the gaps before them, or nil if none begins in a gap.
// If the leader's list contradicts a batch, the batch counts.
func (l *Log) findGapEpochs(batches []byte, ofLeader []EpochEntry) (found []EpochEntry) {
	if len(ofLeader) == 0 {
		return nil
	}
	next, last, isInGap := l.EndOffset(), l.LastEpoch(), false
	for b, rest, err := batch.ParseStoredHeader(batches); err == nil; b, rest, err = batch.ParseStoredHeader(rest) {
		for ; len(ofLeader) > 0 && ofLeader[0].Start < b.BaseOffset(); ofLeader = ofLeader[1:] {
			if e := ofLeader[0]; next < b.BaseOffset() && last < e.Epoch && e.Epoch <= b.LeaderEpoch() {
				next, last, isInGap = max(next, e.Start), e.Epoch, true
				found = append(found, EpochEntry{Epoch: last, Start: next})
			}
		}
		if next = b.NextOffset(); b.LeaderEpoch() > last {
			last = b.LeaderEpoch()
			found = append(found, EpochEntry{Epoch: last, Start: b.BaseOffset()})
		}
	}
	if !isInGap {
		return nil
	}
	return found
}

// assignGapEpochs records the announced epochs that begin up to the offset of a batch, and returns the others.
func (l *Log) assignGapEpochs(epochs []EpochEntry, offset int64) []EpochEntry {
	for ; len(epochs) > 0 && epochs[0].Start <= offset; epochs = epochs[1:] {
		l.mu.Lock()
		l.mu.epochs.Assign(epochs[0].Epoch, epochs[0].Start)
		l.mu.epochsDirty = true
		l.mu.Unlock()
	}
	return epochs
}
