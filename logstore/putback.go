package logstore

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"reflect"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// An operator can put an intact copy in the place of a damaged segment. The later transaction indexes and producer snapshots were
// made without its batches, and have right checksums. They would show aborted records, or hide committed ones. So:
//
//  1. A log notes each hole before it derives anything from it.
//  2. A start looks into the noted holes. If one has batches again, it scans those segments.
//  3. It then corrects the later files with a Patch, as if another replica had sent the batches. Only that removes the note.

// holeNotesName is the file with those notes, as a JSON list.
const holeNotesName = ".moldau_holes"

// holeNote says that the offsets [From, To) have no records but the markers that SkipDamage has written.
type holeNote struct {
	From    int64         `json:"from"`
	To      int64         `json:"to"`
	Markers []notedMarker `json:"markers,omitempty"`
	// IsCleaned says that the log was compacted since. The tombstones and abort markers of the lost records may be gone.
	IsCleaned bool `json:"is_cleaned,omitempty"`
}

type notedMarker struct {
	Offset     int64 `json:"offset"`
	ProducerID int64 `json:"producer_id"`
	IsAbort    bool  `json:"is_abort"`
}

func toNotedMarker(b batch.Batch) notedMarker {
	m, _ := ParseTxnMarker(b)
	return notedMarker{b.BaseOffset(), b.ProducerID(), m != nil && m.Abort}
}

func (n holeNote) overlaps(from, to int64) bool { return max(n.From, from) < min(n.To, to) }

type holeNotes []holeNote

func (notes holeNotes) overlap(from, to int64) bool {
	return slices.ContainsFunc(notes, func(n holeNote) bool { return n.overlaps(from, to) })
}

// with adds a note, and merges it with those that it overlaps.
func (notes holeNotes) with(next holeNote) (all holeNotes) {
	for _, n := range notes {
		if n.overlaps(next.From, next.To) {
			added := slices.DeleteFunc(next.Markers, func(m notedMarker) bool { return slices.Contains(n.Markers, m) })
			next = holeNote{min(n.From, next.From), max(n.To, next.To), slices.Concat(n.Markers, added), n.IsCleaned || next.IsCleaned}
		} else {
			all = append(all, n)
		}
	}
	if next.From < next.To {
		all = append(all, next)
	}
	slices.SortFunc(all, func(a, b holeNote) int { return cmp.Compare(a.From, b.From) })
	return all
}

// without removes the offsets [from, to).
func (notes holeNotes) without(from, to int64) (left holeNotes) {
	for _, n := range notes {
		left = append(left, holeNote{n.From, min(n.To, from), n.Markers, n.IsCleaned}, holeNote{max(n.From, to), n.To, n.Markers, n.IsCleaned})
	}
	return slices.DeleteFunc(left, func(n holeNote) bool { return n.From >= n.To })
}

// isBack reports whether a batch of the log was missing.
func (notes holeNotes) isBack(b batch.Batch) bool {
	return b.RecordCount() > 0 && slices.ContainsFunc(notes, func(n holeNote) bool {
		return n.overlaps(b.BaseOffset(), b.NextOffset()) && !(b.IsControl() && slices.Contains(n.Markers, toNotedMarker(b)))
	})
}

func (l *Log) readHoleNotes(files fileStatsByName) error {
	if _, exists := files[holeNotesName]; !exists {
		return nil
	}
	text, err := l.readSideFile(holeNotesName)
	if l.list.holes = new(holeNotes); err == nil && json.Unmarshal(text, l.list.holes) != nil {
		*l.list.holes = nil
		l.store.logger.Warn("a list of damaged offsets cannot be read; delete it, and put no copies of segments into its folder", slog.String("path", l.filePath(holeNotesName)))
	}
	return err
}

func (l *Log) notedHoles() holeNotes {
	l.list.Lock()
	defer l.list.Unlock()
	return l.list.holesLocked()
}

func (f *segmentListFile) holesLocked() holeNotes {
	if f.holes == nil {
		return nil
	}
	return *f.holes
}

// changeHoleNotes syncs the file if the notes change. A failure is only logged, because readers must go on with a full disk.
func (l *Log) changeHoleNotes(change func(holeNotes) holeNotes) {
	l.list.Lock()
	defer l.list.Unlock()
	old := l.list.holesLocked()
	notes := change(old)
	if len(old)+len(notes) == 0 || reflect.DeepEqual(old, notes) {
		return
	}
	var err error
	if l.list.holes = &notes; len(notes) > 0 {
		text, _ := json.Marshal(notes) // It has only numbers.
		err = l.dir.ReplaceSideFile(holeNotesName, text)
	}
	if len(notes) == 0 || err != nil { // With the old notes, a start would take new batches for those that were lost.
		err = errors.Join(err, l.dir.DeleteDurably(holeNotesName))
	}
	if err != nil {
		l.store.logger.Warn("damaged offsets not noted; put no copies of segments into this folder, or aborted records may pass for committed",
			slog.String("dir", l.Dir()), slog.Any("err", err))
	}
}

// rememberHole comes before the markers are written into the hole, if there are any.
func (l *Log) rememberHole(h Hole, markers []batch.Batch) {
	n := holeNote{From: h.From, To: h.To}
	for _, m := range markers {
		n.Markers = append(n.Markers, toNotedMarker(m))
	}
	l.changeHoleNotes(func(notes holeNotes) holeNotes { return notes.with(n) })
}

// markHolesCleaned comes before the cleaner replaces segments that end at an offset.
func (l *Log) markHolesCleaned(end int64) {
	l.changeHoleNotes(func(notes holeNotes) (marked holeNotes) {
		for _, n := range notes {
			n.IsCleaned = n.IsCleaned || n.From < end
			marked = append(marked, n)
		}
		return marked
	})
}

