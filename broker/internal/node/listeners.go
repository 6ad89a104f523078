package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/broker/internal/observe/recorder"
	"github.com/moldau-broker/moldau/broker/internal/quota"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/broker/internal/server"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/protocol"
)

// shutdownGrace is how long running requests may take when the broker stops.
const shutdownGrace = time.Second

// listeners makes the servers for a node's Kafka listeners.
type listeners struct {
	hung     context.Context // All servers close when it ends.
	settings *settings.Settings
	security *security.Manager
	listen   func(network, address string) (net.Listener, error)
	log      *slog.Logger
	metrics  *server.Metrics // All servers share them.

	onLoginFailure func(*rpc.Conn, error)
}

func newListeners(hung context.Context, s *settings.Settings, sec *security.Manager, listen func(network, address string) (net.Listener, error), log *slog.Logger, reg prometheus.Registerer) *listeners {
	ls := &listeners{hung: hung, settings: s, security: sec, listen: listen, log: log, metrics: server.NewMetrics(reg)}
	if s.Admin.Address != "" {
		ls.metrics.Requests = new(instrument.RequestMetrics)
	}
	return ls
}

// checkPortsFree checks that the configured ports are free.
func (ls *listeners) checkPortsFree() error {
	for _, l := range slices.Concat(ls.settings.Listeners, ls.settings.ControllerListeners) {
		if l.Port == 0 {
			continue
		}
		s, err := ls.listen("tcp", l.BindAddress())
		if err != nil {
			return fmt.Errorf("listener %s cannot listen on %s: %w; stop what uses the port, or set another with --listen or listeners",
				l.Name, l.BindAddress(), err)
		}
		if err := s.Close(); err != nil {
			return err
		}
	}
	return nil
}

// serverConfig returns what the servers of client listeners and of controller listeners have in common.
func (ls *listeners) serverConfig(h server.Handler, buffers *protocol.BufferPool, limits server.ConnLimits, controller bool) server.Config {
	s := ls.settings
	cfg := server.Config{
		Handler: h, Buffers: buffers, ConnLimits: limits, Listen: ls.listen, Logger: ls.log, Metrics: ls.metrics, OnLoginFailure: ls.onLoginFailure,
		Limits:      protocol.FrameSizeLimits{Unauthenticated: s.Network.MaxBytesBeforeAuth},
		IdleTimeout: s.Network.IdleTimeout, SendBufferBytes: s.Network.SendBufferBytes, ReceiveBufferBytes: s.Network.ReceiveBufferBytes,
	}
	served := s.Listeners
	if controller {
		served = s.ControllerListeners
	}
	for _, l := range served {
		cfg.Listeners = append(cfg.Listeners, ls.serverListener(l, controller))
	}
	return cfg
}

func (ls *listeners) serverListener(l settings.Listener, controller bool) server.Listener {
	return server.Listener{
		Name: l.Name, Protocol: string(l.Protocol), Bind: l.BindAddress(), Controller: controller,
		Upgrade: ls.security.TLSHandshakeFunc(l.Name), SASL: ls.security.SASLConfig(l.Name),
		InterBroker: len(ls.settings.Listeners) > 1 && l.Name == ls.settings.InterBrokerListener,
	}
}

// newClientServer returns the server of the client listeners. It accepts no connection until clientListeners.open.
func (ls *listeners) newClientServer(h server.Handler, buffers *protocol.BufferPool, limits server.ConnLimits, quotas *quota.Manager, rec *recorder.Recorder) (*server.Server, error) {
	cfg := ls.serverConfig(h, buffers, limits, false)
	cfg.Recorder = rec
	cfg.Quotas, cfg.Limits.Produce, cfg.QueuedBytes = quotas, ls.settings.Network.MaxRequestBytes, ls.settings.Network.QueuedBytes
	return ls.newServer(cfg)
}

func (ls *listeners) newServer(cfg server.Config) (*server.Server, error) {
	srv, err := server.New(cfg)
	if err == nil {
		context.AfterFunc(ls.hung, func() { _ = srv.Shutdown(ls.hung) }) // The error only repeats the cause.
	}
	return srv, err
}

// serveControllers serves a handler on the controller listeners.
func (ls *listeners) serveControllers(h server.Handler, buffers *protocol.BufferPool) (*server.Server, error) {
	limits, err := settings.ControllerConnLimits(ls.settings)
	if err != nil {
		return nil, err
	}
	srv, err := ls.newServer(ls.serverConfig(h, buffers, limits, true))
	if err != nil {
		return nil, err
	}
	for _, l := range ls.settings.ControllerListeners {
		if err := srv.Start(l.Name); err != nil {
			ls.shutdown(srv)
			return nil, err
		}
	}
	return srv, nil
}

// serveIdentity implements control.ServeIdentity.
func (ls *listeners) serveIdentity(id api.ControllerIdentity) (stop func(), err error) {
	srv, err := ls.serveControllers(id, new(protocol.BufferPool))
	return func() { ls.shutdown(srv) }, err
}

// shutdown stops a server. In-flight requests get up to shutdownGrace to finish.
func (ls *listeners) shutdown(s *server.Server) {
	ctx, cancel := context.WithTimeout(context.Background(), shutdownGrace)
	defer cancel()
	if err := s.Shutdown(ctx); err != nil {
		ls.log.Debug("connections were closed forcibly", slog.Any("err", err))
	}
}

// errNoImage means that a request arrived before this node had loaded the cluster metadata.
// The connection is closed, and the sender retries.
var errNoImage = fmt.Errorf("%w: it has not read the metadata of the cluster yet", rpc.ErrUnavailable)

// controllerHandler answers the requests on controller listeners.
type controllerHandler struct {
	env    *api.HandlerEnv
	quorum *quorum.Node
}

// Serve implements server.Handler. Until this node has a metadata image, it serves only the
// requests that do not need metadata.
func (h controllerHandler) Serve(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
	if h.env.Image() == nil {
		switch kmsg.Key(call.Key) {
		case kmsg.ApiVersions, kmsg.Vote, kmsg.BeginQuorumEpoch, kmsg.EndQuorumEpoch, kmsg.Fetch, kmsg.FetchSnapshot,
			kmsg.UpdateRaftVoter, kmsg.BrokerRegistration, kmsg.BrokerHeartbeat, kmsg.Envelope, kmsg.SASLHandshake, kmsg.SASLAuthenticate:
		case kmsg.DescribeCluster: // Unformatted nodes need the cluster id before they can vote.
			return api.ControllerIdentity{ClusterID: h.env.ClusterID, HasLog: h.quorum.Status().HasHadRecords}.Serve(ctx, call)
		default:
			return rpc.Response{}, errNoImage
		}
	}
	resp, err := h.env.Serve(ctx, call)
	if errors.Is(err, quorum.ErrStopped) {
		err = fmt.Errorf("%w: %w", rpc.ErrUnavailable, err)
	}
	return resp, err
}

// dialWithReadBuffer returns a dial function that sets the size of the socket's receive buffer, unless
// the size is 0.
func dialWithReadBuffer(dial dialFunc, size int) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if socket, ok := conn.(interface{ SetReadBuffer(int) error }); ok && size > 0 {
			if err := socket.SetReadBuffer(size); err != nil {
				conn.Close()
				return nil, err
			}
		}
		return conn, err
	}
}
