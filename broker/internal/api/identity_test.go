package api

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestControllerReportsLogBeforeAnyRegistration checks that a controller reports that it has a log
// even if no controller is registered yet. Without that report, controllers with empty disks would
// elect a leader among themselves.
func TestControllerReportsLogBeforeAnyRegistration(t *testing.T) {
	env := &HandlerEnv{
		ClusterID: "cluster", Image: newNode(t, 1).Image,
		Quorum: func(context.Context) (QuorumState, error) { return QuorumState{LeaderID: -1}, nil },
	}
	resp := kmsg.NewPtrDescribeClusterResponse()
	if err := env.describeControllers(t.Context(), &RawRequest{Conn: &Conn{Listener: "CONTROLLER"}}, resp); err != nil {
		t.Fatal(err)
	}
	if id, ok := ParseControllerIdentity(resp); !ok || !id.HasLog || len(resp.Brokers) > 0 {
		t.Errorf("the identity is %+v, with %d controllers", id, len(resp.Brokers))
	}
}
