package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/observe/ratelog"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/protocol"
)

// Server accepts connections and serves them. Any goroutine may use it.
//
// Bind and Start are separate steps. The broker must know its port before it registers with the
// controller, but it must not serve clients until it is ready.
type Server struct {
	cfg       Config
	preAuth   *preAuthBudget         // All that connections hold before they have authenticated.
	arriving  *spareMemory           // Memory for the bytes of large requests, as they arrive.
	frames    *memoryBudget          // Memory for the bytes of those that have outgrown it.
	decoding  *memoryBudget          // Memory for decoded requests.
	small     *memoryBudget          // Memory for decoding small requests, so they do not wait behind large ones.
	demand    *memoryWaiterCounter   // Counts requests waiting for the frames or decoding budget.
	unread    *responseMemoryLimiter // Memory of unread responses.
	admission *connLimiter
	warner    *ratelog.Logger
	ids       atomic.Uint64

	building      *spareMemory  // Memory for the responses that handlers build.
	largeResponse *memoryBudget // The turn of the one response that has outgrown it. It takes the whole budget.

	handshakes tlsHandshakeLimiter
	loginTurns chan struct{} // A semaphore; see yieldCPUIfUnauthenticated.
	tlsBuffers chan struct{} // A semaphore for the buffers of all bufferedTLSTransports.

	ctx      context.Context // The parent of the contexts of all connections.
	cancel   context.CancelCauseFunc
	draining chan struct{} // Closed when Shutdown begins.
	// accepting is the context of the accept loops. It is canceled when Shutdown begins.
	accepting     context.Context
	stopAccepting context.CancelFunc
	running       sync.WaitGroup

	mu struct {
		sync.Mutex

		listeners []Listener              // Config.Listeners, as AddListener and RemoveListener have changed them.
		bound     map[string]net.Listener // By listener name.
		started   map[string]bool
		conns     map[*conn]struct{}
		closed    bool
	}
}

// New creates a server that does not listen yet.
func New(cfg Config) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg.withDefaults(), draining: make(chan struct{})}
	// Limit the request size so that any single request fits in the decoding budget.
	s.cfg.Limits.Other = min(s.cfg.Limits.Other, int(s.cfg.QueuedBytes/2/protocol.DecodeFactor))
	// Raw request bytes (frames) and decoded requests have separate memory budgets. With a
	// single budget, partly received requests could use up all memory, and complete requests
	// could not be decoded. The frames budget is always large enough for the largest buffer.
	frames := max(s.cfg.QueuedBytes/2, int64(s.cfg.Limits.Produce), protocol.LargeBuffer)
	s.frames = newMemoryBudget(frames, 2*s.cfg.QueuedWait, s.cfg.Metrics.QueuedBytes.WithLabelValues("frames"))
	s.preAuth = newPreAuthBudget(s.cfg.Metrics.QueuedBytes.WithLabelValues("authentication"))
	s.arriving = newSpareMemory(frames/2, s.cfg.Metrics.QueuedBytes.WithLabelValues("arriving"))
	s.building = newSpareMemory(s.cfg.QueuedBytes/8, s.cfg.Metrics.QueuedBytes.WithLabelValues("building"))
	s.largeResponse = newMemoryBudget(s.cfg.QueuedBytes/2, s.cfg.QueuedWait, s.cfg.Metrics.QueuedBytes.WithLabelValues("large_response"))
	s.decoding = newMemoryBudget(s.cfg.QueuedBytes/2, s.cfg.QueuedWait, s.cfg.Metrics.QueuedBytes.WithLabelValues("decoding"))
	s.small = newMemoryBudget(max(s.cfg.QueuedBytes/16, smallDecodeBytes), s.cfg.QueuedWait, s.cfg.Metrics.QueuedBytes.WithLabelValues("small"))
	s.demand = s.frames.demand
	s.decoding.demand = s.demand
	s.unread = newResponseMemoryLimiter(s.cfg.QueuedBytes/4, s.cfg.Metrics.QueuedBytes.WithLabelValues("responses"))
	s.admission = newConnLimiter(s.cfg)
	s.handshakes = newTLSHandshakeLimiter()
	s.loginTurns = make(chan struct{}, maxLoginTurns)
	s.tlsBuffers = make(chan struct{}, maxTLSBuffers)
	s.warner = ratelog.New(s.cfg.Logger)
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	s.accepting, s.stopAccepting = context.WithCancel(s.ctx)
	s.mu.listeners = slices.Clone(cfg.Listeners)
	s.mu.bound = make(map[string]net.Listener)
	s.mu.started = make(map[string]bool)
	s.mu.conns = make(map[*conn]struct{})
	return s, nil
}

