package segment

import (
	"bytes"
	"errors"
	"hash/crc32"

	"github.com/moldau-broker/moldau/logstore/producer"
)

// TxnIndexContent is a whole transaction index in memory. A scan makes one, while the segment has no readers.
type TxnIndexContent []byte

// EncodeTxnIndex takes the entries in the order of their markers.
func EncodeTxnIndex(entries []producer.AbortedTxn) (c TxnIndexContent) {
	for _, a := range entries {
		c = producer.AppendAbortedTxn(c, a)
	}
	return c
}

// Checksum returns what Segment.TxnIndexChecksum returns for this content.
func (c TxnIndexContent) Checksum() uint32 { return crc32.Checksum(c, castagnoli) }

// HasTxnIndex reports whether the file of the transaction index can be read, and has this content.
func (s *Segment) HasTxnIndex(c TxnIndexContent) bool {
	if size := s.txns.size.Load(); size != int64(len(c)) || size == 0 {
		return size == int64(len(c))
	}
	f, err := s.txns.file.Pin(false)
	if err != nil {
		return false
	}
	defer f.Unpin()
	stored := make([]byte, len(c))
	n, _ := f.ReadAt(stored, 0)
	return bytes.Equal(stored[:n], c)
}

// KeepTxnIndex is for a file that has this content already.
func (s *Segment) KeepTxnIndex(c TxnIndexContent) {
	s.dirty.Store(true) // A killed process may have written it.
	x := &s.txns
	x.size.Store(int64(len(c)))
	x.sum.Lock()
	defer x.sum.Unlock()
	x.sum.entries, x.sum.crc = x.entryCount(), c.Checksum()
}

// ReplaceTxnIndex durably gives the transaction index a new file. A crash leaves the old content or the new one.
func (s *Segment) ReplaceTxnIndex(c TxnIndexContent) error {
	err := s.txns.file.Replace(c)
	if err == nil {
		s.KeepTxnIndex(c)
	}
	return err
}

// OverwriteTxnIndex needs no room for a second file, and usually no sync. A crash can leave a mix of both contents.
func (s *Segment) OverwriteTxnIndex(c TxnIndexContent) error {
	isShorter := int64(len(c)) < s.txns.size.Load()
	if s.KeepTxnIndex(c); len(c) == 0 {
		return s.txns.file.Delete()
	}
	f, err := s.txns.file.Pin(true)
	if err != nil {
		return err
	}
	defer f.Unpin()
	if _, err := f.WriteAt(c, 0); err != nil || !isShorter {
		return err
	}
	return errors.Join(f.Truncate(int64(len(c))), f.Sync()) // After a power cut, old entries would abort later records.
}
