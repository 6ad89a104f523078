package position

import "github.com/moldau-broker/moldau/internal/client"

// BatchID identifies a record batch, even after compaction. The zero value is no batch.
type BatchID struct {
	// Compaction does not change these four fields.
	Start    int64 `json:"start"`
	End      int64 `json:"end"`
	Producer int64 `json:"producer"`
	Sequence int32 `json:"sequence"`
	// Compaction may lower MaxTimestamp, but never raises it.
	MaxTimestamp int64 `json:"max_timestamp"`
	// CRC is the batch's checksum, or 0 if compaction has changed the batch.
	CRC uint32 `json:"crc,omitempty"`
	// IsOld means that the batch has no leader epoch, as in the message formats v0 and v1. The other fields are then zero, because
	// compaction changes the first and last offset of such a batch.
	IsOld bool `json:"old,omitempty"`
}

// BatchBefore returns the identity of the batch that holds offset-1. It returns zero if that batch is missing or has no records.
func BatchBefore(offset int64, batches []client.FetchedBatch) (found BatchID) {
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

// Contradicts reports whether b and other certainly identify different batches. It ignores differences that compaction can cause.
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
