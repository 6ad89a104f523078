package settings

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Listener combines one entry of the setting "listeners" with the matching entry of
// "advertised.listeners".
type Listener struct {
	Name     string
	Protocol security.Protocol
	Host     string // The host to bind; empty for all interfaces.
	Port     int    // The port to bind; 0 takes a free one.
	// AdvertisedHost is the host that the broker advertises to clients. If it is empty, the broker
	// advertises to each client the address that the client connected to.
	AdvertisedHost string
	AdvertisedPort int // 0 for the bound port.
}

// BindAddress returns the address to bind.
func (l Listener) BindAddress() string { return net.JoinHostPort(l.Host, strconv.Itoa(l.Port)) }

// AdvertisedAddress returns the listener's advertised address, and a text that says which clients
// can reach it. The address is empty if no advertised host is set. In that case each client is told
// the address that it connected to.
func (l Listener) AdvertisedAddress() (address, serves string) {
	switch {
	case l.AdvertisedHost == "":
		// Each client is told the local address of its connection. In a container with a forwarded
		// port, that is the container's own address. Only clients on the container's Linux host can
		// reach it. A host that runs its containers in a virtual machine is told localhost instead.
		return "", "whoever reaches that address itself, by a forwarded port or without"
	case config.IsLoopbackHost(l.AdvertisedHost):
		serves = "clients on this machine"
	case net.ParseIP(l.AdvertisedHost) != nil:
		serves = "whoever reaches " + l.AdvertisedHost
	default:
		serves = "whoever resolves and reaches " + l.AdvertisedHost
	}
	return net.JoinHostPort(l.AdvertisedHost, strconv.Itoa(cmp.Or(l.AdvertisedPort, l.Port))), serves
}

// perListenerSettingName returns the name of a setting that applies only to this listener.
func (l Listener) perListenerSettingName(name string) string {
	return "listener.name." + strings.ToLower(l.Name) + "." + name
}

// parseListenerSettings reads the listeners, and checks that the node has the listeners that its roles
// require.
func (s parser) parseListenerSettings() (err error) {
	if s.Listeners, s.ControllerListeners, err = parseListeners(s.Values); err != nil {
		return err
	}
	s.Quorum.ListsSelf = slices.ContainsFunc(s.Quorum.Servers, s.isOwnControllerAddress)
	s.Quorum.Servers = slices.DeleteFunc(s.Quorum.Servers, s.isOwnControllerAddress)
	switch {
	case !s.Roles.Broker:
		s.Listeners = nil // As in Kafka, a pure controller has no client listeners.
	case len(s.Listeners) == 0:
		return &Error{"listeners", s.Values("listeners"), "there is no listener for clients; add PLAINTEXT://:9092"}
	}
	if !s.Roles.Controller {
		s.ControllerListeners = nil
		return nil
	}
	name, _, _ := strings.Cut(s.Values("controller.listener.names"), ",")
	if len(s.ControllerListeners) == 0 && !(s.IsSingleNode() && s.Roles.Broker) {
		return &Error{
			"listeners", s.Values("listeners"),
			"other nodes cannot reach this controller; add " + name + "://:9093, with the port that controller.quorum.voters has for it",
		}
	}
	return nil
}

// checkInterBrokerListener sets the inter-broker listener, and checks that it exists.
func (s parser) checkInterBrokerListener() error {
	if !s.Roles.Broker {
		return nil
	}
	name := s.findInterBrokerListener()
	s.InterBrokerListener = name
	for _, l := range s.Listeners {
		if l.Name == name {
			return nil
		}
	}
	if s.Values("inter.broker.listener.name") == "" {
		return &Error{"security.inter.broker.protocol", name, "no listener has this name; set inter.broker.listener.name instead"}
	}
	return &Error{"inter.broker.listener.name", name, "it is not in listeners"}
}

// findInterBrokerListener returns the name of the listener on which brokers talk to each other. It
// returns the first of these that applies:
//   - the value of inter.broker.listener.name, if it is set;
//   - the value of security.inter.broker.protocol, unless it is PLAINTEXT (the default);
//   - PLAINTEXT, if a client listener has that name;
//   - the name of the first client listener.
func (s parser) findInterBrokerListener() string {
	if name := s.Values("inter.broker.listener.name"); name != "" {
		return strings.ToUpper(name)
	}
	if name := strings.ToUpper(s.Values("security.inter.broker.protocol")); name != "PLAINTEXT" {
		return name
	}
	for _, l := range s.Listeners {
		if l.Name == "PLAINTEXT" {
			return l.Name
		}
	}
	return s.Listeners[0].Name
}

// chooseServiceListener selects the listener that services connect to. If the settings
// name none, it picks the most secure one, so that users cannot bypass
// authentication through a service. If all listeners are plaintext, it prefers the inter-broker
// listener, because this node can reach the other brokers on that listener.
func (s parser) chooseServiceListener() error {
	name := s.Values(config.ConsoleListener)
	if len(s.Listeners) == 0 {
		return nil
	}
	// The conditions are listed in order of preference. A listener's rank is the index of the first
	// one that is true, and the lowest rank wins.
	rank := func(l Listener) int {
		usesTLS, auth := l.Protocol.UsesTLS(), clientAuth(l, s.Static)
		return slices.Index([]bool{
			strings.EqualFold(l.Name, name), l.Protocol == "SASL_SSL", l.Protocol.UsesSASL(),
			usesTLS && auth == "required", usesTLS && auth == "requested", usesTLS, l.Name == s.InterBrokerListener, true,
		}, true)
	}
	s.ServiceListener = slices.MinFunc(s.Listeners, func(a, b Listener) int { return cmp.Compare(rank(a), rank(b)) })
	if name != "" && !strings.EqualFold(s.ServiceListener.Name, name) {
		return &Error{config.ConsoleListener, name, "name one of the client listeners in listeners"}
	}
	return nil
}

