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

// sendfileStep is the most that one system call sends, so that the write deadline follows
// the progress of the client.
const sendfileStep = 256 << 10

// sendfiles bounds how many sendfile calls run at once. A call copies for about 100 µs,
// longer if it has to read the disk, and keeps its thread meanwhile. Hundreds of such
// threads would delay small requests: with 200 fast readers on two processors, Metadata
// took 500 ms at worst, and takes 100 ms with the bound. Kafka has three network threads,
// which wait for the disk in the same way.
var sendfiles = make(chan struct{}, max(3, runtime.GOMAXPROCS(0)))

// sendfile sends n bytes of a file, from offset off on, without copying them through the
// process.
func (c *conn) sendfile(fd uintptr, off int64, n int) error {
	for n > 0 {
		sent, err := c.onSocket(func(socket int) (int, error) {
			sendfiles <- struct{}{}
			defer func() { <-sendfiles }()
			return syscall.Sendfile(socket, int(fd), &off, min(n, sendfileStep))
		})
		if err != nil {
			return err
		}
		if sent == 0 {
			return io.ErrUnexpectedEOF // The file ends before the span does.
		}
		n -= sent
	}
	return nil
}

// msgMore is MSG_MORE, which package syscall lacks.
const msgMore = 0x8000

// writeMore writes all of c.iov and leaves it empty. It tells the kernel that the bytes
// of a file follow. Otherwise the bytes before the file would leave in a packet of their
// own and wake the client too early.
func (c *conn) writeMore() error {
	iov := c.iov
	defer c.resetBuffers(iov)
	return writeBefore(iov, func(iov net.Buffers) error {
		c.iov = iov
		return c.writev()
	}, func(p []byte, flags int) (int, error) {
		return c.onSocket(func(socket int) (int, error) {
			return syscall.SendmsgN(socket, p, nil, nil, flags)
		})
	})
}

// writeBefore writes the buffers before a file with two system calls. Only the last
// buffer has to wait for the bytes of the file.
func writeBefore(iov net.Buffers, writev func(net.Buffers) error, sendmsg func(p []byte, flags int) (int, error)) error {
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

// onSocket makes a system call that sends, as soon as the socket accepts bytes. Each call
// has its own write deadline.
func (c *conn) onSocket(send func(socket int) (int, error)) (sent int, err error) {
	raw, err := c.tcp.SyscallConn()
	if err != nil {
		return 0, err
	}
	c.extendWrite()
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
