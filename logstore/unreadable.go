package logstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"syscall"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// A file that cannot be read is not yet missing or damaged. The disk may come back, or the process may only lack a right or
// a descriptor. So nothing is decided without such a file. Only the bytes of a data file become a hole, because other
// replicas can fill that, and they are read once more before they are given up.

// errIfUnreadable returns an error if the system has refused to read an existing file. It returns nil for a missing file,
// and for an error about the content.
func errIfUnreadable(err error) error {
	if _, isRefused := errors.AsType[syscall.Errno](err); !isRefused || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if errors.Is(err, errMoveAway) {
		return err
	}
	return fmt.Errorf("%w (%w)", err, errMoveAway)
}

var errMoveAway = errors.New("if the disk has lost this file for good, and it is no .log file, move it away")

// readIfExists returns the content of a small file of the log, or nothing if the file is missing.
func (l *Log) readIfExists(name string) ([]byte, error) {
	content, err := l.dir.ReadFile(name)
	return content, errIfUnreadable(err)
}

// hasBadSector reports whether the error of a read of the transaction index is an EIO that comes again.
func hasBadSector(seg *segment.Segment, err error) bool {
	if !errors.Is(err, syscall.EIO) {
		return false
	}
	_, err = abortedTxnsOf(seg)
	return errors.Is(err, syscall.EIO)
}

// errIfIndexMayReturn is errIfUnreadable for a transaction index. It takes a bad sector for damage if the scrub has met it, too.
// Otherwise no repair could replace that index.
func errIfIndexMayReturn(seg *segment.Segment, err error) error {
	if seg.NeedsRewrite() && hasBadSector(seg, err) {
		return nil
	}
	return errIfUnreadable(err)
}

// unreadableReason is the Reason of a hole that the page cache could not confirm.
const unreadableReason = "the disk could not read these bytes"

// scanForUnreadable returns the holes of the i-th segment. A page that the disk cannot read counts as damaged.
func (l *Log) scanForUnreadable(st *logState, i int) ([]Hole, error) {
	in := segment.Inspector{Size: st.maxReadPositionInSegment(i, st.end), Within: l.boundsOf(st, i)}
	if holes, err := st.segments[i].ReadHoles(in.Size, in.Within); !errors.Is(err, syscall.EIO) {
		return holes, err
	}
	found, err := in.Inspect(st.segments[i], func(batch.Batch, int64) error { return nil })
	return asUnreadable(found.Holes), err
}

func asUnreadable(holes []Hole) []Hole {
	holes = slices.Clone(holes)
	for i := range holes {
		holes[i].Reason = unreadableReason
	}
	return holes
}

// rereadHoles comes before a hole is repaired or given up. It takes what can be read again out of all unreadable holes, because the
// others count for its transactions.
//
// A repair is tried again and again, so without isFinal a segment is scanned only if all those holes can be read.
func (l *Log) rereadHoles(isFinal bool) error {
	st := l.state.Load()
	for i, seg := range st.segments {
		holes := slices.DeleteFunc(slices.Clone(seg.Holes()), func(h Hole) bool {
			refused := l.noRoom.Load() // Each reader brings it up again.
			return h.Skipped || h.Reason != unreadableReason || refused != nil && h == *refused
		})
		if len(holes) == 0 {
			continue
		}
		// The repair of a segment that has no other batch would not notice that the disk is away.
		away := l.probeDisk()
		if away != nil && (isFinal || holes[0].SizeBytes == seg.Size()) {
			return away
		}
		if away != nil || !isFinal && slices.ContainsFunc(holes, func(h Hole) bool { return !seg.CanRead(h) }) {
			continue
		}
		found, err := l.scanForUnreadable(st, i)
		if err != nil {
			return err
		}
		for _, h := range holes {
			left := slices.DeleteFunc(slices.Clone(found), func(o Hole) bool {
				return o.Position+o.SizeBytes <= h.Position || h.Position+h.SizeBytes <= o.Position
			})
			if k := slices.IndexFunc(left, func(o Hole) bool { return !o.IsWithin(h) }); k >= 0 { // The next scrub finds the rest.
				kept := h
				kept.Reason = left[k].Reason
				left = []Hole{kept}
			}
			if seg.ReplaceHole(h, left); !slices.ContainsFunc(left, h.IsWithin) {
				l.store.logger.LogAttrs(context.Background(), slog.LevelWarn, "records can be read again; check the disk", holeAttrs(seg, h)...)
			}
		}
	}
	return nil
}

// probeDisk fails while the disk reads nothing, as when its cable is pulled. The page cache could hide that.
func (l *Log) probeDisk() error {
	path := l.filePath(checkpoint.PartitionMetadata)
	f, err := vfs.OpenUncached(l.store.fs, path, nil)
	if err != nil {
		return errIfUnreadable(err)
	}
	defer func() { _ = f.Close() }() // It is only read.
	var first [1]byte
	if n, err := f.ReadAt(first[:], 0); n == 0 {
		return errIfUnreadable(err)
	} else if first[0] == 0 {
		return errIfUnreadable(&fs.PathError{Op: "read", Path: path, Err: syscall.EIO})
	}
	return nil
}
