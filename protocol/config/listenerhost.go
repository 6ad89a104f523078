package config

import (
	"net"
	"slices"
	"strings"
)

// DefaultListenerHost returns the host that a node binds if its settings have no listeners. That is localhost, unless
// the settings say that other machines take part: they advertise an address that is not loopback, or name another node
// or a ZooKeeper at such an address. The host is then empty, which stands for every interface.
func DefaultListenerHost(settings map[string]string) string {
	var addresses []string
	for _, l := range SplitList(settings["advertised.listeners"] + "," + settings[AdvertisedListeners]) {
		_, address, _ := strings.Cut(l, "://")
		addresses = append(addresses, address)
	}
	if voters := SplitList(settings["controller.quorum.voters"]); len(voters) > 1 || strings.TrimSpace(settings["process.roles"]) == "broker" {
		for _, v := range voters {
			_, address, _ := strings.Cut(v, "@")
			addresses = append(addresses, address)
		}
	}
	zooKeepers, _, _ := strings.Cut(settings["zookeeper.connect"], "/")
	addresses = slices.Concat(addresses, SplitList(settings["controller.quorum.bootstrap.servers"]), SplitList(zooKeepers))
	for _, address := range addresses {
		if host, _, err := net.SplitHostPort(address); err == nil && host != "" && !IsLoopbackHost(host) {
			return ""
		}
	}
	return "localhost"
}

// IsLoopbackHost reports whether host is localhost or a loopback address, with or without brackets.
func IsLoopbackHost(host string) bool {
	return strings.EqualFold(host, "localhost") || net.ParseIP(strings.Trim(host, "[]")).IsLoopback()
}
