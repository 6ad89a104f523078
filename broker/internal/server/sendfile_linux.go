package server

import (
	"cmp"
	"errors"
	"io"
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

// sendfile sends the bytes before, and then n bytes of a file, from offset off on. The file's bytes are not
// copied through the process.
func (c *conn) sendfile(before []byte, fd uintptr, off int64, n int) error {
	for len(before) > 0 {
		// Without MSG_MORE, these bytes would be a packet of their own, and wake the client too early.
		sent, err := c.withWritableSocket(func(socket int) (int, error) { return syscall.SendmsgN(socket, before, nil, nil, msgMore) })
		if err != nil {
			return err
		}
		before = before[sent:]
	}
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
