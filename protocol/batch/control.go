package batch

import (
	"encoding/binary"

	"github.com/moldau-broker/moldau/protocol/codec"
)

// Control record types of transaction markers. Package metadata defines the other control
// record types. Readers skip unknown types.
const (
	ControlAbort  int16 = 0
	ControlCommit int16 = 1
)

// ControlRecord is one record of a control batch. The format of Value depends on Type. NewEndTxnMarker
// and ParseEndTxnMarker handle ControlAbort and ControlCommit; package metadata handles the other
// types.
type ControlRecord struct {
	Type  int16
	Value []byte
}

// ParseControlType returns the type in the key of a control record. It returns false if the key is
// too short or its version is negative. It accepts newer key versions, because they store the type
// at the same position.
func ParseControlType(key []byte) (int16, bool) {
	if len(key) < 4 || int16(binary.BigEndian.Uint16(key)) < 0 {
		return 0, false
	}
	return int16(binary.BigEndian.Uint16(key[2:])), true
}

// EncodeControlKey returns the key of a control record.
func EncodeControlKey(controlType int16) []byte {
	return binary.BigEndian.AppendUint16([]byte{0, 0}, uint16(controlType))
}

// NewControlBatch returns a control batch with the given records, or nil if there are none. It
// ignores the codec and the sequence in m, because control batches have neither.
func NewControlBatch(m HeaderFields, timestampMs int64, recs ...ControlRecord) Batch {
	m.Control, m.Codec, m.BaseSequence = true, codec.None, NoSequence
	bl := NewBuilder(m)
	for _, r := range recs {
		bl.Append(timestampMs, EncodeControlKey(r.Type), r.Value)
	}
	return bl.Build()
}

// NewEndTxnMarker returns the commit or abort marker for the transaction of producer m.ProducerID.
// coordinatorEpoch is the leader epoch of the coordinator's __transaction_state partition. Brokers
// use this epoch to detect markers from a stale coordinator.
func NewEndTxnMarker(m HeaderFields, commit bool, coordinatorEpoch int32, timestampMs int64) Batch {
	m.Transactional = true
	marker := ControlRecord{Type: ControlAbort, Value: binary.BigEndian.AppendUint32([]byte{0, 0}, uint32(coordinatorEpoch))}
	if commit {
		marker.Type = ControlCommit
	}
	return NewControlBatch(m, timestampMs, marker)
}

// ParseEndTxnMarker reads the value of a ControlAbort or ControlCommit record.
func ParseEndTxnMarker(value []byte) (coordinatorEpoch int32, ok bool) {
	if len(value) < 6 || int16(binary.BigEndian.Uint16(value)) < 0 {
		return 0, false
	}
	return int32(binary.BigEndian.Uint32(value[2:])), true
}

// IsCommitMarker reports whether the batch ends a transaction by a commit. It is false for a marker that compaction has emptied.
func (b Batch) IsCommitMarker() bool {
	if !b.IsControl() {
		return false
	}
	it := b.Records(int64(len(b))) // Control batches are never compressed.
	defer it.Close()
	if !it.Next() {
		return false
	}
	kind, ok := ParseControlType(it.Record().Key)
	return ok && kind == ControlCommit
}