// forgetHolesOutside keeps only the notes of the offsets that the log has. New records will get the later ones.
func (l *Log) forgetHolesOutside(st *logState) {
	l.changeHoleNotes(func(notes holeNotes) holeNotes {
		return notes.without(math.MinInt64, st.segments[0].BaseOffset()).without(st.end.Offset, math.MaxInt64)
	})
}

// forgetFilledHoles comes after a patch has made all its files durable.
func (l *Log) forgetFilledHoles(copies []*segmentCopy) {
	l.changeHoleNotes(func(notes holeNotes) holeNotes {
		for _, c := range copies {
			for _, filled := range c.brought {
				notes = notes.without(filled[0], filled[1])
			}
			for _, seg := range c.made {
				for _, h := range seg.Holes() {
					notes = notes.with(holeNote{From: h.From, To: h.To})
				}
			}
		}
		return notes
	})
}

var errPutBack = errors.New("it has records again that were damaged or missing")

// findPutBack returns the base offsets of the segments that have batches in a noted hole, and of those whose end was that hole.
func (l *Log) findPutBack(now time.Time, found logDirListing) (bases []int64, _ error) {
	notes := l.notedHoles()
	if len(notes) == 0 {
		return nil, nil
	}
	segs := found.openSegments(l, now) // Not those of the log, so that the search leaves no traces.
	defer func() {
		for _, seg := range segs {
			seg.Files().Close()
		}
	}()
	for i, seg := range segs {
		within := segment.NoBounds
		if i+1 < len(segs) {
			within.End = segs[i+1].BaseOffset()
		}
		if !notes.overlap(seg.BaseOffset(), within.End) {
			continue
		}
		if i+1 < len(segs) {
			within = boundsBefore(segs[i+1])
		}
		isBack := false
		if err := seg.ForEachBatchBetweenHoles(within, func(b batch.Batch) { isBack = isBack || notes.isBack(b) }); err != nil { // The hole may be a bad sector.
			l.store.logger.Warn("a damaged segment cannot be read; if you have put a copy in its place, start again", slog.String("path", seg.DataFilePath()), slog.Any("err", err))
		}
		if !isBack {
			continue
		}
		if slices.ContainsFunc(notes, func(n holeNote) bool { return n.IsCleaned && n.overlaps(seg.BaseOffset(), within.End) }) {
			l.store.logger.Error("a segment was put back after its log was compacted; deleted keys and aborted records may be back, and records that were merged into it are missing",
				slog.String("path", seg.DataFilePath()), runbook.RecordsDamaged.Attr())
		} else if l.everCompacted.Load() {
			l.store.logger.Warn("a segment of a compacted log was put back; if the copy is older than the last compaction, deleted keys and aborted records may be back",
				slog.String("path", seg.DataFilePath()), runbook.RecordsDamaged.Attr())
		}
		if i > 0 && notes.overlap(seg.BaseOffset(), seg.BaseOffset()+1) {
			if err := l.cutMarkersOfMissingFile(segs[i-1], seg.BaseOffset(), found); err != nil {
				return nil, err
			}
			bases = append(bases, segs[i-1].BaseOffset())
		}
		bases = append(bases, seg.BaseOffset())
	}
	return slices.Compact(bases), nil
}

// cutMarkersOfMissingFile removes what SkipDamage has appended to a segment while the one at the offset next was missing.
// It updates the size in the listing.
func (l *Log) cutMarkersOfMissingFile(seg *segment.Segment, next int64, found logDirListing) error {
	notes, sizes := l.notedHoles(), found.segments[seg.BaseOffset()]
	err := seg.ForEachValidBatch(0, seg.Size(), true, func(b batch.Batch, position int64) (bool, error) {
		if b.BaseOffset() >= next && notes.overlap(b.BaseOffset(), b.NextOffset()) && !notes.isBack(b) {
			sizes.Log = min(sizes.Log, position)
		} else {
			sizes.Log = seg.Size()
		}
		return true, nil
	})
	if err != nil || sizes.Log == seg.Size() {
		return err
	}
	f, err := l.dir.Open(logfiles.FileName(seg.BaseOffset(), logfiles.LogSuffix), os.O_WRONLY)
	if err != nil {
		return err
	}
	found.segments[seg.BaseOffset()] = sizes
	return errors.Join(f.Truncate(sizes.Log), f.Sync(), f.Close())
}

// putBack is the work that a start has left for the time when all logs are loaded, because a patch may write the checkpoints.
type putBack struct {
	log   *Log
	bases []int64
}

func (l *Log) queuePutBack(bases []int64) {
	if s := l.Store(); len(bases) > 0 {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.putBack = append(s.mu.putBack, putBack{l, bases})
	}
}

func (b putBack) finish() error {
	l := b.log
	for {
		known := l.allHoles(l.state.Load())
		switch err := b.patch(); {
		case err == nil:
			l.store.logger.Info("records that were damaged or missing are back", slog.String("dir", l.Dir()), slog.Any("segments", b.bases))
			return nil
		case !errors.Is(err, ErrStale) || slices.Equal(known, l.allHoles(l.state.Load())):
			return fmt.Errorf("%s has records again that were damaged or missing, and their transactions could not be indexed: %w", l.Dir(), err)
		}
	}
}

func (b putBack) patch() error {
	l, notes := b.log, b.log.notedHoles()
	for _, base := range b.bases {
		if seg := segmentAt(l.state.Load().segments, base); seg != nil {
			seg.MarkForRewrite()
		}
	}
	p, err := l.BeginPatch()
	if err != nil {
		return err
	}
	defer p.Close()
	p.putBack = notes
	if err := p.Prepare(); err != nil {
		return err
	}
	_, err = p.Install()
	return err
}
