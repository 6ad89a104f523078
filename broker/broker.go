// Package broker runs Moldau in this process, as a library. New returns a Broker, and Run runs it until
// its context is done. For Go tests, package brokertest is more convenient. A Broker is plain Kafka until
// Config.Plugins adds features such as the schema registry; see [Plugin].
//
// This package is stable, as are brokertest, testapi and the function Plugin of each plug-in: a later release does not
// break programs that use them. Nothing else in this module is stable, even if Go lets you import it. That includes
// the types of other packages that appear here, such as vfs.FS.
//
// The package is only the public face. Package broker/internal/node starts and stops the components,
// and docs/internals/architecture.md describes the whole system.
package broker

import (
	"context"
	"net"

	"github.com/moldau-broker/moldau/broker/internal/node"
)

// Broker is one node, which can be both controller and broker. It opens no ports and no
// data directory until Run is called. Any goroutine may call its methods.
type Broker struct {
	node    *node.Node
	metrics *borrowedRegisterer
}

// New validates the configuration and returns a Broker. A validation error names the setting
// and says what to change.
func New(cfg Config) (*Broker, error) {
	o, err := cfg.nodeOptions()
	if err != nil {
		return nil, err
	}
	metrics := &borrowedRegisterer{registerer: o.Metrics, logger: o.Logger}
	o.Metrics = metrics
	if cfg.Metrics == nil { // Nobody else can read the registry.
		o.Gatherer = metrics.registerAtScrape(o.Gatherer)
	}
	return &Broker{node.New(o), metrics}, nil
}

// CheckConfig validates the configuration like New, and also reads the keystores and other files that it names. It logs
// the warnings of a start. It opens no port and no data directory, so it can run beside a broker with the same settings.
func CheckConfig(ctx context.Context, cfg Config) error {
	cfg.Metrics = nil // The check registers metrics, too.
	o, err := cfg.nodeOptions()
	if err != nil {
		return err
	}
	return node.Check(ctx, o)
}

// Run runs the broker until ctx is done and then shuts it down cleanly. In that case it
// returns nil, even if startup had not finished. If the broker stops for any other reason, Run
// returns an error with a one-line message. If a disk hangs, Run can return while goroutines still wait for
// that disk. They use the network no more. Run must be called only once.
func (b *Broker) Run(ctx context.Context) error {
	defer b.metrics.unregisterAll()
	return b.node.Run(ctx)
}

// Ready returns a channel that is closed when startup is complete and the broker serves clients.
func (b *Broker) Ready() <-chan struct{} { return b.node.Ready() }

// Addr returns the address of the first client listener. It may return nil until the channel from
// Ready is closed. It always returns nil on a node that is only a controller.
func (b *Broker) Addr() net.Addr {
	if len(b.node.Settings.Listeners) == 0 {
		return nil // A controller serves no clients.
	}
	return b.ListenerAddr(b.node.Settings.Listeners[0].Name)
}

// ListenerAddr returns the address of a client listener; nil before it is bound.
func (b *Broker) ListenerAddr(name string) net.Addr { return b.node.ListenerAddr(name) }

// PluginURL returns the URL by which a program on this machine reaches the HTTP API or the pages of a plug-in, such
// as "registry" or "console". It returns "" if the plug-in serves none, and may do so until the broker is ready.
func (b *Broker) PluginURL(name string) string { return b.node.PluginURL(name) }

// Waiting describes what the broker is waiting for during startup. It returns "" once the
// broker serves clients.
func (b *Broker) Waiting() string { return b.node.Waiting() }

// CACertificate returns the PEM certificate that clients must trust if the broker runs with
// moldau.tls=true. It returns nil without that setting, and may return nil until the broker is ready
// (see Ready).
func (b *Broker) CACertificate() []byte { return b.node.CACertificate() }

// ClientListener describes a listener for clients.
type ClientListener struct {
	Name     string
	Protocol string // PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
	Host     string // The host to bind; empty for all interfaces.
	Port     int    // The port to bind; 0 takes a free one.
	// AdvertisedHost is the host that the broker advertises to clients. If it is empty, the broker
	// advertises to each client the address that the client connected to.
	AdvertisedHost string
	AdvertisedPort int // 0 for the bound port.
}

// ClientListeners returns the client listeners that the configuration asks for.
func (b *Broker) ClientListeners() []ClientListener {
	var out []ClientListener
	for _, l := range b.node.Settings.Listeners {
		out = append(out, ClientListener{l.Name, string(l.Protocol), l.Host, l.Port, l.AdvertisedHost, l.AdvertisedPort})
	}
	return out
}

// IsSingleNode reports whether the broker is configured as a cluster of one node.
func (b *Broker) IsSingleNode() bool { return b.node.Settings.IsSingleNode() }
