package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/observe/recorder"
	"github.com/moldau-broker/moldau/broker/internal/quota"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/broker/internal/security/sasl"
	"github.com/moldau-broker/moldau/internal/listen"
	"github.com/moldau-broker/moldau/protocol"
)

// Handler answers requests. If Serve returns an error, the server closes the connection. A RawRequest
// and its Body are valid until Serve returns. The data of an EncodedResponse must stay valid until
// the server calls its Release function.
type Handler interface {
	Serve(ctx context.Context, call *rpc.Request) (rpc.Response, error)
}

// Config configures a server. Listeners and Handler are required. The zero value of any
// other field means its default.
type Config struct {
	Listeners []Listener
	Handler   Handler
	// Listen opens sockets. The default is listen.All.
	Listen  func(network, address string) (net.Listener, error)
	Logger  *slog.Logger
	Metrics *Metrics
	// Recorder gets the requests of all connections. Default: nothing is recorded.
	Recorder *recorder.Recorder
	// OnLoginFailure is called when a connection has ended because its SASL authentication or its TLS handshake has failed.
	OnLoginFailure func(c *rpc.Conn, reason error)
	// Buffers is the buffer pool that the server shares with the handler. The default is a new
	// pool.
	Buffers *protocol.BufferPool

	// Limits has the maximum sizes of requests, such as socket.request.max.bytes.
	Limits protocol.FrameSizeLimits
	// QueuedBytes limits the total memory of all requests, except for a small allowance per
	// connection. The default is 256 MiB. The server derives these limits from it:
	//   - Decoded requests may use QueuedBytes/2.
	//   - Raw request bytes may use QueuedBytes/2, but at least 4 MiB and at least the maximum
	//     request size. Requests that are still arriving may use an additional half of that.
	//   - Responses that handlers are building may use an additional QueuedBytes/8. One at a time may
	//     exceed that, and grow to QueuedBytes/2.
	//   - Decoding small requests may use an additional QueuedBytes/16, but at least 1 MiB, so that
	//     they need not wait for large requests.
	//   - A request other than Produce may have at most QueuedBytes / 2 / protocol.DecodeFactor
	//     bytes, which is 1.4 MiB by default.
	//   - Responses that clients have not read yet may use an additional QueuedBytes/4.
	//
	// If unread responses exceed their limit, the server closes the connection that has been stalled
	// longest. That connection must have been stalled for a second, unless the responses exceed twice
	// the limit.
	//
	// The setting corresponds to Kafka's queued.max.request.bytes, which counts only raw request
	// bytes and is off by default.
	QueuedBytes int64
	// QueuedWait is how long a client may pause in the middle of sending a large request. After this
	// time, the server closes the connection if other requests are waiting for memory. QueuedWait
	// also limits how long a request waits for memory: at most 2*QueuedWait. The default is 30 s,
	// like request.timeout.ms in Kafka clients.
	QueuedWait time.Duration

	// ConnLimits has the initial limits on connections.
	ConnLimits
	// Quotas limits the rate of new connections from each address. Default: no limit.
	Quotas *quota.Manager

	// IdleTimeout is how long the server waits for a client to send its next request, or to
	// read from a response, before it closes the connection. Default 10 min; a negative value
	// disables the timeout. Kafka's connections.max.idle.ms.
	IdleTimeout time.Duration
	// SendBufferBytes and ReceiveBufferBytes are the sizes of the kernel's buffers for each accepted
	// socket. By default the kernel adapts them. Kafka's socket.send.buffer.bytes and
	// socket.receive.buffer.bytes.
	SendBufferBytes, ReceiveBufferBytes int
	// UpgradeTimeout limits the total time that a TLS handshake (Listener.Upgrade) waits for the
	// client. Default 10 s. Kafka has no such setting and applies only its idle timeout.
	UpgradeTimeout time.Duration
}

