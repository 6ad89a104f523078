package server

import (
	"net"
	"sync/atomic"

	"github.com/moldau-broker/moldau/protocol"
)

const (
	// tlsRecordBytes is the most plaintext that one TLS record carries.
	tlsRecordBytes = 16 << 10
	// tlsBufferBytes is the size of a buffer that lets one system call read or write many TLS
	// records.
	tlsBufferBytes = 256 << 10
	// maxTLSBuffers limits the number of TLS record buffers in the whole server (16 MiB in total).
	// The limit is needed because a stalled client keeps its buffer in use. If no buffer is free, a
	// connection reads and writes one record at a time.
	maxTLSBuffers = 64
)

// bufferedTLSTransport is the socket below a TLS connection. Package crypto/tls reads and writes
// about one record at a time, and this type combines those calls into large system calls. It holds a
// buffer only during a large request or response.
//
// One goroutine may read while another goroutine writes. The locks of tls.Conn prevent two concurrent
// reads or two concurrent writes. They do so even if a read causes a write, such as the reply to a
// TLS key update.
type bufferedTLSTransport struct {
	net.Conn
	server    *Server
	handshake *tlsHandshakePermit // Nil after the handshake.
	greeted   bool                // The client has sent a byte.

	expectedIn int // The bytes of the current request that the server still waits for.
	in         *protocol.PooledBuffer
	unread     []byte // A slice of in.

	// expectedOut is the number of response bytes that Write still expects. It starts as the
	// plaintext size of the response. Write subtracts the size of each TLS record, and flushes when
	// the result is zero or less. Encryption adds bytes, so this happens no later than at the last
	// record.
	expectedOut atomic.Int64
	out         *protocol.PooledBuffer
	unsent      int // The number of bytes in out.
}

func (s *bufferedTLSTransport) Read(p []byte) (int, error) {
	if s.handshake != nil {
		n, err := s.handshake.doIOWithoutPermit(s.Conn.Read, p)
		s.greeted = s.greeted || n > 0
		return n, err
	}
	if s.in == nil {
		if s.expectedIn <= max(len(p), 2*tlsRecordBytes) || !s.tryAcquireBuffer(&s.in) {
			return s.Conn.Read(p)
		}
		n, err := s.Conn.Read(s.in.B[:min(s.expectedIn, tlsBufferBytes)])
		if n == 0 {
			s.releaseBuffer(&s.in)
			return 0, err
		}
		s.unread = s.in.B[:n]
	}
	n := copy(p, s.unread)
	if s.unread = s.unread[n:]; len(s.unread) == 0 {
		s.unread = nil
		s.releaseBuffer(&s.in)
	}
	return n, nil
}

func (s *bufferedTLSTransport) Write(record []byte) (int, error) {
	if s.handshake != nil {
		return s.handshake.doIOWithoutPermit(s.Conn.Write, record)
	}
	more := s.expectedOut.Add(-int64(len(record))) > 0
	if s.unsent+len(record) > tlsBufferBytes {
		if err := s.flush(); err != nil {
			return 0, err
		}
	}
	if s.out == nil && (!more || !s.tryAcquireBuffer(&s.out)) {
		return s.writeAll(record)
	}
	n := copy(s.out.B[s.unsent:], record)
	s.unsent += n
	if more {
		return n, nil
	}
	return n, s.flush()
}

// flush writes the buffered records and releases their buffer.
func (s *bufferedTLSTransport) flush() error {
	_, err := s.writeAll(s.out.B[:s.unsent])
	s.unsent = 0
	s.releaseBuffer(&s.out)
	return err
}

// writeAll writes all of p to the socket, and extends the write deadline as long as the client keeps
// reading. Timeouts must be handled here, below the TLS layer, because a tls.Conn cannot write again
// after a timeout.
func (s *bufferedTLSTransport) writeAll(p []byte) (int, error) {
	for written := 0; ; {
		n, err := s.Conn.Write(p[written:])
		written += n
		if !isTimeoutAfterPartialWrite(int64(n), err) {
			return written, err
		}
		s.server.resetWriteDeadline(s.Conn)
	}
}

// tryAcquireBuffer stores a buffer in *b. It returns false if maxTLSBuffers are in use.
func (s *bufferedTLSTransport) tryAcquireBuffer(b **protocol.PooledBuffer) bool {
	select {
	case s.server.tlsBuffers <- struct{}{}:
		*b = s.server.cfg.Buffers.Get(tlsBufferBytes)
		return true
	default:
		return false
	}
}

// releaseBuffer releases the buffer in *b, if there is one.
func (s *bufferedTLSTransport) releaseBuffer(b **protocol.PooledBuffer) {
	if *b != nil {
		s.server.cfg.Buffers.Put(*b)
		*b = nil
		<-s.server.tlsBuffers
	}
}

// releaseAllBuffers discards all buffered bytes. No goroutine may use the socket any more.
func (s *bufferedTLSTransport) releaseAllBuffers() {
	s.releaseBuffer(&s.in)
	s.releaseBuffer(&s.out)
}
