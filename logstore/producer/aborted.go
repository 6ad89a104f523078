package producer

import (
	"encoding/binary"
	"fmt"
)

// AbortedLen is the size of a transaction index entry in bytes.
const AbortedLen = 34

// AbortedTxn is an entry of a .txnindex file: one aborted transaction in one partition. A fetch
// needs all entries that overlap the fetched offset range. The search can stop at the first entry
// whose LastStable is at or after the end of that range.
type AbortedTxn struct {
	ProducerID int64
	First      int64 // Offset of the transaction's first batch; may be in an earlier segment.
	Last       int64 // Offset of its ABORT marker, in this segment.
	LastStable int64 // Last stable offset after the transaction ended.
}

// ToAbortedTxn returns the index entry of an aborted transaction.
func (t CompletedTxn) ToAbortedTxn() AbortedTxn {
	return AbortedTxn{ProducerID: t.ProducerID, First: t.First, Last: t.Last, LastStable: t.LastStable}
}

// AppendAbortedTxn encodes an entry in Kafka's format, version 0.
func AppendAbortedTxn(dst []byte, a AbortedTxn) []byte {
	dst = binary.BigEndian.AppendUint16(dst, 0)
	dst = binary.BigEndian.AppendUint64(dst, uint64(a.ProducerID))
	dst = binary.BigEndian.AppendUint64(dst, uint64(a.First))
	dst = binary.BigEndian.AppendUint64(dst, uint64(a.Last))
	return binary.BigEndian.AppendUint64(dst, uint64(a.LastStable))
}

// ParseAbortedTxn decodes the first entry of b without checking it.
func ParseAbortedTxn(b []byte) AbortedTxn {
	return AbortedTxn{
		ProducerID: int64(binary.BigEndian.Uint64(b[2:])),
		First:      int64(binary.BigEndian.Uint64(b[10:])),
		Last:       int64(binary.BigEndian.Uint64(b[18:])),
		LastStable: int64(binary.BigEndian.Uint64(b[26:])),
	}
}

// DecodeTxnIndex decodes the transaction index of the segment with the given base offset.
func DecodeTxnIndex(b []byte, base int64) ([]AbortedTxn, error) {
	if len(b)%AbortedLen != 0 {
		return nil, fmt.Errorf("corrupt transaction index: entry %d: %d bytes left over", len(b)/AbortedLen, len(b)%AbortedLen)
	}
	entries := make([]AbortedTxn, 0, len(b)/AbortedLen)
	last := base - 1
	for i := 0; len(b) > 0; i, b = i+1, b[AbortedLen:] {
		if v := int16(binary.BigEndian.Uint16(b)); v != 0 {
			return nil, fmt.Errorf("corrupt transaction index: entry %d: version is %d, only 0 is supported", i, v)
		}
		a := ParseAbortedTxn(b)
		// Entries must be sorted by the offset of their abort marker.
		if a.Last <= last || a.First > a.Last {
			return nil, fmt.Errorf("corrupt transaction index: entry %d: transaction from %d to %d after marker %d of segment %d", i, a.First, a.Last, last, base)
		}
		last = a.Last
		entries = append(entries, a)
	}
	return entries, nil
}
