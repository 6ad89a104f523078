package broker

import (
	"context"
	"net"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/broker/internal/server"
	"github.com/moldau-broker/moldau/protocol"
)

// endpointsToRegister returns the listener addresses that this broker registers with the
// controller. If a listener has port 0, it binds the listener now to learn the real port.
func (r *runningNode) endpointsToRegister(srv *server.Server) ([]registeredListener, error) {
	var out []registeredListener
	for _, l := range r.settings.listeners {
		ep := registeredListener{listener: l.Name, host: l.AdvertisedHost, port: uint16(l.AdvertisedPort), protocol: l.Protocol}
		if ep.port == 0 {
			ep.port = uint16(l.Port)
		}
		if ep.port == 0 {
			addr, err := srv.Bind(l.Name)
			if err != nil {
				return nil, err
			}
			if a, ok := addr.(*net.TCPAddr); ok {
				ep.port = uint16(a.Port)
			}
		}
		if ep.host == "" {
			// The listener has no advertised host, so register this machine's host name for other nodes to
			// connect to. Clients do not get this name; each client gets the address that it connected to.
			ep.host = hostName()
		}
		out = append(out, ep)
	}
	return out, nil
}

// openListeners starts accepting connections from clients and other brokers. A second call
// does nothing.
func (r *runningNode) openListeners() error {
	r.security.ReloadCertificates() // Dynamic settings may name other keystores.
	for _, l := range r.settings.listeners {
		if err := r.mu.server.Start(l.Name); err != nil {
			return err
		}
	}
	return nil
}

// serverMetrics returns the metrics that the servers for client listeners and for controller
// listeners share.
func (r *runningNode) serverMetrics() *server.Metrics {
	if r.metrics == nil {
		r.metrics = server.NewMetrics(r.cfg.Metrics)
		if r.settings.admin != "" {
			r.metrics.Requests = new(instrument.RequestMetrics)
		}
	}
	return r.metrics
}

// newClientServer returns the server of the client listeners.
func (r *runningNode) newClientServer() (*server.Server, error) {
	v := r.settings.values
	buffers := new(protocol.BufferPool)
	cfg := server.Config{
		Handler: r.clientRequestHandler(buffers), Listen: r.cfg.ListenFunc, Logger: r.log,
		Metrics: r.serverMetrics(), Buffers: buffers, Quotas: r.control.quotas,
		Limits:      protocol.FrameSizeLimits{Produce: int(v.Int("socket.request.max.bytes")), Unauthenticated: r.settings.maxRequestBytesBeforeAuth()},
		IdleTimeout: v.DurationFromMillis("connections.max.idle.ms"),

		SendBufferBytes:    r.settings.socketBufferBytes("socket.send.buffer.bytes"),
		ReceiveBufferBytes: r.settings.socketBufferBytes("socket.receive.buffer.bytes"),
	}
	if n := v.Int("queued.max.request.bytes"); n > 0 {
		cfg.QueuedBytes = n
	}
	var err error
	r.connSettings = connLimitSettings(r.settings.static)
	if cfg.ConnLimits, err = parseConnLimits(context.Background(), r.connSettings, r.settings.listeners); err != nil {
		return nil, err
	}
	for _, l := range r.settings.listeners {
		cfg.Listeners = append(cfg.Listeners, r.serverListenerConfig(l, false))
	}
	return server.New(cfg)
}

// clientRequestHandler returns the handler of all client requests.
func (r *runningNode) clientRequestHandler(buffers *protocol.BufferPool) server.Handler {
	r.clientEnv = r.newHandlerEnv(buffers)
	if r.cfg.Wrap == nil {
		return r.clientEnv
	}
	return r.cfg.Wrap(r.clientEnv)
}

var _ server.Handler = (*api.HandlerEnv)(nil)
