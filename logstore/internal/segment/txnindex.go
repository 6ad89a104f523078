package segment

import (
	"errors"
	"fmt"
	"io"
	"sort"
	"sync/atomic"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/producer"
)

// txnEntryBytes is the size of a transaction index entry.
const txnEntryBytes = producer.AbortedLen

// txnIndex is the transaction index. The file exists only if a transaction was aborted.
type txnIndex struct {
	file *logfiles.File
	size atomic.Int64 // Total size of the entries in bytes.
	sum  txnIndexSum
}

func (x *txnIndex) entryCount() int64 { return x.size.Load() / txnEntryBytes }

// add appends an entry to the transaction index. It creates the file if necessary.
func (x *txnIndex) add(a producer.AbortedTxn) error {
	f, err := x.file.Pin(true)
	if err != nil {
		return err
	}
	defer f.Unpin()
	size := x.size.Load()
	var buf [txnEntryBytes]byte
	if _, err := f.WriteAt(producer.AppendAbortedTxn(buf[:0], a), size); err != nil {
		return errors.Join(err, f.Truncate(size)) // A part of an entry would make the next start distrust the file.
	}
	x.size.Store(size + txnEntryBytes)
	x.sum.add(size/txnEntryBytes, buf[:])
	return nil
}

func (x *txnIndex) sync() error {
	if x.size.Load() == 0 {
		return nil
	}
	f, err := x.file.Pin(false)
	if errors.Is(err, logfiles.ErrRemoved) { // By a truncation meanwhile.
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Unpin()
	return f.Sync()
}

// forEachAbortedTxn calls visit for each entry, starting at index i. It stops when visit returns false.
func (x *txnIndex) forEachAbortedTxn(i int64, visit func(producer.AbortedTxn) bool) error {
	n := x.entryCount()
	if i >= n {
		return nil
	}
	f, err := x.file.Pin(false)
	if err != nil {
		return err
	}
	defer f.Unpin()
	buf := getBuffer()
	defer putBuffer(buf)
	for i < n {
		chunk := buf[:min(n-i, int64(len(buf))/txnEntryBytes)*txnEntryBytes]
		if got, err := f.ReadAt(chunk, i*txnEntryBytes); errors.Is(err, io.EOF) {
			// The index was truncated meanwhile. The entries before the truncation still count.
			chunk, n = chunk[:got-got%txnEntryBytes], i+int64(got/txnEntryBytes)
		} else if err != nil {
			return err
		}
		for ; len(chunk) > 0; chunk = chunk[txnEntryBytes:] {
			if !visit(producer.ParseAbortedTxn(chunk)) {
				return nil
			}
			i++
		}
	}
	return nil
}

// searchByMarkerOffset returns the index of the first entry whose abort marker is at or above offset.
func (x *txnIndex) searchByMarkerOffset(offset int64) (int64, error) {
	if x.entryCount() == 0 {
		return 0, nil
	}
	f, err := x.file.Pin(false)
	if err != nil {
		return 0, err
	}
	defer f.Unpin()
	var failed error
	i := sort.Search(int(x.entryCount()), func(i int) bool {
		var b [txnEntryBytes]byte
		if _, err := f.ReadAt(b[:], int64(i)*txnEntryBytes); err != nil {
			if !errors.Is(err, io.EOF) {
				failed = err
			}
			return true
		}
		return producer.ParseAbortedTxn(b[:]).Last >= offset
	})
	return int64(i), failed
}

// truncate removes the entries whose abort marker is at or above offset. It leaves a file that the disk has changed as
// it is. The next check then finds the wrong checksum, and the index is built again.
func (x *txnIndex) truncate(offset int64) error {
	i, err := x.searchByMarkerOffset(offset)
	if err != nil {
		return err
	}
	x.sum.Lock() // A check meanwhile would take the truncation for corruption.
	defer x.sum.Unlock()
	x.sum.checked = nil
	if same, err := x.readSumLocked(); !same || err != nil || i > 0 && i == x.entryCount() {
		return err
	}
	x.sum.entries, x.sum.crc = 0, 0
	if i == 0 {
		x.size.Store(0)
		return x.file.Delete()
	}
	f, err := x.file.Pin(false)
	if err != nil {
		return err
	}
	defer f.Unpin()
	x.size.Store(i * txnEntryBytes)
	if err := f.Truncate(i * txnEntryBytes); err != nil {
		return err
	}
	_, err = x.readSumLocked() // Now, because the first read is believed.
	return err
}

// validate returns an error if the file cannot be used. It reads the entries only if thorough
// is set.
func (x *txnIndex) validate(base int64, thorough bool) error {
	if n := x.size.Load(); n%txnEntryBytes != 0 {
		return fmt.Errorf("transaction index has %d bytes, not a multiple of %d", n, txnEntryBytes)
	}
	if !thorough {
		return nil
	}
	var bad error
	last := base
	err := x.forEachAbortedTxn(0, func(a producer.AbortedTxn) bool {
		if a.Last < last || a.First > a.Last { // Transactions that ended in a corrupt range can share an offset.
			bad = fmt.Errorf("transaction index has marker %d after %d", a.Last, last)
			return false
		}
		last = a.Last
		return true
	})
	return errors.Join(err, bad)
}

// HasAbortedTxns reports whether the transaction index has entries.
func (s *Segment) HasAbortedTxns() bool { return s.txns.entryCount() > 0 }

// AddAbortedTxn adds an entry to the segment's index of aborted transactions. Only the goroutine
// that writes the log may call it.
func (s *Segment) AddAbortedTxn(a producer.AbortedTxn) error {
	s.dirty.Store(true)
	return s.txns.add(a)
}

// ForEachAbortedTxn calls visit for each aborted transaction of this segment that overlaps the offset
// range [from, upTo). The result "more" is true if the caller must also search later segments for
// such transactions.
func (s *Segment) ForEachAbortedTxn(from, upTo int64, visit func(producer.AbortedTxn)) (more bool, err error) {
	more = true
	i, err := s.txns.searchByMarkerOffset(from)
	if err == nil {
		err = s.txns.forEachAbortedTxn(i, func(a producer.AbortedTxn) bool {
			if a.First < upTo {
				visit(a)
			}
			more = a.LastStable < upTo
			return more
		})
	}
	if errors.Is(err, logfiles.ErrRemoved) && !s.HasAbortedTxns() { // Truncated meanwhile. A dropped segment keeps its aborts.
		return true, nil
	}
	return more, err
}
