package logstore

import (
	"slices"
	"sync"
)

// Store.due lists the logs that wait for the next Store.RunMaintenance, so that idle logs cost nothing. It may have a log
// twice, and logs that the store does not have. A log that arrives by a move is always added, because Log.due may be
// set although only the list of the old store has the log.

// logList is a list to which any goroutine may add.
type logList struct {
	sync.Mutex // No other lock is taken under it.

	logs []*Log
}

func (d *logList) add(l *Log) {
	d.Lock()
	defer d.Unlock()
	d.logs = append(d.logs, l)
}

// requestFlushCheck asks the next call of Store.RunMaintenance to check whether this log or its creation needs a sync,
// and to take its high watermark into the next checkpoint.
func (l *Log) requestFlushCheck() {
	if !l.due.Load() && !l.due.Swap(true) {
		l.Store().due.add(l)
	}
}

// takeDueLogs empties the list. The result is ordered by topic and partition, so that a simulation repeats. The caller
// must clear Log.due before it looks at a log.
func (s *Store) takeDueLogs() []*Log {
	s.due.Lock()
	logs := s.due.logs
	s.due.logs = nil
	s.due.Unlock()
	s.mu.Lock()
	logs = slices.DeleteFunc(logs, func(l *Log) bool { return s.mu.logs[l.key()] != l && s.mu.metadata != l })
	s.mu.Unlock()
	slices.SortFunc(logs, compareLogs)
	return slices.Compact(logs)
}

func compareLogs(a, b *Log) int { return a.key().compare(b.key()) }
