package registry

import (
	"context"
	"log/slog"
	"net"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/plugin/internal/journal"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Standalone configures a registry that runs without a broker, against a Kafka cluster of any kind. It has no TLS,
// authentication or ACLs of its own. All fields but Hosts are required.
type Standalone struct {
	// Settings has the settings moldau.registry.*, of which moldau.registry.listener is required.
	Settings map[string]string
	Logger   *slog.Logger
	Metrics  prometheus.Registerer
	// Request sends a Kafka request once, to a broker id, or to any broker if the id is -1. It must not retry, because
	// the registry has to know whether an earlier attempt may have reached the broker.
	Request func(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error)
	// Replicas is the replication factor for a new topic. A cluster with fewer brokers gets fewer replicas.
	Replicas int16
	// Listen opens the port of the REST API.
	Listen func(address string) (net.Listener, error)
	// Hosts are the public host names under which the API is served.
	Hosts []string
}

// Start starts the registry, and returns the REST API that it serves. The function stop closes the listener, and
// returns when all goroutines have ended.
func (s Standalone) Start() (api http.Handler, stop func(), err error) {
	cluster := journal.Cluster{Request: s.Request, Replicas: s.Replicas, DefaultReplicas: s.Replicas == config.SafeReplicas, IsExternal: true, Logger: s.Logger}
	r := newRegistry(config.LayeredSettings{Static: s.Settings}.BrokerSettingGetter(), cluster, s.Metrics)
	r.listen = func(address string) (*host.HTTPListener, error) {
		l, err := s.Listen(address)
		anonymous := func(*http.Request) (string, error) { return protocol.AnonymousPrincipal, nil }
		return &host.HTTPListener{Listener: l, Hosts: s.Hosts, Authenticate: anonymous}, err
	}
	if err := r.Start(); err != nil {
		return nil, nil, err
	}
	return r.Handler(), r.Stop, nil
}
