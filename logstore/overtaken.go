package logstore

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/logstore/compact"
)

// This file has what the owner of a replicated log must tell its cleaner. Each replica compacts by itself, and another
// one may still need a deletion: a tombstone or a transaction marker. See docs/internals/adr/0021-overtaken-replicas.md.

// overtakenName is the empty file that exists while Log.IsOvertaken is true.
const overtakenName = ".moldau_overtaken"

// deletionState is the part of a Log that concerns deletions.
type deletionState struct {
	hold      atomic.Pointer[func(time.Time) compact.Hold]
	overtaken atomic.Bool
	// removals goes up before and after compaction replaces segments from which it has removed deletions.
	removals atomic.Uint32
	// removedBelow is the offset after the last deletion that this process has removed.
	removedBelow atomic.Int64
}

// IsOvertaken reports whether the log may have records whose deletion it has missed. Such a log is not compacted,
// because an aborted record would replace the committed value of its key.
func (l *Log) IsOvertaken() bool { return l.deletions.overtaken.Load() }

// SetOvertaken changes the result of IsOvertaken durably. The log must have its files; see CreateFiles.
func (l *Log) SetOvertaken(overtaken bool) error {
	if l.IsOvertaken() == overtaken {
		return nil
	}
	l.writer.Lock()
	defer l.writer.Unlock()
	err := l.checkWritableLocked()
	if err != nil {
		return err
	}
	l.writer.touched = true
	if overtaken {
		if err = l.allowGaps(); err == nil {
			err = l.dir.ReplaceFile(overtakenName, nil)
		}
	} else {
		err = l.dir.DeleteDurably(overtakenName) // The replica may lead soon, and a crash must not make it doubt its log then.
	}
	if err != nil {
		return l.wrapIOError("write "+overtakenName, err)
	}
	l.deletions.overtaken.Store(overtaken)
	return nil
}

// TrimEndGap lowers the end of the log to its last batch, as a restart does. A truncation can end in a gap of compaction.
func (l *Log) TrimEndGap() error {
	l.writer.Lock()
	defer l.writer.Unlock()
	to := max(l.writer.tail.Load(), l.LocalStartOffset())
	if to >= l.EndOffset() {
		return nil
	}
	if err := l.checkOpen(); err != nil { // It completes a truncation, so it must not wait for the postponed steps of that.
		return err
	}
	return l.truncateToLocked(to)
}

// SetCleanerHold makes the cleaner ask hold before it plans a round. It calls hold without a lock.
func (l *Log) SetCleanerHold(hold func(now time.Time) compact.Hold) { l.deletions.hold.Store(&hold) }

func (l *Log) cleanerHold(now time.Time) compact.Hold {
	if hold := l.deletions.hold.Load(); hold != nil {
		return (*hold)(now)
	}
	return compact.Hold{End: math.MaxInt64}
}

// RemovedDeletions tells which deletions compaction has removed since the log was opened. count changes with each
// removal, and is -1 meanwhile. All were below the offset below.
func (l *Log) RemovedDeletions() (count, below int64) {
	if count = int64(l.deletions.removals.Load()); count%2 == 1 {
		count = -1
	}
	return count, l.deletions.removedBelow.Load()
}
