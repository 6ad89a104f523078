package logstore

import (
	"encoding/binary"

	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/internal/salvage"
)

// A commit marker is in no index, and the active segment has no producer snapshot behind it. If such a marker is corrupt after a
// kill, its transaction would look open, and would be aborted. So a seal that covers new markers also records which
// transactions were open. A salvage then knows that all others have ended.
//
// The entry has an offset, the leader epoch before that offset, and the producer id and the first offset of each open transaction.
// The epoch shows whether the log still has the records that the entry describes, so a truncation need not change the entry.

const (
	openTxnsHeaderBytes = 8 + 4
	openTxnBytes        = 8 + 8
)

// addOpenTxns adds the entry, unless the journal's entry covers all markers.
func (s sealer) addOpenTxns(b *journal.Batch) {
	l := s.log
	l.mu.Lock()
	markerEnd := l.mu.markerEnd
	l.mu.Unlock()
	if markerEnd == 0 || l.state.Load().activeSegment().TxnUncertainty() != nil || s.openTxns().Offset >= markerEnd {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	end, order := l.mu.producers.AppliedEndOffset(), binary.BigEndian
	if end > l.EndOffset() { // A truncation has not reloaded the producers yet.
		return
	}
	value := order.AppendUint32(order.AppendUint64(nil, uint64(end)), uint32(l.allEpochsLocked().EpochForOffset(end-1)))
	for _, e := range l.mu.producers.ListOpenTxns() {
		value = order.AppendUint64(order.AppendUint64(value, uint64(e.ProducerID)), uint64(e.TxnFirst))
	}
	b.Set(l.journalKey(journal.OpenTxns, 0), value)
}

// openTxns returns the journal's entry. It returns the zero value if there is none, or if the log has lost records before its offset.
func (s sealer) openTxns() salvage.OpenTxns {
	value, _ := s.get(journal.OpenTxns)
	if len(value) < openTxnsHeaderBytes {
		return salvage.OpenTxns{}
	}
	open := salvage.OpenTxns{Offset: decodeOffset(value), FirstOffsets: map[int64]int64{}}
	if open.Offset > s.log.EndOffset() || s.log.EpochForOffset(open.Offset-1) != int32(binary.BigEndian.Uint32(value[8:])) {
		return salvage.OpenTxns{}
	}
	for rest := value[openTxnsHeaderBytes:]; len(rest) >= openTxnBytes; rest = rest[openTxnBytes:] {
		open.FirstOffsets[decodeOffset(rest)] = decodeOffset(rest[8:])
	}
	return open
}
