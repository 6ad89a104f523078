package logstore

import (
	"slices"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// A full disk never fails a log. An operation that finds no space ends in one of two ways:
//
//   - If the log is still unchanged, or the change can be undone, it returns a *StorageError, and the caller tries again.
//   - Otherwise the operation succeeds in memory, and finishLocked postpones its remaining steps on disk. The files then
//     look as after a crash at that step, which a start can recover. The log serves reads. It rejects other changes and
//     flushes until the steps are done, and each attempted change and each maintenance retries them.
//
// A failed sync of records still fails the log whatever its cause, because the kernel may have dropped the data.

// postponedSteps is the rest of an operation that waits for disk space. It is immutable.
type postponedSteps struct {
	steps []func() error
	err   error // Of the first step.
}

// finishLocked runs the steps that bring the files up to date with a change that cannot be undone, after any that were
// postponed earlier. Each step must be safe to repeat. A lack of space postpones the remaining steps, and is no error.
// Any other error fails the log. The caller holds l.writer.
func (l *Log) finishLocked(steps ...func() error) error {
	if earlier := l.postponed.Load(); earlier != nil {
		steps = slices.Concat(earlier.steps, steps)
	}
	for i, step := range steps {
		switch err := step(); {
		case l.IsDiskFull(err):
			l.postponed.Store(&postponedSteps{steps[i:], err})
			l.requestFlushCheck()
			return nil
		case err != nil:
			return l.markFailed(err)
		}
	}
	l.postponed.Store(nil)
	return nil
}

// resumeLocked retries the postponed steps. It returns a *StorageError if the disk is still full. The caller holds l.writer.
func (l *Log) resumeLocked() error {
	if l.postponed.Load() == nil {
		return nil
	}
	if err := l.finishLocked(); err != nil {
		return err
	}
	return l.checkNothingPostponed()
}

// resume is resumeLocked for maintenance.
func (l *Log) resume() error {
	if l.postponed.Load() == nil {
		return nil
	}
	l.writer.Lock()
	defer l.writer.Unlock()
	return ignoreClosedOrFailedLogError(l.checkWritableLocked())
}

func (l *Log) checkNothingPostponed() error {
	if p := l.postponed.Load(); p != nil {
		return l.wrapIOError("finish an earlier change", p.err)
	}
	return nil
}

// IsDiskFull reports whether err is a lack of space that has not failed the log.
func (l *Log) IsDiskFull(err error) bool { return vfs.IsNoSpace(err) && l.Err() == nil }

// failUnlessDiskFull handles the error of a step that prepares an operation, and has left the log unchanged.
func (l *Log) failUnlessDiskFull(op string, err error) error {
	if l.IsDiskFull(err) {
		return l.wrapIOError(op, err)
	}
	return l.markFailed(err)
}
