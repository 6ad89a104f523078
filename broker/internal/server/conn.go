package server

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/protocol"
)

// conn is one client connection. A single goroutine runs serve, which reads a request, calls the handler,
// writes the response and then repeats. Responses therefore leave in the order of the requests, as Kafka's
// protocol requires.
//
// A Produce request with acks=all is the exception: the connection reads further requests while another
// goroutine waits for the commit and writes that response (pending.go). A further goroutine detects a
// disconnect while a handler blocks (watch.go). No other goroutine may use the connection's state.
type conn struct {
	server   *Server
	listener Listener
	raw      net.Conn     // The accepted socket; other goroutines may use only this field, listener and cancel.
	nc       net.Conn     // Same as raw, or the TLS connection that wraps raw.
	tcp      *net.TCPConn // nc if it is a TCP connection, for sendfile and writev.
	info     rpc.Conn
	life     context.Context // Canceled when the connection closes.
	ctx      context.Context // The context for handlers; a handlerContext that wraps conn.life.
	cancel   context.CancelCauseFunc
	watch    disconnectWatcher
	in       *protocol.FrameReader
	out      responseBuffer
	call     rpc.Request // Reused: one request at a time.
	clientID *string     // From the last request; the next request usually has the same id.
	memory   requestMemory
	room     func(bytes int64) error // Caches c.reserveResponseMemory to avoid one allocation per request.
	pending  []chan struct{}         // One channel per pending response, oldest first; closed once written.
	counted  bool                    // True if Server.unread tracks the response being written.

	record recordState

	preAuth       *preAuthEntry // Nil once the client has authenticated.
	chargedBuffer int           // The largest read buffer for which Server.preAuth has been charged.

	loginTimer *time.Timer           // Runs while the client is not authenticated.
	tlsSocket  *bufferedTLSTransport // The layer between nc and raw; nil without TLS.
}

// errShutdown is the reason for closing idle connections at broker shutdown.
var errShutdown = errors.New("the broker shuts down")

// clientCausedError ends a connection because of something that the client did.
type clientCausedError struct {
	reason string // A label of Metrics.BrokenPeers.
	err    error
}

func (e *clientCausedError) Error() string { return e.err.Error() }
func (e *clientCausedError) Unwrap() error { return e.err }

// serve handles requests until the connection closes, and then releases the connection's
// resources.
func (c *conn) serve() {
	ctx := c.life
	c.watch.c = c
	c.room = c.reserveResponseMemory
	c.memory.arriving.of, c.memory.building.of = c.server.arriving, c.server.building
	c.ctx = handlerContext{Context: ctx, watch: &c.watch}
	c.beginRecording()
	defer c.close()
	defer c.recoverPanic()

	err := c.checkConnectionRate(ctx)
	if err == nil {
		err = c.upgradeToTLS(ctx)
	}
	if err == nil {
		c.in = protocol.NewFrameReader(idleTimeoutReader{c}, c.server.cfg.Buffers, c.reserveReadBuffer)
		for err == nil {
			err = c.serveNextRequest()
		}
	}
	if _, broken := errors.AsType[*clientCausedError](err); broken || errors.Is(err, errShutdown) {
		c.awaitPendingResponses(0) //nolint:errcheck // The connection ends anyway.
	}
	c.flush() //nolint:errcheck // Responses to earlier requests; the client may be gone.
	if cause := context.Cause(ctx); errors.Is(cause, errLoginTimeout) || errors.Is(cause, errEvicted) {
		err = cause
	}
	c.recordCloseReason(err)
	c.logCloseReason(err)
}

// serveNextRequest reads one request, calls its handler, and writes or schedules the response. Any error ends
// the connection.
func (c *conn) serveNextRequest() error {
	c.updateAuthTimer()
	if c.info.Authenticated && (c.listener.usesSASL() || !c.listener.isForNodes()) {
		c.leavePreAuth()
	}
	if c.info.SASL.ExpectsRawAuthMessage() {
		return c.serveRawSASLMessage()
	}
	size, err := c.readRequest()
	if err != nil {
		return err
	}
	if c.info.Authenticated {
		c.leavePreAuth()
	}
	c.chargePreAuth(responseBytes)
	c.yieldCPUIfUnauthenticated()
	answer, err := c.handleAndRecordRequest(size)
	if err != nil {
		return err
	}
	throttle := answer.Throttle
	if answer.Later != nil {
		err = c.respondAsync(answer.Later, answer.Timing.HandlerBegan)
	} else {
		answer.Timing.WriteBegan = c.server.cfg.Metrics.Requests.TimeSinceIfEnabled(c.call.Received)
		err = c.writeOrBufferResponse(answer, c.in.HasCompleteFrame())
		c.server.cfg.Metrics.observeRequestDuration(c.call.Key, c.call.Received, answer.Timing)
	}
	c.releaseReadBuffer()
	c.pushBackPeekedByte()
	if err == nil && throttle > 0 {
		err = c.muteForThrottle(throttle)
	}
	return err
}

