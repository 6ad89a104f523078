package batch

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// MirrorProducerStep is added to the producer id of a mirrored batch, so that it cannot collide with a local producer's id. An id
// that is already that high stays unchanged, so a batch has the same id in every mirror of a chain. Producers of two clusters in a
// chain may then share an id, but never an open transaction, because a promotion aborts the old ones.
const MirrorProducerStep = 1 << 48

// IsMirroredProducer reports whether a producer id belongs to another cluster.
func IsMirroredProducer(id int64) bool { return id >= MirrorProducerStep }

// MarkMirrored changes the header of a batch that a mirror has fetched. The caller must have checked the CRC, because
// MarkMirrored may compute a new one.
//
// It also removes the delete horizon, which may have passed long ago. The readers of the mirror get the whole
// delete.retention.ms to see a tombstone.
func (b Batch) MarkMirrored() {
	if id := b.ProducerID(); id >= 0 && !IsMirroredProducer(id) {
		binary.BigEndian.PutUint64(b[atProducerID:], uint64(id+MirrorProducerStep))
	} else if !b.HasDeleteHorizon() {
		return
	}
	b.setAttributes(b.Attributes() &^ attrDeleteHorizon)
	b.UpdateCRC()
}

// UnmarkMirrored resets the header fields that differ between a batch and its mirrored copy, and computes a new CRC.
func (b Batch) UnmarkMirrored() {
	binary.BigEndian.PutUint64(b[atProducerID:], uint64(b.originalProducerID()))
	b.setAttributes(b.Attributes() &^ attrDeleteHorizon)
	b.SetLeaderEpoch(NoLeaderEpoch)
	b.UpdateCRC()
}

func (b Batch) originalProducerID() int64 {
	return max(b.ProducerID(), NoProducerID) % MirrorProducerStep
}

// IsFiller reports whether a batch only takes up offsets: it has neither records nor a producer.
func (b Batch) IsFiller() bool { return b.RecordCount() == 0 && b.ProducerID() < 0 }

// IsMirrorFiller is like IsFiller, but is false for a batch that compaction has emptied, which keeps its timestamp.
func (b Batch) IsMirrorFiller() bool { return b.IsFiller() && b.MaxTimestamp() == NoTimestamp }

// HaveSameWriter reports whether two batches, which may be in different clusters, agree in their producer and their kind.
func HaveSameWriter(a, b Batch) bool {
	const kind = attrTransactional | attrControl
	return a.originalProducerID() == b.originalProducerID() && a.ProducerEpoch() == b.ProducerEpoch() && a.BaseSequence() == b.BaseSequence() &&
		a.Attributes()&kind == b.Attributes()&kind
}

// CompareRecords compares the records at the offsets that both batches have. It returns the first offset at which they
// differ, or -1. The error is that of Batch.Records.
func CompareRecords(a, b Batch, maxRecordBytes int64) (differsAt int64, _ error) {
	if a.BaseOffset() == b.BaseOffset() && a.UsesLogAppendTime() == b.UsesLogAppendTime() && a.Codec() == b.Codec() &&
		bytes.Equal(a[atBaseTimestamp:atProducerID], b[atBaseTimestamp:atProducerID]) && bytes.Equal(a[atCount:], b[atCount:]) {
		return -1, nil
	}
	x, y := a.Records(maxRecordBytes), b.Records(maxRecordBytes)
	defer x.Close()
	defer y.Close()
	for more := x.Next() && y.Next(); more; {
		switch {
		case x.Offset() < y.Offset():
			more = x.Next()
		case x.Offset() > y.Offset():
			more = y.Next()
		case x.Timestamp() != y.Timestamp() || !haveSameContent(x.Record(), y.Record()):
			return x.Offset(), nil
		default:
			more = x.Next() && y.Next()
		}
	}
	if x.Err() != nil {
		return -1, x.Err()
	}
	return -1, y.Err()
}

func haveSameContent(a, b *Record) bool {
	same := func(a, b []byte) bool { return (a == nil) == (b == nil) && bytes.Equal(a, b) }
	return same(a.Key, b.Key) && same(a.Value, b.Value) &&
		slices.EqualFunc(a.Headers, b.Headers, func(a, b RecordHeader) bool { return bytes.Equal(a.Key, b.Key) && same(a.Value, b.Value) })
}