// endpoint is a parsed NAME://HOST:PORT.
type endpoint struct {
	name, host string
	port       int
}

// parseEndpoint parses NAME://HOST:PORT. The host may be empty, or an IPv6 address in
// brackets.
func parseEndpoint(key, text string) (endpoint, error) {
	name, address, ok := strings.Cut(text, "://")
	if !ok || name == "" {
		return endpoint{}, &Error{key, text, "each listener is written NAME://HOST:PORT"}
	}
	host, portText, err := net.SplitHostPort(address)
	if err != nil {
		return endpoint{}, &Error{key, text, "each listener is written NAME://HOST:PORT"}
	}
	port, err := strconv.Atoi(portText)
	if err != nil || port < 0 || port > 65535 {
		return endpoint{}, &Error{key, text, "the port is a number from 0 to 65535"}
	}
	// Kafka converts listener names to upper case.
	return endpoint{strings.ToUpper(name), host, port}, nil
}

// parseListeners combines the settings listeners, advertised.listeners and
// listener.security.protocol.map. It returns the client listeners and the controller listeners
// separately. controller.listener.names selects the controller listeners.
func parseListeners(v config.SettingValueGetter) (clients, controllers []Listener, err error) {
	protocols, err := parseSecurityProtocolMap(v("listener.security.protocol.map"))
	if err != nil {
		return nil, nil, err
	}
	controller := map[string]bool{}
	for _, name := range config.SplitList(v("controller.listener.names")) {
		controller[strings.ToUpper(name)] = true
	}
	advertised, err := parseAdvertisedListeners("advertised.listeners", v("advertised.listeners"))
	if err != nil {
		return nil, nil, err
	}
	late, err := parseAdvertisedListeners(config.AdvertisedListeners, v(config.AdvertisedListeners))
	if err != nil {
		return nil, nil, err
	}

	seen := map[string]bool{}
	ports := map[int]string{}
	for _, text := range dropEmpty(config.SplitList(v("listeners"))) {
		e, err := parseEndpoint("listeners", text)
		if err != nil {
			return nil, nil, err
		}
		if seen[e.name] {
			return nil, nil, &Error{"listeners", v("listeners"), "two listeners have the name " + e.name}
		}
		seen[e.name] = true
		if other, taken := ports[e.port]; taken && e.port != 0 {
			return nil, nil, &Error{
				"listeners", v("listeners"),
				fmt.Sprintf("%s and %s have the same port %d", other, e.name, e.port),
			}
		}
		ports[e.port] = e.name
		l := Listener{Name: e.name, Host: e.host, Port: e.port, Protocol: protocols[e.name]}
		if a, ok := late[e.name]; ok {
			advertised[e.name] = a
		}
		if a, ok := advertised[e.name]; ok {
			l.AdvertisedHost, l.AdvertisedPort = a.host, a.port
			delete(advertised, e.name)
		} else if e.host != "" && !IsWildcardHost(e.host) {
			l.AdvertisedHost = e.host
		}
		if controller[e.name] {
			l.Protocol = cmp.Or(l.Protocol, "PLAINTEXT") // As in Kafka.
			controllers = append(controllers, l)
			continue
		}
		if l.Protocol == "" {
			return nil, nil, &Error{
				"listener.security.protocol.map", v("listener.security.protocol.map"),
				"it has no entry for the listener " + e.name + "; add " + e.name + ":PLAINTEXT",
			}
		}
		clients = append(clients, l)
	}
	for name := range advertised {
		if !controller[name] {
			return nil, nil, &Error{
				"advertised.listeners", v("advertised.listeners"),
				"the listener " + name + " is not in listeners",
			}
		}
	}
	return clients, controllers, nil
}

// parseAdvertisedListeners parses advertised.listeners. Like Kafka it ignores empty items, for
// example after a trailing comma.
func parseAdvertisedListeners(key, text string) (map[string]endpoint, error) {
	out := map[string]endpoint{}
	for _, item := range dropEmpty(config.SplitList(text)) {
		e, err := parseEndpoint(key, item)
		if err != nil {
			return nil, err
		}
		if IsWildcardHost(e.host) {
			return nil, &Error{
				key, item,
				"clients cannot connect to " + e.host + "; name the host that they reach",
			}
		}
		out[e.name] = e
	}
	return out, nil
}

// parseSecurityProtocolMap parses listener.security.protocol.map.
func parseSecurityProtocolMap(text string) (map[string]security.Protocol, error) {
	out := map[string]security.Protocol{}
	for _, item := range dropEmpty(config.SplitList(text)) {
		name, value, _ := strings.Cut(item, ":")
		protocol := security.Protocol(strings.ToUpper(strings.TrimSpace(value)))
		if protocol.ID() < 0 {
			return nil, &Error{
				"listener.security.protocol.map", item,
				"each entry is NAME:PROTOCOL with PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL",
			}
		}
		out[strings.ToUpper(strings.TrimSpace(name))] = protocol
	}
	return out, nil
}

// IsWildcardHost reports whether host is 0.0.0.0 or ::, which stand for all addresses of the machine.
func IsWildcardHost(host string) bool {
	ip := net.ParseIP(host)
	return ip != nil && ip.IsUnspecified()
}

// HostName returns this machine's name, the default for advertised addresses.
func HostName() string {
	name, err := os.Hostname()
	if err != nil || name == "" {
		return "localhost"
	}
	return name
}
