package broker

import (
	"cmp"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/protocol/config"
)

// listener combines one entry of the setting "listeners" with the matching entry of
// "advertised.listeners".
type listener struct {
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
func (l listener) BindAddress() string { return net.JoinHostPort(l.Host, strconv.Itoa(l.Port)) }

// perListenerSettingName returns the name of a setting that applies only to this listener.
func (l listener) perListenerSettingName(name string) string {
	return "listener.name." + strings.ToLower(l.Name) + "." + name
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
		return endpoint{}, &SettingError{key, text, "each listener is written NAME://HOST:PORT"}
	}
	host, portText, err := net.SplitHostPort(address)
	if err != nil {
		return endpoint{}, &SettingError{key, text, "each listener is written NAME://HOST:PORT"}
	}
	port, err := strconv.Atoi(portText)
	if err != nil || port < 0 || port > 65535 {
		return endpoint{}, &SettingError{key, text, "the port is a number from 0 to 65535"}
	}
	// Kafka converts listener names to upper case.
	return endpoint{strings.ToUpper(name), host, port}, nil
}

// parseListeners combines the settings listeners, advertised.listeners and
// listener.security.protocol.map. It returns the client listeners and the controller listeners
// separately. controller.listener.names selects the controller listeners.
func parseListeners(v config.SettingValueGetter) (clients, controllers []listener, err error) {
	protocols, err := parseSecurityProtocolMap(v("listener.security.protocol.map"))
	if err != nil {
		return nil, nil, err
	}
	controller := map[string]bool{}
	for _, name := range config.SplitList(v("controller.listener.names")) {
		controller[strings.ToUpper(name)] = true
	}
	advertised, err := parseAdvertisedListeners(v("advertised.listeners"))
	if err != nil {
		return nil, nil, err
	}

	seen := map[string]bool{}
	ports := map[int]string{}
	for _, text := range dropEmptyStrings(config.SplitList(v("listeners"))) {
		e, err := parseEndpoint("listeners", text)
		if err != nil {
			return nil, nil, err
		}
		if seen[e.name] {
			return nil, nil, &SettingError{"listeners", v("listeners"), "two listeners have the name " + e.name}
		}
		seen[e.name] = true
		if other, taken := ports[e.port]; taken && e.port != 0 {
			return nil, nil, &SettingError{
				"listeners", v("listeners"),
				fmt.Sprintf("%s and %s have the same port %d", other, e.name, e.port),
			}
		}
		ports[e.port] = e.name
		l := listener{Name: e.name, Host: e.host, Port: e.port, Protocol: protocols[e.name]}
		if a, ok := advertised[e.name]; ok {
			l.AdvertisedHost, l.AdvertisedPort = a.host, a.port
			delete(advertised, e.name)
		} else if e.host != "" && !isWildcardHost(e.host) {
			l.AdvertisedHost = e.host
		}
		if controller[e.name] {
			l.Protocol = cmp.Or(l.Protocol, "PLAINTEXT") // As in Kafka.
			controllers = append(controllers, l)
			continue
		}
		if l.Protocol == "" {
			return nil, nil, &SettingError{
				"listener.security.protocol.map", v("listener.security.protocol.map"),
				"it has no entry for the listener " + e.name + "; add " + e.name + ":PLAINTEXT",
			}
		}
		clients = append(clients, l)
	}
	for name := range advertised {
		if !controller[name] {
			return nil, nil, &SettingError{
				"advertised.listeners", v("advertised.listeners"),
				"the listener " + name + " is not in listeners",
			}
		}
	}
	return clients, controllers, nil
}

// parseAdvertisedListeners parses advertised.listeners. Like Kafka it ignores empty items, for
// example after a trailing comma.
func parseAdvertisedListeners(text string) (map[string]endpoint, error) {
	out := map[string]endpoint{}
	for _, item := range dropEmptyStrings(config.SplitList(text)) {
		e, err := parseEndpoint("advertised.listeners", item)
		if err != nil {
			return nil, err
		}
		if isWildcardHost(e.host) {
			return nil, &SettingError{
				"advertised.listeners", item,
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
	for _, item := range dropEmptyStrings(config.SplitList(text)) {
		name, value, _ := strings.Cut(item, ":")
		protocol := security.Protocol(strings.ToUpper(strings.TrimSpace(value)))
		if protocol.ID() < 0 {
			return nil, &SettingError{
				"listener.security.protocol.map", item,
				"each entry is NAME:PROTOCOL with PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL",
			}
		}
		out[strings.ToUpper(strings.TrimSpace(name))] = protocol
	}
	return out, nil
}

func dropEmptyStrings(items []string) []string {
	var out []string
	for _, item := range items {
		if item != "" {
			out = append(out, item)
		}
	}
	return out
}

func isWildcardHost(host string) bool {
	ip := net.ParseIP(host)
	return ip != nil && ip.IsUnspecified()
}
