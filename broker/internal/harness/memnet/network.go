// Package memnet is an in-memory network for testing servers and clients in one process. Its
// Listen and Dial replace net.Listen and net.Dial.
//
// The package works inside testing/synctest bubbles. A goroutine in a system call would stop
// the bubble's fake clock, so memnet blocks only on condition variables and implements
// deadlines with timers. Connections behave like TCP in these ways: buffers are bounded in
// both directions, bytes written before a close are still delivered, closing with unread bytes
// resets the other side, and deadlines apply to calls that are already blocked.
//
// Start reading at Network. Create the Network, and everything that uses it, inside the
// synctest bubble.
//
// The package does not simulate latency, packet loss or network partitions. It can only reset
// connections, with ResetConnsTo.
package memnet

import (
	"context"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
)

// Network is an in-memory network that connects clients to listeners by address. It is safe for
// concurrent use.
type Network struct {
	mu struct {
		sync.Mutex

		listeners map[string]*Listener
		conns     map[*Conn]string // The client ends, and the addresses that they dialled.
		port      int              // The last port that was assigned.
	}
}

// New returns a network without listeners.
func New() *Network {
	n := &Network{}
	n.mu.listeners = make(map[string]*Listener)
	n.mu.conns = make(map[*Conn]string)
	n.mu.port = 32767
	return n
}

// Listen opens a listener at an address with any host name and port. Port 0 selects a free port.
// The network argument is ignored.
func (n *Network) Listen(_, address string) (net.Listener, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "mem", Err: err}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if port == "0" {
		port = strconv.Itoa(n.nextPortLocked())
	}
	at := net.JoinHostPort(host, port)
	if n.mu.listeners[at] != nil {
		return nil, &net.OpError{Op: "listen", Net: "mem", Addr: parseAddr(at), Err: os.NewSyscallError("bind", syscall.EADDRINUSE)}
	}
	l := &Listener{network: n, at: parseAddr(at), done: make(chan struct{}), conns: make(chan *Conn, backlog)}
	n.mu.listeners[at] = l
	return l, nil
}

// Dial connects to the listener at an address, from 127.0.0.1.
func (n *Network) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return n.DialFrom(ctx, "127.0.0.1", network, address)
}

// DialFrom connects to the listener at an address. The parameter host is the client's source IP
// address.
func (n *Network) DialFrom(ctx context.Context, host, _, address string) (net.Conn, error) {
	n.mu.Lock()
	l := n.mu.listeners[address]
	from := &net.TCPAddr{IP: net.ParseIP(host), Port: n.nextPortLocked()}
	n.mu.Unlock()
	fail := func(err error) error {
		return &net.OpError{Op: "dial", Net: "mem", Source: from, Addr: parseAddr(address), Err: err}
	}
	if l == nil {
		return nil, fail(os.NewSyscallError("connect", syscall.ECONNREFUSED))
	}
	client, server := newConnPair(from, l.at)
	client.forget = func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.mu.conns, client)
	}
	n.mu.Lock()
	n.mu.conns[client] = address
	n.mu.Unlock()
	select {
	case <-l.done:
	case <-ctx.Done():
		_ = client.Close() // Close never fails.
		return nil, fail(context.Cause(ctx))
	case l.conns <- server:
		select {
		case <-l.done: // The listener closed meanwhile, perhaps before it accepted this connection.
		default:
			return client, nil
		}
	}
	_ = client.Close() // Close never fails.
	return nil, fail(os.NewSyscallError("connect", syscall.ECONNREFUSED))
}

// ResetConnsTo resets every connection to an address. The listener stays open.
func (n *Network) ResetConnsTo(address string) {
	n.resetMatchingConns(func(_, to string) bool { return to == address })
}

// ResetConnsBetween resets every connection between two IPv4 addresses, no matter which side opened
// it.
func (n *Network) ResetConnsBetween(a, b string) {
	on := func(address, host string) bool { return strings.HasPrefix(address, host+":") }
	n.resetMatchingConns(func(from, to string) bool { return on(from, a) && on(to, b) || on(from, b) && on(to, a) })
}

func (n *Network) resetMatchingConns(match func(from, to string) bool) {
	n.mu.Lock()
	var cut []*Conn
	for c, to := range n.mu.conns {
		if match(c.LocalAddr().String(), to) {
			cut = append(cut, c)
		}
	}
	n.mu.Unlock()
	for _, c := range cut {
		c.reset()
	}
}

func (n *Network) nextPortLocked() int {
	n.mu.port++
	return n.mu.port
}

// backlog is how many connections may wait for Accept before Dial blocks. Kafka's
// socket.listen.backlog.size has the same default.
const backlog = 50

// Listener is a net.Listener of a Network.
type Listener struct {
	network *Network
	at      net.Addr
	conns   chan *Conn
	once    sync.Once
	done    chan struct{}
}

// Accept returns the next connection, or net.ErrClosed.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case <-l.done: // Checked first, because Close has reset the queued connections.
	default:
		select {
		case c := <-l.conns:
			return c, nil
		case <-l.done:
		}
	}
	return nil, &net.OpError{Op: "accept", Net: "mem", Addr: l.at, Err: net.ErrClosed}
}

// Close stops listening and resets connections that were not accepted.
func (l *Listener) Close() error {
	l.once.Do(func() {
		l.network.mu.Lock()
		delete(l.network.mu.listeners, l.at.String())
		l.network.mu.Unlock()
		close(l.done)
	})
	for {
		select {
		case c := <-l.conns:
			c.reset()
		default:
			return nil
		}
	}
}

// Addr returns the address for Dial.
func (l *Listener) Addr() net.Addr { return l.at }

// parseAddr returns a *net.TCPAddr if the host is an IP address, so that callers can read the port.
// Otherwise it returns a hostnameAddr.
func parseAddr(at string) net.Addr {
	host, port, err := net.SplitHostPort(at)
	if err != nil {
		return hostnameAddr(at)
	}
	ip := net.ParseIP(host)
	n, err := strconv.Atoi(port)
	if ip == nil || err != nil {
		return hostnameAddr(at)
	}
	return &net.TCPAddr{IP: ip, Port: n}
}

type hostnameAddr string

func (hostnameAddr) Network() string    { return "mem" }
func (n hostnameAddr) String() string   { return string(n) }
func (n hostnameAddr) GoString() string { return "memnet " + string(n) }
