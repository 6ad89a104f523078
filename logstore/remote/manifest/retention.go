package manifest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/retention"
)

// This file has the part of the Writer that removes things: expired segments, old manifests, and objects that no
// manifest names.

// chores is the work that no upload waits for. A crash loses it, and the next writer finds it again.
type chores struct {
	oldManifests []string // Old manifests and claims in the last listing.
	garbage      []string // Other objects to delete.
	// deleting is the end of the expired segments in garbage. It becomes deleted when garbage is empty.
	deleting, deleted int64

	// mustSweep is true if there may be objects that no manifest names, since sweepSinceMs.
	mustSweep    bool
	sweepSinceMs int64
	sweepsAll    bool // The sweep belongs to a purge.
	sweepsOff    bool // The last sweep has found manifests in OffFolder, so the next one waits for the Hold.

	held bool // The Hold keeps a deletion back that is due.
}

// IsHeld reports whether a deletion waits only for Facts.Hold. The caller need not look at the backup otherwise.
func (w *Writer) IsHeld() bool { return w.chores.held }

// deletesPerTask keeps a long deletion from delaying uploads.
const deletesPerTask = 32

// trimsPerDelay bounds the number of trims in a manifest. They share a time, so objects stay up to 3 % longer.
const trimsPerDelay = 32

func (l *Manifest) raiseStart(nowMs int64, f Facts, start int64) {
	l.Start = max(l.Start, start)
	below, last := min(l.Start, l.End), Trim{Start: l.Deleted, AtMs: -1}
	if n := len(l.Trims); n > 0 {
		last = l.Trims[n-1]
	}
	switch {
	case below <= last.Start:
	case nowMs <= last.AtMs:
		l.Trims[len(l.Trims)-1].Start = below
	default:
		l.Trims = append(l.Trims, Trim{below, nowMs + min(f.DeleteDelayMs/trimsPerDelay, maxTrimStepMs)})
	}
	for len(l.Trims) > 1 && nowMs-l.Trims[1].AtMs >= f.DeleteDelayMs { // A Hold may last for months.
		l.Trims = l.Trims[1:]
	}
}

// maxTrimStepMs is an hour. It keeps a trim's time sane if the delay is huge and is lowered later.
const maxTrimStepMs = 3_600_000

// Start returns the log start offset that the manifest and retention ask for. The caller must raise the log's to
// it. This needs no store, so records also expire during an outage.
func (w *Writer) Start(nowMs int64, f Facts) int64 {
	l := w.Confirmed()
	if l == nil || f.Purge {
		return f.Start
	}
	start := max(f.Start, l.Start)
	entries, load := w.pageAt(start)
	if load.Kind != None {
		return start
	}
	entries = Above(entries, start)
	total := f.BytesAbove + sumBytes(Above(l.Entries, start))
	if pages := Above(l.Pages, start); len(pages) > 0 {
		total += sumBytes(entries) + sumBytes(pages[1:])
	}
	for i, e := range entries {
		tooOld, tooMuch := false, f.RetentionBytes >= 0 && total-e.SizeBytes >= f.RetentionBytes
		if r := f.Retention; r != nil {
			written := w.writeTime(nowMs, f, entries[i:])
			hasStayed := func(byAge bool) bool {
				stay := r.MinStay(e.End, byAge)
				return stay == 0 || r.IsOver(stay, written)
			}
			newest := written
			if e.MaxTimestampMs >= 0 {
				newest = time.UnixMilli(e.MaxTimestampMs)
			}
			tooOld, tooMuch = r.Age >= 0 && r.IsOver(r.Age, newest) && hasStayed(true), tooMuch && hasStayed(false)
		}
		if !tooOld && !tooMuch {
			break
		}
		start, total = e.End, total-e.SizeBytes
	}
	return start
}

// writeTime returns when the first of the entries was written. If its time is in the future, that of a later one is a bound.
func (w *Writer) writeTime(nowMs int64, f Facts, entries []Entry) time.Time {
	i := slices.IndexFunc(entries, func(e Entry) bool { return !retention.IsFuture(time.UnixMilli(e.WrittenMs), time.UnixMilli(nowMs)) })
	ms := entries[max(i, 0)].WrittenMs
	if entries[0].ID.Generation < w.term.Generation {
		ms = max(ms, f.RestoredMs)
	}
	return time.UnixMilli(ms)
}

// pageAt returns the page with the first entry that ends above offset, or the manifest's own entries. If that page is
// not in memory, it returns the task that loads it.
func (w *Writer) pageAt(offset int64) ([]Entry, Task) { return w.pageOf(w.current, offset) }

// pageOf is pageAt for any manifest.
func (w *Writer) pageOf(l *Manifest, offset int64) ([]Entry, Task) {
	page, ok := l.PageAt(offset)
	if !ok {
		return l.Entries, Task{}
	}
	if entries, ok := w.pages[page.ID]; ok {
		return entries, Task{}
	}
	return nil, Task{Kind: Get, Key: page.PageKey(), page: page}
}

