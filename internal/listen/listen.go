// Package listen opens the sockets of all listeners. [net.Listen] binds only one address of a host name, so a
// listener on localhost would refuse a client that resolves the same name to ::1. A test in internal/conventions
// rejects other ways to listen.
package listen

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"time"
)

// portAttempts is how many ports are tried for port 0. The port that the system chooses for the first address may be in
// use at another one.
const portAttempts = 10

// All is like [net.Listen] for TCP, but listens on all addresses of the host name, with one port. It skips addresses
// that this machine does not have, such as ::1 without IPv6, and fails if none is left. It also fails if the port is in
// use at any of the addresses, because some clients would then reach another program.
//
// The listener's Addr is the first IPv4 address, if there is one. Its connections have the type [*net.TCPConn].
func All(network, address string) (net.Listener, error) {
	bind := binder(func(address string) (net.Listener, error) { return net.Listen(network, address) })
	if runtime.GOOS != "linux" {
		bind = bind.exclusively
	}
	host, port, err := net.SplitHostPort(address)
	if _, notAnIP := netip.ParseAddr(host); err != nil || host == "" || notAnIP == nil {
		return bind(address)
	}
	ips, err := net.DefaultResolver.LookupNetIP(context.Background(), "ip", host)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: network, Err: err}
	}
	return bind.bindAll(ips, port)
}

// Resolve returns the addresses of a host name, or nothing if no answer comes within two seconds.
func Resolve(name string) []netip.Addr {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", name) // The name of a node that has not started may be unknown.
	return addresses
}

// binder opens one socket.
type binder func(address string) (net.Listener, error)

func (bind binder) bindAll(ips []netip.Addr, port string) (net.Listener, error) {
	for i := range ips {
		ips[i] = ips[i].Unmap()
	}
	slices.SortFunc(ips, netip.Addr.Compare) // IPv4 comes first.
	ips = slices.Compact(ips)
	for attempt := 1; ; attempt++ {
		sockets, err := bind.tryBindAll(ips, port)
		switch {
		case err == nil && len(sockets) == 1:
			return sockets[0], nil
		case err == nil:
			return merge(sockets), nil
		case port != "0" && port != "" || attempt == portAttempts:
			return nil, err
		}
	}
}

// tryBindAll returns at least one socket, or an error.
func (bind binder) tryBindAll(ips []netip.Addr, port string) (sockets []net.Listener, _ error) {
	var skipped error
	for _, ip := range ips {
		socket, err := bind(net.JoinHostPort(ip.String(), port))
		switch {
		case err == nil:
			sockets, port = append(sockets, socket), strconv.Itoa(socket.Addr().(*net.TCPAddr).Port)
		case bind.isLocal(ip):
			_ = closeAll(sockets) // They were never used.
			return nil, err
		case skipped == nil:
			skipped = err
		}
	}
	if len(sockets) == 0 {
		return nil, skipped
	}
	return sockets, nil
}

// isLocal reports whether this machine has the address. It tries a free port, because the error codes for a missing
// address or protocol differ between systems.
func (bind binder) isLocal(ip netip.Addr) bool {
	socket, err := bind(net.JoinHostPort(ip.String(), "0"))
	if err == nil {
		socket.Close()
	}
	return err == nil
}

func closeAll(sockets []net.Listener) (err error) {
	for _, socket := range sockets {
		err = errors.Join(err, socket.Close())
	}
	return err
}

// merged is one listener for several sockets. Any goroutine may use it.
type merged struct {
	sockets  []net.Listener
	accepted chan acceptResult
	closed   context.Context // Done after Close.
	close    context.CancelFunc
	start    sync.Once // Until the first Accept, clients wait in the backlogs of the sockets.
	loops    sync.WaitGroup
}

type acceptResult struct {
	conn net.Conn
	err  error
}

func merge(sockets []net.Listener) *merged {
	m := &merged{sockets: sockets, accepted: make(chan acceptResult)}
	m.closed, m.close = context.WithCancel(context.Background())
	return m
}

// Accept implements net.Listener.
func (m *merged) Accept() (net.Conn, error) {
	m.start.Do(func() {
		for _, socket := range m.sockets {
			m.loops.Go(func() { m.acceptFrom(socket) })
		}
	})
	select {
	case r := <-m.accepted:
		return r.conn, r.err
	case <-m.closed.Done():
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: m.Addr(), Err: net.ErrClosed}
	}
}

// acceptFrom also passes errors on, so the caller of Accept decides whether and when the next attempt is made.
func (m *merged) acceptFrom(socket net.Listener) {
	for m.closed.Err() == nil {
		conn, err := socket.Accept()
		select {
		case m.accepted <- acceptResult{conn, err}:
		case <-m.closed.Done():
			if err == nil {
				conn.Close()
			}
		}
	}
}

// Close implements net.Listener.
func (m *merged) Close() error {
	m.close()
	m.start.Do(func() {})
	err := closeAll(m.sockets)
	m.loops.Wait()
	return err
}

// Addr implements net.Listener.
func (m *merged) Addr() net.Addr { return m.sockets[0].Addr() }
