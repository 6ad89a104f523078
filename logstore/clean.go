package logstore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/internal/mmap"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// errCleaningStopped ends a round of compaction early because the log was truncated, deleted or
// closed, because retention removed its segments, or because the broker stops. The log is
// unchanged.
var errCleaningStopped = errors.New("compaction was stopped")

// maxCleanedBytes is the largest size of a compacted segment, because indexes store positions
// in 31 bits.
const maxCleanedBytes = math.MaxInt32

// cleanBufferBytes is how many bytes are collected before they are written.
const cleanBufferBytes = 1 << 20

// planClean returns the plan for a round of compaction, and the closed segments.
func (l *Log) planClean(now time.Time, st *state) (compact.Plan, []compact.Segment, error) {
	rules := l.config.Load().cleanRules()
	if rules.MaxLag > 0 { // FirstTime may only be called with this lock.
		l.writer.Lock()
		defer l.writer.Unlock()
	}
	list := make([]compact.Segment, len(st.segments)-1)
	for i := range list {
		seg := st.segments[i]
		c := compact.Segment{Base: seg.Base(), End: st.segments[i+1].Base(), SizeBytes: seg.Size()}
		c.IndexBytes, c.TimesBytes = seg.IndexBytes()
		if rules.MinLag > 0 {
			at, err := newest(seg)
			if err != nil {
				return compact.Plan{}, nil, err
			}
			c.NewestMs = at.UnixMilli()
		}
		if rules.MaxLag > 0 {
			ts, ok, err := seg.FirstTime()
			if err != nil {
				return compact.Plan{}, nil, err
			}
			if ok {
				c.FirstMs = ts
			}
		}
		list[i] = c
	}
	p := compact.Make(list, rules, now, l.cleaned.Load(), st.start, st.end.Offset, st.stable.Offset)
	return p, list, nil
}

// compactionRound is one round of compaction of one log. Only the cleaner's goroutine uses it.
type compactionRound struct {
	ctx  context.Context
	log  *Log
	now  time.Time
	st   *state // At the beginning of the round. Only a truncation changes its closed segments.
	cfg  *Config
	opt  CleanerConfig
	pace *pacer
}

// run compacts the log. It returns statistics and the offset up to which the log is now
// compacted.
func (c *compactionRound) run(p compact.Plan, list []compact.Segment) (compact.Stats, int64, error) {
	// Sync the old segments before they leave the log.
	if err := c.log.flushSealed(); err != nil {
		return compact.Stats{}, 0, err
	}
	keys, err := c.index(p)
	if err != nil {
		return compact.Stats{}, 0, err
	}
	defer keys.Close()
	below := 0
	for below < len(list) && list[below].Base < keys.End() {
		below++
	}
	// Write the recovery point first, because compaction may remove the last batches of a
	// segment. If compaction is later turned off, crash recovery treats such a gap above the
	// recovery point as lost records; see gapAfter.
	if err := c.log.store.writePoints(); err != nil {
		return compact.Stats{}, 0, err
	}
	filter := compact.NewFilter(keys, c.now, c.cfg.DeleteRetention, c.log.Producers(), c.st.hw.Offset)
	from := 0
	for _, to := range compact.Groups(list[:below], compact.Limits{SizeBytes: c.cfg.SegmentBytes, IndexBytes: c.cfg.SegmentIndexBytes}) {
		if err := c.group(filter, c.st.segments[from:to], c.st.segments[to].Base()); err != nil {
			return filter.Stats(), 0, err
		}
		from = to
	}
	return filter.Stats(), keys.End(), nil
}

// stopped returns an error if the round must end.
func (c *compactionRound) stopped() error {
	l := c.log
	if c.ctx.Err() != nil || l.closed.Load() || l.Err() != nil || l.state.Load().cuts != c.st.cuts || !l.config.Load().Compact {
		return errCleaningStopped
	}
	return nil
}

// index returns a map from each key to its last offset, for the part of the log that is not
// compacted yet. The caller closes it.
func (c *compactionRound) index(p compact.Plan) (*compact.Map, error) {
	var txns compact.Txns
	aborted, err := c.st.abortedTxns(p.From, p.UpTo)
	if err != nil {
		return nil, err
	}
	txns.Expect(aborted)
	keys := compact.NewMap(p.From, c.opt.MapBytes, c.opt.MapLoad, c.log.store.cleanerSecret, mmap.Memory)
	var failed error
	err = c.st.batches(p.From, p.UpTo, false, func(b batch.Batch, err error) bool {
		if err == nil {
			err = c.stopped()
		}
		if err == nil {
			err = c.pace.spend(c.ctx, len(b))
		}
		room := true
		if err == nil {
			room, err = indexBatch(keys, &txns, b)
		}
		failed = err
		return err == nil && room
	})
	if err := errors.Join(err, failed); err != nil {
		keys.Close()
		return nil, err
	}
	if !keys.Full() {
		keys.Skip(p.UpTo)
	}
	return keys, nil
}

