package logstore

import "github.com/moldau-broker/moldau/logstore/internal/segment"

// TimestampAndOffset is the result of an offset lookup by timestamp.
type TimestampAndOffset = segment.TimestampAndOffset

// OffsetByTime finds the first record whose timestamp is at or after tsMs. ok is false if there is no such
// record. If it finds new corruption that may hide an earlier one, the error is a *CorruptRangeError. The search
// also works if the timestamps in the log are out of order. The result is exact, even inside a compressed batch.
func (l *Log) OffsetByTime(tsMs int64) (f TimestampAndOffset, ok bool, err error) {
	err = l.search(func(st *logState) error {
		f, ok, err = l.offsetByTime(st, tsMs)
		return err
	})
	return f, ok, err
}

// search is withView for a search by time. The search passes known corrupt ranges, and another reader may record one meanwhile.
func (l *Log) search(find func(*logState) error) error {
	wasSound := l.Corruption() == nil
	err := l.withView(find)
	if corrupt := l.Corruption(); err == nil && wasSound && corrupt != nil {
		return corrupt
	}
	return err
}

func (l *Log) offsetByTime(st *logState, tsMs int64) (TimestampAndOffset, bool, error) {
	for i, seg := range st.segments {
		isOlder, err := seg.IsOlderThan(tsMs)
		if err != nil {
			return TimestampAndOffset{}, false, l.wrapIOError("look up a timestamp", err)
		}
		if isOlder {
			continue
		}
		f, ok, err := seg.FindRecordByTimestamp(tsMs, st.start, st.list().EndOf(i))
		if err = l.checkSearch(st, i, f, err); err != nil {
			return TimestampAndOffset{}, false, err
		}
		// If all matching records in this segment are below the log start offset, ok is false, and
		// the search continues in the next segment. Kafka would stop here instead.
		if ok {
			return f.TimestampAndOffset, true, nil
		}
	}
	return TimestampAndOffset{}, false, nil
}

// OffsetOfMaxTimestamp finds the record with the highest timestamp in the log. If several records
// have that timestamp, it returns the first one. ok is false if the log is empty.
func (l *Log) OffsetOfMaxTimestamp() (f TimestampAndOffset, ok bool, err error) {
	err = l.search(func(st *logState) error {
		f, ok, err = l.offsetOfMaxTimestamp(st)
		return err
	})
	return f, ok, err
}

func (l *Log) offsetOfMaxTimestamp(st *logState) (TimestampAndOffset, bool, error) {
	best, bestTS, bestOffset := -1, int64(0), int64(0)
	for i, seg := range st.segments {
		ts, offset, err := seg.MaxTimestampAndOffset()
		if err != nil {
			return TimestampAndOffset{}, false, l.wrapIOError("look up a timestamp", err)
		}
		if best < 0 || ts > bestTS {
			best, bestTS, bestOffset = i, ts, offset
		}
	}
	f, ok, err := st.segments[best].FindMaxTimestampRecord(bestTS, bestOffset, st.list().EndOf(best))
	return f.TimestampAndOffset, ok, l.checkSearch(st, best, f, err)
}

// checkSearch takes the result of a search in the i-th segment. It prefers a corrupt range to the error of the search, which it explains.
func (l *Log) checkSearch(st *logState, i int, f segment.FoundRecord, err error) error {
	if corruption := l.check(st).Search(i, f); corruption != nil || err == nil {
		return corruption
	}
	return l.wrapIOError("look up a timestamp", err)
}
