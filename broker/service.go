package broker

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"

	"github.com/moldau-broker/moldau/broker/internal/node"
	"github.com/moldau-broker/moldau/broker/internal/observe/admin"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/protocol/config"
)

// A Service runs in the process of a broker, as one of its Kafka clients. The web console is one. A node
// that is only a controller runs no services.
type Service struct {
	// Name consists of lower-case letters, digits and dashes. It is the service's path on the admin listener.
	Name string
	// Start is called once for each run of a broker, when the broker has opened its client listeners. It
	// must not block. Either result may be nil.
	//
	// The admin listener serves the handler at /NAME and below, and leaves the check of access to it. The
	// path / leads to the first service that has a handler.
	//
	// The loop runs in its own goroutine, and may open a listener of its own. It must return when its
	// context is done. The broker waits for that before it stops serving clients.
	Start func(ClientAccess) (handler http.Handler, loop func(context.Context))
}

// ClientAccess is what a node gives to a Service. Only NodeLogin grants access rights. Otherwise the service
// connects, logs in and is authorized like any other Kafka client. All services use the listener that the setting
// moldau.console.listener names, by default the most secure one.
type ClientAccess struct {
	ID       int32
	Settings config.SettingValueGetter // The node's static settings, with defaults.
	Logger   *slog.Logger
	// Address returns the HOST:PORT to bootstrap from, or an error if the node does not serve clients.
	Address func() (string, error)
	// Dial connects to a broker. It uses TLS if the listener requires TLS. It presents no client
	// certificate.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// SASLMechanisms lists the SASL mechanisms of the listener. It is empty if it does not use SASL.
	SASLMechanisms []string
	// NodeLogin lets a service act with the rights of the node. Use it only for work that no user asks for.
	NodeLogin func() (NodeLogin, error)
	// CredentialVersion returns a text that changes when a password of the user is set or deleted.
	CredentialVersion func(user string) string
	// IsLocalRequest reports whether a request comes from this machine and shows no sign of a proxy.
	IsLocalRequest func(*http.Request) bool
	// Registry returns the REST API of the node's schema registry, or nil if it is off. It logs each request
	// in, as it does for any other client.
	Registry func() http.Handler
	// Traffic returns samples of the node's traffic counters from the last ten minutes, oldest first.
	Traffic func() []TrafficSample
}

// NodeLogin connects a Kafka client to the inter-broker listener as the node: Address is the HOST:PORT to
// bootstrap from, Dial adds TLS, and SASL is the mechanism to log in with, or nil.
type NodeLogin = node.Login

// TrafficSample is a reading of a node's cumulative traffic counters: BytesIn, RecordsIn and
// BytesOut. Its field At is the time of the reading.
type TrafficSample = replica.TrafficSample

// nodeServices checks the services, and converts them for package node.
func nodeServices(services []Service) (out []node.Service, err error) {
	var names []string
	for _, s := range services {
		if s.Start == nil {
			return nil, fmt.Errorf("service %q has no function Start", s.Name)
		}
		names = append(names, s.Name)
		out = append(out, node.Service{Name: s.Name, Start: func(a node.ClientAccess) (http.Handler, func(context.Context)) {
			return s.Start(ClientAccess(a))
		}})
	}
	return out, admin.CheckServiceNames(names)
}