// handleRequest calls the handler and then discards any request bytes that the handler did not read.
func (c *conn) handleRequest(size int) (rpc.Response, error) {
	c.watch.enable(c.call.Stream != nil)
	answer, err := c.reserveMemoryAndCallHandler(size)
	watchErr := c.watch.disable()
	if err == nil && c.in.RemainingFrameBytes() > 0 {
		// Discard the part of the request that the handler did not read.
		err = c.in.SkipFrame()
	}
	if err = cmp.Or(err, watchErr); err == nil {
		return answer, nil
	}
	if answer.Release != nil {
		answer.Release()
	}
	if c.ctx.Err() != nil {
		err = context.Cause(c.ctx) // Report why the context was canceled, not the resulting error.
	}
	return rpc.Response{}, err
}

// reserveMemoryAndCallHandler reserves memory for decoding the request and then calls the handler.
// A Produce request needs no reservation, because it is decoded in place.
func (c *conn) reserveMemoryAndCallHandler(size int) (rpc.Response, error) {
	defer c.memory.releaseHandlerMemory()
	if err := c.awaitEarlierResponses(); err != nil {
		return rpc.Response{}, err
	}
	// Reserve decoding memory only for authenticated clients, so that unauthenticated clients cannot
	// use it up. Requests sent before authentication need little memory, because they contain no
	// arrays.
	if c.info.Authenticated && c.call.Key != int16(kmsg.Produce) && size > freeDecodeBytes {
		if err := c.reserveDecodingMemory(size); err != nil {
			return rpc.Response{}, err
		}
	}
	if d := c.memory.decoded; d.bytes > 0 && d.of == c.server.decoding || c.holdsReadMemory() {
		c.call.Wanted = c.server.demand.memoryPressureSignal()
	}
	defer c.updateClientSoftwareCounts(c.clientSoftware())
	requests := c.server.cfg.Metrics.Requests
	began := requests.TimeSinceIfEnabled(c.call.Received)
	answer, err := c.server.cfg.Handler.Serve(c.ctx, &c.call)
	answer.Timing.HandlerBegan, answer.Timing.HandlerEnded = began, requests.TimeSinceIfEnabled(c.call.Received)
	if c.info.Controller && c.call.Key == int16(kmsg.Fetch) {
		answer.Timing.FromFollower = true // Only nodes fetch the metadata log.
	}
	if _, known := errors.AsType[*clientCausedError](err); err != nil && !known && !errors.Is(err, rpc.ErrUnavailable) {
		err = &clientCausedError{"request", err}
	}
	if err == nil && answer.Later == nil {
		err = c.awaitPendingResponses(0) // Earlier responses must be written before this one.
	}
	return answer, err
}

// writeOrBufferResponse writes the response. If the next request has already arrived, the response may be
// buffered for a combined write.
func (c *conn) writeOrBufferResponse(a rpc.Response, nextArrived bool) error {
	var err error
	if !a.None {
		more := nextArrived && a.Throttle == 0 && !a.Close
		c.counted = c.server.unread.track(c, a.Parts)
		err = c.sendResponse(a.Parts, more)
	}
	if a.Release != nil {
		a.Release()
	}
	if c.counted && !c.server.unread.untrack(c) {
		err = &clientCausedError{"unread", errUnread}
	}
	c.counted = false
	if err == nil && a.Close {
		if err = c.flush(); err == nil {
			err = errClosedByAnswer
		}
	}
	if a.LoginError != nil {
		return &clientCausedError{"authentication", a.LoginError}
	}
	return err
}

// errClosedByAnswer is the reason for closing a connection after a response that has
// EncodedResponse.Close set.
var errClosedByAnswer = errors.New("closed after the response")

// muteForThrottle stops reading from the connection for the throttle time of a quota. It returns
// early if the connection ends.
func (c *conn) muteForThrottle(d time.Duration) error {
	if err := c.flush(); err != nil {
		return err
	}
	c.in.Shrink()
	c.server.cfg.Metrics.Throttled.Add(d.Seconds())
	timer := time.NewTimer(d)
	defer timer.Stop()
	c.watch.enable(false)
	select {
	case <-timer.C:
	case <-c.ctx.Done():
	case <-c.server.draining:
	}
	err := c.watch.disable()
	c.pushBackPeekedByte()
	return err
}

