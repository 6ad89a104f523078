package node

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strconv"

	"github.com/moldau-broker/moldau/broker/internal/observe/admin"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/httpserver"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// Service is broker.Service, which explains the fields.
type Service struct {
	Name  string
	Start func(ClientAccess) (http.Handler, func(context.Context))
}

// ClientAccess is broker.ClientAccess, which explains the fields.
type ClientAccess struct {
	ID                int32
	Settings          config.SettingValueGetter
	Logger            *slog.Logger
	Address           func() (string, error)
	Dial              func(ctx context.Context, network, address string) (net.Conn, error)
	SASLMechanisms    []string
	NodeLogin         func() (Login, error)
	CredentialVersion func(user string) string
	IsLocalRequest    func(*http.Request) bool
	Registry          func() http.Handler
	Traffic           func() []replica.TrafficSample
}

// startServices starts the services, and lets the admin listener serve them and the metrics. A node
// that is only a controller has no services, because they would have no listener to connect to.
func (n *Node) startServices(context.Context) error {
	var handlers []admin.Service
	if n.Settings.Roles.Broker {
		l := n.Settings.ServiceListener
		d := serviceDialer{listener: l, bound: n.ListenerAddr, dial: n.Dial, security: n.security}
		access := ClientAccess{
			ID: n.Settings.NodeID, Settings: n.Settings.Values, Logger: n.Logger, Address: d.address, Dial: d.dialBroker, NodeLogin: n.nodeLogin,
			Traffic: n.broker.replicas.TrafficHistory, IsLocalRequest: httpserver.IsLocalRequest,
			Registry:          n.registry.handler,
			CredentialVersion: func(user string) string { return credentialVersion(n.images.Newest(), user) },
		}
		if sasl := n.security.SASLConfig(l.Name); sasl != nil {
			access.SASLMechanisms = sasl.MechanismNames()
		}
		for _, s := range n.Services {
			handler, loop := s.Start(access)
			if handler != nil {
				handlers = append(handlers, admin.Service{Name: s.Name, Handler: handler})
			}
			if loop != nil {
				n.services.Go(loop)
			}
		}
	}
	n.admin.serveAll(n.CACertificate(), handlers)
	return nil
}

// credentialVersion returns a text that changes when a password of the user is set or deleted.
func credentialVersion(im *controller.Image, user string) string {
	var version []byte
	for _, m := range scram.Mechanisms {
		if c, ok := im.SCRAMCredential(int8(m), user); ok {
			version = append(version, m.Hash(c.StoredKey)...)
		}
	}
	return string(version)
}

// serviceDialer connects services to the brokers. Any goroutine may use it.
type serviceDialer struct {
	listener settings.Listener
	bound    func(listener string) net.Addr
	dial     func(ctx context.Context, network, address string) (net.Conn, error)
	security *security.Manager
}

// address returns the local address at which a service can connect to this
// node.
func (d serviceDialer) address() (string, error) {
	bound := d.bound(d.listener.Name)
	if bound == nil {
		return "", errors.New("this node does not serve clients yet")
	}
	host, port, err := net.SplitHostPort(bound.String())
	if host == "" || settings.IsWildcardHost(host) {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port), err
}

// dialBroker connects a service to a broker. If address is this node's own
// advertised address, it dials the address that the listener is bound to instead. The reason is that
// a container often cannot reach the address that it advertises.
func (d serviceDialer) dialBroker(ctx context.Context, network, address string) (net.Conn, error) {
	l := d.listener
	own, err := d.address()
	if err != nil {
		return nil, err
	}
	_, advertisedPort, _ := net.SplitHostPort(own)
	if l.AdvertisedPort != 0 {
		advertisedPort = strconv.Itoa(l.AdvertisedPort)
	}
	if address == net.JoinHostPort(l.AdvertisedHost, advertisedPort) {
		address = own
	}
	if !l.Protocol.UsesTLS() {
		return d.dial(ctx, network, address)
	}
	host, _, _ := net.SplitHostPort(address) // Dialing reports an invalid address.
	tlsConfig, err := d.security.AnonymousClientTLSConfig(l.Name, host)
	if err != nil {
		return nil, err
	}
	if address == own {
		tlsConfig.VerifyConnection = nil // This process holds the port, and its certificate names other addresses.
	}
	conn, err := d.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return tls.Client(conn, tlsConfig), nil
}
