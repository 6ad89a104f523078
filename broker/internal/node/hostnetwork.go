package node

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"strconv"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/httpserver"
)

func (h pluginHost) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return h.node.Dial(ctx, network, address)
}

func (h pluginHost) ListenHTTP(address string) (*host.HTTPListener, error) {
	n, like := h.node, h.node.Settings.ServiceListener
	l, err := n.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	scheme := "http"
	if c := n.security.ServerTLSConfig(like.Name); c != nil {
		l, scheme = tls.NewListener(l, c), "https"
	}
	n.urls.Store(h.plugin, localURL(scheme, address, l))
	hosts := n.Settings.Admin.Hosts
	if like.Protocol.UsesTLS() || n.security.SASLConfig(like.Name) != nil {
		// A web page has no password, and a browser does not take our certificate for the page's name.
		hosts = httpserver.AnyHost()
	}
	login := n.security.NewHTTPLogin(like.Name, httpserver.NewLogins(h.plugin, n.Logger))
	authenticate := func(r *http.Request) (string, error) {
		principal, err := login.Authenticate(r)
		// Many clients send their credentials only after a first request without them has failed.
		if err != nil && r.Header.Get("Authorization") != "" {
			user, _, _ := r.BasicAuth()
			h.Audit(host.NewAuditEntry(r, h.Metadata().PrincipalOf(user)).AsFailedLogin(err))
		}
		return principal, err
	}
	return &host.HTTPListener{
		Listener: l, UsesTLS: like.Protocol.UsesTLS(), Hosts: hosts, WrapRegistry: n.Harness.WrapRegistry,
		Authenticate: withLease(n, like.Name, authenticate),
	}, nil
}

func (h pluginHost) NodeEndpoint() (host.Endpoint, error) {
	n, listener := h.node, h.node.Settings.InterBrokerListener
	own, ok := peer.FindBroker(n.images.Newest(), n.Settings.NodeID, listener)
	if !ok {
		return host.Endpoint{}, errors.New("this broker is not registered")
	}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		name, _, _ := net.SplitHostPort(address) // Dialing reports an invalid address.
		c, err := n.security.PeerCredentials(peer.Endpoint{Listener: listener, Host: name})
		if err != nil {
			return nil, err
		}
		conn, err := n.Dial(ctx, network, address)
		if err != nil || c.TLS == nil {
			return conn, err
		}
		return tls.Client(conn, c.TLS), nil
	}
	credentials, err := n.security.PeerCredentials(own)
	return host.Endpoint{Bootstrap: []string{own.Address()}, Dial: dial, SASL: credentials.SASL}, err
}

func (h pluginHost) ClientEndpoint() (host.Endpoint, error) {
	n := h.node
	d := serviceDialer{listener: n.Settings.ServiceListener, bound: n.ListenerAddr, dial: n.Dial, security: n.security}
	address, err := d.address()
	return host.Endpoint{Bootstrap: []string{address}, Dial: d.dialBroker}, err
}

func (h pluginHost) SASLMechanisms() []string {
	if sasl := h.node.security.SASLConfig(h.node.Settings.ServiceListener.Name); sasl != nil {
		return sasl.MechanismNames()
	}
	return nil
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
