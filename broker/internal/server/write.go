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

// stagingBytes is the size of the buffer in which the parts of a response are joined. It is also the size of the writes
// of a large response, so that the server can tell whether the client is still reading.
const stagingBytes = 64 << 10

// sendfileBytes is the minimum size of a byte range of the log that the server sends with sendfile. A smaller range is
// mapped or copied, because it can then share one write, and one wake-up of the client, with the bytes around it.
const sendfileBytes = 32 << 10

// gatheredBytes is how many mapped bytes one writev sends at most. As with sendfileStep, the server can then tell whether the client
// is still reading.
const gatheredBytes = 256 << 10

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
	// Combine TLS records into large writes, unless the limiter of unread responses tracks this
	// response. The limiter needs small writes, because each completed write shows it that the
	// client is still reading.
	if c.tlsSocket != nil && !c.counted {
		c.tlsSocket.expectedOut.Store(int64(c.out.n + total))
	}
	return checkFilesAfter(c.sendParts(parts, c.out.n+total), parts)
}

// checkFilesAfter returns err. Records are read only while they are sent, so nobody else sees that their file is cut or
// has a bad sector. Without this, a consumer would lose its connection there again and again.
func checkFilesAfter(err error, parts []rpc.Part) error {
	if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EFAULT) {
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

// sendParts writes the buffered responses and the parts of a response, which have total bytes together.
func (c *conn) sendParts(parts []rpc.Part, total int) error {
	held, buf := c.takeBufferedResponses()
	defer c.server.cfg.Buffers.Put(buf)
	size := min(total, stagingBytes)
	staging := c.server.cfg.Buffers.Get(size)
	defer c.server.cfg.Buffers.Put(staging)
	w := bufferedWriter{c: c, buf: staging.B[:size]}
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

// bufferedWriter is a buffered writer to the connection.
type bufferedWriter struct {
	c   *conn
	buf []byte
	n   int

	// gathered has the mapped ranges that wait for the next write, each after the piece of buf that precedes it.
	gathered net.Buffers
	taken    int // The bytes of buf in gathered.
	mapped   int // The other bytes in gathered.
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
	if canSendfile && w.c.tcp != nil && s.Len() >= sendfileBytes {
		if fd, off, ok := s.File(); ok {
			if err := w.flushGathered(); err != nil {
				return err
			}
			before := w.buf[:w.n]
			w.n = 0
			return w.c.sendfile(before, fd, off, s.Len())
		}
	}
	if w.c.tcp != nil { // Any other connection would read the mapping in Go code.
		if mapped := s.Mapped(); mapped != nil {
			return w.gather(mapped)
		}
	}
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

func (w *bufferedWriter) gather(mapped []byte) error {
	w.gathered = append(w.gathered, w.buf[w.taken:w.n], mapped)
	if w.taken, w.mapped = w.n, w.mapped+len(mapped); w.mapped < gatheredBytes {
		return nil
	}
	return w.flushGathered()
}

// flushGathered writes the mapped ranges and the buffer with writev, if there are such ranges.
func (w *bufferedWriter) flushGathered() error {
	if w.mapped == 0 {
		return nil
	}
	w.gathered = append(w.gathered, w.buf[w.taken:w.n])
	rest := w.gathered // WriteTo consumes it.
	w.gathered, w.n, w.taken, w.mapped = rest[:0], 0, 0, 0
	for len(rest) > 0 {
		w.c.extendWriteDeadline()
		if n, err := rest.WriteTo(w.c.tcp); err != nil && !isTimeoutAfterPartialWrite(n, err) {
			return err
		}
	}
	return nil
}

func (w *bufferedWriter) flush() error {
	if err := w.flushGathered(); err != nil {
		return err
	}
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
