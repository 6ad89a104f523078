package config

import (
	"net"
	"net/netip"
	"slices"
	"strings"
)

// DefaultListenerHost returns the host that a node binds if its settings have no listeners. That is loopback, unless
// the settings say that other machines take part: they advertise a host that is not only loopback, or name another node
// or a ZooKeeper at such a host. The result is then empty, which stands for every interface.
// resolve returns the addresses of a host name, or nothing if it is unknown. If resolve is nil, all names are unknown.
func DefaultListenerHost(settings map[string]string, resolve func(name string) []netip.Addr) string {
	var addresses []string
	for _, l := range SplitList(settings["advertised.listeners"] + "," + settings[AdvertisedListeners]) {
		_, address, _ := strings.Cut(l, "://")
		addresses = append(addresses, address)
	}
	advertised := len(addresses)
	if voters := SplitList(settings["controller.quorum.voters"]); len(voters) > 1 || strings.TrimSpace(settings["process.roles"]) == "broker" {
		for _, v := range voters {
			_, address, _ := strings.Cut(v, "@")
			addresses = append(addresses, address)
		}
	}
	zooKeepers, _, _ := strings.Cut(settings["zookeeper.connect"], "/")
	addresses = slices.Concat(addresses, SplitList(settings["controller.quorum.bootstrap.servers"]), SplitList(zooKeepers))
	var own []string
	for i, address := range addresses {
		host, _, err := net.SplitHostPort(address)
		if err != nil || host == "" {
			continue
		}
		loopback := findLoopback(host, resolve)
		if loopback == "" {
			return ""
		}
		if i < advertised {
			own = append(own, loopback)
		}
	}
	if own = slices.Compact(own); len(own) == 1 { // Clients come to the advertised address.
		return own[0]
	}
	return "localhost"
}

// findLoopback returns the host to bind for the clients of a host, or "" unless that has only loopback addresses.
func findLoopback(host string, resolve func(name string) []netip.Addr) string {
	if strings.HasSuffix("."+strings.ToLower(strings.TrimSuffix(host, ".")), ".localhost") { // RFC 6761.
		return "localhost"
	}
	var addresses []netip.Addr
	if literal, err := netip.ParseAddr(host); err == nil {
		addresses = append(addresses, literal)
	} else if resolve != nil {
		addresses = resolve(host)
	}
	if len(addresses) == 0 || slices.ContainsFunc(addresses, func(a netip.Addr) bool { return !a.IsLoopback() }) {
		return ""
	}
	for _, a := range addresses {
		if a = a.Unmap(); a.Is4() && a.String() != "127.0.0.1" { // Debian gives the machine's name 127.0.1.1.
			return a.String()
		}
	}
	return "localhost"
}

// IsLoopbackHost reports whether host is localhost or a loopback address, with or without brackets.
func IsLoopbackHost(host string) bool {
	return strings.EqualFold(host, "localhost") || net.ParseIP(strings.Trim(host, "[]")).IsLoopback()
}
