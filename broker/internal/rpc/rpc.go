// Package rpc defines what passes between a connection (package server) and a handler (package api):
// the connection's state, a request that is not decoded yet, and an encoded response.
package rpc

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/broker/internal/observe/recorder"
	"github.com/moldau-broker/moldau/broker/internal/quota"
	"github.com/moldau-broker/moldau/broker/internal/security/sasl"
	"github.com/moldau-broker/moldau/internal/tagged/login"
)

// Conn holds the information about a connection that is available to handlers. It is owned by
// the connection's goroutine, which serves one request at a time.
type Conn struct {
	ID       uint64 // Unique within the process. A later connection has a higher id.
	Listener string // The listener's name, as in listeners and advertised.listeners.
	Protocol string // Kafka's name: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
	// Controller is set if the listener is in controller.listener.names. Controller listeners
	// serve a different set of APIs than client listeners.
	Controller bool
	// Peer is the client's address. Local is the broker's address on this connection.
	Peer, Local net.Addr

	// Authenticated is false only on SASL listeners, until the client has authenticated.
	// Without SASL, Principal is User:ANONYMOUS or the name in the client's certificate.
	Authenticated bool
	Principal     string
	ByToken       bool          // The client authenticated with a delegation token.
	SASL          *sasl.Session // Nil on listeners without SASL.
	// Login is the credential that the controller must still have when it serves a request of this client, or nil.
	Login *login.Credential

	// ClientID is that of the newest request.
	ClientID string
	// SoftwareName and SoftwareVersion are what the client sent in ApiVersions (KIP-511).
	// They are empty if it sent none.
	SoftwareName, SoftwareVersion string

	// Draining is closed when the broker begins to shut down. A handler that is waiting for
	// records then responds immediately. Draining may be nil.
	Draining <-chan struct{}
	// Lifetime ends when the connection closes. It is nil for a request without a connection.
	Lifetime context.Context
	// HasHeartbeats is set once a broker has sent a heartbeat on this connection.
	HasHeartbeats bool
	// HasAPIVersions is set once the client has got a successful ApiVersions response on this connection.
	HasAPIVersions bool
	// Notes collects what the recorder needs to know about the current request. It is nil if nothing is recorded.
	Notes *recorder.Notes
	// Unsynced has the client's writes with acks=0 for which its next other request must wait.
	Unsynced UnsyncedWrites
	// CommittedOffsets has the last offsets that the client has committed without being a group member. A key is the hash of
	// a group, a topic and a partition.
	CommittedOffsets map[uint64]int64
}

// Host returns the address of the client without its port, as Kafka shows it.
func (c *Conn) Host() string {
	if c.Peer == nil {
		return ""
	}
	host, _, err := net.SplitHostPort(c.Peer.String())
	if err != nil {
		return c.Peer.String()
	}
	return host
}

// ClientKey identifies a client in caches of which one client may take only a share. It has no client
// id, because a client can invent any number of them.
func (c *Conn) ClientKey() string { return c.Principal + " " + c.Host() }

// IP returns the client's IP address. It returns the zero netip.Addr if the connection has no IP
// address.
func (c *Conn) IP() netip.Addr {
	tcp, _ := c.Peer.(*net.TCPAddr)
	return tcp.AddrPort().Addr().Unmap().WithZone("")
}

// CapAtSASLExpiry returns the deadline of a wait for records, or the expiry time of the SASL
// session if that is earlier. The client must not get records that are written after its session has
// expired.
func (c *Conn) CapAtSASLExpiry(deadline time.Time) time.Time {
	if expires := c.SASL.ExpiryTime(); !expires.IsZero() && expires.Before(deadline) {
		return expires
	}
	return deadline
}

// Request is one request. Its body is not decoded yet.
type Request struct {
	Key, Version int16
	Correlation  int32
	// ClientID is the client.id setting of the client, or nil if the client sent null.
	ClientID *string
	// Body is the request after its header. It is part of the connection's buffer and is
	// valid until the response is written.
	Body []byte
	// Stream, if not nil, replaces Body for a large Produce request. The handler appends
	// its batches while they arrive, so that the request is never in memory as a whole.
	Stream BodyStream
	Conn   *Conn

	// Received is the arrival time of the last byte of Body or, for a streamed request, of the
	// first byte of Stream.
	Received time.Time
	// Reserve, if not nil, reserves memory for large data that the handler creates. The
	// reservation lasts until Serve returns. Reserve may block, and invalidates the result of
	// Stream.Peek. If it fails, the handler must return the error.
	Reserve func(bytes int64) error
	// Retain, if not nil, reports to the server how many bytes the decoded request occupies.
	// The rest of the memory that was reserved for decoding is released for other requests.
	// Call it at most once.
	Retain func(bytes int64)
	// HandOver, if not nil, releases Body and all memory of the decoded request. A handler calls it before it waits
	// for the requests of other clients, which need that memory too. Another limit must cover what the handler keeps.
	HandOver func()
	// Wanted is closed if this request holds a lot of memory while other requests are waiting
	// for memory. A handler that is waiting for records then responds immediately. Wanted may
	// be nil.
	Wanted <-chan struct{}
	// AllowLater is true if the handler may return a delayed response in Response.Later.
	AllowLater bool
	// Forwarded is true if the request came in an Envelope.
	Forwarded bool
	// Meter counts the request against its client's quotas. The handler sets it if a quota applies.
	Meter *quota.Meter

	charged int64 // Bytes counted by Charge but not yet passed to Reserve.
}

