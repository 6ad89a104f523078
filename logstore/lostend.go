package logstore

import (
	"log/slog"
	"math"
)

// lostEndName is the empty file that exists from before a damaged end is cut off until the log goes on. Without it, a start
// after a second crash would see a whole log. The replica could lead without committed records, or commit aborted ones.
const lostEndName = ".moldau_lost_end"

// setLostEnd must come before the cut. The caller holds l.writer, or loads the log.
func (l *Log) setLostEnd(lost *lostBatches) {
	if l.writer.lostEnd = lost; !lost.damaged || l.writer.hasLostEndFile {
		return
	}
	l.writer.hasLostEndFile = true
	if err := l.dir.ReplaceFile(lostEndName, nil); err != nil { // A broker must be able to start on a full disk.
		l.store.logger.Warn("the loss of a log's end is not stored, and the next start will not know of it", slog.String("dir", l.Dir()), slog.Any("err", err))
	}
}

// resumeLostEnd is for a loaded log that has the file. A broker stops cleanly only after it has reported its losses.
func (l *Log) resumeLostEnd() {
	l.writer.hasLostEndFile = true
	switch {
	case l.writer.lostEnd != nil:
		l.writer.lostEnd.damaged = true
	case l.store.clean:
		l.deleteLostEndFile()
	default:
		l.writer.lostEnd = &lostBatches{from: l.EndOffset(), to: math.MaxInt64, damaged: true}
	}
}

// forgetLostEnd is for a log that has gone on. The caller holds l.writer.
func (l *Log) forgetLostEnd() {
	l.writer.lostEnd = nil
	l.deleteLostEndFile()
}

func (l *Log) deleteLostEndFile() {
	if l.writer.hasLostEndFile { // Durably, because the replica would count as lost again.
		l.writer.hasLostEndFile = l.dir.DeleteDurably(lostEndName) != nil
	}
}
