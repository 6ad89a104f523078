package bench

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
)

// datasync calls fdatasync.
func datasync(file *os.File) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	if err := raw.Control(func(fd uintptr) { failed = syscall.Fdatasync(int(fd)) }); err != nil {
		return err
	}
	return failed
}

// sendWithMsgMore sends b with MSG_MORE, so that the kernel puts b and the file data that follows
// into the same TCP segment.
func sendWithMsgMore(conn *net.TCPConn, b []byte) error {
	const more = 0x8000 // MSG_MORE.
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Write(func(fd uintptr) bool {
		for len(b) > 0 {
			n, err := syscall.SendmsgN(int(fd), b, nil, nil, more)
			if errors.Is(err, syscall.EAGAIN) {
				return false
			}
			if err != nil && !errors.Is(err, syscall.EINTR) {
				failed = err
				return true
			}
			b = b[max(n, 0):]
		}
		return true
	})
	if err != nil {
		return err
	}
	return failed
}

// sendFile sends a range of a file with sendfile.
func sendFile(conn *net.TCPConn, s logFileRange) error {
	to, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	from, err := s.file.SyscallConn()
	if err != nil {
		return err
	}
	var failed, notReady error
	position, left := s.position, s.size
	err = from.Control(func(file uintptr) {
		notReady = to.Write(func(fd uintptr) bool {
			for left > 0 {
				n, err := syscall.Sendfile(int(fd), int(file), &position, int(left))
				switch {
				case errors.Is(err, syscall.EAGAIN):
					return false
				case errors.Is(err, syscall.EINTR):
				case err != nil:
					failed = err
					return true
				case n == 0:
					failed = io.ErrUnexpectedEOF
					return true
				default:
					left -= int64(n)
				}
			}
			return true
		})
	})
	return errors.Join(err, notReady, failed)
}
