package testcluster

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/internal/listen"
)

// clientNetwork connects clients to one node. It survives restarts of the broker, so that the
// address stays the same.
type clientNetwork interface {
	// addr returns the address as HOST:PORT.
	addr() string
	// listen returns the broker's listener. Only one may exist at a time.
	listen(network, address string) (net.Listener, error)
	dial(ctx context.Context, network, address string) (net.Conn, error)
	// blockConnections resets all connections and refuses new ones until allowConnections is called.
	blockConnections()
	allowConnections()
	// pauseAccepting makes new TCP connections wait until resumeAccepting is called.
	pauseAccepting()
	resumeAccepting()
	close()
}

// bindClientListener binds a listener. It adds portOffset to the listener's ports, unless they are 0.
func bindClientListener(l broker.ClientListener, portOffset int, inMemory bool) (boundClientListener, error) {
	p := boundClientListener{ClientListener: l}
	if inMemory || p.Port != 0 {
		p.Port = cmp.Or(p.Port, 9092) + portOffset
	}
	if inMemory {
		p.clientNetwork = newMemoryNetwork(p.Port)
	} else {
		sockets, err := newTCPNetwork(p.bindAddress())
		if err != nil {
			return p, err
		}
		p.clientNetwork, p.Port = sockets, sockets.listener.Addr().(*net.TCPAddr).Port
	}
	if p.AdvertisedPort = p.Port; l.AdvertisedPort != 0 {
		p.AdvertisedPort = l.AdvertisedPort + portOffset
	}
	return p, nil
}

// memoryNetwork connects clients to a node in memory, without sockets.
type memoryNetwork struct {
	mem     *memnet.Network
	at      string
	severed atomic.Bool
}

func newMemoryNetwork(port int) *memoryNetwork {
	return &memoryNetwork{mem: memnet.New(), at: net.JoinHostPort("127.0.0.1", strconv.Itoa(port))}
}

func (m *memoryNetwork) addr() string { return m.at }

func (m *memoryNetwork) listen(network, address string) (net.Listener, error) {
	return m.mem.Listen(network, address)
}

func (m *memoryNetwork) dial(ctx context.Context, network, address string) (net.Conn, error) {
	refused := &net.OpError{Op: "dial", Net: network, Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	if m.severed.Load() {
		return nil, refused
	}
	c, err := m.mem.Dial(ctx, network, address)
	if err == nil && m.severed.Load() { // blockConnections may have run during Dial and missed this connection.
		c.Close()
		return nil, refused
	}
	return c, err
}

func (m *memoryNetwork) blockConnections() {
	m.severed.Store(true)
	m.mem.ResetConnsTo(m.at)
}

func (m *memoryNetwork) allowConnections() { m.severed.Store(false) }

func (m *memoryNetwork) pauseAccepting() {}

func (m *memoryNetwork) resumeAccepting() {}

func (m *memoryNetwork) close() { m.blockConnections() }

// tcpNetwork holds a TCP port for the whole test, so that no other process can take the port
// while the broker is down. While the broker is down, it resets new connections.
type tcpNetwork struct {
	listener  net.Listener
	accepting pauseGate
	done      chan struct{}

	mu struct {
		sync.Mutex

		severed bool
		broker  *channelListener // The broker's listener. Nil while the broker is down.
		conns   []*net.TCPConn
		prune   int // The length of conns at which closed ones are removed.
	}
}

func newTCPNetwork(address string) (*tcpNetwork, error) {
	l, err := listen.All("tcp", address)
	if err != nil {
		return nil, err
	}
	s := &tcpNetwork{listener: l, done: make(chan struct{})}
	s.mu.prune = 64
	go s.acceptLoop()
	return s, nil
}

func (s *tcpNetwork) addr() string { return s.listener.Addr().String() }

func (s *tcpNetwork) dial(ctx context.Context, network, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, address)
}

// acceptLoop accepts TCP connections until the network is closed.
func (s *tcpNetwork) acceptLoop() {
	defer close(s.done)
	for {
		accepted, err := s.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // For example, the process has too many open files.
			time.Sleep(10 * time.Millisecond) //nolint:forbidigo // Nothing signals the end of the error.
			continue
		}
		c := accepted.(*net.TCPConn)
		s.accepting.waitUntilResumed(context.Background(), nil)
		s.mu.Lock()
		d := s.mu.broker
		if s.mu.severed || d == nil {
			s.mu.Unlock()
			resetConnection(c)
			continue
		}
		s.trackConnLocked(c)
		s.mu.Unlock()
		select {
		case d.conns <- c:
		case <-d.done:
			resetConnection(c)
		}
	}
}

// trackConnLocked tracks a connection so that blockConnections can reset it. It occasionally
// removes closed connections from the list.
func (s *tcpNetwork) trackConnLocked(c *net.TCPConn) {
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

// resetConnection closes a connection so that the peer gets an error and not EOF.
func resetConnection(c *net.TCPConn) {
	c.SetLinger(0) //nolint:errcheck // Cannot fail in a way that matters.
	c.Close()      //nolint:errcheck // The connection is discarded in any case.
}

func (s *tcpNetwork) blockConnections() {
	s.mu.Lock()
	s.mu.severed = true
	conns := s.mu.conns
	s.mu.conns = nil
	s.mu.Unlock()
	for _, c := range conns {
		resetConnection(c)
	}
}

func (s *tcpNetwork) allowConnections() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.severed = false
}

func (s *tcpNetwork) pauseAccepting() { s.accepting.pause() }

func (s *tcpNetwork) resumeAccepting() { s.accepting.resume() }

func (s *tcpNetwork) close() {
	s.listener.Close()
	<-s.done
	s.blockConnections()
}

func (s *tcpNetwork) listen(_, _ string) (net.Listener, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.broker != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: s.listener.Addr(), Err: os.NewSyscallError("bind", syscall.EADDRINUSE)}
	}
	s.mu.broker = &channelListener{sockets: s, conns: make(chan *net.TCPConn), done: make(chan struct{})}
	return s.mu.broker, nil
}

// channelListener is the net.Listener given to the broker. It receives the connections that tcpNetwork
// accepts.
type channelListener struct {
	sockets *tcpNetwork
	conns   chan *net.TCPConn
	once    sync.Once
	done    chan struct{}
}

// Accept implements net.Listener.
func (d *channelListener) Accept() (net.Conn, error) {
	select {
	case c := <-d.conns:
		return c, nil
	case <-d.done:
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: d.Addr(), Err: net.ErrClosed}
	}
}

// Close implements net.Listener. The TCP port stays bound, because tcpNetwork owns it.
func (d *channelListener) Close() error {
	d.once.Do(func() {
		d.sockets.mu.Lock()
		d.sockets.mu.broker = nil
		d.sockets.mu.Unlock()
		close(d.done)
	})
	return nil
}

// Addr implements net.Listener.
func (d *channelListener) Addr() net.Addr { return d.sockets.listener.Addr() }
