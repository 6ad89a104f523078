package settings

import (
	"cmp"
	"context"
	"maps"
	"math"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/server"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
)

// hostLookupTimeout limits the time to resolve the host names in max.connections.per.ip.overrides.
// The broker cannot apply the next metadata update during this lookup.
const hostLookupTimeout = 2 * time.Second

// ConnLimits follows the settings that limit connections, such as max.connections. Only one goroutine
// at a time may use it.
type ConnLimits struct {
	server.ConnLimits // The limits in effect.

	settings  *Settings
	listeners []Listener
	values    map[string]string // The settings that were read last.
}

// NewConnLimits returns the static limits of a broker's listeners. Parse does not read them, because that may
// need to look up host names.
func NewConnLimits(s *Settings) (c *ConnLimits, err error) {
	c = &ConnLimits{settings: s, listeners: s.Listeners, values: connLimitSettings(s.Static)}
	c.ConnLimits, err = parseConnLimits(context.Background(), c.values, c.listeners, maxOpenFiles())
	return c, err
}

// ControllerConnLimits returns the limits of the controller's listeners. Without a broker, they get the share of its clients.
func ControllerConnLimits(s *Settings) (server.ConnLimits, error) {
	descriptors := maxOpenFiles()
	if s.Roles.Broker {
		descriptors = descriptorsForNodes()
	}
	return parseConnLimits(context.Background(), connLimitSettings(s.Static), s.ControllerListeners, descriptors)
}

// SetListeners makes the next Update read the limits of other listeners.
func (c *ConnLimits) SetListeners(listeners []Listener) { c.listeners, c.values = listeners, nil }

// Update reads the dynamic settings of an image, and reports whether the limits have changed. It returns
// the error of an invalid setting only once.
func (c *ConnLimits) Update(im *controller.Image) (changed bool, err error) {
	layers := c.settings.layers(im)
	values := connLimitSettings(layers.Static, layers.ClusterDefault, layers.Broker)
	if c.values != nil && maps.Equal(values, c.values) {
		return false, nil
	}
	c.values = values
	ctx, cancel := context.WithTimeout(context.Background(), hostLookupTimeout)
	defer cancel()
	limits, err := parseConnLimits(ctx, values, c.listeners, maxOpenFiles())
	if err == nil {
		c.ConnLimits = limits
	}
	return err == nil, err
}

// connLimitSettings returns the settings that limit connections. Later layers override earlier ones.
func connLimitSettings(layers ...map[string]string) map[string]string {
	out := map[string]string{}
	for _, layer := range layers {
		for name, value := range layer {
			if strings.Contains(name, "max.connection") {
				out[name] = strings.TrimSpace(value)
			}
		}
	}
	return out
}

// parseConnLimits parses the connection limit settings in values. It returns the server-wide limits
// and the limits of each given listener. descriptors is the server's share of them, or 0 if they have no limit.
func parseConnLimits(ctx context.Context, values map[string]string, listeners []Listener, descriptors int) (limits server.ConnLimits, err error) {
	// In server.ConnLimits, 0 means "no limit". So if the user configures a limit of 0, one of these
	// constants is passed instead.
	const (
		noConnections = -1
		lowestRate    = 1 // Kafka delays a connection by 1 s at most.
	)
	parse := func(name string, insteadOfZero int) int {
		n, err := strconv.Atoi(values[name]) // The result is 0 if the setting is absent.
		if err == nil && n <= 0 {
			return insteadOfZero
		}
		return n
	}
	limits = server.ConnLimits{
		MaxConnections:      parse("max.connections", noConnections),
		MaxConnectionsPerIP: parse("max.connections.per.ip", noConnections),
		AcceptRate:          parse("max.connection.creation.rate", lowestRate),
		PerListener:         map[string]server.ListenerLimits{},
	}
	// Without these defaults, one client could take the file descriptors that the logs need.
	limits.MaxConnections = cmp.Or(limits.MaxConnections, descriptors)
	most := max(limits.MaxConnections, descriptors)
	limits.MaxConnectionsPerIP = cmp.Or(limits.MaxConnectionsPerIP, most/10*9)
	if descriptors > 0 {
		limits.MaxWithInterBroker = min(most, math.MaxInt32-descriptorsForNodes()) + descriptorsForNodes()
	}
	for _, l := range listeners {
		limits.PerListener[l.Name] = server.ListenerLimits{
			MaxConnections: parse(l.perListenerSettingName("max.connections"), noConnections),
			AcceptRate:     parse(l.perListenerSettingName("max.connection.creation.rate"), lowestRate),
		}
	}
	limits.PerIPOverrides, err = parsePerIPLimits(ctx, values["max.connections.per.ip.overrides"])
	if err == nil && limits.MaxConnectionsPerIP == noConnections && len(limits.PerIPOverrides) == 0 {
		err = &Error{"max.connections.per.ip", "0", "no client could connect; list the allowed addresses in max.connections.per.ip.overrides"}
	}
	return limits, err
}

// parsePerIPLimits parses max.connections.per.ip.overrides: a list of ADDRESS:LIMIT.
func parsePerIPLimits(ctx context.Context, text string) (map[string]int, error) {
	out := map[string]int{}
	for _, item := range dropEmpty(config.SplitList(text)) {
		address, number, found := strings.CutLast(item, ":")
		limit, err := strconv.Atoi(number)
		if !found || err != nil || limit < 0 {
			return nil, &Error{"max.connections.per.ip.overrides", item, "each entry is ADDRESS:LIMIT"}
		}
		host := strings.Trim(address, "[]")
		ips, err := net.DefaultResolver.LookupIP(ctx, "ip", host)
		if err != nil {
			return nil, &Error{"max.connections.per.ip.overrides", item, host + " cannot be looked up"}
		}
		for _, ip := range ips {
			out[ip.String()] = limit
		}
	}
	return out, nil
}
