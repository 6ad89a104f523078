package acl

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"runtime"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func newAccessRequest(principal string, op kmsg.ACLOperation) *AccessRequest {
	return &AccessRequest{Principal: principal, Host: netip.MustParseAddr("10.0.0.1"), Operation: op, ResourceType: topicType}
}

func newReadACL(principal, topic string) *Binding {
	return &Binding{
		ResourceType: topicType, ResourceName: topic, PatternType: literalPattern, Principal: principal, Host: "*", Operation: read, PermissionType: allow,
	}
}

func TestAllPairsOfOperations(t *testing.T) {
	for _, permission := range []int8{allow, deny} {
		for stored := int8(allOperations); stored <= 15; stored++ {
			var x Index
			b := newReadACL("User:a", "t")
			b.Operation, b.PermissionType = stored, permission
			x.Add(b)
			for op := kmsg.ACLOperationRead; op <= 15; op++ {
				a := newAccessRequest("User:a", op)
				if got, want := x.Authorize(a, "t"), (naiveAuthorizer{b}).authorize(a, "t"); got != want {
					t.Errorf("%v with the ACL %+v: got %d, want %d", op, b, got, want)
				}
			}
		}
	}
}

func TestHosts(t *testing.T) {
	loopback := netip.MustParseAddr("127.0.0.1")
	for name, tc := range map[string]struct {
		host   string
		client netip.Addr
		want   Decision
	}{
		"IPv6 as Java writes it":        {"0:0:0:0:0:0:0:1", netip.IPv6Loopback(), Allowed},
		"IPv4 mapped to IPv6":           {"::ffff:127.0.0.1", loopback, Allowed},
		"a host name":                   {"localhost", loopback, NotAllowed},
		"an address range":              {"127.0.0.0/8", loopback, Allowed},
		"the last address of a range":   {"127.0.0.0/31", loopback, Allowed},
		"outside a range":               {"127.0.0.2/31", loopback, NotAllowed},
		"a range with host bits":        {"127.9.9.9/8", loopback, Allowed},
		"a range of IPv6":               {"::/64", netip.IPv6Loopback(), Allowed},
		"a range of the other family":   {"::/0", loopback, NotAllowed},
		"a range mapped to IPv6":        {"::ffff:127.0.0.0/104", loopback, Allowed},
		"neither has an address":        {"localhost", netip.Addr{}, NotAllowed},
		"the wildcard needs no address": {"*", netip.Addr{}, Allowed},
	} {
		var x Index
		a, b := newAccessRequest("User:a", read), newReadACL("User:a", "t")
		a.Host, b.Host = tc.client, tc.host
		x.Add(b)
		if got := x.Authorize(a, "t"); got != tc.want {
			t.Errorf("%s: got %d, want %d", name, got, tc.want)
		}
	}
}

// exampleBinding returns the i-th ACL of a generated set. Each resource has ten ACLs for ten
// different principals, and every fourth resource is a prefix pattern.
func exampleBinding(i int) *Binding {
	b := newReadACL(fmt.Sprintf("User:service-%d", i%1000), fmt.Sprintf("team-%d.orders-%d", i/1000, i/10))
	if i/10%4 == 0 {
		b.PatternType = prefixedPattern
	}
	binary.BigEndian.PutUint64(b.ID[:], uint64(i))
	return b
}

func exampleIndex(size int) *Index {
	x := new(Index)
	for i := range size {
		x.Add(exampleBinding(i))
	}
	return x
}

func TestDecideDoesNotAllocate(t *testing.T) {
	x, a := exampleIndex(100), newAccessRequest("User:service-1", read)
	for name, want := range map[string]Decision{"team-0.orders-0.eu": Allowed, "team-0.orders-1": NotAllowed, "team": NoACLs} {
		var got Decision
		if n := testing.AllocsPerRun(100, func() { got = x.Authorize(new(*a), name) }); n != 0 || got != want {
			t.Errorf("%s: decision %d with %v allocations, want %d with none", name, got, n, want)
		}
	}
}

// BenchmarkDecide measures Authorize on an index of 10,000 ACLs. The requests match all of the ACLs,
// in a scattered order.
func BenchmarkDecide(b *testing.B) {
	const size = 10_000
	x, actions, names := exampleIndex(size), make([]AccessRequest, size), make([]string, size)
	for i := range size {
		binding := exampleBinding(i * 7919 % size)
		actions[i], names[i] = *newAccessRequest(binding.Principal, read), binding.ResourceName
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i = (i + 1) % size {
		if x.Authorize(&actions[i], names[i]) != Allowed {
			b.Fatalf("%s may not read %s", actions[i].Principal, names[i])
		}
	}
}

// BenchmarkMillionACLs reports the live memory of an index, including the ACLs and their strings.
func BenchmarkMillionACLs(b *testing.B) {
	const size = 1_000_000
	liveBytes := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}
	before := liveBytes()
	var x *Index
	for b.Loop() {
		x = exampleIndex(size)
	}
	b.ReportMetric((liveBytes()-before)/size, "live-B/ACL")
	runtime.KeepAlive(x)
}
