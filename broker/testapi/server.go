// Package testapi lets tests in any language control a cluster over HTTP. It implements `moldau serve
// --test-api`, and docs/reference/test-api.md is its manual. Go tests use package brokertest instead. Both
// packages are built on package testcluster.
//
// This package is stable, as are broker and brokertest. No other package of this module is.
//
// operations.go has the table of operations. Each operation has a Go struct for its input and one for
// its output. The validation of requests (http.go), the OpenAPI document (openapi.go) and the command
// `moldau test` are all derived from this table, so they cannot disagree.
//
// The Server owns the admin listener, so the listener stays open while nodes are down. The Server
// forwards requests for paths outside /test/v1 to a node. The API has no login; access.go decides who
// may reach it.
package testapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/broker/internal/observe/admin"
	"github.com/moldau-broker/moldau/internal/listen"
	"github.com/moldau-broker/moldau/internal/slots"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/config"
)

// DefaultPort is the port of the admin listener if moldau.admin.listener is not set.
const DefaultPort = "9464"

// apiPrincipal is the principal of the Kafka requests that the test API itself sends. No client can
// have this principal, because client principals begin with "User:".
const apiPrincipal = "Test:api"

// Config configures a Server.
type Config struct {
	// Broker is the configuration of a single node. Its file system, network and metrics fields are ignored.
	// Its plug-ins are those of all clusters, so a cluster can have a schema registry only if they include that one.
	Broker broker.Config
	// Nodes is the size of the cluster. Default 1.
	Nodes int
	// KeepData stores the data in the broker's data directory. The API then refuses resets, snapshots
	// and simulated power cuts. By default the data is in memory, and the directory is neither read
	// nor written.
	KeepData bool
	// Seed, if not 0, makes the cluster id, topic ids and member ids predictable.
	Seed uint64
	// InContainer allows listeners that are not on loopback, and makes the admin listener bind all
	// interfaces by default. Requests from outside the container then need Token or AllowRemote.
	InContainer bool
	// AllowRemote allows listeners that are not on loopback, and any host name in requests.
	AllowRemote bool
	// Token, if not empty, is what each request must send as "Authorization: Bearer TOKEN".
	Token string
}

// Server is a test cluster with its HTTP API. It is safe for concurrent use.
type Server struct {
	cfg      Config
	listener net.Listener
	main     *namedCluster
	uploads  *slots.Pool // For reading large request bodies.
	// clientListener is the first listener of the main cluster. Additional clusters use the same host
	// names for their listeners.
	clientListener broker.ClientListener

	mu struct {
		sync.Mutex

		closed    bool
		clusters  map[string]*namedCluster // A value is nil while the cluster starts.
		snapshots map[string]*testcluster.Snapshot
	}
}

// Start opens the admin listener and starts the cluster. The caller must then call Serve.
func Start(cfg Config) (*Server, error) {
	cfg.Broker.Logger = cmp.Or(cfg.Broker.Logger, slog.New(slog.DiscardHandler))
	cluster, err := cfg.mainClusterConfig()
	if err != nil {
		return nil, err
	}
	address := cluster.Settings[config.AdminListener]
	exposed := cluster.Listeners
	for _, name := range []string{config.RegistryListener, config.TablesListener} {
		if host, _, err := net.SplitHostPort(cluster.Settings[name]); err == nil {
			exposed = append(slices.Clip(exposed), broker.ClientListener{Name: name, Host: host})
		}
	}
	if err := cfg.requireLoopbackListeners(address, exposed); err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg, clientListener: cluster.Listeners[0], uploads: slots.NewPool(maxConcurrentUploads)}
	// Open the admin listener before starting the brokers, because Testcontainers sends its first
	// HTTP request as soon as a broker logs that it has started.
	if s.listener, err = listen.All("tcp", address); err != nil {
		return nil, fmt.Errorf("the test API cannot listen on %s: %w; set another address with %s", address, err, config.AdminListener)
	}
	tail := new(logTail)
	cluster.Logger = tail.tee(cluster.Logger)
	started, err := testcluster.Start(cluster)
	if err != nil {
		return nil, errors.Join(err, s.listener.Close())
	}
	s.main = &namedCluster{Cluster: started, name: mainCluster, log: tail}
	s.mu.clusters, s.mu.snapshots = map[string]*namedCluster{mainCluster: s.main}, map[string]*testcluster.Snapshot{}
	cfg.Broker.Logger.Warn("the test API is enabled; its clients can read and delete all data",
		slog.String("url", "http://"+s.Addr().String()+BasePath),
		slog.String("data", cmp.Or(cluster.Dir, "only in memory; the data directory is not used")))
	return s, nil
}

