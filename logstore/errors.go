package logstore

import (
	"fmt"
	"os"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logerr"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// ErrStale means that the log has changed under a View or a job, so that the result no longer fits. The call has
// changed nothing, and the caller may begin again.
var ErrStale = logerr.ErrStale

// CorruptRange is a part of a segment whose bytes are not those that were written.
type CorruptRange = segment.CorruptRange

// CorruptFileError says why a checkpoint or meta.properties cannot be decoded.
type CorruptFileError = checkpoint.CorruptFileError

// OffsetOutOfRangeError means that an offset is outside the log.
type OffsetOutOfRangeError struct {
	Want       int64
	Start, End int64 // The log contains [Start, End).
}

func (e *OffsetOutOfRangeError) Error() string {
	return fmt.Sprintf("offset %d outside log [%d, %d)", e.Want, e.Start, e.End)
}

// UnexpectedAppendOffsetError means that a follower received a batch below the end of its log.
type UnexpectedAppendOffsetError struct {
	Base, End int64 // First offset of the batch, and end of the log.
}

func (e *UnexpectedAppendOffsetError) Error() string {
	return fmt.Sprintf("batch at offset %d cannot follow a log that ends at %d", e.Base, e.End)
}

// BatchTooLargeError means that a batch is larger than the maximum segment size. It corresponds to
// Kafka's error code RECORD_LIST_TOO_LARGE.
type BatchTooLargeError struct {
	SizeBytes, SegmentBytes int64
}

func (e *BatchTooLargeError) Error() string {
	return fmt.Sprintf("batch of %d bytes exceeds the topic's segment.bytes of %d", e.SizeBytes, e.SegmentBytes)
}

// StorageError means that a disk operation failed. The log is unchanged. The error corresponds to
// Kafka's error code KAFKA_STORAGE_ERROR.
type StorageError = logerr.StorageError

// LogFailedError means that the log refuses writes until the broker restarts, because a sync failed
// or an incomplete write could not be undone. It corresponds to Kafka's error code KAFKA_STORAGE_ERROR.
type LogFailedError = logerr.LogFailedError

// CorruptRangeError means that records cannot be read because their segment is corrupt, and that another
// replica may have them. See Repair.Refill and Salvage. The error corresponds to Kafka's error code KAFKA_STORAGE_ERROR.
type CorruptRangeError = logerr.CorruptRangeError

// CorruptSegmentError means that there is no valid batch at a position of a segment.
type CorruptSegmentError = segment.CorruptBatchError

// DirLockedError means that another process uses the data directory.
type DirLockedError struct {
	Dir string
	Err error
}

func (e *DirLockedError) Error() string {
	return fmt.Sprintf("data directory %s is in use by another process (%v); stop that one or choose another log.dirs", e.Dir, e.Err)
}

func (e *DirLockedError) Unwrap() error { return e.Err }

// DirNotWritableError means that the data directory cannot be written.
type DirNotWritableError struct {
	Dir string
	Err error
}

func (e *DirNotWritableError) Error() string {
	return fmt.Sprintf("data directory %s is not writable%s: %v; check its owner and mode, and that the volume is mounted read-write",
		e.Dir, formatProcessUIDAndGID(), e.Err)
}

func (e *DirNotWritableError) Unwrap() error { return e.Err }

// formatProcessUIDAndGID returns the user and group id of this process for an error message. It
// returns "" on Windows.
func formatProcessUIDAndGID() string {
	uid := os.Getuid()
	if uid < 0 {
		return ""
	}
	return fmt.Sprintf(" by uid %d, gid %d", uid, os.Getgid())
}

// FormatTooNewError means that a file has a newer format version than this broker can read.
type FormatTooNewError struct {
	Path       string
	Have, Want int // Version of the file, and the newest version that this release can read.
}

func (e *FormatTooNewError) Error() string {
	return fmt.Sprintf("%s has version %d and this release reads up to %d; start the release that wrote it", e.Path, e.Have, e.Want)
}

// LogExistsError means that the log exists already.
type LogExistsError struct{ Name string }

func (e *LogExistsError) Error() string { return fmt.Sprintf("partition %s exists already", e.Name) }

// ClosedError means that the log was closed or deleted.
type ClosedError struct{ Dir string }

func (e *ClosedError) Error() string { return fmt.Sprintf("log in %s is closed", e.Dir) }
