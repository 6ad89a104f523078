package logstore

import (
	"log/slog"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
)

// restartSuffix ends the name of an empty file that exists while a log skips to the offset in that name. The old segments go
// first. Without the file, a start after a crash would find a log that ends too early, and take its records for lost.
const restartSuffix = ".moldau_restart"

// restartAt is resetToEmptyAt for an offset beyond the end of a log on disk.
func (l *Log) restartAt(now time.Time, start int64) error {
	name := logfiles.FileName(start, restartSuffix)
	if err := l.dir.ReplaceFile(name, nil); err != nil {
		return l.markFailed(err)
	}
	if err := l.resetToEmptyAt(now, start); err != nil {
		return err
	}
	if err := l.dir.DeleteDurably(name); err != nil {
		return l.markFailed(err)
	}
	return nil
}

// finishRestart ends a restartAt that a crash has interrupted. files is the content of the log's directory.
func (l *Log) finishRestart(files fileStatsByName) error {
	for name := range files {
		start, suffix, ok := logfiles.ParseFileName(name)
		if !ok || suffix != restartSuffix {
			continue
		}
		if l.EndOffset() < start { // Otherwise the restart was done, or Apache Kafka has used the log since.
			l.store.logger.Warn("a crash has interrupted the restart of a log at a later offset, which is now finished", slog.String("dir", l.Dir()), slog.Int64("offset", start))
			l.writer.lostEnd, l.doubtfulEnd = nil, nil
			if err := l.TruncateFully(start); err != nil {
				return err
			}
		}
		if err := l.dir.DeleteDurably(name); err != nil {
			return err
		}
	}
	return nil
}
