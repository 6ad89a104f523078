package broker

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/observe/admin"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/protocol/config"
)

// ConsoleNode holds the information and functions that a node gives to its web console. It grants no
// access rights: the console connects, logs in and is authorized like any other Kafka client.
type ConsoleNode struct {
	ID       int32
	Settings config.SettingValueGetter // The node's static settings, with defaults.
	Logger   *slog.Logger
	// Address returns the HOST:PORT to bootstrap from, or an error if the node does not serve clients.
	Address func() (string, error)
	// Dial connects to a broker. It uses TLS if the listener that the console uses requires TLS. It
	// presents no client certificate.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// SASLMechanisms lists the SASL mechanisms of the listener that the console uses. It is empty if
	// that listener does not use SASL.
	SASLMechanisms []string
	// CredentialVersion returns a text that changes when a password of the user is set or deleted.
	CredentialVersion func(user string) string
	// IsLocalRequest reports whether a request comes from this machine and shows no sign of a proxy.
	IsLocalRequest func(*http.Request) bool
	// Traffic returns samples of the node's traffic counters from the last ten minutes, oldest first.
	Traffic func() []TrafficSample
}

// TrafficSample is a reading of a node's cumulative traffic counters: BytesIn, RecordsIn and
// BytesOut. Its field At is the time of the reading.
type TrafficSample = replica.TrafficSample

// chooseWebConsoleListener selects the listener that the web console connects to. If the settings
// name no listener for the console, it picks the most secure one, so that users cannot bypass
// authentication through the console. If all listeners are plaintext, it prefers the inter-broker
// listener, because this node can reach the other brokers on that listener.
func (s *settings) chooseWebConsoleListener() error {
	name := s.values(config.ConsoleListener)
	if len(s.listeners) == 0 {
		return nil
	}
	// The conditions are listed in order of preference. A listener's rank is the index of the first
	// one that is true, and the lowest rank wins.
	rank := func(l listener) int {
		return slices.Index([]bool{
			strings.EqualFold(l.Name, name), l.Protocol == "SASL_SSL", l.Protocol.UsesSASL(), l.Protocol.UsesTLS(), l.Name == s.interBrokerListener(), true,
		}, true)
	}
	s.console = slices.MinFunc(s.listeners, func(a, b listener) int { return cmp.Compare(rank(a), rank(b)) })
	if name != "" && !strings.EqualFold(s.console.Name, name) {
		return &SettingError{config.ConsoleListener, name, "name one of the client listeners in listeners"}
	}
	return nil
}

// newWebConsole returns the handler of /console, or nil if this node has no console.
func (r *runningNode) newWebConsole() http.Handler {
	if r.cfg.Console == nil || len(r.settings.listeners) == 0 || r.settings.values(config.ConsoleMode) == "off" {
		return nil
	}
	node := ConsoleNode{
		ID: r.settings.nodeID, Settings: r.settings.values, Logger: r.log, Address: r.webConsoleBootstrapAddress, Dial: r.dialBrokerForWebConsole,
		Traffic: r.replicas.TrafficHistory, IsLocalRequest: admin.IsLocalRequest, CredentialVersion: r.credentialVersion,
	}
	if sasl := r.security.SASLConfig(r.settings.console.Name); sasl != nil {
		node.SASLMechanisms = sasl.MechanismNames()
	}
	return r.cfg.Console(node)
}

// webConsoleBootstrapAddress returns the local address at which the web console can connect to this
// node.
func (r *runningNode) webConsoleBootstrapAddress() (string, error) {
	bound := r.ListenerAddr(r.settings.console.Name)
	if bound == nil {
		return "", errors.New("this node does not serve clients yet")
	}
	host, port, err := net.SplitHostPort(bound.String())
	if host == "" || isWildcardHost(host) {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port), err
}

// dialBrokerForWebConsole connects the web console to a broker. If address is this node's own
// advertised address, it dials the address that the listener is bound to instead. The reason is that
// a container often cannot reach the address that it advertises.
func (r *runningNode) dialBrokerForWebConsole(ctx context.Context, network, address string) (net.Conn, error) {
	l := r.settings.console
	own, err := r.webConsoleBootstrapAddress()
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
		return r.cfg.DialFunc(ctx, network, address)
	}
	host, _, _ := net.SplitHostPort(address) // Dialing reports an invalid address.
	tlsConfig, err := r.security.AnonymousClientTLSConfig(l.Name, host)
	if err != nil {
		return nil, err
	}
	if address == own {
		tlsConfig.VerifyConnection = nil // This process holds the port, and its certificate names other addresses.
	}
	conn, err := r.cfg.DialFunc(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return tls.Client(conn, tlsConfig), nil
}
