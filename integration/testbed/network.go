package testbed

import (
	"fmt"
	"os"
	"regexp"
	"testing"
)

// VirtualHost is a network namespace with one address.
type VirtualHost struct {
	IP string
	// Exec is the command prefix that runs a program in the host's network namespace.
	Exec []string
}

// Router is the network namespace of the test process, which routes packets between the other
// hosts.
var Router = VirtualHost{IP: "10.0.0.254"}

func setUpNetworkRouting(t *testing.T) {
	t.Helper()
	runCommand(t, "mount", "-t", "tmpfs", "run", "/run") // The ip command stores its namespaces in /run.
	runCommand(t, "ip", "link", "set", "lo", "up")
	runCommand(t, "nft", "add table ip testbed; add chain ip testbed cuts { type filter hook prerouting priority 0; }")
	if err := os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0o600); err != nil {
		t.Fatal(err)
	}
}

// NewVirtualHost creates host number n, from 1 to 253, and connects it to the router.
func NewVirtualHost(t *testing.T, n int) VirtualHost {
	t.Helper()
	name := fmt.Sprint("host", n)
	h := VirtualHost{IP: fmt.Sprint("10.0.0.", n), Exec: []string{"nsenter", "--net=/run/netns/" + name}}
	runCommand(t, "ip", "netns", "add", name)
	runCommand(t, "ip", "link", "add", "name", name, "type", "veth", "peer", "name", "eth0", "netns", name)
	runCommand(t, "ip", "address", "add", Router.IP, "peer", h.IP, "dev", name)
	runCommand(t, "ip", "link", "set", name, "up")
	runCommand(t, append(h.Exec, "ip", "address", "add", h.IP, "peer", Router.IP, "dev", "eth0")...)
	runCommand(t, append(h.Exec, "ip", "link", "set", "lo", "up")...)
	runCommand(t, append(h.Exec, "ip", "link", "set", "eth0", "up")...)
	runCommand(t, append(h.Exec, "ip", "route", "add", "default", "via", Router.IP)...)
	return h
}

// DropPackets drops the packets from one host to another until StopDroppingPackets is called. If
// ports are given, it drops only packets to these ports. The sender gets no error, and TCP delivers
// the data late if the connection survives. The sender must not be Router.
func DropPackets(t *testing.T, from, to VirtualHost, ports ...int) {
	t.Helper()
	rule := fmt.Sprintf("add rule ip testbed cuts ip saddr %s ip daddr %s", from.IP, to.IP)
	if len(ports) == 0 {
		runCommand(t, "nft", rule+" counter drop")
	}
	for _, port := range ports {
		runCommand(t, "nft", fmt.Sprintf("%s tcp dport %d counter drop", rule, port))
	}
}

// RejectPackets is like DropPackets for all TCP packets, but the sender gets a reset, as if no process
// had the port.
func RejectPackets(t *testing.T, from, to VirtualHost) {
	t.Helper()
	runCommand(t, "nft", fmt.Sprintf("add rule ip testbed cuts ip saddr %s ip daddr %s ip protocol tcp counter reject with tcp reset", from.IP, to.IP))
}

// HasDroppedPackets reports whether a call of DropPackets that is still in effect has dropped a packet.
func HasDroppedPackets(t *testing.T) bool {
	t.Helper()
	return regexp.MustCompile(`counter packets [1-9]`).Match(runCommand(t, "nft", "list chain ip testbed cuts"))
}

// StopDroppingPackets ends the effect of all calls of DropPackets.
func StopDroppingPackets(t *testing.T) {
	t.Helper()
	runCommand(t, "nft", "flush chain ip testbed cuts")
}
