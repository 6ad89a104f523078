package logerr

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/moldau-broker/moldau/internal/runbook"
)

// A file that cannot be read is not yet missing or corrupt. The disk may come back, or the process may only
// lack a right or a descriptor. So nothing is decided without such a file. Only the bytes of a data file become
// a corrupt range, because other replicas can fill that, and they are read once more before they are given up.

// IfUnreadable returns an error if the system has refused to read an existing file. It returns nil for a missing file,
// and for an error about the content.
func IfUnreadable(err error) error {
	if _, isRefused := errors.AsType[syscall.Errno](err); !isRefused || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if _, is := errors.AsType[*unreadableError](err); is {
		return err
	}
	return &unreadableError{err}
}

// unreadableError must never advise to remove the file, which may be the only sign of aborted or lost records.
type unreadableError struct{ err error }

func (e *unreadableError) Error() string {
	return fmt.Sprintf("%v; check the disk and the file's permissions, and do not remove it; see %s", e.err, runbook.FileUnreadable.URL())
}

func (e *unreadableError) Unwrap() error { return e.err }
