package segment

import (
	"bytes"
	"errors"
	"hash/crc32"
	"io/fs"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/logstore/producer"
)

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

// ForgetTxnIndexCheck makes the next TxnIndexIsIntact read the file.
func (s *Segment) ForgetTxnIndexCheck() {
	s.txns.sum.Lock()
	defer s.txns.sum.Unlock()
	s.txns.sum.checked = nil
}

// TxnUncertainty says that the transaction index of a segment may lack entries or have wrong ones, because the producer state from which
// they were derived has passed a corrupt range.
type TxnUncertainty struct {
	From  int64   // No transaction that begins below this offset is concerned.
	Known TxnSeal // The entries that are right all the same, if the file has them.
	// IsUnverified says that nobody may read the file. From is then also below all transactions that end in the segment.
	IsUnverified bool
}

// TxnUncertainty returns nil if the transaction index can be believed.
func (s *Segment) TxnUncertainty() *TxnUncertainty { return s.uncertainty.Load() }

// SetTxnUncertainty takes nil for an index that can be believed. Only the goroutine that writes the log may call it.
func (s *Segment) SetTxnUncertainty(d *TxnUncertainty) { s.uncertainty.Store(d) }

// KnownTxns describes the entries of the transaction index that are known to be right. end is the end offset of the segment.
func (s *Segment) KnownTxns(end int64) TxnSeal {
	if d := s.uncertainty.Load(); d != nil {
		return d.Known
	}
	if _, _, err := s.TxnIndexChecksum(); err != nil {
		return TxnSeal{End: s.BaseOffset()}
	}
	s.txns.sum.Lock()
	defer s.txns.sum.Unlock()
	return TxnSeal{end, s.txns.sum.entries * txnEntryBytes, s.txns.sum.crc}
}

// ReadSealedTxns returns the entries that a seal describes. ok is false if the file does not have them.
func (s *Segment) ReadSealedTxns(seal TxnSeal) (entries []producer.AbortedTxn, ok bool, err error) {
	raw, err := s.txns.file.Read(seal.SizeBytes)
	if err != nil || int64(len(raw)) != seal.SizeBytes || crc32.Checksum(raw, castagnoli) != seal.Sum {
		return nil, false, err
	}
	for ; len(raw) > 0; raw = raw[txnEntryBytes:] {
		entries = append(entries, producer.ParseAbortedTxn(raw))
	}
	return entries, true, nil
}

// StoreTxnIndex gives the transaction index the entries, which are in the order of their markers. With isDurable, a crash leaves the old
// content or the new one. Otherwise it needs no room for a second file, and no sync.
func (s *Segment) StoreTxnIndex(entries []producer.AbortedTxn, isDurable bool) (err error) {
	var content []byte
	for _, a := range entries {
		content = producer.AppendAbortedTxn(content, a)
	}
	x := &s.txns
	x.sum.Lock()
	defer x.sum.Unlock()
	x.file.Close() // Another program may have replaced it.
	switch stored, unreadable := x.file.Read(int64(len(content)) + 1); {
	case unreadable == nil && bytes.Equal(stored, content):
	case isDurable:
		err = x.file.Replace(content)
	default:
		err = x.overwrite(content)
	}
	if err == nil {
		s.dirty.Store(true) // A killed process may have written it.
		x.size.Store(int64(len(content)))
		x.sum.entries, x.sum.crc, x.sum.checked = x.entryCount(), crc32.Checksum(content, castagnoli), nil
	}
	return err
}

func (x *txnIndex) overwrite(content []byte) error {
	if err := x.file.Delete(); err != nil || len(content) == 0 {
		return err
	}
	f, err := x.file.Pin(true)
	if err != nil {
		return err
	}
	defer f.Unpin()
	_, err = f.WriteAt(content, 0)
	return err
}
