package server

import (
	"cmp"
	"errors"
	"io"
	"net"
	"runtime"
	"syscall"
)

// canSendfile reports whether conn.sendfile works on this system.
const canSendfile = true

// sendfileStep is the maximum number of bytes per sendfile call. The limit lets the write
// deadline be extended regularly while the client keeps reading.
const sendfileStep = 256 << 10

// sendfiles is a semaphore that limits concurrent sendfile calls. Each call blocks an OS
// thread for about 100 µs, or longer if it has to read from disk. Hundreds of such threads
// would delay small requests: with 200 fast readers on two processors, the slowest Metadata
// request took 500 ms without the limit and 100 ms with it. Kafka has three network threads,
// which block on the disk in the same way.
var sendfiles = make(chan struct{}, max(3, runtime.GOMAXPROCS(0)))

// sendfile sends n bytes of a file, from offset off on, without copying them through the
// process.
func (c *conn) sendfile(fd uintptr, off int64, n int) error {
	for n > 0 {
		sent, err := c.withWritableSocket(func(socket int) (int, error) {
			sendfiles <- struct{}{}
			defer func() { <-sendfiles }()
			return syscall.Sendfile(socket, int(fd), &off, min(n, sendfileStep))
		})
		if err != nil {
			return err
		}
		if sent == 0 {
			return io.ErrUnexpectedEOF // The file is shorter than the requested range.
		}
		n -= sent
	}
	return nil
}

// msgMore is MSG_MORE, which package syscall lacks.
const msgMore = 0x8000

// writevBeforeSendfile writes all of c.iov and leaves it empty. It uses MSG_MORE to tell the kernel that
// file data follows. Otherwise these bytes would be sent in a separate packet and wake the
// client too early.
func (c *conn) writevBeforeSendfile() error {
	iov := c.iov
	defer c.resetBuffers(iov)
	return writeBuffersBeforeSendfile(iov, func(iov net.Buffers) error {
		c.iov = iov
		return c.writev()
	}, func(p []byte, flags int) (int, error) {
		return c.withWritableSocket(func(socket int) (int, error) {
			return syscall.SendmsgN(socket, p, nil, nil, flags)
		})
	})
}

// writeBuffersBeforeSendfile writes the buffers that precede a sendfile call, using two system calls. Only
// the last buffer is sent with MSG_MORE, which makes the kernel hold it until the file data
// follows.
func writeBuffersBeforeSendfile(iov net.Buffers, writev func(net.Buffers) error, sendmsg func(p []byte, flags int) (int, error)) error {
	if len(iov) == 0 {
		return nil
	}
	last := iov[len(iov)-1]
	if len(iov) > 1 {
		if err := writev(iov[:len(iov)-1]); err != nil {
			return err
		}
	}
	for len(last) > 0 {
		sent, err := sendmsg(last, msgMore)
		if err != nil {
			return err
		}
		last = last[sent:]
	}
	return nil
}

// withWritableSocket calls send with the socket's file descriptor as soon as the socket is writable.
// Each call gets a new write deadline.
func (c *conn) withWritableSocket(send func(socket int) (int, error)) (sent int, err error) {
	raw, err := c.tcp.SyscallConn()
	if err != nil {
		return 0, err
	}
	c.extendWriteDeadline()
	var sendErr error
	err = raw.Write(func(socket uintptr) bool {
		for {
			sent, sendErr = send(int(socket))
			if !errors.Is(sendErr, syscall.EINTR) {
				return !errors.Is(sendErr, syscall.EAGAIN)
			}
		}
	})
	return sent, cmp.Or(err, sendErr)
}