// ChargeStep is the smallest amount of memory, in bytes, that Charge reserves at once.
// Smaller amounts are added up until they reach ChargeStep.
const ChargeStep = 256 << 10

// Charge counts n bytes that the handler has allocated, and reserves them in steps. If it fails, the
// handler must return the error.
func (c *Request) Charge(n int64) error {
	c.charged += n
	if c.charged < ChargeStep || c.Reserve == nil {
		return nil
	}
	n, c.charged = c.charged, 0
	return c.Reserve(n)
}

// BodyStream is the body of a request that is still being received.
type BodyStream interface {
	// Peek blocks until the next n bytes have arrived and returns them. They are valid until
	// the next Peek. protocol.ErrFrameEnd means that the request has fewer than n bytes left;
	// any other error comes from the connection.
	Peek(n int) ([]byte, error)
	// DiscardPeekedBytes discards the next n bytes. The caller must first have read these bytes with Peek.
	DiscardPeekedBytes(n int)
	// RemainingFrameBytes returns how many bytes of the request have not been consumed with Skip yet.
	RemainingFrameBytes() int
}

// Notes returns Conn.Notes, or nil for a request without a connection.
func (c *Request) Notes() *recorder.Notes {
	if c.Conn == nil {
		return nil
	}
	return c.Conn.Notes
}

// ClientIDOrEmpty returns the client id. Like Kafka, it returns an empty string if the id is null.
func (c *Request) ClientIDOrEmpty() string {
	if c.ClientID == nil {
		return ""
	}
	return *c.ClientID
}

// Response holds the bytes of a response and tells the server how to send them.
type Response struct {
	// Parts are written to the connection in order. The first part begins with the size prefix,
	// followed by the response header.
	Parts []Part
	// Release, if not nil, is called once, after the parts are written or dropped.
	Release func()
	// Throttle is how long the server stops reading from the connection after the response
	// (KIP-219). The response reports the same throttle time to the client.
	Throttle time.Duration
	// None is set if the client expects no response: Produce with acks=0.
	None bool
	// Close is set if the connection must be closed after the response.
	Close bool
	// LoginError is the reason for Close after a failed authentication. The server logs it.
	LoginError error
	// Timing records how long each phase of the request took, for the request metrics.
	Timing instrument.RequestTiming
	// Outcome tells the recorder the errors in the response. For a traced request it also has the successes.
	Outcome recorder.Outcome
	// Later is set if the request has been executed but its response is not ready yet. The other
	// fields are then unused. Later blocks until the response is ready and returns it. Later may run
	// on another goroutine while the connection serves further Produce requests.
	Later func(context.Context) Response
}

// Part is a piece of a response: either bytes in memory or a byte range of a log file.
type Part struct {
	Bytes []byte
	Span  FileRange // If it is not nil, Bytes is empty.
}

// Len returns the length of the part in bytes.
func (p Part) Len() int {
	if p.Span != nil {
		return p.Span.Len()
	}
	return len(p.Bytes)
}

// FileRange is a range of bytes in a segment file that is sent to the client unchanged. It
// stays readable until Response.Release.
type FileRange interface {
	Len() int
	// CheckReadable is called if a response could not be sent, and one of its files may be the cause.
	CheckReadable()
	// ReadAt copies len(p) bytes, beginning at off, into p.
	ReadAt(p []byte, off int64) (int, error)
	// File returns the file descriptor and the start position of this range of log data, for sendfile.
	// It returns false if the data is not in a single file.
	File() (fd uintptr, off int64, ok bool)
	// Mapped returns the bytes in a mapping of their file, or nil. Only the kernel may read them.
	Mapped() []byte
}

// ErrUnavailable is wrapped by a handler's error if the node starts or stops. The connection closes, and its client is
// not to blame.
var ErrUnavailable = errors.New("the node cannot serve this now")
