package server

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/protocol"
)

// heldBytes is the size of the buffer that collects small responses to pipelined requests, so
// that they are sent in one write.
const heldBytes = 16 << 10

// sendfileBytes is the minimum size of a byte range of the log that the server sends with sendfile.
// Smaller ranges go into one writev with the rest of the response, because that needs fewer system
// calls. For larger ranges, sendfile and writev cost the same, but sendfile does not increase
// resident memory.
const sendfileBytes = 128 << 10

// stagingBytes is the chunk size for writing large responses, and for copying log data to
// connections that cannot use sendfile.
const stagingBytes = 64 << 10

// maxIOV limits the capacity of the slice of writev buffers that a connection keeps for reuse. A
// larger slice is discarded after the write.
const maxIOV = 64

// responseBuffer holds small responses until they are written to the connection. Normally only the
// connection's goroutine may use it. While a request handler waits, the goroutine that watches for
// a client disconnect uses it instead.
type responseBuffer struct {
	held *protocol.PooledBuffer // Responses that are not written yet; nil if there are none.
	n    int                    // Number of bytes used in the buffer.
}

// sendResponse writes any buffered responses and then this response. The parameter "more" says that
// the next request has already arrived. In that case a small response is buffered, to be written
// together with the next response.
func (c *conn) sendResponse(parts []rpc.Part, more bool) error {
	total, spans := 0, false
	for _, p := range parts {
		total += p.Len()
		spans = spans || p.Span != nil
	}
	c.server.cfg.Metrics.ResponseBytes.Add(float64(total))
	if !spans && more && c.out.n+total <= heldBytes {
		c.bufferResponse(parts)
		return nil
	}
	if c.tcp == nil {
		// Combine TLS records into large writes, unless the limiter of unread responses tracks this
		// response. The limiter needs small writes, because each completed write shows it that the
		// client is still reading.
		if c.tlsSocket != nil && !c.counted {
			c.tlsSocket.expectedOut.Store(int64(c.out.n + total))
		}
		return checkFilesAfter(c.sendPartsViaBuffer(parts), parts)
	}
	return checkFilesAfter(c.sendViaWritevAndSendfile(parts), parts)
}

// checkFilesAfter returns err. Records are read only while they are sent, so nobody else sees that their file is cut or
// has a bad sector. Without this, a consumer would lose its connection there again and again.
func checkFilesAfter(err error, parts []rpc.Part) error {
	if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EFAULT) { // The last is from a mapped file.
		for _, p := range parts {
			if p.Span != nil {
				p.Span.CheckReadable()
			}
		}
	}
	return err
}

// bufferResponse copies a small response into the connection's output buffer.
func (c *conn) bufferResponse(parts []rpc.Part) {
	if c.out.held == nil {
		c.out.held = c.server.cfg.Buffers.Get(heldBytes)
	}
	for _, p := range parts {
		c.out.n += copy(c.out.held.B[c.out.n:], p.Bytes)
	}
}

// flush writes the buffered responses to the connection.
func (c *conn) flush() error {
	if c.out.n == 0 {
		return nil
	}
	return c.sendResponse(nil, false)
}

// takeBufferedResponses removes and returns the buffered responses and their buffer. The caller must return
// the buffer to the pool after writing.
func (c *conn) takeBufferedResponses() ([]byte, *protocol.PooledBuffer) {
	if c.out.held == nil {
		return nil, nil
	}
	buf := c.out.held
	b := buf.B[:c.out.n]
	c.out.held, c.out.n = nil, 0
	return b, buf
}

// sendViaWritevAndSendfile writes the parts of a response with few system calls. It uses one writev
// for byte slices and small ranges of log data, and one sendfile for each large range.
func (c *conn) sendViaWritevAndSendfile(parts []rpc.Part) error {
	held, buf := c.takeBufferedResponses()
	defer c.server.cfg.Buffers.Put(buf)
	c.iov = c.iovArray[:0]
	if len(held) > 0 {
		c.iov = append(c.iov, held)
	}
	for _, p := range parts {
		if p.Span == nil {
			if err := c.queueForWritev(p.Bytes); err != nil {
				return err
			}
			continue
		}
		if fd, off, ok := p.Span.File(); ok && canSendfile && p.Span.Len() >= sendfileBytes {
			if err := c.writevBeforeSendfile(); err != nil {
				return err
			}
			if err := c.sendfile(fd, off, p.Span.Len()); err != nil {
				return err
			}
			continue
		}
		var ok bool
		if c.iov, ok = p.Span.AppendMmapBuffers(c.iov); !ok {
			if err := c.writev(); err != nil {
				return err
			}
			if err := c.sendFileRangeViaBuffer(p.Span); err != nil {
				return err
			}
		}
	}
	return c.writev()
}

