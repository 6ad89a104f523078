package bench

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"sort"
	"sync"
)

// Positions of the fields of a record batch (magic 2).
const (
	batchLengthAt    = 8
	batchMagicAt     = 16
	batchCRCAt       = 17
	batchCheckedAt   = 21 // The CRC covers everything from here on.
	batchLastDeltaAt = 23
	batchHeaderLen   = 61
	batchLengthFrom  = 12 // The length counts from here.
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var errBadBatch = errors.New("not a record batch, or its CRC is wrong")

// minimalServerPartition holds the log file of a partition and an index of the batches in that file.
type minimalServerPartition struct {
	path  string
	flush bool

	mu struct {
		sync.Mutex

		file    *os.File // Nil before the first append.
		closed  bool
		end     int64 // The next offset.
		size    int64
		batches []batchIndexEntry
	}
}

// batchIndexEntry is the base offset and the position of a batch.
type batchIndexEntry struct{ base, position int64 }

// checkBatch checks the length, magic byte and CRC of a record batch. It returns how many offsets
// the batch uses.
func checkBatch(b []byte) (int64, error) {
	if len(b) < batchHeaderLen || b[batchMagicAt] != 2 ||
		int(binary.BigEndian.Uint32(b[batchLengthAt:])) != len(b)-batchLengthFrom ||
		binary.BigEndian.Uint32(b[batchCRCAt:]) != crc32.Checksum(b[batchCheckedAt:], castagnoli) {
		return 0, errBadBatch
	}
	return int64(int32(binary.BigEndian.Uint32(b[batchLastDeltaAt:]))) + 1, nil
}

// appendBatch writes a batch and returns its base offset.
func (p *minimalServerPartition) appendBatch(b []byte) (int64, error) {
	n, err := checkBatch(b)
	if err != nil {
		return 0, err
	}
	base, file, err := p.writeBatch(b, n)
	if err == nil && p.flush {
		err = datasync(file)
	}
	return base, err
}

func (p *minimalServerPartition) writeBatch(b []byte, n int64) (int64, *os.File, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.closed {
		return 0, nil, os.ErrClosed
	}
	if p.mu.file == nil {
		file, err := os.OpenFile(p.path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
		if err != nil {
			return 0, nil, err
		}
		p.mu.file = file
	}
	base := p.mu.end
	binary.BigEndian.PutUint64(b, uint64(base))
	if _, err := p.mu.file.WriteAt(b, p.mu.size); err != nil {
		return 0, nil, err
	}
	p.mu.batches = append(p.mu.batches, batchIndexEntry{base, p.mu.size})
	p.mu.end += n
	p.mu.size += int64(len(b))
	return base, p.mu.file, nil
}

// logFileRange is a range of whole batches in a file.
type logFileRange struct {
	file     *os.File
	position int64
	size     int64
}

// fileRangeForFetch returns the file range of the batches to fetch. The range starts with the batch that
// contains offset. It holds at most maxBytes, unless the first batch alone is larger. The second
// result is the log end offset.
func (p *minimalServerPartition) fileRangeForFetch(offset, maxBytes int64) (logFileRange, int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if offset >= p.mu.end || offset < 0 {
		return logFileRange{}, p.mu.end
	}
	all := p.mu.batches
	first := sort.Search(len(all), func(i int) bool { return all[i].base > offset }) - 1
	start := all[first].position
	last := first + sort.Search(len(all)-first, func(i int) bool { return p.batchEndPosition(first+i)-start > maxBytes })
	return logFileRange{p.mu.file, start, p.batchEndPosition(max(last-1, first)) - start}, p.mu.end
}

// batchEndPosition returns the position after batch i. The caller holds the lock.
func (p *minimalServerPartition) batchEndPosition(i int) int64 {
	if i+1 < len(p.mu.batches) {
		return p.mu.batches[i+1].position
	}
	return p.mu.size
}

func (p *minimalServerPartition) endOffset() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.end
}

func (p *minimalServerPartition) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.closed = true
	if p.mu.file != nil {
		_ = p.mu.file.Close()
	}
}
