package coordinator

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// Log is the log in which a shard stores its state: a topic partition or the metadata log. A
// Log value is valid for one term of leadership. After that leadership ends, Append returns an
// error that matches ErrNotCoordinator.
//
// The runtime calls Append from one goroutine at a time, and never during Replay.
type Log interface {
	// Append writes the records atomically as one batch with the given timestamp, and returns the
	// offset of the first record. It does not wait for the commit. An *AppendRejectedError means that
	// nothing was written and the log still works. After any other error, the runtime reloads the
	// shard. Append must not keep the records' bytes.
	Append(now time.Time, recs []Record) (base int64, err error)

	// LogEndOffset returns the log end offset, which the next appended record will get.
	LogEndOffset() int64

	// CommittedOffset returns the first offset that is not committed. It never decreases during one
	// term of leadership.
	CommittedOffset() int64

	// Err returns the error that stops the log from committing more records, for example a
	// failed fsync, or nil if the log works. The error is ErrNotCoordinator if another broker
	// should be the leader now.
	Err() error

	// OnCommit sets the callback that runs when the result of CommittedOffset or Err has changed.
	// Passing nil removes the callback. The callback may run on any goroutine, even during Append, and
	// must not block.
	OnCommit(func())

	// Replay calls f with all batches of the log in order, including uncommitted ones. f
	// must not keep a batch after it returns.
	Replay(ctx context.Context, f func(batch.Batch) error) error
}

// LossReporter is an optional interface of a Log that can lose committed records.
type LossReporter interface {
	// MayLackCommits reports whether committed records may have been lost since the last append.
	MayLackCommits() bool
}

// ErrorCodeForFailedAppend returns the error code for a client whose record could not be appended to
// the log. The code is normally COORDINATOR_NOT_AVAILABLE, which clients retry. If the record is too
// large, a retry cannot help, so the code is UNKNOWN_SERVER_ERROR, as in Kafka.
func ErrorCodeForFailedAppend(err error) int16 {
	if _, ok := errors.AsType[*batch.TooLargeError](err); ok {
		return kerr.UnknownServerError.Code
	}
	return kerr.CoordinatorNotAvailable.Code
}
