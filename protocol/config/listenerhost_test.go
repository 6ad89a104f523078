package config

import (
	"net/netip"
	"testing"
)

func TestDefaultListenerHost(t *testing.T) {
	ip := netip.MustParseAddr
	hosts := map[string][]netip.Addr{
		"laptop": {ip("::ffff:127.0.1.1")}, "kafka": {ip("::1"), ip("127.0.0.1")}, "server": {ip("127.0.1.1"), ip("192.0.2.1")},
	}
	for name, tc := range map[string]struct{ advertised, zooKeeper, want string }{
		"nothing is named":             {"", "", "localhost"},
		"a name below localhost":       {"A://kafka.localhost:1", "", "localhost"},
		"another name of localhost":    {"A://kafka:1", "laptop:2181", "localhost"},
		"another loopback address":     {"A://laptop:1,B://127.0.1.1:2", "localhost:2181", "127.0.1.1"},
		"a name with a public address": {"A://server:1", "", ""},
		"an unknown name":              {"A://other:1", "", ""},
		"ZooKeeper on another machine": {"A://laptop:1", "192.0.2.2:2181", ""},
	} {
		settings := map[string]string{"advertised.listeners": tc.advertised, "zookeeper.connect": tc.zooKeeper}
		if got := DefaultListenerHost(settings, func(name string) []netip.Addr { return hosts[name] }); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}
