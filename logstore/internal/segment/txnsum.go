package segment

import (
	"errors"
	"hash/crc32"
	"io/fs"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/logstore/producer"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// txnIndexSum is the checksum of the first entries of a transaction index, as this process wrote or first
// read them.
type txnIndexSum struct {
	sync.Mutex // Held while the file is read.

	entries int64
	crc     uint32
	checked *time.Time // When the file last had this checksum; nil before the first check.
}

// add extends the checksum by the i-th entry, if it covers the earlier ones.
func (s *txnIndexSum) add(i int64, entry []byte) {
	s.Lock()
	defer s.Unlock()
	if s.entries == i {
		s.entries, s.crc = i+1, crc32.Update(s.crc, castagnoli, entry)
	}
}

// readSumLocked reads the index, and reports whether the entries that the checksum covers are unchanged. If
// so, it extends the checksum to all entries.
func (x *txnIndex) readSumLocked() (same bool, err error) {
	var entry [txnEntryBytes]byte
	n, crc := int64(0), uint32(0)
	same = x.sum.entries == 0
	err = x.forEachAbortedTxn(0, func(a producer.AbortedTxn) bool {
		if n, crc = n+1, crc32.Update(crc, castagnoli, producer.AppendAbortedTxn(entry[:0], a)); n == x.sum.entries {
			same = crc == x.sum.crc
		}
		return true
	})
	if same && err == nil {
		x.sum.entries, x.sum.crc = n, crc
	}
	return same, err
}

// TxnIndexChecksum returns the CRC-32C of the transaction index. If it is empty, sum is 0 and ok is false.
func (s *Segment) TxnIndexChecksum() (sum uint32, ok bool, err error) {
	x := &s.txns
	x.sum.Lock()
	defer x.sum.Unlock()
	if x.sum.entries < x.entryCount() {
		_, err = x.readSumLocked()
	}
	return x.sum.crc, x.entryCount() > 0, err
}

// TxnIndexIsIntact reports whether the file of the transaction index still has what this process wrote or
// first read. An error of the read is left to the caller's own read.
func (s *Segment) TxnIndexIsIntact(now time.Time) bool {
	x := &s.txns
	x.sum.Lock()
	defer x.sum.Unlock()
	// A check counts for some hundred times as long as it takes, so that busy readers pay little for it.
	if at := x.sum.checked; at != nil && now.Sub(*at) < time.Millisecond+time.Duration(x.entryCount())*10*time.Microsecond {
		return true
	}
	same, err := x.readSumLocked()
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	if same {
		x.sum.checked = new(now)
	}
	return same
}

// DoubtTxnIndex makes the next TxnIndexIsIntact read the file.
func (s *Segment) DoubtTxnIndex() {
	s.txns.sum.Lock()
	defer s.txns.sum.Unlock()
	s.txns.sum.checked = nil
}
