// Package logerr has the errors that package logstore shares with the packages below it. Package logstore exports and
// describes their types.
package logerr

import (
	"errors"
	"fmt"
)

// ErrStale means that the log has changed under a reader or a job.
var ErrStale = errors.New("the log has changed meanwhile")

// StorageError means that a disk operation failed. The log is unchanged.
type StorageError struct {
	Op  string // The operation, such as "append", "roll" or "read".
	Dir string // The partition's directory.
	Err error
}

// Storage returns a *StorageError.
func Storage(op, dir string, err error) error { return &StorageError{op, dir, err} }

func (e *StorageError) Error() string {
	return fmt.Sprintf("%s in %s: %v", e.Op, e.Dir, e.Err)
}

func (e *StorageError) Unwrap() error { return e.Err }

// LogFailedError means that the log refuses writes until the broker restarts.
type LogFailedError struct {
	Dir string
	Err error // The error that caused this state.
}

func (e *LogFailedError) Error() string {
	return fmt.Sprintf("log in %s refuses writes until restart: %v", e.Dir, e.Err)
}

func (e *LogFailedError) Unwrap() error { return e.Err }

// CorruptRangeError means that records cannot be read because they are in a corrupt range.
type CorruptRangeError struct {
	Dir      string
	From, To int64 // The offsets [From, To).
}

func (e *CorruptRangeError) Error() string {
	return fmt.Sprintf("offsets %d to %d of the log in %s are damaged", e.From, e.To-1, e.Dir)
}
