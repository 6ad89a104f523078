package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/retry"
)

// Endpoint is a listener of another node.
type Endpoint struct {
	Listener string // The name of the listener, such as CONTROLLER.
	Host     string
	Port     int
}

// Address is HOST:PORT.
func (e Endpoint) Address() string { return net.JoinHostPort(e.Host, strconv.Itoa(e.Port)) }

func (e Endpoint) String() string { return e.Listener + "://" + e.Address() }

// Options are shared by all connections of a node. A zero duration or size selects the
// default.
type Options struct {
	// Dial opens a connection. It resolves the host name on every call.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Credentials returns the TLS and SASL settings for a new connection. If this field is nil,
	// connections use PLAINTEXT.
	Credentials func(Endpoint) (Credentials, error)
	// ClientID is the client id in the header of each request. Apache Kafka uses the node id as the
	// client id.
	ClientID string
	// ClusterID, if not empty, is sent on each new connection. A Moldau node of another cluster then refuses it.
	// Clusters may meet at one address after a restore, and most requests between brokers have no cluster id.
	ClusterID string
	Logger    *slog.Logger
	// RequestTimeout limits the total time to send a request and read its response. Default 30 s.
	RequestTimeout time.Duration
	// SetupTimeout limits the time to open a connection. Default 10 s. Kafka's
	// socket.connection.setup.timeout.ms.
	SetupTimeout time.Duration
	// BackoffMin and BackoffMax are the shortest and longest delay after a failed connection attempt.
	// Defaults 50 ms and 500 ms.
	BackoffMin, BackoffMax time.Duration
	// MaxResponseBytes is the maximum size of a response. Default 100 MiB.
	MaxResponseBytes int
	// FixedVersions disables ApiVersions negotiation: each request is sent with the version
	// that the caller has set. Kafka does the same for APIs whose version is determined by
	// metadata.version (see ReplicaFetcherAPIVersion).
	FixedVersions bool
	// ReuseMemory reads all responses of a connection into one buffer. The byte slices of a
	// response are then valid only until the next request.
	ReuseMemory bool
	// Buffer, if not nil, provides the memory for a response of a size. It may wait for that.
	Buffer func(ctx context.Context, sizeBytes int) ([]byte, error)
	// AnyRelease is for the brokers of another cluster, which may be as old as Kafka 1.0.
	AnyRelease bool
	// Traffic counts the requests and responses. It may be nil.
	Traffic *TrafficCounters
}

// TrafficCounters counts the requests sent, the responses received, and their sizes in bytes. It is
// safe for concurrent use.
type TrafficCounters struct{ Requests, RequestBytes, Responses, ResponseBytes atomic.Int64 }

func (o Options) withDefaults() Options {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.Traffic = cmp.Or(o.Traffic, new(TrafficCounters))
	o.RequestTimeout = cmp.Or(o.RequestTimeout, 30*time.Second)
	o.SetupTimeout = cmp.Or(o.SetupTimeout, 10*time.Second)
	o.BackoffMin = cmp.Or(o.BackoffMin, 50*time.Millisecond)
	o.BackoffMax = cmp.Or(o.BackoffMax, 500*time.Millisecond)
	o.MaxResponseBytes = cmp.Or(o.MaxResponseBytes, 100<<20)
	return o
}

// dialEndpoint opens a connection to a listener.
func (o Options) dialEndpoint(ctx context.Context, at Endpoint) (net.Conn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, o.SetupTimeout,
		fmt.Errorf("no connection within %v", o.SetupTimeout))
	defer cancel()
	return o.Dial(ctx, "tcp", at.Address())
}

// ErrClosed says that the client was closed.
var ErrClosed = errors.New("the client is closed")

// A ConnectionError means that a request got no response. Unless Unsent is set, the node may
// have processed the request.
type ConnectionError struct {
	At     Endpoint
	Unsent bool // The node never saw the whole request.
	Err    error
}

func (e *ConnectionError) Error() string {
	if e.Unsent {
		return fmt.Sprintf("%s cannot be reached: %v", e.At, e.Err)
	}
	return fmt.Sprintf("no response from %s: %v", e.At, e.Err)
}

func (e *ConnectionError) Unwrap() error { return e.Err }

// Client sends requests to one listener of another node. It opens a single connection on demand and
// sends one request at a time. It is safe for concurrent use.
type Client struct {
	opts Options
	at   Endpoint

	life context.Context // Canceled by Close.
	end  context.CancelCauseFunc
	turn chan struct{} // Holds a token while a request is under way.

	// The following fields are protected by the channel Client.turn, which acts as a lock: sending to
	// it takes the lock.
	conn    *conn // Nil while there is no connection.
	backoff Backoff
	retryAt time.Time

	connections atomic.Int64
}

// NewClient returns a client for the endpoint. The client connects when it sends its first request.
func NewClient(opts Options, at Endpoint) *Client {
	opts = opts.withDefaults()
	c := &Client{opts: opts, at: at, turn: make(chan struct{}, 1), backoff: Backoff{Min: opts.BackoffMin, Max: opts.BackoffMax}}
	c.life, c.end = context.WithCancelCause(context.Background())
	return c
}

