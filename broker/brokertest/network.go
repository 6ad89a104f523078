package brokertest

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/moldau-broker/moldau/broker/internal/memnet"
)

// network connects clients and one node. It exists longer than one run of the broker, so
// that the address stays the same.
type network interface {
	// addr returns the address as HOST:PORT.
	addr() string
	// listen returns the broker's listener. Only one may exist at a time.
	listen(network, address string) (net.Listener, error)
	dial(ctx context.Context, network, address string) (net.Conn, error)
	// sever resets all connections and refuses new ones until mend.
	sever()
	mend()
	close()
}

// newNetwork returns the network of a node.
func newNetwork(o *options, id int) (network, error) {
	switch {
	case o.memoryNet || inBubble():
		return newMemory(cmp.Or(o.port, 9092) + id - 1), nil
	case o.port == 0:
		return newSockets(0)
	}
	return newSockets(o.port + id - 1)
}

// memory is a network in memory.
type memory struct {
	mem     *memnet.Network
	at      string
	severed atomic.Bool
}

func newMemory(port int) *memory {
	return &memory{mem: memnet.New(), at: net.JoinHostPort("127.0.0.1", strconv.Itoa(port))}
}

func (m *memory) addr() string { return m.at }

func (m *memory) listen(network, address string) (net.Listener, error) {
	return m.mem.Listen(network, address)
}

func (m *memory) dial(ctx context.Context, network, address string) (net.Conn, error) {
	refused := &net.OpError{Op: "dial", Net: network, Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	if m.severed.Load() {
		return nil, refused
	}
	c, err := m.mem.Dial(ctx, network, address)
	if err == nil && m.severed.Load() { // sever may have run during Dial and missed this connection.
		c.Close()
		return nil, refused
	}
	return c, err
}

func (m *memory) sever() {
	m.severed.Store(true)
	m.mem.Cut(m.at)
}

func (m *memory) mend() { m.severed.Store(false) }

func (m *memory) close() { m.sever() }

// sockets holds a TCP port for the whole test, so that no other process gets it while the
// broker is down. During that time it resets new connections.
type sockets struct {
	listener *net.TCPListener
	done     chan struct{}

	mu struct {
		sync.Mutex

		severed bool
		broker  *door // The broker's listener. Nil while the broker is down.
		conns   []*net.TCPConn
		prune   int // The length of conns at which closed ones are removed.
	}
}

func newSockets(port int) (*sockets, error) {
	l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
	if err != nil {
		return nil, err
	}
	s := &sockets{listener: l.(*net.TCPListener), done: make(chan struct{})}
	s.mu.prune = 64
	go s.run()
	return s, nil
}

func (s *sockets) addr() string { return s.listener.Addr().String() }

func (s *sockets) dial(ctx context.Context, network, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, address)
}

// run accepts connections until close.
func (s *sockets) run() {
	defer close(s.done)
	for {
		c, err := s.listener.AcceptTCP()
		if err != nil {
			return
		}
		s.mu.Lock()
		d := s.mu.broker
		if s.mu.severed || d == nil {
			s.mu.Unlock()
			reset(c)
			continue
		}
		s.rememberLocked(c)
		s.mu.Unlock()
		select {
		case d.conns <- c:
		case <-d.done:
			reset(c)
		}
	}
}

// rememberLocked adds a connection for sever. Now and then it removes closed ones.
func (s *sockets) rememberLocked(c *net.TCPConn) {
	if len(s.mu.conns) >= s.mu.prune {
		open := s.mu.conns[:0]
		for _, c := range s.mu.conns {
			if raw, err := c.SyscallConn(); err == nil && raw.Control(func(uintptr) {}) == nil {
				open = append(open, c)
			}
		}
		clear(s.mu.conns[len(open):])
		s.mu.conns = open
		s.mu.prune = max(64, 2*len(open))
	}
	s.mu.conns = append(s.mu.conns, c)
}

// reset closes a connection so that the peer gets an error and not EOF.
func reset(c *net.TCPConn) {
	c.SetLinger(0) //nolint:errcheck // Cannot fail in a way that matters.
	c.Close()      //nolint:errcheck // Nor does it need this.
}

func (s *sockets) sever() {
	s.mu.Lock()
	s.mu.severed = true
	conns := s.mu.conns
	s.mu.conns = nil
	s.mu.Unlock()
	for _, c := range conns {
		reset(c)
	}
}

func (s *sockets) mend() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.severed = false
}

func (s *sockets) close() {
	s.listener.Close() //nolint:errcheck // The port is released in any case.
	<-s.done
	s.sever()
}

func (s *sockets) listen(_, address string) (net.Listener, error) {
	if address != s.addr() {
		return nil, fmt.Errorf("this test's broker listens on %s only, not on %s", s.addr(), address)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.broker != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: s.listener.Addr(), Err: os.NewSyscallError("bind", syscall.EADDRINUSE)}
	}
	s.mu.broker = &door{sockets: s, conns: make(chan *net.TCPConn), done: make(chan struct{})}
	return s.mu.broker, nil
}

// door is the broker's listener. It gets its connections from sockets.
type door struct {
	sockets *sockets
	conns   chan *net.TCPConn
	once    sync.Once
	done    chan struct{}
}

// Accept implements net.Listener.
func (d *door) Accept() (net.Conn, error) {
	select {
	case c := <-d.conns:
		return c, nil
	case <-d.done:
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: d.Addr(), Err: net.ErrClosed}
	}
}

// Close implements net.Listener. sockets keeps the port.
func (d *door) Close() error {
	d.once.Do(func() {
		d.sockets.mu.Lock()
		d.sockets.mu.broker = nil
		d.sockets.mu.Unlock()
		close(d.done)
	})
	return nil
}

// Addr implements net.Listener.
func (d *door) Addr() net.Addr { return d.sockets.listener.Addr() }
