package logstore

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"log/slog"
	"slices"

	"github.com/moldau-broker/moldau/internal/tagged/logreport"
)

// lossNotesName is the file that keeps the losses of a log, in case the metadata lacks them. To give a hole up can remove all
// that has shown it, so after a restart it would pass for the work of compaction.
const lossNotesName = ".moldau_losses"

// UnknownMirror is the MirrorSinceMs of a loss that SkipDamage has noted, until the owner of the log notes it, too.
const UnknownMirror = -1

// lossNotes is the state of that file. Log.list guards it.
type lossNotes struct {
	losses []logreport.Loss
	isDue  bool // The file lacks a change.
}

// NoteLosses adds to NotedLosses, and syncs if one is new. A failure is only logged, because readers must go on with a full disk.
func (l *Log) NoteLosses(losses ...logreport.Loss) {
	id := l.TopicID()
	l.list.Lock()
	defer l.list.Unlock()
	n := &l.list.notes
	wasDue := n.isDue
	for _, loss := range losses {
		i := slices.IndexFunc(n.losses, func(known logreport.Loss) bool { known.MirrorSinceMs = loss.MirrorSinceMs; return known == loss })
		if i < 0 {
			n.losses, n.isDue = append(n.losses, loss), true
		} else if n.losses[i] != loss && n.losses[i].MirrorSinceMs == UnknownMirror {
			n.losses[i], n.isDue = loss, true
		}
	}
	if !n.isDue || l.closed.Load() {
		return
	}
	text, _ := json.Marshal(n.losses) // It has only numbers.
	err := l.dir.ReplaceFile(lossNotesName, l.sealLossNotes(id, text))
	if err != nil && !wasDue {
		l.store.logger.Warn("lost records not noted; after a restart, a table may name no gap for them", slog.String("dir", l.Dir()), slog.Any("err", err))
	}
	n.isDue = err != nil
}

// NotedLosses returns what this log has given up, or was about to, also in earlier runs.
func (l *Log) NotedLosses() []logreport.Loss {
	l.list.Lock()
	defer l.list.Unlock()
	return slices.Clone(l.list.notes.losses)
}

// ForgetLosses empties NotedLosses if the stored losses cover them all, and the log starts behind them. Until then
// they are needed, because a repair of the metadata can take the stored ones.
func (l *Log) ForgetLosses(stored []logreport.Loss) {
	start := l.StartOffset()
	isNeeded := func(loss logreport.Loss) bool { return loss.To > start || !loss.IsCoveredBy(stored) }
	l.list.Lock()
	defer l.list.Unlock()
	if len(l.list.notes.losses) > 0 && !slices.ContainsFunc(l.list.notes.losses, isNeeded) {
		l.list.notes = lossNotes{}
		_ = l.dir.Delete(lossNotesName) // Otherwise the next start does it.
	}
}

// noteHole comes before a hole is given up. The note stays if that fails, because the bytes may have changed by then.
func (l *Log) noteHole(h Hole) {
	losses := []logreport.Loss{{From: h.From, To: h.To, MirrorSinceMs: UnknownMirror}}
	for _, g := range l.guessesAt([]Hole{h}) {
		losses = append(losses, logreport.Loss{From: g.From, To: g.To, IsGuessedAbort: true, MirrorSinceMs: UnknownMirror})
	}
	l.NoteLosses(losses...)
}

func (l *Log) readLossNotes(files fileStatsByName) error {
	if _, exists := files[lossNotesName]; !exists {
		return nil
	}
	text, err := l.readIfExists(lossNotesName)
	if err != nil {
		return err
	}
	var losses []logreport.Loss
	list, _, _ := bytes.Cut(text, []byte("\n"))
	if !bytes.Equal(text, l.sealLossNotes(l.TopicID(), list)) || json.Unmarshal(list, &losses) != nil {
		const aside = lossNotesName + ".damaged"
		if err = l.dir.ReplaceFile(aside, text); err == nil {
			err = l.dir.Delete(lossNotesName)
		}
		l.store.logger.Warn("a list of lost records is damaged or of another partition, and is set aside; a table may name no gap for them",
			slog.String("path", l.filePath(aside)), slog.Any("err", err))
		return nil
	}
	l.list.notes.losses = slices.DeleteFunc(losses, func(loss logreport.Loss) bool { return loss.From < 0 || loss.To <= loss.From }) // No controller stores those.
	return nil
}

// sealLossNotes adds a checksum that also covers the partition. The metadata would keep a wrong loss for good.
func (l *Log) sealLossNotes(topicID [16]byte, list []byte) []byte {
	return fmt.Appendf(nil, "%s\n%08x\n", list, crc32.Checksum(fmt.Appendf(nil, "%x %d %s", topicID, l.Partition(), list), castagnoli))
}