// Endpoint returns the listener to which the client sends requests.
func (c *Client) Endpoint() Endpoint { return c.at }

// Connections returns how many connections the client has opened so far.
func (c *Client) Connections() int64 { return c.connections.Load() }

// MaxVersion returns the highest version of a request that the node serves, or 0 if there is no connection.
func (c *Client) MaxVersion(key kmsg.Key) int16 {
	c.turn <- struct{}{}
	defer func() { <-c.turn }()
	if c.conn == nil {
		return 0
	}
	return c.conn.versions[key.Int16()].MaxVersion
}

// Do sends a request and returns the response, which the caller owns. It first waits until earlier
// requests have completed.
//
// Set req to the newest version that the caller supports. If the node only supports older versions,
// an older version is sent. GetVersion on the response returns the version that was used.
//
// Do returns a *ConnectionError, an *UnsupportedVersionError, or a context error if ctx was done
// before the request was sent. After a *ConnectionError, the next request reconnects.
func (c *Client) Do(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return c.DoWithMinVersion(ctx, req, 0)
}

// DoWithMinVersion sends a request and returns the response, like Do. The parameter oldest is the
// minimum request version. If the node supports only older versions, the error is an
// *UnsupportedVersionError.
func (c *Client) DoWithMinVersion(ctx context.Context, req kmsg.Request, oldest int16) (kmsg.Response, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(c.life, func() { cancel(ErrClosed) })()
	select {
	case c.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	defer func() { <-c.turn }()
	if c.life.Err() != nil {
		return nil, ErrClosed
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	ctx, stop := context.WithTimeoutCause(ctx, c.opts.RequestTimeout,
		fmt.Errorf("%s took longer than %v", kmsg.NameForKey(req.Key()), c.opts.RequestTimeout))
	defer stop()

	if err := c.ensureConnected(ctx); err != nil {
		return nil, &ConnectionError{At: c.at, Unsent: true, Err: err}
	}
	version := req.GetVersion()
	if !c.opts.FixedVersions {
		var err error
		if version, err = c.conn.versions.highestCommonVersion(req.Key(), oldest, version); err != nil {
			return nil, err
		}
	}
	resp, sent, err := c.conn.roundTrip(ctx, req, version)
	if err != nil {
		c.closeConn()
		return nil, &ConnectionError{At: c.at, Unsent: !sent, Err: err}
	}
	return resp, nil
}

// ensureConnected opens a connection if there is none, or if the SASL session of the current one
// expires soon. If the previous attempt failed, it first waits for the backoff delay.
func (c *Client) ensureConnected(ctx context.Context) error {
	if c.conn != nil && !c.conn.replaceAt.IsZero() && time.Now().After(c.conn.replaceAt) {
		c.closeConn()
	}
	if c.conn != nil {
		return nil
	}
	if wait := time.Until(c.retryAt); wait > 0 && retry.Sleep(ctx, wait) != nil {
		return context.Cause(ctx)
	}
	err := c.dialAndFetchVersions(ctx)
	if err == nil {
		c.backoff.Reset()
		return nil
	}
	c.closeConn()
	c.retryAt = time.Now().Add(c.backoff.Next())
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return err
}

// dialAndFetchVersions opens a connection and sets up TLS and SASL. It then asks which API versions
// the node supports, if the options need the answer.
func (c *Client) dialAndFetchVersions(ctx context.Context) error {
	stream, err := c.opts.dialEndpoint(ctx, c.at)
	if err != nil {
		return err
	}
	c.conn = &conn{stream: stream, clientID: []byte(c.opts.ClientID), maxResponse: c.opts.MaxResponseBytes, reuse: c.opts.ReuseMemory, traffic: c.opts.Traffic}
	c.conn.buffer = c.opts.Buffer
	c.connections.Add(1)
	if err := c.setUpTLSAndSASL(ctx); err != nil || c.conn.versions != nil || c.opts.FixedVersions && c.opts.ClusterID == "" {
		return err
	}
	c.conn.versions, err = c.conn.fetchAPIVersions(ctx, c.opts.ClusterID)
	return err
}

// closeConn closes the connection, if there is one.
func (c *Client) closeConn() {
	if c.conn != nil {
		_ = c.conn.closeSocket() // The connection is discarded, so the error does not matter.
		c.conn = nil
	}
}

// Close ends all requests with ErrClosed and closes the connection.
func (c *Client) Close() {
	c.end(ErrClosed)
	c.turn <- struct{}{}
	c.closeConn()
	<-c.turn
}

// interruptConnOnCancel makes reads and writes on the connection fail once ctx is done. The returned
// function stops watching ctx and reports whether ctx was already done.
func interruptConnOnCancel(ctx context.Context, stream net.Conn) (lift func() (ended bool)) {
	stop := context.AfterFunc(ctx, func() { _ = stream.SetDeadline(time.Unix(1, 0)) })
	return func() bool { return !stop() }
}
