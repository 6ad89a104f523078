package manifest

import "fmt"

// The only replica of a partition can lose its files together with the journal that lists them. The manifest is then the
// evidence of what the log had. If the log ends below it, the log goes on at the manifest's end. If the log begins above
// it, the offsets in between are lost, and get an empty batch. In neither case does the manifest lose a record.

// describesLog reports whether the adopted manifest and the log are parts of one history, of which either may be longer.
func (w *Writer) describesLog(f Facts) bool {
	l := w.current
	return l != nil && !w.isFromBeforeRestore(l) && l.comparableEnd(f) == f.End && l.DivergesAt(f.Epochs, f.End) == min(l.End, f.End)
}

// ResumeAt returns the offset at which the caller must let the log go on, because it has lost records that were uploaded.
// The writer waits until then. The result is 0 if the log reaches the end of the manifest.
func (w *Writer) ResumeAt() int64 { return w.resumeAt }

// reachDisk extends the first manifest up to the first offset on disk. It may return a task that must come first.
func (w *Writer) reachDisk(l *Manifest, f Facts) Task {
	from, e := max(l.End, l.Start, f.Start), w.uploaded
	if w.uploaded = nil; from >= f.LocalStart {
		return Task{}
	}
	if e == nil || e.Base != from || e.End != f.LocalStart {
		epoch := max(EpochAt(l.Epochs, l.End), EpochAt(f.Epochs, from))
		return Task{Kind: Upload, From: from, To: f.LocalStart, Lost: &epoch, ID: ObjectID{w.term, w.rng.Uint64()}}
	}
	w.append(l, *e, f)
	w.notices = append(w.notices, fmt.Errorf("neither the bucket nor the only replica has the offsets %d to %d; "+
		"unless they were deleted, their records are lost with the replica's files", e.Base, e.End-1))
	return Task{}
}
