package node

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/moldau-broker/moldau/broker/internal/observe/admin"
	"github.com/moldau-broker/moldau/broker/internal/observe/lag"
	"github.com/moldau-broker/moldau/broker/internal/observe/metrics"
	"github.com/moldau-broker/moldau/broker/internal/observe/telemetry"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/internal/tagged/nodestate"
	"github.com/moldau-broker/moldau/protocol/config"
)

// adminServer is the HTTP listener for health checks, metrics and services. Without an address in the
// settings it does nothing. Only the goroutine of Run may call its methods.
type adminServer struct {
	settings settings.Admin
	listen   func(network, address string) (net.Listener, error)
	mount    func(http.Handler) // If not nil, it replaces the listener.
	health   func() admin.Health
	log      *slog.Logger

	router  *admin.Router
	serving loopGroup
	url     string // For a browser on this machine. Empty without a listener of its own.

	exporter  *metrics.Exporter
	telemetry *telemetry.Receiver // May be nil.
	lagPeers  *peer.Brokers       // Nil on a node that is only a controller.
}

// open starts to answer health checks.
func (a *adminServer) open(context.Context) error {
	if a.settings.Address == "" {
		return nil
	}
	a.router = admin.NewRouter(a.health)
	if a.mount != nil {
		a.mount(a.router)
		return nil
	}
	l, err := a.listen("tcp", a.settings.Address)
	if err != nil {
		return fmt.Errorf("the admin listener cannot listen on %s: %w; set another with %s", a.settings.Address, err, config.AdminListener)
	}
	a.url = localURL("http", a.settings.Address, l)
	a.serving.Go(func(ctx context.Context) { _ = admin.Serve(ctx, l, a.router, a.log) }) // It logs its error.
	return nil
}

// localURL returns the URL by which a program on this machine reaches a listener that was opened for address.
func localURL(scheme, address string, l net.Listener) string {
	host, _, _ := net.SplitHostPort(address)
	if host == "" || settings.IsWildcardHost(host) {
		host = "localhost"
	}
	_, port, _ := net.SplitHostPort(l.Addr().String()) // The address may have port 0.
	return scheme + "://" + net.JoinHostPort(host, port)
}

// serveAll adds the paths that need a started node.
func (a *adminServer) serveAll(caCertificate []byte, services []admin.Service) {
	if a.router != nil {
		a.router.SetHandlerAfterStartup(admin.Handler(admin.Options{
			NewGatherer: a.newGatherer, KafkaMetrics: a.exporter, RefuseMetrics: !a.settings.Metrics,
			Hosts: a.settings.Hosts, CACertificate: caCertificate, Services: services,
		}))
	}
	if a.url != "" {
		urls := []slog.Attr{slog.String("metrics", a.url+"/metrics")}
		for _, s := range services {
			urls = append(urls, slog.String(s.Name, a.url+"/"+s.Name))
		}
		a.log.LogAttrs(context.Background(), slog.LevelInfo, "admin listener started", urls...)
	}
}

// newGatherer returns the Prometheus gatherer that serves one scrape of /metrics.
func (a *adminServer) newGatherer(ctx context.Context) prometheus.Gatherer {
	own := prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) { return a.exporter.Gather(ctx) })
	if a.telemetry == nil {
		return own
	}
	return a.telemetry.NewCombinedGatherer(own)
}

// close closes the listener and waits for running requests to end. A second call does nothing.
func (a *adminServer) close() {
	a.serving.stop()
	if a.exporter != nil {
		a.exporter.Close() // A handler that was mounted elsewhere still gets scrapes.
	}
	if a.lagPeers != nil {
		a.lagPeers.Close()
	}
}

// createMetrics tells the admin listener from which components it reads metrics. Nothing is read before
// serveAll.
func (n *Node) createMetrics(context.Context) error {
	a, b := n.admin, n.broker
	if a.router == nil {
		return nil
	}
	a.exporter = &metrics.Exporter{
		ID: n.Settings.NodeID, Version: n.Version, Image: n.images.Newest, Registry: n.Gatherer,
		IsReady:  func() bool { return checkHealth(n).NotReadyReason == "" },
		Troubles: func() []nodestate.Trouble { return checkSelf(n).troubles },
		Server:   n.listeners.metrics, Quorum: n.control.Quorum, Metadata: &n.control.Stats, Quotas: n.quotas,
	}
	if !n.Settings.Roles.Broker {
		return nil
	}
	a.telemetry, a.lagPeers = b.telemetry, b.newBrokers()
	c := b.coordinators
	a.exporter.Broker = &metrics.BrokerComponents{
		State:    func() int { return int(checkHealth(n).State) },
		Replicas: b.replicas, Fetchers: b.fetchers, FetchSessions: b.env.Fetches.Stats,
		Groups: c.Groups.Runtime, Transactions: c.Transactions.Runtime, TransactionLoadTime: &c.Transactions.LoadTime,
		ShareState: c.Shares.State, ShareCoordinator: c.Shares.Runtime,
		Lag: lag.Meter{NodeID: n.Settings.NodeID, Replicas: b.replicas.Manager, Send: a.lagPeers.Do},
	}
	return nil
}
