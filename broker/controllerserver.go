package broker

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/broker/internal/server"
	"github.com/moldau-broker/moldau/protocol"
)

// openControllerListeners opens the controller listeners. They must accept requests before the quorum
// has a leader, because the election uses them.
func (r *runningNode) openControllerListeners() error {
	if len(r.settings.controllers) == 0 {
		return nil
	}
	buffers := new(protocol.BufferPool)
	var err error
	r.controllers, err = r.serveOnControllerListeners(&controllerHandler{env: r.newHandlerEnv(buffers), control: r.control}, buffers)
	return err
}

// serveOnControllerListeners serves a handler on the controller listeners.
func (r *runningNode) serveOnControllerListeners(h server.Handler, buffers *protocol.BufferPool) (*server.Server, error) {
	limits, err := parseConnLimits(context.Background(), connLimitSettings(r.settings.static), r.settings.controllers)
	if err != nil {
		return nil, err
	}
	cfg := server.Config{
		Handler: h, ConnLimits: limits,
		Listen: r.cfg.ListenFunc, Logger: r.log, Metrics: r.serverMetrics(), Buffers: buffers,
		Limits:      protocol.FrameSizeLimits{Unauthenticated: r.settings.maxRequestBytesBeforeAuth()},
		IdleTimeout: r.settings.values.DurationFromMillis("connections.max.idle.ms"),

		SendBufferBytes:    r.settings.socketBufferBytes("socket.send.buffer.bytes"),
		ReceiveBufferBytes: r.settings.socketBufferBytes("socket.receive.buffer.bytes"),
	}
	for _, l := range r.settings.controllers {
		cfg.Listeners = append(cfg.Listeners, r.serverListenerConfig(l, true))
	}
	srv, err := server.New(cfg)
	if err != nil {
		return nil, err
	}
	for _, l := range r.settings.controllers {
		if err := srv.Start(l.Name); err != nil {
			r.shutdownServer(srv)
			return nil, err
		}
	}
	return srv, nil
}

// errNoImage means that a request arrived before this node had loaded the cluster metadata.
// The connection is closed, and the sender retries.
var errNoImage = errors.New("this node has not read the metadata of the cluster yet")

// controllerHandler answers the requests on controller listeners.
type controllerHandler struct {
	env     *api.HandlerEnv
	control *controlPlane
}

// Serve implements server.Handler. Until this node has a metadata image, it serves only the
// requests that do not need metadata.
func (h *controllerHandler) Serve(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
	if h.control.image.Load() == nil {
		switch kmsg.Key(call.Key) {
		case kmsg.ApiVersions, kmsg.Vote, kmsg.BeginQuorumEpoch, kmsg.EndQuorumEpoch, kmsg.Fetch, kmsg.FetchSnapshot,
			kmsg.UpdateRaftVoter, kmsg.BrokerRegistration, kmsg.BrokerHeartbeat, kmsg.Envelope, kmsg.SASLHandshake, kmsg.SASLAuthenticate:
		case kmsg.DescribeCluster: // Unformatted nodes need the cluster id before they can vote.
			return api.ControllerIdentity{ClusterID: h.env.ClusterID, HasLog: h.control.node.Status().End > 0}.Serve(ctx, call)
		default:
			return rpc.Response{}, errNoImage
		}
	}
	return h.env.Serve(ctx, call)
}