func (w *Writer) nextChore(nowMs int64, f Facts) Task {
	l, c := w.current, &w.chores
	c.held = false
	first, _ := l.PageAt(l.Deleted)
	atStart, _ := l.PageAt(max(f.Start, l.Start))
	maps.DeleteFunc(w.pages, func(id ObjectID, _ []Entry) bool { return id != first.ID && id != atStart.ID })
	if _, load := w.pageAt(max(f.Start, l.Start)); load.Kind != None && (f.Retention != nil && f.Retention.Age >= 0 || f.RetentionBytes >= 0) {
		return load
	}
	if len(c.oldManifests) == 0 && len(c.garbage) == 0 {
		if load := w.collectExpired(nowMs, f); load.Kind != None {
			return load
		}
	}
	if keys := slices.Concat(c.oldManifests, c.garbage[:min(len(c.garbage), deletesPerTask)]); len(keys) > 0 {
		return Task{Kind: Delete, Keys: keys[:min(len(keys), deletesPerTask)]}
	}
	if c.mustSweep && nowMs-c.sweepSinceMs >= f.DeleteDelayMs {
		if f.Hold.Any && (f.Purge || c.sweepsOff) {
			c.held = true
			return Task{}
		}
		c.sweepsAll = f.Purge
		if len(l.Pages) > 0 && len(l.Entries) > 0 { // Uploads go to the end, so what they leave is there, too.
			return Task{Kind: List, After: fmt.Sprintf("%020d", l.Entries[0].Base)}
		}
		return Task{Kind: List}
	}
	return Task{}
}

// collectExpired adds the objects below the newest trim that is due to the garbage, at most one page of them. It may
// return a task that must come first.
func (w *Writer) collectExpired(nowMs int64, f Facts) Task {
	l, c := w.current, &w.chores
	below := l.Deleted
	for _, t := range l.Trims {
		if nowMs-t.AtMs >= f.DeleteDelayMs {
			below = t.Start
		}
	}
	if f.Hold.Limited && below > max(f.Hold.Below, l.Deleted) {
		below, c.held = f.Hold.Below, true
	}
	if below <= max(l.Deleted, c.deleted) {
		return Task{}
	}
	entries, load := w.pageAt(l.Deleted)
	if load.Kind != None {
		return load
	}
	if page, ok := l.PageAt(l.Deleted); ok {
		below = min(below, page.End)
	}
	for _, e := range Above(entries, l.Deleted) {
		if e.End <= below {
			c.garbage = append(c.garbage, e.LogKey(), e.AuxKey())
		}
	}
	if c.deleting = below; len(c.garbage) == 0 {
		c.deleted = below
	}
	return Task{}
}

func (w *Writer) applyChore(t Task, r Result) error {
	c := &w.chores
	switch t.Kind {
	case Get:
		entries, err := DecodePage(t.page, r.Data)
		if err != nil {
			return fmt.Errorf("%s: %w", t.Key, err)
		}
		w.pages[t.page.ID] = entries
	case Delete:
		n := min(len(c.oldManifests), len(t.Keys))
		if c.oldManifests, c.garbage = c.oldManifests[n:], c.garbage[len(t.Keys)-n:]; len(c.garbage) == 0 {
			c.deleted = c.deleting
		}
	default:
		if !c.sweepsAll && !c.sweepsOff && slices.ContainsFunc(r.Keys, isOff) {
			c.sweepsOff = true
			return nil
		}
		c.mustSweep, c.sweepsOff, c.garbage = false, false, append(c.garbage, w.unnamed(r.Keys, t.After != "")...)
	}
	return nil
}

func isOff(key string) bool { return strings.HasPrefix(key, OffFolder) }

// unnamed returns the keys of the objects that no manifest names or ever will. A lower term can confirm nothing
// more, and a higher one goes on from a confirmed manifest of this writer.
func (w *Writer) unnamed(keys []string, skipsPages bool) (garbage []string) {
	l, isTruncatedCopy := w.current, func(key string) bool { return strings.HasPrefix(key, TruncatedFolder) }
	if len(l.Pages) > 0 && !skipsPages || slices.ContainsFunc(keys, isTruncatedCopy) && !w.chores.sweepsAll {
		return nil
	}
	named := map[ObjectID]bool{}
	for _, e := range l.Entries {
		named[e.ID] = true
	}
	for _, key := range keys {
		id, ok := ParseObjectID(key)
		isNamed := named[id]
		if strings.HasPrefix(key, PageFolder) {
			isNamed = slices.ContainsFunc(l.Pages, func(p Entry) bool { return p.ID == id })
		}
		// An older generation's objects may serve another restore.
		if isTruncatedCopy(key) || isOff(key) || ok && !isNamed && id.Generation == w.term.Generation && id.Epoch <= w.term.Epoch {
			garbage = append(garbage, key)
		}
	}
	return garbage
}
