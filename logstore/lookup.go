package logstore

import (
	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// Found is a record that was found by its timestamp.
type Found = segment.Found

// OffsetByTime returns the first record with a timestamp at or after tsMs; false if there is
// none. Timestamps need not increase. The result is exact, even inside a compressed batch.
func (l *Log) OffsetByTime(tsMs int64) (f Found, ok bool, err error) {
	err = l.withStateRetry(func(st *state) error {
		f, ok, err = l.offsetByTime(st, tsMs)
		return err
	})
	return f, ok, err
}

func (l *Log) offsetByTime(st *state, tsMs int64) (Found, bool, error) {
	for i, seg := range st.segments {
		newest, _, err := seg.Newest()
		if err != nil {
			return Found{}, false, l.ioError("look up a timestamp", err)
		}
		if newest < tsMs {
			continue
		}
		f, ok, err := seg.FirstAtOrAfter(tsMs, st.start, st.readLimitInSegment(i, st.end))
		if err != nil {
			return Found{}, false, l.ioError("look up a timestamp", err)
		}
		// Kafka searches only this segment. This code continues with the next segment if all
		// matching records in this one are below the log start offset.
		if ok {
			return f, true, nil
		}
	}
	return Found{}, false, nil
}

// OffsetOfMaxTime returns the first record with the newest timestamp of the log; false if the
// log is empty.
func (l *Log) OffsetOfMaxTime() (f Found, ok bool, err error) {
	err = l.withStateRetry(func(st *state) error {
		f, ok, err = l.offsetOfMaxTime(st)
		return err
	})
	return f, ok, err
}

func (l *Log) offsetOfMaxTime(st *state) (Found, bool, error) {
	best, bestTS, bestOffset := -1, int64(0), int64(0)
	for i, seg := range st.segments {
		ts, offset, err := seg.Newest()
		if err != nil {
			return Found{}, false, l.ioError("look up a timestamp", err)
		}
		if best < 0 || ts > bestTS {
			best, bestTS, bestOffset = i, ts, offset
		}
	}
	f, ok, err := st.segments[best].FirstNewest(bestTS, bestOffset, st.readLimitInSegment(best, st.end))
	if err != nil {
		return Found{}, false, l.ioError("look up a timestamp", err)
	}
	return f, ok, nil
}
