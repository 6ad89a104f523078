package api

import (
	"context"
	"errors"
	"net"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol"
	record "github.com/moldau-broker/moldau/protocol/metadata"
)

// controllerNode returns a controller that is active while *active is true. It allows everything, and
// stores in *asker the principal and host of the last permission check other than CLUSTER_ACTION.
func controllerNode(t *testing.T, active *bool, asker *string) *HandlerEnv {
	n := newNode(t, 1)
	n.Fake().OnIsActive = func() bool { return *active }
	n.Authorizer = authorizeFunc(func(c *rpc.Conn, op kmsg.ACLOperation, _ kmsg.ACLResourceType, _ string) bool {
		if op != kmsg.ACLOperationClusterAction {
			*asker = c.Principal + " from " + c.Host()
		}
		return true
	})
	return n.HandlerEnv
}

// askController serves a request as if it had arrived on a controller listener, and returns the response.
func askController(t *testing.T, env *HandlerEnv, req kmsg.Request) kmsg.Response {
	t.Helper()
	call := rawRequestOf(req)
	call.Conn.Controller = true
	return serveAndDecode(t, env, call)
}

func TestForwardedRequestHasTheClientsRights(t *testing.T) {
	active, asker := true, ""
	there := controllerNode(t, &active, &asker)
	here := newEnv()
	here.Fake().OnIsActive = func() bool { return false }
	here.Fake().OnForward = func(_ context.Context, req *kmsg.EnvelopeRequest) (*kmsg.EnvelopeResponse, error) {
		return askController(t, there, req).(*kmsg.EnvelopeResponse), nil
	}
	req := kmsg.NewPtrUpdateFeaturesRequest()
	call := rawRequestOf(req)
	call.Correlation, call.Conn.Principal = 4711, "User:alice"
	call.Conn.Peer = &net.TCPAddr{IP: net.IPv4(10, 1, 2, 3), Port: 999}
	answer, err := here.Serve(t.Context(), call)
	if err != nil {
		t.Fatal(err)
	}
	correlation, _, err := protocol.ReadResponseHeader(responseBytes(t, answer)[4:], req.Key(), req.Version)
	if err != nil || correlation != 4711 {
		t.Errorf("correlation id %d, %v", correlation, err)
	}
	if want := "User:alice from 10.1.2.3"; asker != want {
		t.Errorf("the controller judged the rights of %q, want %q", asker, want)
	}
}

func TestEnvelopeFailsIfControllerResignsDuringRequest(t *testing.T) {
	there := controllerNode(t, new(true), new(""))
	there.Fake().OnCallAndApply = func(context.Context, controller.ClientRequest) (kmsg.Response, error) {
		return nil, coordinator.ErrNotCoordinator
	}
	var got int16
	here := newEnv()
	here.Fake().OnForward = func(_ context.Context, req *kmsg.EnvelopeRequest) (*kmsg.EnvelopeResponse, error) {
		resp := askController(t, there, req).(*kmsg.EnvelopeResponse)
		got = resp.ErrorCode
		return resp, nil
	}
	call := rawRequestOf(kmsg.NewPtrUpdateFeaturesRequest())
	call.Conn.Principal = "User:alice"
	if _, ok := here.forwardToController(t.Context(), call); ok || got != kerr.NotController.Code {
		t.Errorf("the Envelope response has error code %d, want NOT_CONTROLLER", got)
	}
}

func TestEnvelopeRefusals(t *testing.T) {
	header := func(key kmsg.Key) []byte {
		return protocol.AppendRequestHeader(nil, protocol.RequestHeader{Key: key.Int16()})
	}
	alice := protocol.AppendPrincipal(nil, "User:alice", false)
	home := []byte{127, 0, 0, 1}
	tests := map[string]struct {
		request   []byte
		principal []byte
		host      []byte
		active    bool
		want      *kerr.Error
	}{
		"not the active controller":  {header(kmsg.DeleteTopics), alice, home, false, kerr.NotController},
		"an API that is not forward": {header(kmsg.BrokerHeartbeat), alice, home, true, kerr.InvalidRequest},
		"an envelope in an envelope": {header(kmsg.Envelope), alice, home, true, kerr.InvalidRequest},
		"no header":                  {[]byte{1}, alice, home, true, kerr.UnsupportedVersion},
		"a body that is cut":         {header(kmsg.DeleteTopics), alice, home, true, kerr.UnsupportedVersion},
		"no principal":               {header(kmsg.DeleteTopics), nil, home, true, kerr.PrincipalDeserializationFailure},
		"an address of 3 bytes":      {header(kmsg.DeleteTopics), alice, home[:3], true, kerr.InvalidRequest},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			asker := ""
			env := controllerNode(t, &tt.active, &asker)
			req := kmsg.NewPtrEnvelopeRequest()
			req.RequestData, req.RequestPrincipal, req.ClientHostAddress = tt.request, tt.principal, tt.host
			if got := askController(t, env, req).(*kmsg.EnvelopeResponse).ErrorCode; got != tt.want.Code {
				t.Errorf("code %d, want %v", got, tt.want)
			}
		})
	}
}

