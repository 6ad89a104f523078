package segment

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"sync"
)

const (
	// ChunkBytes is the size at which a chunk ends. It ends earlier at a corrupt range, at a restart, and with its segment.
	// A chunk ends with a batch.
	ChunkBytes = 64 << 10
	// summedBytes is how much of each batch a sum covers: its offset, length, leader epoch, format and checksum.
	summedBytes = 21
	// markBytes is the size of an entry of the sums file.
	markBytes = 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Mark is a place between two batches of a segment. The bytes between two marks are whole if each of their batches has a valid
// checksum, and the batches lead from the first mark to the second.
type Mark struct {
	Position int64  // In the data file.
	Offset   int64  // After the last batch before the mark, or the base offset.
	Sum      uint32 // CRC-32C of the first summedBytes of all earlier batches.
}

// after returns the mark behind the batch at m. stored has at least its first summedBytes.
func (m Mark) after(stored []byte, sizeBytes int, nextOffset int64) Mark {
	return Mark{m.Position + int64(sizeBytes), nextOffset, crc32.Update(m.Sum, castagnoli, stored[:summedBytes])}
}

// SkipTo returns the mark behind a corrupt range that begins at m, and whose true batches are unknown. No bytes match such a chunk.
func (m Mark) SkipTo(position, offset int64) Mark { return Mark{position, offset, ^m.Sum} }

// matches ignores the offsets, which the sums cover. A mark behind a corrupt range may have any offset of a gap.
func (m Mark) matches(other Mark) bool { return m.Position == other.Position && m.Sum == other.Sum }

func (m Mark) isBefore(other Mark) bool {
	return m.Position < other.Position || m.Position == other.Position && m.Offset < other.Offset
}

// appendMark encodes an entry of the sums file. It has a checksum of its own, so a corrupt entry only merges two chunks.
func appendMark(dst []byte, m Mark) []byte {
	start := len(dst)
	dst = binary.BigEndian.AppendUint32(dst, uint32(m.Position))
	dst = binary.BigEndian.AppendUint64(dst, uint64(m.Offset))
	dst = binary.BigEndian.AppendUint32(dst, m.Sum)
	return binary.BigEndian.AppendUint32(dst, crc32.Checksum(dst[start:], castagnoli))
}

func parseMark(b []byte) (m Mark, isValid bool) {
	m = Mark{int64(binary.BigEndian.Uint32(b)), int64(binary.BigEndian.Uint64(b[4:])), binary.BigEndian.Uint32(b[12:])}
	return m, crc32.Checksum(b[:16], castagnoli) == binary.BigEndian.Uint32(b[16:])
}

// sumsFile has the marks between the chunks of a segment. A segment with one chunk has no such file.
type sumsFile struct {
	indexFile

	// turn orders the changes of the file and of Segment.mu.summed, and is held during their I/O. An append and Adopt both make them.
	turn sync.Mutex
	// chunkStart is the position of the last mark, or -1 before that is read. Guarded by turn.
	chunkStart int64
}

// addMark ends a chunk. The caller holds turn.
func (x *sumsFile) addMark(m Mark) {
	var buf [markBytes]byte
	x.add(appendMark(buf[:0], m))
	x.chunkStart = m.Position
}

// markAt returns the i-th entry. An entry that cannot be read counts as invalid, because it is no evidence against a batch.
func (x *sumsFile) markAt(i int64) (m Mark, isValid bool) {
	var buf [markBytes]byte
	if i < 0 || x.readEntry(i, buf[:]) != nil {
		return Mark{}, false
	}
	return parseMark(buf[:])
}

// store writes the buffered marks. The caller holds turn.
func (x *sumsFile) store() error {
	if len(x.tail) == 0 {
		return nil
	}
	return x.flush()
}

func (x *sumsFile) sync() error {
	f, err := x.file.Pin(false)
	if errors.Is(err, fs.ErrNotExist) { // The segment has one chunk, or a startup makes the file again.
		return nil
	} else if err != nil {
		return err
	}
	defer f.Unpin()
	return f.Sync()
}

// origin returns the mark before the first batch.
func (s *Segment) origin() Mark { return Mark{Offset: s.BaseOffset()} }

// summed returns the mark up to which the sums are known. That is the end of the segment, unless Adopt has work left.
func (s *Segment) summed() Mark {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.summed
}

// NeedsAdoption reports whether the segment has batches without sums, for example because Apache Kafka wrote them.
func (s *Segment) NeedsAdoption() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.needsAdoption
}

// BytesToAdopt returns the size of the batches without sums.
func (s *Segment) BytesToAdopt() int64 { return s.Size() - s.summed().Position }

// sumBatch extends the sums by a batch that was just appended. The caller holds s.sums.turn.
func (s *Segment) sumBatch(m Mark, stored []byte, sizeBytes int, nextOffset int64) Mark {
	x := &s.sums
	if x.chunkStart < 0 {
		x.chunkStart = 0
		if last, ok := x.markAt(x.entryCount() - 1); ok {
			x.chunkStart = last.Position
		}
	}
	if ranges := s.CorruptRanges(); len(ranges) > 0 && ranges[len(ranges)-1].end() == m && x.chunkStart < m.Position {
		x.addMark(m) // The new batch must not share the chunk of a corrupt range.
	}
	// Bytes from an earlier process may hide a corrupt range, which would take the new batch with it.
	if (m.Position-x.chunkStart >= ChunkBytes || s.NeedsCheck(x.chunkStart, m.Position)) && !s.dir.KeepsNoSums {
		x.addMark(m)
	}
	return m.after(stored, sizeBytes, nextOffset)
}

// searchMarks returns the index of the last valid entry whose offset is at most the given one, and its mark. It returns -1 and the
// origin if there is none.
func (s *Segment) searchMarks(offset int64) (int64, Mark) {
	i, _, err := s.sums.search(func(e []byte) bool { return int64(binary.BigEndian.Uint64(e[4:])) > offset })
	for i--; err == nil && i >= 0; i-- {
		if m, ok := s.sums.markAt(i); ok && m.Offset <= offset {
			return i, m
		}
	}
	return -1, s.origin()
}

// marksAround returns the marks of the chunks from the one with an offset to the one that has the byte before the position stop.
// end is the last mark of the segment. The borders of the known corrupt ranges count as marks.
func (s *Segment) marksAround(offset, stop int64, end Mark) []Mark {
	i, first := s.searchMarks(offset)
	if offset <= s.BaseOffset() || end.isBefore(first) {
		i, first = -1, s.origin()
	}
	marks, borders := []Mark{first}, []Mark(nil)
	for _, h := range s.CorruptRanges() {
		borders = append(borders, h.start(), h.end())
	}
	add := func(m Mark) {
		if marks[len(marks)-1].isBefore(m) && !end.isBefore(m) {
			marks = append(marks, m)
		}
	}
	for n := s.sums.entryCount(); i < n; {
		m, ok := end, true
		if i++; i < n {
			m, ok = s.sums.markAt(i)
			ok = ok && m.isBefore(end) // A stored mark may be out of date, so it must not take the place of the last one.
		}
		if !ok {
			continue
		}
		if last := marks[len(marks)-1]; last.Position >= stop && last.Offset > offset && m.Position > last.Position {
			break
		}
		for ; len(borders) > 0 && borders[0].isBefore(m); borders = borders[1:] {
			add(borders[0])
		}
		add(m)
	}
	return marks
}