// queueForWritev queues b for the next writev. It writes a large b in chunks, so that the server can
// tell whether the client is still reading.
func (c *conn) queueForWritev(b []byte) error {
	for len(b) > stagingBytes {
		c.iov = append(c.iov, b[:stagingBytes])
		if err := c.writev(); err != nil {
			return err
		}
		b = b[stagingBytes:]
	}
	c.iov = append(c.iov, b)
	return nil
}

// writev writes all of c.iov and leaves it empty.
func (c *conn) writev() error {
	if len(c.iov) == 0 {
		return nil
	}
	defer c.resetBuffers(c.iov) // Captured now, because WriteTo consumes c.iov.
	for {
		c.extendWriteDeadline()
		n, err := c.iov.WriteTo(c.tcp)
		if err == nil {
			return nil
		}
		if !isTimeoutAfterPartialWrite(n, err) {
			return err
		}
	}
}

// resetBuffers clears a buffer list after it has been written, and keeps the backing array for
// the next write.
func (c *conn) resetBuffers(iov net.Buffers) {
	clear(iov[:cap(iov)])
	if cap(iov) > maxIOV {
		iov = nil
	}
	c.iovArray = iov
	c.iov = iov[:0]
}

// sendPartsViaBuffer writes the parts of a response to a connection that supports neither writev nor
// sendfile, such as TLS. It combines small parts into large writes.
func (c *conn) sendPartsViaBuffer(parts []rpc.Part) error {
	held, buf := c.takeBufferedResponses()
	defer c.server.cfg.Buffers.Put(buf)
	staging := c.server.cfg.Buffers.Get(stagingBytes)
	defer c.server.cfg.Buffers.Put(staging)
	w := &bufferedWriter{c: c, buf: staging.B}
	if _, err := w.Write(held); err != nil {
		return err
	}
	for _, p := range parts {
		var err error
		if p.Span != nil {
			err = w.writeFileRange(p.Span)
		} else {
			_, err = w.Write(p.Bytes)
		}
		if err != nil {
			return err
		}
	}
	return w.flush()
}

// sendFileRangeViaBuffer sends a range of log data by copying it through a buffer. It is the fallback
// for a range that is not memory-mapped and is not sent with sendfile.
func (c *conn) sendFileRangeViaBuffer(s rpc.FileRange) error {
	staging := c.server.cfg.Buffers.Get(stagingBytes)
	defer c.server.cfg.Buffers.Put(staging)
	w := &bufferedWriter{c: c, buf: staging.B}
	if err := w.writeFileRange(s); err != nil {
		return err
	}
	return w.flush()
}

// bufferedWriter is a buffered writer to the connection.
type bufferedWriter struct {
	c   *conn
	buf []byte
	n   int
}

func (w *bufferedWriter) Write(p []byte) (int, error) {
	for written := 0; ; {
		n := copy(w.buf[w.n:], p[written:])
		w.n += n
		if written += n; written == len(p) {
			return written, nil
		}
		if err := w.flush(); err != nil {
			return written, err
		}
	}
}

func (w *bufferedWriter) writeFileRange(s rpc.FileRange) error {
	for off := 0; off < s.Len(); {
		if w.n == len(w.buf) {
			if err := w.flush(); err != nil {
				return err
			}
		}
		n := min(len(w.buf)-w.n, s.Len()-off)
		got, err := s.ReadAt(w.buf[w.n:w.n+n], int64(off))
		if got < n {
			if err == nil || errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return err
		}
		w.n, off = w.n+n, off+n
	}
	return nil
}

func (w *bufferedWriter) flush() error {
	err := w.c.write(w.buf[:w.n])
	w.n = 0
	return err
}

// write writes all of p. It times out only if the client reads nothing for IdleTimeout.
func (c *conn) write(p []byte) error {
	for len(p) > 0 {
		c.extendWriteDeadline()
		n, err := c.nc.Write(p)
		if p = p[n:]; err != nil && !isTimeoutAfterPartialWrite(int64(n), err) {
			return err
		}
	}
	return nil
}

// extendWriteDeadline gives the client another IdleTimeout to read some of the response. Call it
// before each write.
func (c *conn) extendWriteDeadline() {
	if c.counted {
		c.server.unread.recordReadProgress(c)
	}
	c.server.resetWriteDeadline(c.nc)
}

// resetWriteDeadline makes writes to nc fail after IdleTimeout from now.
func (s *Server) resetWriteDeadline(nc net.Conn) {
	if idle := s.cfg.IdleTimeout; idle > 0 {
		nc.SetWriteDeadline(time.Now().Add(idle)) //nolint:errcheck // A closed connection fails in the write itself.
	}
}

// isTimeoutAfterPartialWrite reports whether a write timed out after writing some bytes, which means that the
// client is slow but still reading.
func isTimeoutAfterPartialWrite(n int64, err error) bool {
	return n > 0 && errors.Is(err, os.ErrDeadlineExceeded)
}
