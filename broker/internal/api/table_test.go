package api

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

func TestEveryRouteDeclaresItsRight(t *testing.T) {
	for key, r := range routes {
		if r.need.operation == kmsg.ACLOperationUnknown || r.need.resource == kmsg.ACLResourceTypeUnknown {
			t.Errorf("%s has no need{operation, resource}; an API open to all says nothing", kmsg.NameForKey(key))
		}
		if r.need == nothing && !r.early && !openToAll[kmsg.Key(key)] {
			t.Errorf("%s takes no right at all: is that so in Kafka?", kmsg.NameForKey(key))
		}
	}
}

// openToAll are the APIs that Kafka serves to every authenticated client, even if it has no ACL.
var openToAll = map[kmsg.Key]bool{
	kmsg.GetTelemetrySubscriptions: true,
	kmsg.PushTelemetry:             true,
	kmsg.ListGroups:                true, // Lists only the groups that the client may describe.
	kmsg.DescribeCluster:           true, // Since Kafka 4.0, only on broker listeners.

	// A user needs no ACL for its own tokens.
	kmsg.CreateDelegationToken:   true,
	kmsg.RenewDelegationToken:    true,
	kmsg.ExpireDelegationToken:   true,
	kmsg.DescribeDelegationToken: true,
}

// controllerAPIs has the highest Kafka 4.4 version of each API that kversion does not list for
// brokers. The values agree with kversion's tables for controllers.
var controllerAPIs = map[kmsg.Key]int16{
	kmsg.BrokerRegistration:  4,
	kmsg.BrokerHeartbeat:     2,
	kmsg.AlterPartition:      3,
	kmsg.AllocateProducerIDs: 0,
	kmsg.Envelope:            0,
	kmsg.FetchSnapshot:       1,
}

// TestVersionsAreKafkas checks that no route serves a higher version than Kafka 4.4, because clients
// would use that version. It also checks that each route's version range is valid and advertised.
func TestVersionsAreKafkas(t *testing.T) {
	release := kversion.V4_4_0()
	for key, r := range routes {
		name := kmsg.NameForKey(key)
		want, ok := release.LookupMaxKeyVersion(key)
		if !ok {
			want, ok = controllerAPIs[kmsg.Key(key)]
		}
		if !ok {
			t.Errorf("%s is not in Kafka 4.4", name)
			continue
		}
		if r.max > want {
			t.Errorf("%s is served up to version %d, but Kafka 4.4 knows %d", name, r.max, want)
		}
		if r.min > r.max || r.advertisedMin > r.min || r.advertisedMin < 0 {
			t.Errorf("%s serves %d to %d and advertises %d", name, r.min, r.max, r.advertisedMin)
		}
	}
}
