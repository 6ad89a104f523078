package manifest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/internal/objectstore/corruption"
	"github.com/moldau-broker/moldau/logstore/producer"
)

// Aux holds what readers and new replicas need of a segment, besides its batches.
type Aux struct {
	// Entry is the segment as it was uploaded.
	Entry Entry
	// Blocks cover the segment's bytes, in order. There is at least one.
	Blocks []Block
	// Aborted lists all aborted transactions that overlap the segment, also those whose marker comes later. So
	// a read_committed fetch needs no other segment.
	Aborted []producer.AbortedTxn
	// Producers is the producer snapshot at Entry.End, in Kafka's format; see producer.DecodeSnapshot.
	Producers []byte
}

// Block is the unit in which a segment is read and checked: whole batches, about BlockBytes of them.
type Block struct {
	End            int64 // The offset after the last batch.
	MaxTimestampMs int64
	Position       int64
	SizeBytes      int32
	CRC            uint32 // CRC-32C of the bytes. It also covers the offsets and epochs, unlike that of a batch.
}

// BlockBytes is the size at which a block ends. Only a block of one batch is larger.
const BlockBytes = 1 << 20

// Each object begins with four letters and its format version, and ends with the CRC-32C of all bytes before it.
const (
	manifestMagic, pageMagic, auxMagic = "MLDG", "MPAG", "MAUX"

	manifestVersion, pageVersion, auxVersion = 2, 1, 1

	headBytes = 6
)

// ErrCorrupt means that an object's bytes are not those that were stored. Test with errors.Is.
var ErrCorrupt = corruption.Err

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Checksum returns the CRC-32C of data.
func Checksum(data []byte) uint32 { return crc32.Checksum(data, castagnoli) }

// Encode returns the manifest's object.
func (l *Manifest) Encode() []byte {
	return encode(manifestMagic, manifestVersion, l.Version, l.Start, l.End, l.Deleted, count(l.Epochs), l.Epochs, count(l.Trims), l.Trims,
		count(l.Pages), l.Pages, count(l.Entries), l.Entries, count(l.LateAborts), l.LateAborts)
}

// Decode decodes the manifest that is stored under v.
func Decode(v Version, data []byte) (*Manifest, error) {
	d, l := newDecoder(manifestMagic, manifestVersion, data), new(Manifest)
	d.read(&l.Version, &l.Start, &l.End, &l.Deleted)
	l.Epochs, l.Trims, l.Pages, l.Entries = readList[Epoch](d), readList[Trim](d), readList[Entry](d), readList[Entry](d)
	if !d.lacksLateAborts() {
		l.LateAborts = readList[LateAbort](d)
	}
	end, ordered := endOfOrdered(0, l.Pages)
	end, alsoOrdered := endOfOrdered(end, l.Entries)
	err := d.finish(l.Version == v && ordered && alsoOrdered && end <= l.End && l.hasValidNumbers())
	if errors.Is(err, ErrCorrupt) {
		err = fmt.Errorf("%w; if that lasts, bring this list of segments back from a copy, or delete it, which gives up the partition's tiered records", err)
	}
	return l, err
}

// EncodePage returns the object of a page.
func EncodePage(entries []Entry) []byte {
	return encode(pageMagic, pageVersion, count(entries), entries)
}

// DecodePage decodes the object of the given page.
func DecodePage(page Entry, data []byte) ([]Entry, error) {
	d := newDecoder(pageMagic, pageVersion, data)
	entries := readList[Entry](d)
	end, ordered := endOfOrdered(page.Base, entries)
	return entries, d.finish(ordered && len(entries) > 0 && len(entries) <= PageEntries && end == page.End)
}

// Encode returns the object.
func (a *Aux) Encode() []byte {
	return encode(auxMagic, auxVersion, a.Entry, count(a.Blocks), a.Blocks, count(a.Aborted), a.Aborted, count(a.Producers), a.Producers)
}

// DecodeAux decodes the Aux of the segment e.
func DecodeAux(e Entry, data []byte) (*Aux, error) {
	d, a := newDecoder(auxMagic, auxVersion, data), new(Aux)
	d.read(&a.Entry)
	a.Blocks, a.Aborted, a.Producers = readList[Block](d), readList[producer.AbortedTxn](d), readList[byte](d)
	fits, last := a.Entry.ID == e.ID && a.Entry.Base == e.Base && a.Entry.End >= e.End, Block{End: e.Base}
	for _, b := range a.Blocks {
		fits = fits && b.End > last.End && b.SizeBytes > 0 && b.Position == last.Position+int64(last.SizeBytes)
		last = b
	}
	fits = fits && !slices.ContainsFunc(a.Aborted, func(t producer.AbortedTxn) bool { return t.First < 0 || t.Last < t.First })
	return a, d.finish(fits && len(a.Blocks) > 0 && last.End == a.Entry.End && last.Position+int64(last.SizeBytes) == a.Entry.SizeBytes && a.Entry.SizeBytes == e.SizeBytes)
}

