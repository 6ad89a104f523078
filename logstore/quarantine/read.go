package quarantine

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Position is a place in a tail. The zero value is its beginning.
type Position struct {
	Piece int
	Byte  int64
}

// Chunk is the result of Shelf.Read.
type Chunk struct {
	Batches []byte // Whole batches of format 2 with the right checksum; maybe none.
	// GapFollows says that records after these are corrupt or were not kept.
	GapFollows bool
	Next       Position
	IsLast     bool
}

// Read returns the next batches of a tail. It stops when it has at least maxBytes.
func (s *Shelf) Read(id string, at Position, maxBytes int) (c Chunk, err error) {
	s.mu.Lock()
	t, err := s.idleTailLocked(id)
	s.mu.Unlock()
	if err != nil {
		return c, err
	}
	if at.Piece < 0 || at.Piece >= len(t.Pieces) || at.Byte < 0 {
		return c, fmt.Errorf("the records kept as %s have no position %v", id, at)
	}
	p := &t.Pieces[at.Piece]
	next := int64(-1)
	if p.Bytes > 0 {
		seg := s.openPiece(&t, p)
		defer seg.Files().Close()
		if next, err = c.fill(seg, at.Byte, maxBytes); errors.Is(err, fs.ErrNotExist) { // The tail may be unfinished.
			c.GapFollows = true
		} else if err != nil {
			return Chunk{}, err
		}
	}
	if c.Next = (Position{at.Piece, next}); next < 0 {
		c.Next, c.IsLast = Position{Piece: at.Piece + 1}, at.Piece+1 == len(t.Pieces)
		c.GapFollows = c.GapFollows || p.KeptEnd < p.End
	}
	return c, nil
}

// fill reads up to the first corruption. It returns the position of the next valid batch, or -1 if there is none.
func (c *Chunk) fill(seg *segment.Segment, from int64, maxBytes int) (next int64, err error) {
	next = -1
	visit := func(b batch.Batch, position int64) (goOn bool, err error) {
		if c.GapFollows || len(c.Batches) >= maxBytes {
			next = position
			return false, nil
		}
		c.Batches = append(c.Batches, b...)
		return true, nil
	}
	err = seg.ForEachValidBatch(from, seg.Size(), false, visit)
	if corruption, ok := errors.AsType[*segment.CorruptBatchError](err); ok {
		c.GapFollows = true
		err = seg.ForEachValidBatch(corruption.Position, seg.Size(), true, visit)
	}
	return next, err
}
