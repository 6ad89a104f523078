package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// A Piece is an extent (a range of one log's batches in the backup) that ReadLogs has read, with its data or its error.
type Piece struct {
	catalog.Extent
	Log  int    // The index of the extent's log in the slice that was passed to ReadLogs.
	Data []byte // The batches, with their checksums verified. Valid only if Err is nil.
	Err  error
}

const (
	// windowBytes is the approximate size of a window, the group of pieces that ReadLogs yields at once.
	windowBytes = 64 << 20
	// maxGapBytes is how many unneeded bytes may lie between two ranges of an object that are read with one request. Downloading
	// that many bytes takes about as long as a second request.
	maxGapBytes = 1 << 20
)

// ReadLogs downloads the extents of many logs, with about one request for each stored object (pack). It yields them in
// groups of about windowBytes, and downloads the next group meanwhile. The pieces of each log arrive in offset order.
func (r Reader) ReadLogs(ctx context.Context, logs [][]catalog.Extent) iter.Seq[[]Piece] {
	return func(yield func([]Piece) bool) {
		read := func(ctx context.Context, window []Piece) ([]Piece, error) { return r.readWindow(ctx, window), nil }
		for window, err := range inOrder(ctx, planWindows(logs, windowBytes), 2, read) {
			if err != nil || !yield(window) { // read never fails; each piece carries its own error.
				return
			}
		}
	}
}

// planWindows splits the ranges of batches in logs into groups of about limit bytes, which ReadLogs downloads one after the other.
// It orders the ranges by the age of their objects (packs), so that the ranges of one pack are downloaded together.
//
// Each log must also stay in offset order. For example, a log has its offsets 0-9 in the newer pack P2, and 10-19 in the older pack
// P1. Then 0-9 is read early, along with P1.
func planWindows(logs [][]catalog.Extent, limit int64) (windows [][]Piece) {
	type planned struct {
		Piece
		due string
	}
	var all []planned
	for log, extents := range logs {
		from, due := len(all), ""
		for _, e := range slices.Backward(extents) {
			if e.Size == 0 {
				continue
			}
			if due == "" || e.Pack < due {
				due = e.Pack
			}
			all = append(all, planned{Piece{Extent: e, Log: log}, due})
		}
		slices.Reverse(all[from:])
	}
	slices.SortStableFunc(all, func(a, b planned) int { return cmp.Compare(a.due, b.due) })
	size := limit
	for i, p := range all {
		if size >= limit && (i == 0 || p.due != all[i-1].due || size >= limit+limit/2) { // Prefer to end a window between two packs.
			windows, size = append(windows, nil), 0
		}
		windows[len(windows)-1], size = append(windows[len(windows)-1], p.Piece), size+p.Size
	}
	return windows
}

type span struct {
	from, to int64
	pieces   []*Piece
}

// readWindow downloads the given pieces. It returns them in a new slice, so that the caller's list of windows does not keep the data in memory.
func (r Reader) readWindow(ctx context.Context, window []Piece) []Piece {
	window = slices.Clone(window)
	sorted := make([]*Piece, len(window))
	for i := range window {
		sorted[i] = &window[i]
	}
	slices.SortFunc(sorted, func(a, b *Piece) int {
		return cmp.Or(cmp.Compare(a.Pack, b.Pack), cmp.Compare(a.Position, b.Position))
	})
	var spans []*span
	for i, p := range sorted {
		if i == 0 || p.Pack != sorted[i-1].Pack || p.Position > spans[len(spans)-1].to+maxGapBytes || p.Position > spans[len(spans)-1].from+windowBytes {
			spans = append(spans, &span{from: p.Position})
		}
		s := spans[len(spans)-1]
		s.to, s.pieces = max(s.to, p.Position+p.Size), append(s.pieces, p)
	}
	read := func(ctx context.Context, s *span) (*span, error) { return s, r.readSpan(ctx, s) }
	var failure error // An error of the store itself, which stops the remaining reads.
	for _, err := range inOrder(ctx, spans, r.Parallel, read) {
		failure = err
	}
	for _, p := range sorted {
		if p.Data == nil && p.Err == nil {
			p.Err = failure
		}
	}
	return window
}

// readSpan downloads the pieces of s with one request. If the object is missing or corrupt, it sets Piece.Err. It returns any other error.
func (r Reader) readSpan(ctx context.Context, s *span) error {
	var data []byte
	err := r.Retry(ctx, func() (err error) {
		data, err = r.Store.Get(ctx, catalog.PacksFolder+s.pieces[0].Pack, s.from, s.to-s.from)
		return err
	})
	var wanted int64
	for _, p := range s.pieces {
		wanted += p.Size
	}
	for _, p := range s.pieces {
		if p.Err = err; err == nil {
			if p.Data = data[p.Position-s.from:][:p.Size:p.Size]; 2*wanted < int64(len(data)) {
				p.Data = bytes.Clone(p.Data) // Copy the piece, so that the mostly unused buffer can be freed.
			}
			p.Err = checkExtent(p.Extent, p.Data)
		}
		// Read the extent again by itself, because the fault may be in the transfer or in another part of the pack.
		if errors.Is(p.Err, catalog.ErrCorrupt) || errors.Is(p.Err, objectstore.ErrRange) {
			p.Data, p.Err = r.ReadExtent(ctx, p.Extent)
		}
		if failure := p.Err; failure != nil && !isAboutObject(failure) {
			p.Data, p.Err = nil, nil
			return failure
		}
	}
	return nil
}

func isAboutObject(err error) bool {
	return errors.Is(err, catalog.ErrCorrupt) || errors.Is(err, objectstore.ErrRange) || errors.Is(err, objectstore.ErrNotFound)
}

// ReadExtent downloads the batches of an extent and verifies their checksums, unless r.Known already has the batches.
func (r Reader) ReadExtent(ctx context.Context, e catalog.Extent) (data []byte, err error) {
	if data, ok := r.Known[e]; ok || e.Size == 0 {
		return data, nil
	}
	err = r.Retry(ctx, func() error {
		if data, err = r.Store.Get(ctx, catalog.PacksFolder+e.Pack, e.Position, e.Size); err != nil {
			return err
		}
		return checkExtent(e, data)
	})
	return data, err
}

// ReadExtents yields the batches of each extent in order, after verifying their checksums. It stops after the first error.
func (r Reader) ReadExtents(ctx context.Context, extents []catalog.Extent) iter.Seq2[[]byte, error] {
	return inOrder(ctx, extents, r.Parallel, r.ReadExtent)
}

// checkExtent verifies the checksums of an extent's data, and that its batches ascend within the extent's offset range.
func checkExtent(e catalog.Extent, data []byte) error {
	corrupt := func(why string) error {
		return fmt.Errorf("%s%s: %w: %d bytes at position %d have %s", catalog.PacksFolder, e.Pack, catalog.ErrCorrupt, e.Size, e.Position, why)
	}
	if catalog.Checksum(data) != e.CRC {
		return corrupt("a wrong checksum")
	}
	for next := int64(0); len(data) > 0; {
		b, rest, err := batch.ParseStoredHeader(data)
		if err != nil || b.CheckCRC() != nil || b.BaseOffset() < next || b.NextOffset() <= max(e.Base, b.BaseOffset()) || b.NextOffset() > e.End {
			return corrupt("a wrong batch")
		}
		next, data = b.NextOffset(), rest
	}
	return nil
}
