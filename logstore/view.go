package logstore

import (
	"errors"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// View is a log at one moment: its segments and its offsets. All that a reader gets from one View fits together,
// whatever appends, retention and compaction do meanwhile, because the files of its segments stay until Release.
//
// Some changes cannot leave the old bytes in place: a truncation, a repair, a skipped corrupt range, and a move, which
// leaves dropped segments behind. The methods that read then return ErrStale, and the caller begins again with a new View.
//
// Any goroutine may use a View. Hold it for one request only, because it keeps disk space.
type View struct {
	log *Log
	st  *logState
}

// View returns the present state of the log. The caller must call Release once.
func (l *Log) View() View {
	for {
		st := l.state.Load()
		st.edits.views.Add(1)
		if l.state.Load().edits.views == st.edits.views { // Otherwise an edit may have looked at the count too early.
			return View{l, st}
		}
		st.edits.views.Add(-1)
	}
}

// Release ends the use of the view. A BatchSpan from it stays valid.
func (v View) Release() {
	if v.st.edits.views.Add(-1) < 0 {
		panic("BUG: a view of the log in " + v.log.Dir() + " was released twice")
	}
}

// CheckCurrent returns ErrStale if the methods that read would.
func (v View) CheckCurrent() error { return v.log.staleOr(v.st, nil) }

// ReadLimit says where a read stops.
type ReadLimit int64

// The limits that are offsets of a View.
const (
	ToEnd ReadLimit = -1 - iota
	ToHighWatermark
	ToLastStable
)

// ToSegment stops a read before the segment with the given base offset.
func ToSegment(base int64) ReadLimit { return ReadLimit(base) }

// Offset returns the first offset that a read with this limit does not return.
func (v View) Offset(limit ReadLimit) int64 { return v.position(limit).Offset }

func (v View) position(limit ReadLimit) logPosition {
	switch base := int64(limit); {
	case limit == ToHighWatermark:
		return v.st.hw
	case limit == ToLastStable:
		return v.st.stable
	case limit == ToEnd, base > v.st.end.Offset:
		return v.st.end
	default:
		return logPosition{Offset: base, Segment: base}
	}
}

// withView runs read with a view, and again with a new one as long as the result is stale.
func (l *Log) withView(read func(*logState) error) error {
	for {
		v := l.View()
		err := l.staleOr(v.st, read(v.st))
		if v.Release(); !errors.Is(err, ErrStale) {
			return err
		}
	}
}

// staleOr is called after a read from the segments of st, with its error or nil. It returns ErrStale if the read may
// have met other bytes than those of st, and otherwise err.
func (l *Log) staleOr(st *logState, err error) error {
	now, then := l.state.Load().edits, st.edits
	if now.overwrites != then.overwrites || now.views != then.views && errors.Is(err, logfiles.ErrRemoved) {
		return ErrStale
	}
	return err
}

// isCurrent reports whether what was read from a segment of st is still part of the log.
func (l *Log) isCurrent(st *logState, seg *segment.Segment) bool {
	return l.staleOr(st, nil) == nil && l.state.Load().has(seg) && !l.closed.Load()
}

// rememberViews is called with the state from before an edit that has dropped segments.
func (l *Log) rememberViews(old *logState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.viewed = append(l.mu.viewed, old)
	l.forgetReleasedViewsLocked()
}

func (l *Log) forgetReleasedViewsLocked() {
	l.mu.viewed = slices.DeleteFunc(l.mu.viewed, func(st *logState) bool { return st.edits.views.Load() == 0 })
}

// errNotYet makes RunMaintenance try a deletion again.
var errNotYet = errors.New("the files are still needed")

// purge removes the files of a dropped segment, unless a view has it.
func (l *Log) purge(seg *segment.Segment) error {
	l.mu.Lock()
	l.forgetReleasedViewsLocked()
	viewed := slices.ContainsFunc(l.mu.viewed, func(st *logState) bool { return st.has(seg) })
	l.mu.Unlock()
	if viewed {
		return errNotYet
	}
	return seg.Files().Purge()
}
