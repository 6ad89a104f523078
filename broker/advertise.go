package broker

import (
	"cmp"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
)

// logListenerAddresses logs, for each listener, its bind address, its advertised address, and which
// clients can reach the advertised address.
func (r *runningNode) logListenerAddresses() {
	for _, l := range r.settings.listeners {
		bind := l.BindAddress()
		if addr := r.ListenerAddr(l.Name); addr != nil {
			bind = addr.String()
		}
		told, serves := l.advertisedAddress()
		if told != "" && l.AdvertisedPort == 0 {
			_, port, _ := net.SplitHostPort(bind)
			told = net.JoinHostPort(l.AdvertisedHost, port)
		}
		r.log.Info("listener", slog.String("name", l.Name), slog.String("bind", bind),
			slog.String("clients_are_told", cmp.Or(told, "the address that their connection came in on")), slog.String("serves", serves),
			slog.String("protocol", string(l.Protocol)))
	}
}

// advertisedAddress returns the listener's advertised address, and a text that says which clients
// can reach it. The address is empty if no advertised host is set. In that case each client is told
// the address that it connected to.
func (l listener) advertisedAddress() (address, serves string) {
	switch {
	case l.AdvertisedHost == "":
		// Each client is told the local address of its connection. In a container with a forwarded
		// port, that is the container's own address. Only clients on the container's Linux host can
		// reach it. If the host runs its containers in a virtual machine, even the host cannot reach
		// it.
		return "", "whoever reaches that address itself, by a forwarded port or without"
	case isLoopback(l.AdvertisedHost):
		serves = "clients on this machine"
	case net.ParseIP(l.AdvertisedHost) != nil:
		serves = "whoever reaches " + l.AdvertisedHost
	default:
		serves = "whoever resolves and reaches " + l.AdvertisedHost
	}
	return net.JoinHostPort(l.AdvertisedHost, strconv.Itoa(cmp.Or(l.AdvertisedPort, l.Port))), serves
}

func isLoopback(host string) bool {
	ip := net.ParseIP(host)
	return strings.EqualFold(host, "localhost") || ip != nil && ip.IsLoopback()
}

// loopbackAddressWarner logs a warning, once per listener, when a loopback address is advertised to
// a client on another machine. Its methods may be called concurrently.
type loopbackAddressWarner struct {
	log       *slog.Logger
	listeners []listener

	mu struct {
		sync.Mutex

		warned   map[string]bool // By listener.
		gateways map[netip.Addr]bool
	}
}

// warnOncePerListener logs, once per listener, that a remote client was told to connect to a loopback address. It
// suggests a value for advertised.listeners.
//
// It logs nothing if the client's address looks like the gateway of a container network. Such a
// client runs on the container's host, where a loopback address does reach a published port.
func (m *loopbackAddressWarner) warnOncePerListener(c *rpc.Conn, host string) {
	peer, err := netip.ParseAddrPort(c.Peer.String())
	if err != nil {
		return
	}
	m.mu.Lock()
	if m.mu.gateways == nil {
		m.mu.warned, m.mu.gateways = map[string]bool{}, containerGatewayIPs(localNetworks())
	}
	quiet := m.mu.warned[c.Listener] || m.mu.gateways[peer.Addr().Unmap()]
	m.mu.warned[c.Listener] = m.mu.warned[c.Listener] || !quiet
	m.mu.Unlock()
	if quiet {
		return
	}
	mend := m.suggestAdvertisedListeners(c)
	m.log.Warn("a client was told an address that is its own machine's, and will not find this broker there",
		slog.String("listener", c.Listener), slog.String("client", peer.Addr().Unmap().String()), slog.String("told", host),
		slog.String("mend", "advertised.listeners="+mend),
		slog.String("mend_in_a_container", "KAFKA_ADVERTISED_LISTENERS="+mend))
}

// suggestAdvertisedListeners returns a value for advertised.listeners that would work for the client
// on connection c. For that client's listener, the value names the address that the client connected
// to.
func (m *loopbackAddressWarner) suggestAdvertisedListeners(c *rpc.Conn) string {
	var out []string
	for _, l := range m.listeners {
		told, _ := l.advertisedAddress()
		if l.Name == c.Listener {
			told = c.Local.String()
		}
		if told != "" {
			out = append(out, l.Name+"://"+told)
		}
	}
	return strings.Join(out, ",")
}

// localNetworks returns the addresses of this machine with their networks.
func localNetworks() []netip.Prefix {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return nil // Then no client counts as a gateway.
	}
	var out []netip.Prefix
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			out = append(out, p)
		}
	}
	return out
}

// containerGatewayIPs guesses the IP addresses of the container host, in case this broker runs in a
// container. It returns the first address of each network, because container engines give that
// address to the host. It skips networks in which the broker itself has that address.
func containerGatewayIPs(own []netip.Prefix) map[netip.Addr]bool {
	out := map[netip.Addr]bool{}
	for _, p := range own {
		if first := p.Masked().Addr().Next(); first != p.Addr() && !p.IsSingleIP() {
			out[first] = true
		}
	}
	return out
}