// CheckAux checks the checksum of an Aux that has the given size, without keeping it.
func CheckAux(r io.Reader, size int64) error {
	sum := crc32.New(castagnoli)
	var head [len(auxMagic)]byte
	var stored [crc32.Size]byte
	if _, err := io.ReadFull(io.TeeReader(r, sum), head[:]); err != nil || string(head[:]) != auxMagic {
		return fmt.Errorf("%w: it does not begin with %s", ErrCorrupt, auxMagic)
	}
	_, copyErr := io.CopyN(sum, r, size-int64(len(head)+len(stored)))
	if _, err := io.ReadFull(r, stored[:]); err != nil || copyErr != nil || sum.Sum32() != binary.BigEndian.Uint32(stored[:]) {
		return fmt.Errorf("%w: its checksum is wrong", ErrCorrupt)
	}
	return nil
}

// No offset, time or version comes near maxNumber, and no segment has more than maxSegmentBytes. So their sums do not overflow.
const maxNumber, maxSegmentBytes = 1 << 62, math.MaxUint32

func isNumber(n int64) bool { return 0 <= n && n <= maxNumber }

// hasValidNumbers checks what endOfOrdered does not.
func (l *Manifest) hasValidNumbers() bool {
	valid := isNumber(l.Version.Number) && isNumber(l.Start) && isNumber(l.End) && isNumber(l.Deleted)
	last := Epoch{Epoch: math.MinInt32}
	for _, e := range l.Epochs {
		valid, last = valid && e.Epoch > last.Epoch && e.Start >= last.Start && isNumber(e.Start), e
	}
	for _, a := range l.LateAborts {
		valid = valid && 0 <= a.First && a.First < a.End && a.End <= l.End
	}
	return valid && !slices.ContainsFunc(l.Trims, func(t Trim) bool { return !isNumber(t.Start) || !isNumber(t.AtMs) })
}

// endOfOrdered returns the end of the last entry, and whether the entries are in order from the offset "from" on.
func endOfOrdered(from int64, entries []Entry) (end int64, ordered bool) {
	for _, e := range entries {
		if e.Base < from || e.End <= e.Base || !isNumber(e.End) || e.SizeBytes < 0 || e.SizeBytes > PageEntries*maxSegmentBytes {
			return 0, false
		}
		from = e.End
	}
	return from, true
}

func count[T any](list []T) uint32 { return uint32(len(list)) }

// encode writes the fields of structs in their order, big-endian and without padding.
func encode(magic string, version uint16, values ...any) []byte {
	b := binary.BigEndian.AppendUint16([]byte(magic), version)
	for _, v := range values {
		var err error
		if b, err = binary.Append(b, binary.BigEndian, v); err != nil {
			panic("BUG: " + err.Error())
		}
	}
	return binary.BigEndian.AppendUint32(b, Checksum(b))
}

// decoder reads an object. After the first error it reads nothing.
type decoder struct {
	version uint16
	rest    []byte
	err     error
}

func newDecoder(magic string, newest uint16, data []byte) *decoder {
	n := len(data) - crc32.Size
	switch {
	case n < headBytes || string(data[:len(magic)]) != magic:
		return &decoder{err: fmt.Errorf("%w: it does not begin with %s", ErrCorrupt, magic)}
	case Checksum(data[:n]) != binary.BigEndian.Uint32(data[n:]):
		return &decoder{err: fmt.Errorf("%w: its checksum is wrong", ErrCorrupt)}
	}
	v := binary.BigEndian.Uint16(data[len(magic):])
	if v < firstVersion || v > newest {
		return &decoder{err: fmt.Errorf("the object has format version %d, and this release reads only up to %d; use a newer release", v, newest)}
	}
	return &decoder{version: v, rest: data[headBytes:n]}
}

var errShort = fmt.Errorf("%w: it ends too early", ErrCorrupt)

func (d *decoder) read(values ...any) {
	for _, v := range values {
		if d.err != nil {
			return
		}
		n, err := binary.Decode(d.rest, binary.BigEndian, v)
		if d.rest = d.rest[n:]; err != nil {
			d.err = errShort
		}
	}
}

func readList[T any](d *decoder) []T {
	var n uint32
	var one T
	if d.read(&n); d.err == nil && int64(n)*int64(binary.Size(one)) > int64(len(d.rest)) {
		d.err = errShort
	}
	if d.err != nil || n == 0 {
		return nil
	}
	list := make([]T, n)
	d.read(list)
	return list
}

// finish returns the first error. fits tells whether the content agrees with itself and with its key.
func (d *decoder) finish(fits bool) error {
	if d.err == nil && (len(d.rest) > 0 || !fits) {
		return fmt.Errorf("%w: its content contradicts itself or its name", ErrCorrupt)
	}
	return d.err
}