// Bind opens the socket of a listener and returns its address. Clients can connect from
// then on, but get no responses before Start.
func (s *Server) Bind(name string) (net.Addr, error) {
	l, err := s.findListener(name)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if bound := s.mu.bound[name]; bound != nil {
		return bound.Addr(), nil
	}
	if s.mu.closed {
		return nil, net.ErrClosed
	}
	bound, err := s.cfg.Listen("tcp", l.Bind)
	if err != nil {
		return nil, fmt.Errorf("listener %s cannot listen on %s: %w", name, l.Bind, err)
	}
	s.mu.bound[name] = bound
	return bound.Addr(), nil
}

// Start begins serving clients on the named listener. It first binds the listener's address, unless
// Bind was already called.
func (s *Server) Start(name string) error {
	if _, err := s.Bind(name); err != nil {
		return err
	}
	l, err := s.findListener(name)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed {
		return net.ErrClosed
	}
	if s.mu.started[name] {
		return nil
	}
	s.mu.started[name] = true
	bound := s.mu.bound[name]
	s.running.Go(func() { s.acceptLoop(l, bound) })
	s.cfg.Logger.LogAttrs(s.ctx, slog.LevelDebug, "listener started",
		slog.String("listener", name), slog.String("protocol", l.Protocol), slog.Any("address", bound.Addr()))
	return nil
}

// Addr returns the address of a listener, or nil if it is not bound.
func (s *Server) Addr(name string) net.Addr {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.mu.bound[name]; l != nil {
		return l.Addr()
	}
	return nil
}

// NewestConnection returns a number that no rpc.Conn.ID exceeds yet, and that the id of each later connection exceeds.
func (s *Server) NewestConnection() uint64 { return s.ids.Load() }

// Shutdown stops accepting connections and closes idle connections. Requests in progress may
// finish until ctx ends; then their connections are closed. Handlers that are waiting for
// records are notified through rpc.Conn.Draining and respond immediately.
//
// Shutdown returns when all of the server's goroutines have exited. It returns the context's
// error if it had to close connections forcibly.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stopListening()
	s.interruptReads()
	done := make(chan struct{})
	go func() {
		s.running.Wait()
		close(done)
	}()
	select {
	case <-done:
		s.cancel(errShutdown)
		return nil
	case <-ctx.Done():
	}
	s.cancel(errShutdown)
	s.mu.Lock()
	for c := range s.mu.conns {
		c.raw.Close() // An error only means that the socket is already closed.
	}
	s.mu.Unlock()
	<-done
	return context.Cause(ctx)
}

func (s *Server) stopListening() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed {
		return
	}
	s.mu.closed = true
	close(s.draining)
	s.stopAccepting()
	for _, l := range s.mu.bound {
		l.Close()
	}
}

func (s *Server) isDraining() bool {
	select {
	case <-s.draining:
		return true
	default:
		return false
	}
}

// interruptReads interrupts the reads of all connections that are waiting for their next request.
func (s *Server) interruptReads() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.mu.conns {
		c.interruptRead()
	}
}

// acceptLoop accepts connections from one listener until it is closed.
func (s *Server) acceptLoop(l Listener, bound net.Listener) {
	failures := 0
	activity := s.cfg.Metrics.statsForListener(l.Name)
	for {
		nc, err := bound.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return
			}
			failures++
			s.backOffAfterAcceptError(l, err, failures)
			continue
		}
		failures = 0
		// Accept comes first, because only a client that is known to wait is a reason to evict another one.
		began := time.Now()
		if s.awaitRoom(l) != nil {
			nc.Close()
			return
		}
		activity.BlockedNanos.Add(int64(time.Since(began)))
		if err := s.setSocketBuffers(nc); err != nil {
			s.warner.Warn(s.ctx, "the buffers of a socket were not set; lower socket.send.buffer.bytes and socket.receive.buffer.bytes", slog.Any("err", err))
		}
		s.serveOrRejectConn(l, nc)
	}
}

