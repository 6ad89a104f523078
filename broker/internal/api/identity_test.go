package api

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
)

// TestControllerReportsLogBeforeAnyRegistration checks that a controller reports that it has a log
// even if no controller is registered yet. Without that report, controllers with empty disks would
// elect a leader among themselves.
func TestControllerReportsLogBeforeAnyRegistration(t *testing.T) {
	env := newNode(t, 1)
	env.Fake().OnDescribe = func(context.Context) (QuorumState, error) { return QuorumState{LeaderID: -1}, nil }
	resp := kmsg.NewPtrDescribeClusterResponse()
	if err := env.describeControllers(t.Context(), &rpc.Request{Conn: &rpc.Conn{Listener: "CONTROLLER"}}, resp); err != nil {
		t.Fatal(err)
	}
	if id, ok := ParseControllerIdentity(resp); !ok || !id.HasLog || len(resp.Brokers) > 0 {
		t.Errorf("the identity is %+v, with %d controllers", id, len(resp.Brokers))
	}
}