// ConnLimits limits the connections of a server. The zero value of a field means its default.
type ConnLimits struct {
	// MaxConnections is the maximum number of open connections (max.connections, default 2147483647).
	// Further clients wait to be accepted. A negative value allows no connections, as 0 does in Kafka.
	MaxConnections int
	// MaxWithInterBroker takes the place of MaxConnections for the listener between brokers. Default 2147483647.
	MaxWithInterBroker int
	// MaxConnectionsPerIP is the maximum number of connections from one address
	// (max.connections.per.ip, default 2147483647). Further connections are closed immediately. A
	// negative value allows no connections, as 0 does in Kafka.
	MaxConnectionsPerIP int
	// PerIPOverrides overrides MaxConnectionsPerIP for specific addresses. Kafka's
	// max.connections.per.ip.overrides.
	PerIPOverrides map[string]int
	// AcceptRate is how many connections are accepted per second. Further ones wait.
	// Default 2147483647. Kafka's max.connection.creation.rate.
	AcceptRate int
	// PerListener has additional limits, by listener name.
	PerListener map[string]ListenerLimits
}

// ListenerLimits limits one listener. Its fields have the same meaning as in ConnLimits. Kafka's
// settings for them have the prefix listener.name.NAME.
type ListenerLimits struct{ MaxConnections, AcceptRate int }

// Listener is one entry of Kafka's listeners.
type Listener struct {
	// Name is the listener's name, unique within a broker.
	Name string
	// Protocol is PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. With the SASL protocols, most requests
	// require the client to authenticate first.
	Protocol string
	// Bind is the host:port to listen on; the port may be 0.
	Bind string
	// Controller is set if the listener is in controller.listener.names.
	Controller bool
	// InterBroker exempts the listener from the server's MaxConnections and AcceptRate, so that
	// clients cannot stop replication. MaxWithInterBroker holds instead.
	InterBroker bool
	// Upgrade, if not nil, runs the TLS handshake. It returns the encrypted connection and the
	// principal of the client certificate. It must return when ctx ends. It must not block except to
	// read or write nc, because between these calls it holds a semaphore that other handshakes need
	// (handshake.go).
	Upgrade func(ctx context.Context, nc net.Conn) (upgraded net.Conn, principal string, err error)
	// SASL has the mechanisms of a SASL_PLAINTEXT or SASL_SSL listener.
	SASL *sasl.Config

	generation uint64 // Tells a listener from a removed one with the same name.
}

func (l Listener) usesSASL() bool { return strings.HasPrefix(l.Protocol, "SASL_") }

// withDefaults replaces zero values with their defaults.
func (c Config) withDefaults() Config {
	if c.Listen == nil {
		c.Listen = listen.All
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Metrics == nil {
		c.Metrics = NewMetrics(nil)
	}
	if c.Buffers == nil {
		c.Buffers = new(protocol.BufferPool)
	}
	c.Limits = c.Limits.WithDefaults()
	c.QueuedBytes = cmp.Or(c.QueuedBytes, 256<<20)
	c.QueuedWait = cmp.Or(c.QueuedWait, 30*time.Second)
	c.IdleTimeout = cmp.Or(c.IdleTimeout, 10*time.Minute)
	c.UpgradeTimeout = cmp.Or(c.UpgradeTimeout, 10*time.Second)
	return c
}

// Validate reports all invalid fields, not only the first.
func (c Config) Validate() error {
	var errs []error
	fail := func(format string, args ...any) { errs = append(errs, fmt.Errorf("server: "+format, args...)) }
	if c.Handler == nil {
		fail("no handler")
	}
	if len(c.Listeners) == 0 {
		fail("no listeners")
	}
	names := make(map[string]bool)
	for _, l := range c.Listeners {
		if names[l.Name] {
			fail("listener %s is configured twice", l.Name)
		}
		names[l.Name] = true
		switch l.Protocol {
		case "PLAINTEXT", "SASL_PLAINTEXT":
		case "SSL", "SASL_SSL":
			if l.Upgrade == nil {
				fail("listener %s is %s and has no TLS configuration", l.Name, l.Protocol)
			}
		default:
			fail("listener %s has the unknown security protocol %q", l.Name, l.Protocol)
		}
	}
	if c.AcceptRate < 0 {
		fail("max.connection.creation.rate is %d", c.AcceptRate)
	}
	if c.QueuedBytes < 0 {
		fail("queued.max.request.bytes is %d", c.QueuedBytes)
	}
	return errors.Join(errs...)
}