// indexBatch adds the keys of a batch to the map. It returns false if the map is full.
func indexBatch(keys *compact.Map, txns *compact.Txns, b batch.Batch) (room bool, err error) {
	switch {
	case b.NextOffset() <= keys.End():
		return true, nil
	case b.Control():
		if _, _, err := txns.Control(b); err != nil {
			return false, err
		}
	case !txns.Data(b):
		return keys.Add(b)
	}
	keys.Skip(b.NextOffset())
	return true, nil
}

// group merges segments into one, or into several if they are too large. end is the offset
// after the last source.
func (c *compactionRound) group(f *compact.Filter, sources []*segment.Segment, end int64) (err error) {
	w := &cleanWriter{c: c, next: sources[0].Base()}
	defer func() {
		if err != nil {
			err = errors.Join(err, w.deleteFiles())
		}
	}()
	changed := len(sources) > 1
	filled := sources[0].Base() // Base offset of the last source that has batches.
	for i, seg := range sources {
		upTo := end
		if i+1 < len(sources) {
			upTo = sources[i+1].Base()
		}
		aborted, err := c.st.abortedTxns(seg.Base(), upTo)
		if err != nil {
			return err
		}
		f.Expect(aborted)
		if seg.Size() > 0 {
			filled = seg.Base()
		}
		err = seg.Batches(0, seg.Size(), func(b batch.Batch, pos int64) (bool, error) {
			r, err := c.filter(f, seg, b, pos)
			if err != nil {
				return false, err
			}
			changed = changed || r.Changed
			return true, w.put(r)
		})
		if err != nil {
			return err
		}
	}
	if !changed {
		return w.deleteFiles() // Nothing changed, so the sources stay.
	}
	if err := w.finish(filled); err != nil {
		return err
	}
	return c.log.swap(c, sources, w.made, end)
}

// filter returns what remains of one batch.
func (c *compactionRound) filter(f *compact.Filter, seg *segment.Segment, b batch.Batch, pos int64) (compact.Result, error) {
	if err := c.stopped(); err != nil {
		return compact.Result{}, err
	}
	if err := b.CheckCRC(); err != nil {
		return compact.Result{}, &CorruptError{Path: seg.Path(), Position: pos, Reason: err.Error()}
	}
	r, err := f.Next(b)
	if err != nil {
		return compact.Result{}, &CorruptError{Path: seg.Path(), Position: pos, Reason: err.Error()}
	}
	return r, c.pace.spend(c.ctx, len(b)+len(r.Batch))
}

// cleanWriter writes the remaining batches of a group to .cleaned files.
type cleanWriter struct {
	c    *compactionRound
	made []*segment.Segment // The last one is being written.
	buf  []byte
	next int64 // Base offset of the next segment.
}

// put writes what remains of one batch.
func (w *cleanWriter) put(r compact.Result) error {
	if len(w.made) == 0 {
		if err := w.begin(); err != nil {
			return err
		}
	}
	if r.Batch == nil {
		return nil
	}
	cur := w.made[len(w.made)-1]
	size := cur.Size() + int64(len(w.buf))
	if size > 0 && (size+int64(len(r.Batch)) > maxCleanedBytes || r.Batch.LastOffset()-cur.Base() > maxRelative) {
		if r.Batch.LastOffset()-w.next > maxRelative {
			w.next = r.Batch.BaseOffset()
		}
		if err := errors.Join(w.flush(), w.begin()); err != nil {
			return err
		}
		cur = w.made[len(w.made)-1]
	}
	w.buf = append(w.buf, r.Batch...)
	w.next = r.Batch.NextOffset()
	if r.Aborted != nil {
		if err := cur.AddAborted(*r.Aborted); err != nil {
			return err
		}
	}
	if len(w.buf) >= cleanBufferBytes {
		return w.flush()
	}
	return nil
}

func (w *cleanWriter) begin() error {
	l := w.c.log
	seg := segment.New(l.pool, l.dir, w.next, w.c.cfg.IndexIntervalBytes, w.c.now)
	seg.SetSuffix(segment.CleanedSuffix)
	w.made = append(w.made, seg)
	return seg.Make(0)
}

func (w *cleanWriter) flush() error {
	if len(w.buf) == 0 {
		return nil
	}
	err := w.made[len(w.made)-1].WriteBatches(w.buf)
	w.buf = w.buf[:0]
	return err
}

// finish completes the files and syncs them and their names before anything else happens.
//
// After a crash, sources that still exist are recognized because their base offsets lie below
// the end of the new segments. If no batch at or above filled remains, an empty segment at
// filled marks the end. Otherwise an old source could come back and show a value that was
// deleted.
func (w *cleanWriter) finish(filled int64) error {
	if len(w.made) == 0 { // The sources had no batches.
		if err := w.begin(); err != nil {
			return err
		}
	}
	if err := w.flush(); err != nil {
		return err
	}
	if filled >= w.next && filled > w.made[len(w.made)-1].Base() {
		w.next = filled
		if err := w.begin(); err != nil {
			return err
		}
	}
	for _, seg := range w.made {
		if err := seg.Seal(); err != nil {
			return err
		}
		if err := seg.Sync(true); err != nil {
			return err
		}
	}
	return w.c.log.fs.SyncDir(w.c.log.Dir())
}

