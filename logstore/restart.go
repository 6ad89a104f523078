package logstore

import (
	"bytes"
	"cmp"
	"fmt"
	"log/slog"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
)

// restartSuffix ends the name of a file that exists while a log skips to the offset in that name. The old segments go
// first. Without the file, a start after a crash would find a log that ends too early, and take its records for lost.
const restartSuffix = ".moldau_restart"

// restartOwner is the content of that file. A start deletes records on the file's word, so a copy must not count for another log.
func (l *Log) restartOwner() []byte {
	return fmt.Appendf(nil, "%s %d %x\n", l.topic, l.partition, l.TopicID())
}

// beginRestart must succeed before a log on disk is reset to an offset beyond its end.
func (l *Log) beginRestart(start int64) error {
	err := l.dir.ReplaceFile(logfiles.FileName(start, restartSuffix), l.restartOwner())
	if err != nil { // The log goes on, so the file must not empty it at the next start.
		return cmp.Or(l.failIf("truncation", l.endRestart(start)), err)
	}
	return nil
}

func (l *Log) endRestart(start int64) error {
	return l.dir.DeleteDurably(logfiles.FileName(start, restartSuffix))
}

// interruptedRestart is a restart whose file a start has found.
type interruptedRestart struct {
	log   *Log
	start int64
}

// findRestarts takes the content of the log's directory.
func (l *Log) findRestarts(files fileStatsByName) (found []interruptedRestart) {
	for name := range files {
		if start, suffix, ok := logfiles.ParseFileName(name); ok && suffix == restartSuffix {
			found = append(found, interruptedRestart{l, start})
		}
	}
	return found
}

// finish must wait until all logs are loaded. It may write the checkpoints, which would lack the others.
func (r interruptedRestart) finish() error {
	l, name := r.log, logfiles.FileName(r.start, restartSuffix)
	owner, err := l.dir.ReadFile(name)
	switch {
	case err != nil:
		return err
	case !bytes.Equal(owner, l.restartOwner()):
		l.store.logger.Warn("a file that would empty this log is damaged or belongs to another log; the file is deleted, and the records stay", slog.String("dir", l.Dir()), slog.String("file", name))
	case l.EndOffset() < r.start: // Otherwise the restart was done, or Apache Kafka has used the log since.
		l.store.logger.Warn("a crash has interrupted the restart of a log at a later offset, which is now finished", slog.String("dir", l.Dir()), slog.Int64("offset", r.start))
		l.forgetLostEnd()
		l.doubtfulEnd = nil
		if err := l.TruncateFully(r.start); err != nil {
			return err
		}
	}
	l.writer.Lock()
	defer l.writer.Unlock()
	return l.finishLocked(func() error { return l.endRestart(r.start) })
}