// mainClusterConfig converts the configuration of a single broker to that of a test cluster.
func (cfg Config) mainClusterConfig() (testcluster.Config, error) {
	validated, err := broker.New(cfg.Broker)
	if err != nil {
		return testcluster.Config{}, err
	}
	if !validated.IsSingleNode() || len(validated.ClientListeners()) == 0 {
		return testcluster.Config{}, errors.New("the test API runs all nodes in one process; configure a single node, and set the number of nodes by --test-nodes")
	}
	settings := map[string]string{}
	maps.Copy(settings, cfg.Broker.Settings)
	// Ignore these settings, because the test cluster configures the controller quorum and the
	// replication of internal topics itself.
	for _, name := range []string{
		"controller.quorum.voters", "controller.quorum.bootstrap.servers", "controller.listener.names",
		"offsets.topic.replication.factor", "transaction.state.log.replication.factor", "transaction.state.log.min.isr",
		"share.coordinator.state.topic.replication.factor", "share.coordinator.state.topic.min.isr",
	} {
		delete(settings, name)
	}
	if settings["authorizer.class.name"] != "" {
		settings["super.users"] += ";" + apiPrincipal
		if cfg.Nodes > 1 && !strings.Contains(settings["super.users"], protocol.AnonymousPrincipal) {
			return testcluster.Config{}, fmt.Errorf("add %s to super.users, because the nodes of a test cluster use that identity", protocol.AnonymousPrincipal)
		}
	}
	if cfg.AllowRemote {
		settings[config.AdminHosts] = cmp.Or(settings[config.AdminHosts], "*")
	}
	defaultHost := "127.0.0.1"
	if cfg.InContainer {
		defaultHost = ""
	}
	settings[config.AdminListener] = cmp.Or(settings[config.AdminListener], net.JoinHostPort(defaultHost, DefaultPort))
	cluster := testcluster.Config{
		Nodes: cmp.Or(cfg.Nodes, 1), Settings: settings, Listeners: validated.ClientListeners(), StartupTopics: cfg.Broker.Topics,
		ClusterID: cfg.Broker.ClusterID, Seed: cfg.Seed, Principal: apiPrincipal,
		Logger: cfg.Broker.Logger, ShareAdmin: true, Plugins: cfg.Broker.Plugins,
	}
	if cfg.KeepData {
		cluster.Dir = cmp.Or(cfg.Broker.Dir, settings["log.dirs"], settings["log.dir"])
		cluster.KeepClusterID = cfg.Broker.KeepClusterID
	}
	return cluster, nil
}

// Addr returns the address of the admin listener.
func (s *Server) Addr() net.Addr { return s.listener.Addr() }

// BrokerAddrs returns the bound HOST:PORT of each node of the main cluster.
func (s *Server) BrokerAddrs() []string { return s.main.Addrs() }

// BootstrapServers returns the advertised HOST:PORT of each node of the main cluster, separated by commas.
func (s *Server) BootstrapServers() string { return s.main.describe().Bootstrap }

// RegistryURLs returns the URL of the schema registry on each node of the main cluster, or nil if it is off.
func (s *Server) RegistryURLs() []string { return s.main.RegistryURLs() }

// Serve answers HTTP requests until ctx is done, and then stops all clusters.
func (s *Server) Serve(ctx context.Context) error {
	err := admin.Serve(ctx, s.listener, s.newHandler(), s.cfg.Broker.Logger)
	s.mu.Lock()
	s.mu.closed = true
	clusters := maps.Clone(s.mu.clusters)
	s.mu.Unlock()
	for _, c := range clusters {
		if c != nil {
			err = errors.Join(err, c.Close())
		}
	}
	return err
}