// TestEnvelopeWaitsForTheFirstImage forwards every request to a controller that was elected before it had read the metadata.
func TestEnvelopeWaitsForTheFirstImage(t *testing.T) {
	for key, r := range controllerRoutes {
		if !r.forwarded {
			continue
		}
		inner := kmsg.RequestForKey(key)
		inner.SetVersion(r.max)
		req := kmsg.NewPtrEnvelopeRequest()
		req.RequestData = inner.AppendTo(protocol.AppendRequestHeader(nil, protocol.RequestHeader{Key: key, Version: r.max}))
		req.RequestPrincipal, req.ClientHostAddress = protocol.AppendPrincipal(nil, "User:alice", false), []byte{127, 0, 0, 1}
		if got := askController(t, newEnv(), req).(*kmsg.EnvelopeResponse).ErrorCode; got != kerr.NotController.Code {
			t.Errorf("%s: code %d, want NOT_CONTROLLER", kmsg.NameForKey(key), got)
		}
	}
}

// TestRequestsBetweenNodesNeedClusterAction checks that every inter-node API requires CLUSTER_ACTION.
// Otherwise a client could vote, register as a broker, or forward requests as any user.
func TestRequestsBetweenNodesNeedClusterAction(t *testing.T) {
	env := newEnv()
	env.Authorizer = authorizeFunc(denyOperation(kmsg.ACLOperationClusterAction))
	for key, r := range betweenNodes {
		req := key.Request()
		req.SetVersion(r.max)
		if got := reflect.ValueOf(askController(t, env, req)).Elem().FieldByName("ErrorCode").Int(); got != int64(kerr.ClusterAuthorizationFailed.Code) {
			t.Errorf("%s: code %d, want CLUSTER_AUTHORIZATION_FAILED", key.Name(), got)
		}
	}
}

// TestNodesAreToldWhoIsNoController checks that an inactive controller answers a broker with
// NOT_CONTROLLER, so that the broker looks for the active controller.
func TestNodesAreToldWhoIsNoController(t *testing.T) {
	env := newEnv()
	env.Fake().OnCallLocal = func(context.Context, controller.ClientRequest) (kmsg.Response, error) {
		return nil, coordinator.ErrNotCoordinator
	}
	for key, r := range betweenNodes {
		req := kmsg.RequestForKey(key.Int16())
		req.SetVersion(r.max)
		switch req.(type) {
		case *kmsg.EnvelopeRequest, *kmsg.FetchRequest, *kmsg.FetchSnapshotRequest,
			*kmsg.VoteRequest, *kmsg.BeginQuorumEpochRequest, *kmsg.EndQuorumEpochRequest, *kmsg.UpdateRaftVoterRequest:
			continue // These requests do not go through Controller.CallLocal.
		}
		resp := askController(t, env, req)
		if got := reflect.ValueOf(resp).Elem().FieldByName("ErrorCode").Int(); got != int64(kerr.NotController.Code) {
			t.Errorf("%s: code %d", key.Name(), got)
		}
	}
}

// TestDescribeClusterFitsTheListener checks that a broker listener describes only brokers, and a
// controller listener only controllers. The error codes follow Kafka's
// AuthHelper.computeDescribeClusterResponse.
func TestDescribeClusterFitsTheListener(t *testing.T) {
	n := newNode(t, 1)
	n.commitMetadata(&record.RegisterControllerRecord{ControllerID: 2, EndPoints: []record.Endpoint{
		{Name: "PLAINTEXT", Host: "h", Port: 9}, {Name: "OTHER", Host: "h", Port: 10},
	}})
	env := n.HandlerEnv
	env.ClusterID = "id"
	env.Fake().OnDescribe = func(context.Context) (QuorumState, error) { return QuorumState{LeaderID: 2}, nil }
	for name, tt := range map[string]struct {
		controller bool
		asked      int8
		want       *kerr.Error
	}{
		"a broker for brokers":             {false, 1, nil},
		"a broker for controllers":         {false, 2, kerr.MismatchedEndpointType},
		"a controller for controllers":     {true, 2, nil},
		"a controller for brokers":         {true, 1, kerr.MismatchedEndpointType},
		"a controller for something third": {true, 3, kerr.UnsupportedEndpointType},
	} {
		t.Run(name, func(t *testing.T) {
			req := kmsg.NewPtrDescribeClusterRequest()
			req.Version, req.EndpointType = 1, tt.asked
			call := rawRequestOf(req)
			call.Conn.Controller = tt.controller
			resp := serveAndDecode(t, env, call).(*kmsg.DescribeClusterResponse)
			if got := kerr.ErrorForCode(resp.ErrorCode); !errors.Is(got, tt.want) && !(got == nil && tt.want == nil) {
				t.Errorf("code %v, want %v", got, tt.want)
			}
			if tt.controller && tt.want == nil && (resp.ControllerID != 2 || len(resp.Brokers) != 1 || resp.Brokers[0].Port != 9) {
				t.Errorf("controllers %+v", resp)
			}
		})
	}
}
