package position

// Header is a Batch with the fields that identify it.
type Header interface {
	Batch
	LeaderEpoch() int32
	BaseSequence() int32
	MaxTimestamp() int64
	HasDeleteHorizon() bool
	CRC() uint32
}

// BatchID identifies a record batch, even after compaction. The zero value is no batch.
type BatchID struct {
	// Compaction does not change these four fields.
	Start    int64 `json:"start"`
	End      int64 `json:"end"`
	Producer int64 `json:"producer"`
	Sequence int32 `json:"sequence"`
	// Compaction may lower MaxTimestamp, but never raises it.
	MaxTimestamp int64 `json:"max_timestamp"`
	// CRC is 0 if compaction has changed the batch.
	CRC uint32 `json:"crc,omitempty"`
	// IsOld means that the batch has no leader epoch, like messages of the formats 0 and 1. The other fields are zero
	// then, because compaction changes the bounds of such messages.
	IsOld bool `json:"old,omitempty"`
}

// BatchBefore identifies the batch that has the record before an offset.
func BatchBefore[B Header](offset int64, batches []B) (found BatchID) {
	for _, b := range batches {
		switch {
		case offset <= b.BaseOffset() || offset > b.NextOffset() || b.RecordCount() == 0: // An empty batch may replace several others.
		case b.LeaderEpoch() < 0:
			found = BatchID{IsOld: true}
		default:
			found = BatchID{Start: b.BaseOffset(), End: b.NextOffset(), Producer: b.ProducerID(), Sequence: b.BaseSequence(), MaxTimestamp: b.MaxTimestamp()}
			if int64(b.RecordCount()) == found.End-found.Start && !b.HasDeleteHorizon() {
				found.CRC = b.CRC()
			}
		}
	}
	return found
}

// Contradicts reports whether two batches cannot be the same one, however far each was compacted.
func (b BatchID) Contradicts(other BatchID) bool {
	switch {
	case b == BatchID{} || other == BatchID{}:
		return false
	case b.IsOld != other.IsOld, b.Start != other.Start || b.End != other.End || b.Producer != other.Producer || b.Sequence != other.Sequence:
		return true
	case b.CRC != 0 && other.CRC != 0:
		return b.CRC != other.CRC
	case other.CRC != 0:
		b, other = other, b
	}
	return b.CRC != 0 && b.MaxTimestamp >= 0 && other.MaxTimestamp > b.MaxTimestamp // Some clients set no timestamp.
}
