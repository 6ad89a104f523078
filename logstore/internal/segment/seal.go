package segment

import (
	"encoding/binary"
	"errors"
)

// Seal says what a segment holds. Package logstore keeps it in the journal.
type Seal struct {
	// Written is the end of the segment. It counts unless the machine has lost its power.
	Written Mark
	// Synced is the end of the durable batches.
	Synced Mark
	Txns   TxnSeal
	// The sizes of the offset index, the time index and the sums file. They are 0 unless IsFinal is true.
	IndexBytes, TimeIndexBytes, SumsBytes int64
	// IsFinal says that all files are complete and durable, and that no corrupt range is known. A startup does not read such a segment.
	IsFinal bool
}

// TxnSeal describes the first entries of a transaction index: all those whose markers are below the offset End.
type TxnSeal struct {
	End, SizeBytes int64
	Sum            uint32 // CRC-32C.
}

// sealBytes is the size of an encoded seal.
const sealBytes = 3*20 + 3*8 + 1

// Encode returns the fields in their order, in big-endian and with their sizes in Go.
func (s Seal) Encode() []byte {
	b, order := make([]byte, 0, sealBytes), binary.BigEndian
	for _, m := range []Mark{s.Written, s.Synced, {s.Txns.End, s.Txns.SizeBytes, s.Txns.Sum}} {
		b = order.AppendUint32(order.AppendUint64(order.AppendUint64(b, uint64(m.Position)), uint64(m.Offset)), m.Sum)
	}
	for _, size := range []int64{s.IndexBytes, s.TimeIndexBytes, s.SumsBytes} {
		b = order.AppendUint64(b, uint64(size))
	}
	if s.IsFinal {
		return append(b, 1)
	}
	return append(b, 0)
}

// DecodeSeal is the inverse of Seal.Encode.
func DecodeSeal(b []byte) (_ Seal, ok bool) {
	if len(b) < sealBytes {
		return Seal{}, false
	}
	number := func(at int) int64 { return int64(binary.BigEndian.Uint64(b[at:])) }
	sum := func(at int) uint32 { return binary.BigEndian.Uint32(b[at:]) }
	return Seal{
		Written: Mark{number(0), number(8), sum(16)}, Synced: Mark{number(20), number(28), sum(36)}, Txns: TxnSeal{number(40), number(48), sum(56)},
		IndexBytes: number(60), TimeIndexBytes: number(68), SumsBytes: number(76), IsFinal: b[84] == 1,
	}, true
}

// fileState says how complete the files of a segment are.
type fileState uint8

const (
	filesOpen     fileState = iota
	filesComplete           // Nothing has changed since FinalizeIndexes.
	filesFinal              // They are also durable, with their names.
)

// Seal returns the present seal, and writes the buffered sums. ok is false while the segment needs adoption. Only the goroutine that
// writes the log may call it.
func (s *Segment) Seal() (seal Seal, ok bool) {
	s.sums.turn.Lock()
	defer s.sums.turn.Unlock()
	isStored := s.sums.store() == nil // Without the marks, the chunks are only larger.
	s.mu.Lock()
	seal, ok = Seal{Written: s.mu.summed, Synced: s.mu.synced, IsFinal: s.mu.state == filesFinal}, !s.mu.needsAdoption
	s.mu.Unlock()
	if !ok {
		return Seal{}, false
	}
	seal.Txns = s.KnownTxns(seal.Written.Offset)
	seal.IsFinal = seal.IsFinal && isStored && seal.Txns.End == seal.Written.Offset && s.uncertainty.Load() == nil
	for _, h := range s.CorruptRanges() { // A startup would stop at an unreadable one.
		seal.IsFinal = seal.IsFinal && h.Unreadable
	}
	if seal.IsFinal {
		seal.IndexBytes, seal.TimeIndexBytes = s.IndexSizes()
		seal.SumsBytes = s.sums.stored
	}
	return seal, true
}

// IsFinal reports whether all files are complete and durable.
func (s *Segment) IsFinal() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.state == filesFinal
}

// Trust makes a segment that Open has returned rely on its final seal, without reading a batch. It returns an error, and
// changes nothing, if a file does not match the seal.
func (s *Segment) Trust(seal Seal) error {
	switch {
	case s.Size() != seal.Written.Position:
		return errors.New("the data file does not have its sealed size")
	case !s.offsets.exists || !s.times.exists || s.offsets.stored != seal.IndexBytes || s.times.stored != seal.TimeIndexBytes || s.sums.stored != seal.SumsBytes:
		return errors.New("an index does not have its sealed size")
	}
	if sum, _, err := s.TxnIndexChecksum(); err != nil {
		return err
	} else if sum != seal.Txns.Sum || s.txns.size.Load() != seal.Txns.SizeBytes {
		return errors.New("the transaction index does not match its seal")
	}
	s.mu.summed, s.mu.synced, s.mu.needsAdoption, s.mu.state = seal.Written, seal.Written, false, filesFinal
	return nil
}

// TrustUnsealed is Trust for a segment that is complete and durable by Apache Kafka's rules.
func (s *Segment) TrustUnsealed() {
	s.mu.state = filesFinal
}

// SyncPoint is a segment at the beginning of a sync.
type SyncPoint struct {
	s          *Segment
	end        Mark
	size       int64
	version    uint32
	isComplete bool
}

// BeginSync must be called before the files are synced.
func (s *Segment) BeginSync() SyncPoint {
	s.mu.Lock()
	defer s.mu.Unlock()
	return SyncPoint{s, s.mu.summed, s.Size(), s.mu.version, s.mu.state != filesOpen}
}

// Done records that the data file is durable, with its name. withIndexes says that the other files are, too.
func (p SyncPoint) Done(withIndexes bool) {
	s := p.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.version != p.version {
		return
	}
	if s.mu.synced.isBefore(p.end) {
		s.mu.synced = p.end
	}
	if withIndexes && p.isComplete && s.mu.state == filesComplete && s.Size() == p.size {
		s.mu.synced, s.mu.state = s.mu.summed, filesFinal
	}
}
