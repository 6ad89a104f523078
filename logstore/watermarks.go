package logstore

import "slices"

// The checkpoint of high watermarks is written every few seconds. To read all logs each time would be much of the work
// of a node with many idle ones. So the maintenance reads only those that were due (due.go) since the last time.

func (s *Store) writeHighWatermarks() error {
	s.pointsFile.Lock()
	defer s.pointsFile.Unlock()
	return s.writeHighWatermarksLocked()
}

func (s *Store) writeHighWatermarksLocked() error {
	return s.highWatermarks.writeCollected(s, s.collectAllHighWatermarks)
}

// updateHighWatermarks has the effect of writeHighWatermarks, if no other logs than the given ones have changed since
// the last call.
func (s *Store) updateHighWatermarks(changed map[*Log]struct{}) error {
	s.pointsFile.Lock()
	defer s.pointsFile.Unlock()
	return s.highWatermarks.writeCollected(s, func(empty offsetList) offsetList {
		if all, ok := s.collectChangedHighWatermarks(empty, changed); ok {
			return all
		}
		return s.collectAllHighWatermarks(empty)
	})
}

func (s *Store) collectAllHighWatermarks(empty offsetList) offsetList {
	if s.pointsFile.watermarksOf = s.sortedLogs(); s.hasFailedLogs() {
		s.pointsFile.watermarksOf = nil
	}
	return s.collectCheckpointOffsets(empty, (*Log).highWatermarkForCheckpoint, func(p checkpointOffsets) int64 { return p.hw })
}

// collectChangedHighWatermarks returns false if an entry of the file must come or go.
func (s *Store) collectChangedHighWatermarks(empty offsetList, changed map[*Log]struct{}) (all offsetList, ok bool) {
	logs := s.pointsFile.watermarksOf
	if logs == nil || s.highWatermarks.mayBeStale || s.hasFailedLogs() || !slices.Equal(logs, s.sortedLogs()) {
		return nil, false
	}
	all = slices.Insert(empty, 0, s.highWatermarks.most...)
	for l := range changed {
		if i, found := slices.BinarySearchFunc(logs, l, compareLogs); !found || logs[i] != l {
			continue // It is the metadata log, or it is deleted.
		}
		offset, needsEntry := l.highWatermarkForCheckpoint()
		i, hasEntry := all.find(l.key())
		if hasEntry != needsEntry {
			return nil, false
		}
		if hasEntry {
			all[i].Offset = offset
		}
	}
	return all, true
}

// highWatermarkForCheckpoint returns false for a new log, because an entry tells the next start that the log's topic id
// was synced.
func (l *Log) highWatermarkForCheckpoint() (int64, bool) {
	return l.HighWatermark(), l.onDisk.Load() && !l.sync.isNew.Load()
}

func (s *Store) hasFailedLogs() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mu.failed) > 0
}
