package logstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"slices"
	"syscall"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/sidefile"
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
	if isUnreadable(err) {
		return err
	}
	return &unreadableError{err}
}

// unreadableError must never advise to remove the file, which may be the only sign of aborted or lost records.
type unreadableError struct{ err error }

func (e *unreadableError) Error() string {
	return fmt.Sprintf("%v; check the disk and the rights of the file, and do not remove it; see %s", e.err, runbook.FileUnreadable.URL())
}

func (e *unreadableError) Unwrap() error { return e.err }

func isUnreadable(err error) bool {
	_, is := errors.AsType[*unreadableError](err)
	return is
}

// explainFailedRead gives the advice of unreadableError to an error that is from a read.
func explainFailedRead(err error) error {
	if failed, ok := errors.AsType[*fs.PathError](err); ok && failed.Op == "read" {
		return cmp.Or(errIfUnreadable(err), err)
	}
	return err
}

// readIfExists returns the content of a small file of the log, or nothing if the file is missing.
func (l *Log) readIfExists(name string) ([]byte, error) {
	content, err := l.dir.ReadFile(name)
	return content, errIfUnreadable(err)
}

// readSideFile is readIfExists for a file in the format of package sidefile. A corrupt file has no content.
func (l *Log) readSideFile(name string) ([]byte, error) {
	content, err := l.dir.ReadSideFile(name)
	warnIfCorrupt(l.store.logger, err)
	return content, errIfUnreadable(err)
}

func warnIfCorrupt(logger *slog.Logger, err error) {
	if errors.Is(err, sidefile.ErrCorrupt) {
		logger.Warn("a corrupt file was ignored; it has no records, but check the disk", slog.Any("err", err))
	}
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
		holes[i].Reason, holes[i].Unreadable = "the disk could not read these bytes", true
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
			return h.Skipped || !h.Unreadable || refused != nil && h == *refused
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
			left := whatIsLeftOf(h, found)
			if seg.ReplaceHole(h, left); !slices.ContainsFunc(left, h.IsWithin) {
				l.store.logger.LogAttrs(context.Background(), slog.LevelWarn, "records can be read again; check the disk", holeAttrs(seg, h)...)
			}
		}
	}
	return nil
}

// whatIsLeftOf returns the parts of a hole that a new scan has found again.
func whatIsLeftOf(h Hole, found []Hole) (left []Hole) {
	for _, o := range found {
		switch {
		case o.Position+o.SizeBytes <= h.Position || h.Position+h.SizeBytes <= o.Position:
		case o.IsWithin(h):
			left = append(left, o)
		default: // The next scrub finds the rest.
			h.Reason, h.Unreadable = o.Reason, o.Unreadable
			return []Hole{h}
		}
	}
	return left
}

// copyHole writes the bytes of a hole to w; see segment.Segment.Salvage.
func (l *Log) copyHole(w io.Writer, seg *segment.Segment, h Hole) error {
	_, err := seg.Salvage(w, h.Position, h.SizeBytes, l.probeDisk)
	return err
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
