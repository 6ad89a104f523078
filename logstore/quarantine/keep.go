package quarantine

import (
	"cmp"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"log/slog"
	"math"
	"os"
	"path/filepath"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Source is the end of a segment that a log is about to truncate. Its bytes are synced.
type Source struct {
	Extent

	Segment  *segment.Segment
	Position int64 // Of the first batch that is truncated.
	Stop     int64 // If it is above 0, the source ends at this position, because only a corrupt range leaves the log.
	// Leaves says that the log will pass the segment to Keeper.Take. Otherwise its batches are copied.
	Leaves bool

	// NoteCorruptRanges sets these.
	StoredEnd      int64 // The offsets from here to End are missing at the end of the file.
	corruptOffsets int64
}

// NoteCorruptRanges must be called before Keep. It adds the known corrupt ranges of the segment that
// reach above an offset. If one lies before Position, the source then begins with it.
func (s *Source) NoteCorruptRanges(from int64) {
	s.StoredEnd = s.End
	for _, h := range s.Segment.CorruptRanges() {
		first := max(h.From, from)
		if first >= h.To {
			continue
		}
		s.Base, s.Position = min(s.Base, first), min(s.Position, h.Position)
		if h.Position >= s.Segment.Size() {
			s.StoredEnd = first
		} else {
			s.corruptOffsets += h.To - first
		}
	}
}

func (s *Source) bytes() int64 { return cmp.Or(s.Stop, s.Segment.Size()) - s.Position }

// Keeper keeps one tail while its log is truncated. Only the goroutine that writes the log may use it. It returns no
// errors, because the truncation must go on: what it cannot keep becomes Tail.MissingOffsets.
type Keeper struct {
	shelf *Shelf
	tail  Tail
	dir   *logfiles.Dir
	// leaving has the index of the piece of each segment that Take will get.
	leaving map[*segment.Segment]int
	why     error        // Of the missing offsets.
	probe   func() error // See segment.Segment.Salvage.
}

var errNoRoom = errors.New("they need more than moldau.quarantine.bytes leaves, or more than half of the free space")

// Keep must be called before a truncation changes anything. t needs no id and no pieces, and sources has at least one
// element. The caller then passes each segment that leaves the log to Take, and at last calls Finish.
//
// probe must fail while the disk reads nothing. An error means that the sources cannot be read now, and must not be truncated.
func (s *Shelf) Keep(t Tail, sources []Source, probe func() error) (*Keeper, error) {
	k := &Keeper{shelf: s, tail: t, probe: probe, leaving: map[*segment.Segment]int{}}
	for i, from := range sources {
		k.tail.Pieces = append(k.tail.Pieces, Piece{Extent: from.Extent, KeptEnd: from.Base})
		if from.Leaves {
			k.leaving[from.Segment] = i
		}
	}
	free := int64(math.MaxInt64)
	if _, usable, err := vfs.DiskUsage(s.opt.FS, s.opt.DataDir); err == nil {
		free = usable
	}
	isNew := k.reserve(sources, free/2) // The replica needs room for the leader's records.
	k.dir = s.dirAt(k.tail.folderName())
	if !isNew || k.tail.Bytes() == 0 {
		return k, nil
	}
	err := k.createFiles(sources)
	if mayBeReadLater(err) {
		s.removeFolder(k.dir)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.forgetLocked(k.tail.ID)
		return nil, err
	}
	if err != nil || k.tail.Bytes() == 0 {
		k.why = errors.Join(k.why, err)
		for i := range k.tail.Pieces {
			k.tail.Pieces[i].giveUp()
		}
		s.removeFolder(k.dir)
	}
	return k, nil
}

func mayBeReadLater(err error) bool {
	_, isRead := errors.AsType[*segment.ReadError](err)
	return isRead && !errors.Is(err, os.ErrNotExist)
}

// reserve adds a busy tail to the shelf, with as many bytes as fit. If it returns false, k has taken over an
// interrupted tail instead.
func (k *Keeper) reserve(sources []Source, room int64) (isNew bool) {
	s := k.shelf
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, t := range s.mu.tails {
		if !s.mu.busy[id] && t.continuesWith(&k.tail) {
			k.tail, s.mu.busy[id] = t.clone(), true
			return false
		}
	}
	room = min(room, s.opt.MaxBytes-s.mu.diskBytes) - folderBytes
	for i, from := range sources {
		p := &k.tail.Pieces[i]
		if from.bytes() > room {
			k.why, p.Bytes, p.IsShortened = errNoRoom, max(room, 0), true // copyPiece takes the batches that fit.
			break
		}
		p.KeptEnd, p.Bytes, p.CorruptOffsets = from.StoredEnd, from.bytes(), from.corruptOffsets
		room -= p.Bytes
	}
	k.tail.ID = s.newIDLocked(&k.tail)
	s.putLocked(&k.tail)
	s.mu.busy[k.tail.ID] = true
	return true
}

// newIDLocked returns an id that no other tail of a cluster is likely to have. It draws no random number, so that a
// simulation repeats it.
func (s *Shelf) newIDLocked(t *Tail) string {
	h := fnv.New64a()
	for {
		fmt.Fprint(h, s.opt.DataDir, t.NodeID, t.TopicID[:], t.Partition, t.From, t.Time.UnixNano())
		id := fmt.Sprintf("%012x", h.Sum64()>>16)
		if _, taken := s.mu.tails[id]; !taken {
			return id
		}
	}
}

// createFiles makes the copies and the description durable.
func (k *Keeper) createFiles(sources []Source) error {
	if err := k.shelf.createFolder(k.dir); err != nil {
		return err
	}
	if err := k.dir.ReplaceFile(unwantedName, nil); err != nil {
		return err
	}
	for i, from := range sources {
		if p := &k.tail.Pieces[i]; p.Bytes > 0 && (!from.Leaves || p.IsShortened) {
			err := k.copyPiece(p, from.Segment, from.Position)
			if mayBeReadLater(err) {
				return err
			}
			k.giveUpIf(p, err)
		}
	}
	if err := k.tail.writeDescription(k.dir); err != nil {
		return err
	}
	return k.dir.DeleteDurably(unwantedName)
}

func (k *Keeper) giveUpIf(p *Piece, err error) {
	if err != nil {
		k.why = errors.Join(k.why, err, k.dir.Delete(p.fileName()))
		p.giveUp()
	}
}

// syncEveryBytes keeps each sync of a copy short, because a node takes a long one for a disk that hangs.
const syncEveryBytes = 32 << 20

// copyPiece durably copies at most p.Bytes of a segment.
func (k *Keeper) copyPiece(p *Piece, seg *segment.Segment, position int64) (err error) {
	if p.IsShortened {
		room := p.Bytes
		if shortenToWholeBatches(p, seg, position, room) != nil {
			if away := k.probe(); away != nil {
				return &segment.ReadError{Err: away}
			}
			k.why = errors.Join(k.why, shortenToWholeBatches(p, seg, position, room)) // The batches before a second error stay.
		}
		if p.Bytes == 0 {
			return nil
		}
	}
	to, err := k.dir.Open(p.fileName(), os.O_WRONLY|os.O_CREATE|os.O_TRUNC)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	hasZeros := false
	for done := int64(0); done < p.Bytes; done += syncEveryBytes {
		isWhole, err := seg.Salvage(io.NewOffsetWriter(to, done), position+done, min(p.Bytes-done, syncEveryBytes), k.probe)
		if err != nil {
			return err
		}
		if err := to.Sync(); err != nil {
			return err
		}
		hasZeros = hasZeros || !isWhole
	}
	if hasZeros {
		k.why = errors.Join(k.why, fmt.Errorf("a part of %s cannot be read", seg.DataFilePath()), k.countCorruption(p))
	}
	return k.dir.Sync()
}

// countCorruption sets p.CorruptOffsets by the copy. If that cannot be read, all its offsets count.
func (k *Keeper) countCorruption(p *Piece) error {
	seg := k.shelf.openPiece(&k.tail, p)
	defer seg.Files().Close()
	ranges, err := seg.ReadCorruptRanges(p.Bytes, p.KeptEnd)
	if err != nil {
		ranges = []segment.CorruptRange{{From: p.Base, To: p.KeptEnd}}
	}
	p.CorruptOffsets = 0
	for _, h := range ranges {
		p.CorruptOffsets += max(h.To-max(h.From, k.tail.From), 0)
	}
	return err
}

func shortenToWholeBatches(p *Piece, seg *segment.Segment, position, room int64) error {
	p.giveUp()
	return seg.ForEachBatchHeaderInRange(position, seg.Size(), func(h batch.Batch) bool {
		fits := p.Bytes+int64(h.Size()) <= room
		if fits {
			p.KeptEnd, p.Bytes = h.NextOffset(), p.Bytes+int64(h.Size())
		}
		return fits
	})
}

// Take durably moves the data file of a segment that has left its log into the tail, if the tail has room for all of it.
func (k *Keeper) Take(seg *segment.Segment) {
	i, ok := k.leaving[seg]
	if !ok || k.tail.Pieces[i].Bytes == 0 || k.tail.Pieces[i].IsShortened {
		return
	}
	p := &k.tail.Pieces[i]
	p.Bytes = seg.Size()                                     // A repair or a compaction may have come after an interrupted truncation.
	if seg.Files().HandOver(k.dir) != nil && !k.hasFile(p) { // The directory of the log may be a link to another disk.
		k.giveUpIf(p, k.copyPiece(p, seg, 0))
	} else if err := k.dir.Sync(); err != nil {
		k.why = errors.Join(k.why, err) // The file is there, and only a power cut could lose it.
	}
}

// hasFile is for a rename that has failed, because that may have happened.
func (k *Keeper) hasFile(p *Piece) bool {
	info, err := k.shelf.opt.FS.Stat(filepath.Join(k.dir.Path(), p.fileName()))
	return err == nil && info.Size() == p.Bytes && k.dir.SyncFile(p.fileName()) == nil
}

// Finish ends the work, and logs its result. isCut says that the truncation has succeeded.
func (k *Keeper) Finish(isTruncated bool) {
	s, t := k.shelf, &k.tail
	if t.Finished = isTruncated; t.Bytes() > 0 {
		k.why = errors.Join(k.why, t.writeDescription(k.dir))
	}
	s.put(t)
	attrs := t.logAttrs(slog.Int64("kept_bytes", t.Bytes()), slog.Time("until", s.Expiry(t)))
	if k.why != nil {
		attrs = append(attrs, slog.Any("err", k.why))
	}
	if missing := t.MissingOffsets(); missing > 0 {
		s.opt.Logger.Error("records that may have been committed were cut off, and not all could be kept aside; run: moldau cluster quarantine",
			append(attrs, slog.Int64("missing_offsets", missing), runbook.RecordsTruncated.Attr())...)
		s.removeRootIfEmpty()
		return
	}
	s.opt.Logger.Warn("records that may have been committed were cut off and kept aside; run: moldau cluster quarantine",
		append(attrs, runbook.RecordsTruncated.Attr())...)
}
