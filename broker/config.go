package broker

import (
	"context"
	"log/slog"
	"net"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker/internal/server"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Config configures a Broker. Only Dir is required. The defaults are a cluster of one node
// that serves PLAINTEXT on localhost:9092.
type Config struct {
	// Dir is the data directory. If it is missing or empty, it is created and formatted. It
	// overrides Kafka's log.dirs.
	Dir string
	// Listen is the HOST:PORT of a single client listener; port 0 takes a free port. If
	// set, it overrides Kafka's listeners and advertised.listeners.
	Listen string
	// Settings are broker settings with Kafka's names, as in server.properties. A setting that
	// the broker does not apply causes a warning, or an error if ignoring it is unsafe.
	Settings map[string]string
	// ClusterID is the cluster id. An empty data directory is formatted with this id. An already
	// formatted directory must have the same id. If ClusterID is empty, the broker generates the id of
	// a new cluster.
	ClusterID string
	// InitialFeatureLevels overrides the feature levels of a new cluster, by feature name. It has no
	// effect if the data directory is already formatted. By default, a new cluster gets the newest
	// metadata.version, and the other features get Kafka's default levels for that version.
	InitialFeatureLevels map[string]int16
	// KeepClusterID allows an already formatted directory to keep an id that differs from
	// ClusterID, with a warning. Kafka's Docker images behave the same way.
	KeepClusterID bool
	// Topics lists topics that the broker creates at startup, before it serves clients. Existing
	// topics are skipped. If a topic cannot be created, the broker logs an error and continues.
	Topics []Topic

	// FS is the file system of Dir. Default vfs.OS.
	FS vfs.FS
	// ListenFunc opens a listener. Default net.Listen.
	ListenFunc func(network, address string) (net.Listener, error)
	// DialFunc connects to other nodes. Default net.Dialer.
	DialFunc func(ctx context.Context, network, address string) (net.Conn, error)
	// Wrap is optional middleware around the handler of client requests. It can observe requests or
	// answer them itself. Only packages under broker/ can set it, because server.Handler is an
	// internal type.
	Wrap func(server.Handler) server.Handler
	// Harness lets tests control the broker, for example its clock. Leave it zero in production.
	Harness Harness
	// Logger receives the broker's log. Default: none.
	Logger *slog.Logger
	// LogLevel is the variable from which Logger takes its level. If it is set, clients with the right
	// to alter the cluster's settings can change the level (KIP-412).
	LogLevel *slog.LevelVar
	// Metrics registers the broker's metrics. Default: a new registry, which the admin
	// listener serves.
	Metrics prometheus.Registerer
	// Gatherer provides the metrics that the admin listener serves at /metrics. It defaults to the
	// field Metrics, if that value implements prometheus.Gatherer.
	Gatherer prometheus.Gatherer
	// Console returns the HTTP handler that the admin listener serves at /console. If it is nil, the
	// node has no web console. The moldau command sets this field to its built-in web console.
	Console func(ConsoleNode) http.Handler
}

// Topic is a topic to create at startup.
type Topic struct {
	Name       string
	Partitions int32             // 0 selects num.partitions.
	Replicas   int16             // 0 selects default.replication.factor.
	Configs    map[string]string // Keyed by Kafka's topic config names.
}
