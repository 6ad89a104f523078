package manifest

import (
	"errors"
	"fmt"
)

// A second unclean election can bring back a leader whose records the first has removed from the manifest. If they have left its
// disk, only a manifest in TruncatedFolder still names them. The writer then goes on from that one, and quarantines the newest.

// recall is the search for such a manifest.
type recall struct {
	missing    *MissingError // What the writer reports if there is none.
	isListed   bool
	left       []Version // The manifests in TruncatedFolder that were not read yet, newest first.
	candidate  *Manifest
	corruption error // Of a manifest that was passed over.
}

// beginRecalledManifest begins the first manifest from one that was quarantined, or stalls the writer. It may return a task that must come first.
func (w *Writer) beginRecalledManifest(nowMs int64, f Facts) Task {
	r := w.recall
	if !r.isListed {
		return Task{Kind: List, Key: TruncatedFolder}
	}
	if r.candidate != nil && r.candidate.leadsToDisk(f) {
		if task, ok := w.goOnFrom(nowMs, r.candidate.Clone(), f); ok {
			return task
		}
	}
	if r.candidate = nil; len(r.left) > 0 {
		return Task{Kind: Get, Key: r.left[0].QuarantineKey(TruncatedFolder)}
	}
	w.endRecall(nowMs, nil)
	return Task{}
}

// leadsToDisk reports whether the manifest has the last record that has left a log's disk. An unknown epoch proves nothing.
func (l *Manifest) leadsToDisk(f Facts) bool {
	last := f.LocalStart - 1
	epoch := EpochAt(f.Epochs, last)
	return l.Start <= last && last < l.End && epoch >= 0 && epoch == EpochAt(l.Epochs, last)
}

// goOnFrom stores l as the first manifest, or returns a task that must come first. ok is false if objects of l are gone.
func (w *Writer) goOnFrom(nowMs int64, l *Manifest, f Facts) (_ Task, ok bool) {
	// Below the fork, both manifests name the same objects, so the deletions of the newest one count.
	newest := w.current
	fork := newest.DivergesAt(f.Epochs, f.End)
	l.raiseStart(nowMs, f, min(newest.Start, fork))
	if deleted := min(newest.Deleted, fork); deleted > l.Deleted {
		l.dropBelow(deleted)
	}
	// The oldest objects go first. This one may have gone with a segment that the fork has removed, or by a third history.
	start := max(l.Start, f.Start)
	entries, load := w.pageOf(l, start)
	if entries = Above(entries, start); len(entries) == 0 {
		return load, load.Kind != None
	}
	if isStored, known := w.isStored[entries[0].stem()]; !isStored {
		return Task{Kind: List, Key: entries[0].stem()}, !known
	}
	end := l.DivergesAt(f.Epochs, f.End)
	page, load := w.pageOf(l, end)
	if load.Kind != None {
		return load, true
	}
	l.Truncate(end, page)
	if fork < newest.End {
		w.quarantine(newest, fork)
	}
	w.recall, l.Version = nil, newest.Version // The next number must be above that of the newest.
	w.storeFirst(nowMs, l)
	return Task{}, true
}

// applyRecall takes the result of a task that reads TruncatedFolder.
func (w *Writer) applyRecall(t Task, result Result) error {
	r := w.recall
	if t.Kind == List {
		for _, key := range result.Keys {
			// In another generation, the same epoch does not mean the same records.
			if v, ok := ParseVersion(Folder + key[len(TruncatedFolder):]); ok && v.Generation == w.term.Generation {
				r.left = append(r.left, v)
			}
		}
		r.isListed = true
		return nil
	}
	l, err := Decode(r.left[0], result.Data)
	switch {
	case errors.Is(err, ErrCorrupt): // An older one may do.
		r.corruption = fmt.Errorf("%s: %w", t.Key, ErrCorrupt)
	case err != nil:
		return fmt.Errorf("%s: %w", t.Key, err)
	default:
		r.candidate = l
	}
	r.left = r.left[1:]
	return nil
}

// endRecall stalls the writer. It begins again after a pause, because the objects may come back.
func (w *Writer) endRecall(nowMs int64, err error) {
	w.fail(nowMs, manifestLane, errors.Join(w.recall.missing, w.recall.corruption, err))
	w.phase, w.current, w.recall = listing, nil, nil
	clear(w.isStored)
}
