package listen

import (
	"errors"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"testing"
)

const (
	ipv4 = "127.0.0.1"
	ipv6 = "::1"
	// foreign is reserved for documentation (RFC 5737), so no machine has it.
	foreign = "192.0.2.1"
)

var tcp = binder(func(address string) (net.Listener, error) { return net.Listen("tcp", address) })

func addresses(texts ...string) (ips []netip.Addr) {
	for _, text := range texts {
		ips = append(ips, netip.MustParseAddr(text))
	}
	return ips
}

func requireIPv6(t *testing.T) {
	t.Helper()
	if !tcp.isLocal(netip.IPv6Loopback()) {
		t.Skip("this machine has no IPv6")
	}
}

func portOf(l net.Listener) string {
	_, port, _ := net.SplitHostPort(l.Addr().String())
	return port
}

// wantServed checks that the listener accepts a client of each host.
func wantServed(t *testing.T, l net.Listener, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		client, err := net.Dial("tcp", net.JoinHostPort(host, portOf(l)))
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		conn, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, isTCP := conn.(*net.TCPConn); !isTCP || conn.RemoteAddr().String() != client.LocalAddr().String() {
			t.Errorf("accepted a %T from %v, want a TCP connection from %v", conn, conn.RemoteAddr(), client.LocalAddr())
		}
	}
}

func TestAllAddressesShareOnePort(t *testing.T) {
	requireIPv6(t)
	l, err := tcp.bindAll(addresses(ipv6, ipv4, "::ffff:"+ipv4), "0")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(l.Addr().String(), ipv4+":") {
		t.Errorf("Addr is %v, want the IPv4 address", l.Addr())
	}
	wantServed(t, l, ipv6, ipv4, ipv6)
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept after Close: %v", err)
	}
	for _, socket := range l.(*merged).sockets {
		if err := socket.Close(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("%v was still open", socket.Addr())
		}
	}
}

func TestMissingAddressesAreSkipped(t *testing.T) {
	withoutIPv6 := binder(func(address string) (net.Listener, error) {
		if strings.HasPrefix(address, "[") || strings.HasPrefix(address, foreign) {
			return nil, errors.New("no such address")
		}
		return tcp(address)
	})
	l, err := withoutIPv6.bindAll(addresses(ipv6, foreign, ipv4), "0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	wantServed(t, l, ipv4)
	if _, err := withoutIPv6.bindAll(addresses(ipv6, foreign), "0"); err == nil {
		t.Error("listening succeeded without any address")
	}
}

func TestPortInUseAtOneAddress(t *testing.T) {
	requireIPv6(t)
	var opened []net.Listener
	taken := "" // The first port that the system chooses is in use at the IPv6 address.
	bind := binder(func(address string) (net.Listener, error) {
		if address == net.JoinHostPort(ipv6, taken) {
			return nil, errors.New("address already in use")
		}
		l, err := tcp(address)
		if err == nil {
			opened = append(opened, l)
			taken = portOf(opened[0])
		}
		return l, err
	})
	l, err := bind.bindAll(addresses(ipv4, ipv6), "0")
	if err != nil {
		t.Fatal(err)
	}
	wantServed(t, l, ipv4, ipv6)
	l.Close()
	if _, err := bind.bindAll(addresses(ipv4, ipv6), taken); err == nil {
		t.Error("listening succeeded although another program has the port at one address")
	}
	for _, socket := range opened {
		if err := socket.Close(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("%v was left open", socket.Addr())
		}
	}
}

func TestNamesAndLiteralAddresses(t *testing.T) {
	for _, address := range []string{"localhost:0", ipv4 + ":0", ":0"} {
		l, err := All("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		wantServed(t, l, ipv4)
		l.Close()
	}
}

// TestPortOfAnotherProgram has the rules of the system on which it runs, and then those of macOS and Windows.
func TestPortOfAnotherProgram(t *testing.T) {
	permissive := binder(func(string) (net.Listener, error) { return tcp(ipv4 + ":0") })
	for name, bind := range map[string]binder{
		"this system":             func(address string) (net.Listener, error) { return All("tcp", address) },
		"a bind that never fails": permissive.exclusively,
	} {
		for _, hosts := range [][2]string{{"", ipv4}, {ipv4, ""}, {ipv4, "0.0.0.0"}, {ipv4, ipv4}} {
			other, err := tcp(hosts[0] + ":0")
			if err != nil {
				t.Fatal(err)
			}
			address := hosts[1] + ":" + portOf(other)
			if l, err := bind(address); !errors.Is(err, syscall.EADDRINUSE) {
				t.Errorf("%s: %s beside %v: got %v, %v", name, address, other.Addr(), l, err)
			}
			other.Close()
			l, err := bind(address)
			if err != nil {
				t.Fatalf("%s: the port is free: %v", name, err)
			}
			l.Close()
		}
	}
}

func TestPortOfAnotherMachineIsNotProbed(t *testing.T) {
	other, err := tcp(ipv4 + ":0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	errNoSuchAddress := errors.New("cannot assign requested address")
	elsewhere := binder(func(string) (net.Listener, error) { return nil, errNoSuchAddress })
	if _, err := elsewhere.exclusively(other.Addr().String()); !errors.Is(err, errNoSuchAddress) {
		t.Errorf("got %v, want the error of the bind", err)
	}
}