// setSocketBuffers applies the configured buffer sizes to a connection that is a socket.
func (s *Server) setSocketBuffers(nc net.Conn) (err error) {
	socket, ok := nc.(interface {
		SetReadBuffer(int) error
		SetWriteBuffer(int) error
	})
	if ok && s.cfg.SendBufferBytes > 0 {
		err = socket.SetWriteBuffer(s.cfg.SendBufferBytes)
	}
	if ok && s.cfg.ReceiveBufferBytes > 0 {
		err = errors.Join(err, socket.SetReadBuffer(s.cfg.ReceiveBufferBytes))
	}
	return err
}

// backOffAfterAcceptError logs an Accept error and backs off before the next attempt. The most common
// cause is a temporary shortage of file descriptors.
func (s *Server) backOffAfterAcceptError(l Listener, err error, failures int) {
	s.warner.Warn(s.ctx, "cannot accept connections", slog.String("listener", l.Name), slog.Any("err", err))
	pause := min(5*time.Millisecond<<min(failures, 8), time.Second)
	_ = retry.Sleep(s.accepting, pause)
}

// serveOrRejectConn starts serving a connection, or closes it if the client's IP address already has too
// many connections.
func (s *Server) serveOrRejectConn(l Listener, nc net.Conn) {
	ip := clientIP(nc)
	makeRoom := func() bool {
		evicted, _ := s.preAuth.makeRoom(func(e *preAuthEntry) bool { return e.address == ip })
		return evicted
	}
	if !s.admission.tryAddConn(l, ip, time.Now(), makeRoom) {
		nc.Close()
		s.cfg.Metrics.Refused.WithLabelValues("ip").Inc()
		s.warner.Warn(s.ctx, "connection rejected: too many from one address (max.connections.per.ip)",
			slog.String("listener", l.Name), slog.String("ip", ip))
		return
	}
	c := &conn{server: s, listener: l, raw: nc}
	c.setNetConn(nc)
	c.info = rpc.Conn{
		ID: s.ids.Add(1), Listener: l.Name, Protocol: l.Protocol, Controller: l.Controller,
		Peer: nc.RemoteAddr(), Local: nc.LocalAddr(),
		Authenticated: !l.usesSASL(), Draining: s.draining,
	}
	if !l.usesSASL() {
		c.info.Principal = protocol.AnonymousPrincipal
	} else {
		c.info.SASL = l.SASL.NewSession()
	}
	s.mu.Lock()
	if s.mu.closed || !slices.ContainsFunc(s.mu.listeners, l.isSame) {
		s.mu.Unlock()
		nc.Close()
		s.admission.removeConn(l, ip)
		return
	}
	s.mu.conns[c] = struct{}{}
	s.running.Add(1)
	s.mu.Unlock()
	s.cfg.Metrics.Accepted.WithLabelValues(l.Name).Inc()
	s.cfg.Metrics.Connections.WithLabelValues(l.Name).Inc()
	activity := s.cfg.Metrics.statsForListener(l.Name)
	activity.Opened.Add(time.Now(), 1)
	activity.adjustConnectionCount(ClientSoftware{}, 1)
	c.life, c.cancel = context.WithCancelCause(s.ctx)
	c.info.Lifetime = c.life
	if l.hasAuthentication() {
		c.preAuth = s.preAuth.add(c, ip)
	}
	go c.serve()
}

// removeConn removes a connection that has ended.
func (s *Server) removeConn(c *conn) {
	s.mu.Lock()
	delete(s.mu.conns, c)
	s.mu.Unlock()
	s.admission.removeConn(c.listener, clientIP(c.raw))
	s.cfg.Metrics.Connections.WithLabelValues(c.listener.Name).Dec()
	activity := s.cfg.Metrics.statsForListener(c.listener.Name)
	activity.Closed.Add(time.Now(), 1)
	activity.adjustConnectionCount(c.clientSoftware(), -1)
	s.running.Done()
}
