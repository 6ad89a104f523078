package node

import (
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestContainerGatewayIPs checks that the first address of each network counts as the address of the container's
// host. There are two exceptions: the first address is this machine's own, or the network has only
// one address.
func TestContainerGatewayIPs(t *testing.T) {
	var own []netip.Prefix
	for _, p := range []string{"127.0.0.1/8", "172.18.0.2/16", "10.1.2.3/32", "fd00::2/64", "192.168.7.1/24"} {
		own = append(own, netip.MustParsePrefix(p))
	}
	want := map[netip.Addr]bool{netip.MustParseAddr("172.18.0.1"): true, netip.MustParseAddr("fd00::1"): true}
	if diff := cmp.Diff(want, containerGatewayIPs(own), cmp.Comparer(func(a, b netip.Addr) bool { return a == b })); diff != "" {
		t.Error(diff)
	}
}

func TestComesFromHost(t *testing.T) {
	networks := []netip.Prefix{netip.MustParsePrefix("127.0.0.1/8"), netip.MustParsePrefix("172.17.0.2/16")}
	for name, tc := range map[string]struct {
		local, peer string
		want        bool
	}{
		"the gateway of the bridge":     {"172.17.0.2", "172.17.0.1", true},
		"the virtual machine's network": {"172.17.0.2", "192.168.65.1", true},
		"another container":             {"172.17.0.2", "172.17.0.3", false},
		"this container":                {"127.0.0.1", "127.0.0.1", false},
		"a network in a test's memory":  {"10.0.0.1", "10.0.0.2", false},
	} {
		if got := comesFromHost(networks, netip.MustParseAddr(tc.local), netip.MustParseAddr(tc.peer)); got != tc.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
