package repair

import (
	"bufio"
	"context"
	"errors"
	"io"
	"iter"
	"log/slog"
	"os"
	"slices"
	"syscall"

	"github.com/moldau-broker/moldau/logstore/internal/logerr"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/verify"
)

// RefillLog is what a Refiller needs of a log.
type RefillLog interface {
	Log

	// BeginJob returns false if the last refill has not ended. Otherwise the caller must call EndJob.
	BeginJob() bool
	EndJob()
	// ReopenLocked runs a function that takes h out of the corrupt ranges of a segment, and keeps readers away meanwhile.
	ReopenLocked(seg *segment.Segment, h segment.CorruptRange, reopen func() error) error
	// OverwriteLocked is ReopenLocked for a function that writes the batches of h. It also derives again what the range
	// has kept from being derived.
	OverwriteLocked(seg *segment.Segment, h segment.CorruptRange, write func() error) error
}

// Refiller brings back the batches of corrupt ranges. Any goroutine may use it.
type Refiller struct {
	log      RefillLog
	evidence Evidence
}

// NewRefiller returns a refiller.
func NewRefiller(log RefillLog, evidence Evidence) Refiller { return Refiller{log, evidence} }

// Refill repairs a range with the batches of another replica, if they match the recorded sums; see logstore.Log.Refill.
func (r Refiller) Refill(h segment.CorruptRange, batches iter.Seq2[[]byte, error]) error {
	if !r.log.BeginJob() {
		return logerr.ErrStale
	}
	defer r.log.EndJob()
	seg, h := r.find(h)
	if seg == nil {
		return logerr.ErrStale
	}
	// The corrupt range may have valid batches that no other replica has, so nothing is overwritten until all new ones match.
	name := logfiles.FileName(seg.BaseOffset(), ".refill"+logfiles.RepairSuffix)
	collected, err := r.log.SegmentDir().Open(name, os.O_CREATE|os.O_TRUNC|os.O_RDWR)
	if err != nil {
		return storageError(r.log, "refill", err)
	}
	defer func() { _, _ = collected.Close(), r.log.SegmentDir().Delete(name) }() // The next startup removes what is left.
	version, w := seg.Version(), bufio.NewWriterSize(io.NewOffsetWriter(collected, 0), segment.ChunkBytes)
	err = seg.Collect(h, w, batches)
	if failed := w.Flush(); failed != nil {
		return storageError(r.log, "refill", failed)
	} else if err != nil {
		return err
	}

	r.log.Lock()
	defer r.log.Unlock()
	if err := r.log.CheckWritableLocked(); err != nil {
		return err
	}
	if current, _ := r.find(h); current != seg || seg.Version() != version {
		return logerr.ErrStale
	}
	if h.SizeBytes <= maxKeptBytes && !h.Unreadable {
		r.evidence.Keep(seg, h)
	}
	return r.log.OverwriteLocked(seg, h, func() error { return seg.Refill(h, io.NewSectionReader(collected, 0, h.SizeBytes)) })
}

// Chunks returns the parts of a corrupt range that Refill can repair one by one.
func (r Refiller) Chunks(h segment.CorruptRange) []segment.CorruptRange {
	seg, h := r.find(h)
	if seg == nil {
		return nil
	}
	return verify.Clip(seg.Chunks(h), r.log.List().Start)
}

// find returns the segment that has a range from Verifier.Ranges or Chunks, or nil. It also returns the range as it was before verify.Clip.
func (r Refiller) find(h segment.CorruptRange) (*segment.Segment, segment.CorruptRange) {
	list := r.log.List()
	seg := list.Segments[list.IndexOf(h.From)]
	i := slices.IndexFunc(seg.CorruptRanges(), h.IsWithin)
	if i < 0 {
		return nil, h
	}
	if h.From == list.Start {
		for _, chunk := range seg.Chunks(seg.CorruptRanges()[i]) {
			if chunk.Position == h.Position {
				h.From = min(h.From, chunk.From)
			}
		}
	}
	return seg, h
}

// Reread takes what can be read again out of the ranges that the disk has refused. Call it before a range is given up. It fails while
// the whole disk is away.
func (r Refiller) Reread() error {
	for _, seg := range r.log.List().Segments {
		for _, h := range seg.CorruptRanges() {
			if !h.Unreadable {
				continue
			}
			if err := r.log.ProbeDisk(); err != nil {
				return storageError(r.log, "read", err)
			}
			for _, chunk := range seg.Chunks(h) {
				if err := r.rereadChunk(seg, chunk); err != nil {
					return storageError(r.log, "read", err)
				}
			}
		}
	}
	return nil
}

func (r Refiller) rereadChunk(seg *segment.Segment, chunk segment.CorruptRange) error {
	version := seg.Version()
	left, err := seg.Reread(chunk)
	if errors.Is(err, syscall.EIO) {
		return r.log.ProbeDisk()
	} else if err != nil {
		return err
	}
	r.log.Lock()
	defer r.log.Unlock()
	if seg.Version() != version {
		return nil
	}
	if len(left) == 0 {
		r.log.Logger().LogAttrs(context.Background(), slog.LevelWarn, "records can be read again; check the disk", verify.Attrs(seg, chunk)...)
	}
	return r.log.ReopenLocked(seg, chunk, func() error { seg.ReplaceCorruptRange(chunk, left); return nil })
}
