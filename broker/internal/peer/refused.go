package peer

import (
	"errors"
	"syscall"
)

// wsaConnRefused is ECONNREFUSED on Windows, where syscall.ECONNREFUSED is a number that the system never returns.
const wsaConnRefused = syscall.Errno(10061)

// IsRefused reports whether a dial has failed because no process listens on the port.
func IsRefused(err error) bool {
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, wsaConnRefused)
}
