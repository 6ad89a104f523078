package coordinator

import "errors"

var (
	// ErrLoading means that the shard is still loading its log. The caller should retry. It
	// corresponds to Kafka's COORDINATOR_LOAD_IN_PROGRESS.
	ErrLoading = errors.New("coordinator is loading its log")

	// ErrNotCoordinator means that this process does not lead the partition that stores the requested
	// state. Another broker may be the coordinator. It corresponds to Kafka's NOT_COORDINATOR.
	ErrNotCoordinator = errors.New("not the coordinator of this key")

	// ErrUnavailable means that the shard cannot answer now: its queue is full, it is
	// offline after a failure, or the process is stopping. The input may have taken effect.
	// Kafka's COORDINATOR_NOT_AVAILABLE.
	ErrUnavailable = errors.New("coordinator is not available")

	// ErrNotCommitted means that the shard handled the input, but its records were not
	// committed within Options.CommitTimeout. They may still take effect. Kafka's
	// COORDINATOR_NOT_AVAILABLE.
	ErrNotCommitted = errors.New("coordinator's log was not committed in time")
)

// AppendRejectedError is returned by Log.Append if the append failed and nothing was written. Only
// the current input fails; the shard keeps running. After any other error it is unknown which
// records were written.
type AppendRejectedError struct {
	Err error // The reason; never nil.
}

func (e *AppendRejectedError) Error() string { return "append refused: " + e.Err.Error() }

func (e *AppendRejectedError) Unwrap() error { return e.Err }
