package memnet

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// bufferBytes is the buffer size for each direction of a connection. Write blocks when the
// buffer is full. Socket buffers have about the same size.
const bufferBytes = 64 << 10

// Conn is one end of an in-memory connection. It is safe for concurrent use.
type Conn struct {
	local, remote net.Addr
	in, out       *oneWayPipe
	forget        func() // Removes the connection from its Network; nil on the server side.
}

// newConnPair returns the two ends of a new connection.
func newConnPair(client, server net.Addr) (*Conn, *Conn) {
	up, down := newOneWayPipe(), newOneWayPipe()
	return &Conn{local: client, remote: server, in: down, out: up},
		&Conn{local: server, remote: client, in: up, out: down}
}

// Read returns bytes that have arrived, and waits if there are none.
func (c *Conn) Read(p []byte) (int, error) {
	n, err := c.in.read(p)
	return n, c.wrapError("read", err)
}

// Write writes all of p. It waits while the buffer is full.
func (c *Conn) Write(p []byte) (int, error) {
	n, err := c.out.write(p)
	return n, c.wrapError("write", err)
}

// Close closes both directions of the connection. If this end has unread bytes, the other end sees
// a connection reset, as with TCP. Otherwise the other end can still read the bytes already
// written.
func (c *Conn) Close() error {
	if c.forget != nil {
		c.forget()
	}
	if c.in.closeReader() {
		c.out.closeWithError(os.NewSyscallError("read", syscall.ECONNRESET))
	}
	c.out.closeWriter()
	return nil
}

// CloseWrite shuts down the writing side of the connection. The other end then reads io.EOF.
func (c *Conn) CloseWrite() error {
	c.out.markEOF()
	return nil
}

// reset breaks the connection for both ends.
func (c *Conn) reset() {
	if c.forget != nil {
		c.forget()
	}
	for _, s := range []*oneWayPipe{c.in, c.out} {
		s.closeWithError(os.NewSyscallError("read", syscall.ECONNRESET))
	}
}

// LocalAddr returns the address of this end.
func (c *Conn) LocalAddr() net.Addr { return c.local }

// RemoteAddr returns the address of the other end.
func (c *Conn) RemoteAddr() net.Addr { return c.remote }

// SetDeadline sets the read and write deadlines.
func (c *Conn) SetDeadline(t time.Time) error {
	c.in.readBy.set(t)
	c.out.writeBy.set(t)
	return nil
}

// SetReadDeadline sets the deadline for the pending Read and all future Read calls.
func (c *Conn) SetReadDeadline(t time.Time) error {
	c.in.readBy.set(t)
	return nil
}

// SetWriteDeadline sets the deadline for the pending Write and all future Write calls.
func (c *Conn) SetWriteDeadline(t time.Time) error {
	c.out.writeBy.set(t)
	return nil
}

func (c *Conn) wrapError(op string, err error) error {
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}
	return &net.OpError{Op: op, Net: "mem", Source: c.local, Addr: c.remote, Err: err}
}

// oneWayPipe is one direction of a connection.
type oneWayPipe struct {
	mu struct {
		sync.Mutex

		buf      []byte // Written and not read; at most bufferBytes.
		finished bool   // The writer will write nothing more.
		noWrite  bool   // The writer closed.
		noRead   bool   // The reader closed.
		err      error  // The next Read returns this error, even if there are bytes.
	}
	changed *sync.Cond
	readBy  deadline
	writeBy deadline
}

func newOneWayPipe() *oneWayPipe {
	s := &oneWayPipe{}
	s.changed = sync.NewCond(&s.mu)
	s.readBy.stream, s.writeBy.stream = s, s
	return s
}

func (s *oneWayPipe) read(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		switch {
		case s.mu.noRead:
			return 0, net.ErrClosed
		case s.readBy.passed:
			return 0, os.ErrDeadlineExceeded
		case s.mu.err != nil:
			return 0, s.mu.err
		case len(p) == 0:
			return 0, nil
		case len(s.mu.buf) > 0:
			n := copy(p, s.mu.buf)
			if s.mu.buf = s.mu.buf[n:]; len(s.mu.buf) == 0 {
				s.mu.buf = nil
			}
			s.changed.Broadcast()
			return n, nil
		case s.mu.finished:
			return 0, io.EOF
		}
		s.changed.Wait()
	}
}

func (s *oneWayPipe) write(p []byte) (written int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		switch {
		case s.mu.noWrite || s.mu.finished:
			return written, net.ErrClosed
		case s.writeBy.passed:
			return written, os.ErrDeadlineExceeded
		case s.mu.noRead || s.mu.err != nil:
			return written, os.NewSyscallError("write", syscall.EPIPE)
		}
		if n := min(len(p), bufferBytes-len(s.mu.buf)); n > 0 {
			s.mu.buf = append(s.mu.buf, p[:n]...)
			p, written = p[n:], written+n
			s.changed.Broadcast()
		}
		if len(p) == 0 {
			return written, nil
		}
		s.changed.Wait()
	}
}

// closeReader closes the reading side and reports whether there were unread bytes.
func (s *oneWayPipe) closeReader() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.noRead = true
	s.readBy.stopLocked()
	s.changed.Broadcast()
	return len(s.mu.buf) > 0
}

func (s *oneWayPipe) closeWriter() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.noWrite, s.mu.finished = true, true
	s.writeBy.stopLocked()
	s.changed.Broadcast()
}

func (s *oneWayPipe) markEOF() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.finished = true
	s.changed.Broadcast()
}

func (s *oneWayPipe) closeWithError(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.err = err
	s.changed.Broadcast()
}

// deadline is the read or the write deadline of a oneWayPipe. The mutex of that pipe protects its
// fields.
type deadline struct {
	stream *oneWayPipe
	timer  *time.Timer
	passed bool
	times  int // Incremented on each change, so that outdated timers can be ignored.
}

func (d *deadline) set(t time.Time) {
	d.stream.mu.Lock()
	defer d.stream.mu.Unlock()
	d.stopLocked()
	d.passed = false
	if t.IsZero() {
		return
	}
	wait := time.Until(t)
	if wait <= 0 {
		d.passed = true
		d.stream.changed.Broadcast()
		return
	}
	mine := d.times
	d.timer = time.AfterFunc(wait, func() {
		d.stream.mu.Lock()
		defer d.stream.mu.Unlock()
		if d.times == mine {
			d.passed = true
			d.stream.changed.Broadcast()
		}
	})
}

func (d *deadline) stopLocked() {
	d.times++
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
}