// deleteFiles deletes the files that were written.
func (w *cleanWriter) deleteFiles() error {
	var errs []error
	for _, seg := range w.made {
		errs = append(errs, seg.Remove())
	}
	w.made = nil
	return errors.Join(errs...)
}

// swap replaces the sources, which end at offset end, by the fresh segments, whose files are
// durable. Running reads of the sources continue. Appends wait meanwhile.
//
// After a crash, finishCompaction either undoes or completes a swap. It undoes it if there
// still is a .cleaned file, else it completes it. For that the .swap names must be durable
// before a source is removed, and the sources must be durably removed before a fresh file gets
// its final name.
func (l *Log) swap(c *compactionRound, sources, fresh []*segment.Segment, end int64) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	st := l.state.Load()
	at := slices.Index(st.segments, sources[0])
	switch {
	case c.stopped() != nil, at < 0, st.stable.Offset < end,
		len(st.segments)-at <= len(sources), !slices.Equal(st.segments[at:at+len(sources)], sources):
		return errCleaningStopped
	}
	l.writer.touched = true
	for _, seg := range slices.Backward(fresh) {
		if err := seg.Rename(segment.SwapSuffix); err != nil {
			return l.undoSwap(fresh, err)
		}
		if err := l.fs.SyncDir(l.Dir()); err != nil {
			return l.fail(fmt.Errorf("compaction: %w", err)) // The names may or may not be durable.
		}
	}
	for _, seg := range fresh {
		release, err := seg.Hold()
		if err != nil {
			return l.fail(fmt.Errorf("compaction: %w", err))
		}
		defer release()
	}
	l.publish(func(s *state) {
		s.segments = slices.Concat(s.segments[:at], fresh, s.segments[at+len(sources):])
		s.hw, s.stable, s.end = s.hw.moveToNextSegment(sources, end), s.stable.moveToNextSegment(sources, end), s.end.moveToNextSegment(sources, end)
		l.mu.recent.removeBelow(end)
	})
	if err := l.replaceFiles(sources, fresh); err != nil {
		return l.fail(fmt.Errorf("compaction: %w", err))
	}
	l.check()
	return nil
}

// undoSwap deletes the files of an incomplete swap. If that fails, the log must fail, because a
// later start would complete the swap.
func (l *Log) undoSwap(fresh []*segment.Segment, why error) error {
	for _, seg := range fresh {
		for _, suffix := range []string{segment.SwapSuffix, segment.CleanedSuffix} {
			seg.SetSuffix(suffix)
			if err := seg.Remove(); err != nil {
				return l.fail(fmt.Errorf("compaction: %w", errors.Join(why, err)))
			}
		}
	}
	if err := l.fs.SyncDir(l.Dir()); err != nil {
		return l.fail(fmt.Errorf("compaction: %w", errors.Join(why, err)))
	}
	return l.ioError("compact", why)
}

// replaceFiles removes the files of the sources and gives the fresh files their final names.
// The caller holds writer.
func (l *Log) replaceFiles(sources, fresh []*segment.Segment) error {
	due := l.store.now().Add(l.config.Load().FileDeleteDelay) // Not c.now, because the round may have taken longer than the delay.
	var gone []int64
	for _, seg := range sources {
		paths, err := seg.MarkDeleted()
		l.store.deleteLater(due, paths...)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(fresh, func(s *segment.Segment) bool { return s.Base() == seg.Base() }) {
			gone = append(gone, seg.Base())
		}
	}
	if err := l.fs.SyncDir(l.Dir()); err != nil {
		return err
	}
	l.sync.names.change()
	for _, seg := range fresh {
		if err := seg.Rename(""); err != nil {
			return err
		}
	}
	return l.removeSnapshots(func(offset int64) bool { return slices.Contains(gone, offset) })
}

// moveToNextSegment moves a mark from behind the last batch of the sources to the beginning of the segment
// that follows them.
func (m Mark) moveToNextSegment(sources []*segment.Segment, end int64) Mark {
	if m.Offset >= end && m.Segment >= sources[0].Base() && m.Segment < end {
		return Mark{m.Offset, end, 0}
	}
	return m
}

// abortedTxns is Aborted for one state of the log.
func (s *state) abortedTxns(from, upTo int64) (found []producer.Aborted, err error) {
	for i := s.segmentIndexOf(from); i < len(s.segments); i++ {
		more, err := s.segments[i].Aborted(from, upTo, func(a producer.Aborted) { found = append(found, a) })
		if err != nil || !more {
			return found, err
		}
	}
	return found, nil
}
