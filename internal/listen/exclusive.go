package listen

import (
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"time"
)

// probeTimeout ends a connection attempt that a firewall drops. The system answers at once for a port of its own that is open.
const probeTimeout = 250 * time.Millisecond

// exclusively binds an address only if no other program accepts connections there. macOS and Windows let one program bind
// 127.0.0.1:9092 while another has *:9092, in either order, and then give the clients of localhost to the first address.
func (bind binder) exclusively(address string) (net.Listener, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || port == "" || port == "0" {
		return bind(address)
	}
	ip, _ := netip.ParseAddr(host)
	ips := []netip.Addr{ip}
	if host == "" || ip.IsUnspecified() {
		ips = []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()}
	}
	for _, ip := range ips {
		if !bind.isLocal(ip) { // The port of another machine says nothing.
			continue
		}
		at := net.JoinHostPort(ip.String(), port)
		if conn, err := net.DialTimeout("tcp", at, probeTimeout); err == nil {
			conn.Close()
			return nil, fmt.Errorf("listen tcp %s: %w: another program answers at %s; stop it, or choose another port",
				address, syscall.EADDRINUSE, at)
		}
	}
	return bind(address)
}