// pushBackPeekedByte returns one byte to the request reader, if needed. The goroutine that detects
// disconnects reads from the socket, so it may have consumed the first byte of the next request.
func (c *conn) pushBackPeekedByte() {
	if c.watch.gotAhead {
		c.in.PushBackByte(c.watch.ahead)
		c.watch.gotAhead = false
	}
}

// setNetConn makes nc the connection for all further reads and writes.
func (c *conn) setNetConn(nc net.Conn) {
	c.nc = nc
	c.tcp, _ = nc.(*net.TCPConn)
}

// interruptRead interrupts a read that is waiting for the next request. It is used at shutdown, and any
// goroutine may call it.
func (c *conn) interruptRead() {
	c.raw.SetReadDeadline(time.Unix(1, 0)) //nolint:errcheck // A closed connection has no read to end.
}

// close closes the connection and releases everything that it held.
func (c *conn) close() {
	c.cancel(net.ErrClosed)
	c.stopAuthTimer()
	c.leavePreAuth()
	c.nc.Close()
	for _, done := range c.pending {
		<-done
	}
	if c.in != nil {
		c.in.Close()
	}
	if c.tlsSocket != nil {
		c.tlsSocket.releaseAllBuffers()
	}
	c.server.cfg.Buffers.Put(c.out.held)
	c.server.unread.untrack(c) // Needed only if a panic skipped the normal cleanup.
	c.record.counts.Close()
	c.server.removeConn(c)
}

// recoverPanic recovers from a panic and closes only this connection. A panic that began in one of
// fatalPackages still stops the process.
func (c *conn) recoverPanic() {
	r := recover()
	if r == nil {
		return
	}
	c.reportPanic(r, c.logAttrs())
	// Close the socket first, because the disconnect watcher may still be blocked in a read.
	c.nc.Close()
	c.watch.disable() //nolint:errcheck // The connection is lost anyway.
}

// reportPanic logs a recovered panic. If the panic started in a package listed in fatalPackages, it
// panics again to stop the process.
func (c *conn) reportPanic(r any, attrs []slog.Attr) {
	if isFatalPanic() {
		panic(r)
	}
	c.server.cfg.Metrics.Panics.Inc()
	c.server.cfg.Logger.LogAttrs(context.Background(), slog.LevelError, "connection closed after an internal error",
		append(attrs, slog.Any("panic", r), slog.String("stack", string(debug.Stack())), runbook.Bug.Attr())...)
}

// logCloseReason logs why the connection ended: a warning if the client was at fault, otherwise a
// debug line.
func (c *conn) logCloseReason(err error) {
	peer, broken := errors.AsType[*clientCausedError](err)
	if broken {
		c.server.cfg.Metrics.BrokenPeers.WithLabelValues(peer.reason).Inc()
		c.countLoginFailure(peer)
		c.server.warner.Warn(context.Background(), "connection closed: broken peer", append(c.logAttrs(), slog.Any("err", peer.err))...)
		return
	}
	if !c.server.cfg.Logger.Enabled(context.Background(), slog.LevelDebug) {
		return
	}
	ctx, log, attrs := context.Background(), c.server.cfg.Logger, append(c.logAttrs(), slog.Any("err", err))
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, net.ErrClosed):
		log.LogAttrs(ctx, slog.LevelDebug, "connection closed by peer", attrs...)
	case errors.Is(err, os.ErrDeadlineExceeded):
		log.LogAttrs(ctx, slog.LevelDebug, "connection closed: idle (connections.max.idle.ms)", attrs...)
	case errors.Is(err, errShutdown), errors.Is(err, errClosedByAnswer):
		log.LogAttrs(ctx, slog.LevelDebug, "connection closed", attrs...)
	default:
		log.LogAttrs(ctx, slog.LevelDebug, "connection failed", attrs...)
	}
}

// peerLogAttrs returns the log attributes that identify the connection. Any goroutine may call it.
func (c *conn) peerLogAttrs() []slog.Attr {
	return []slog.Attr{
		slog.Uint64("conn", c.info.ID),
		slog.String("listener", c.info.Listener),
		slog.Any("peer", c.info.Peer),
	}
}

// logAttrs returns the log attributes that identify the connection and its last request.
func (c *conn) logAttrs() []slog.Attr {
	attrs := c.peerLogAttrs()
	if c.call.Conn != nil {
		attrs = append(attrs, slog.String("api", kmsg.NameForKey(c.call.Key)), slog.Int("version", int(c.call.Version)))
	}
	if c.clientID != nil {
		attrs = append(attrs, slog.String("client_id", *c.clientID))
	}
	if c.info.SoftwareName != "" {
		attrs = append(attrs, slog.String("software", c.info.SoftwareName+" "+c.info.SoftwareVersion))
	}
	return attrs
}
