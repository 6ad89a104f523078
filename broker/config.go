package broker

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/node"
	"github.com/moldau-broker/moldau/internal/listen"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Config configures a Broker. Only Dir is required. The defaults are a cluster of one node
// that serves PLAINTEXT on localhost:9092.
type Config struct {
	// Dir is the data directory. If it is missing or empty, it is created and formatted. It
	// overrides Kafka's log.dirs. For several directories, leave it empty and set log.dirs in Settings.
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
	// Plugins add features such as the schema registry, the web console and S3. Default: none. Their services start
	// in this order.
	Plugins []Plugin
	// Version is the release of the program. The log, the metric moldau_build_info and `moldau cluster` show it.
	Version string

	// FS is the file system of Dir. Default vfs.OS.
	FS vfs.FS
	// ListenFunc opens a listener. By default it listens on all addresses of the host name.
	ListenFunc func(network, address string) (net.Listener, error)
	// DialFunc connects to other nodes. Default net.Dialer.
	DialFunc func(ctx context.Context, network, address string) (net.Conn, error)
	// Logger receives the broker's log. Default: none.
	Logger *slog.Logger
	// LogLevel is the variable from which Logger takes its level. If it is set, clients with the right
	// to alter the cluster's settings can change the level (KIP-412).
	LogLevel *slog.LevelVar
	// Metrics registers the broker's metrics. Run removes them when it returns. Brokers that run at the same time
	// need distinct labels; see prometheus.WrapRegistererWith. Default: a new registry, which the admin listener serves.
	Metrics prometheus.Registerer
	// Gatherer provides the metrics that the admin listener serves at /metrics. It defaults to the
	// field Metrics, if that value implements prometheus.Gatherer.
	Gatherer prometheus.Gatherer
}

// Topic is a topic to create at startup.
type Topic struct {
	Name       string
	Partitions int32             // 0 selects num.partitions.
	Replicas   int16             // 0 selects default.replication.factor.
	Configs    map[string]string // Keyed by Kafka's topic config names.
}

// nodeOptions parses the settings and fills in all defaults.
func (c Config) nodeOptions() (o node.Options, err error) {
	o = node.Options{
		Version: c.Version, Listen: c.ListenFunc, Dial: c.DialFunc, LogLevel: c.LogLevel, Metrics: c.Metrics, Gatherer: c.Gatherer,
	}
	dir := datadir.Options{
		FS: c.FS, Logger: c.Logger, ClusterID: c.ClusterID, KeepClusterID: c.KeepClusterID, Features: c.InitialFeatureLevels,
	}
	if c.ListenFunc == nil { // Another network has its own names.
		dir.Resolve = listen.Resolve
	}
	if o.Options, err = dir.WithSettings(c.Settings, c.Dir, c.Listen); err != nil {
		return o, err
	}
	o.Settings.FitMemory(vfs.ResourcesAt(o.FS, o.Settings.Dir).MemoryBytes)
	if o.Listen == nil {
		o.Listen = listen.All
	}
	if o.Dial == nil {
		o.Dial = retry.Redial(new(net.Dialer).DialContext)
	}
	if o.Metrics == nil {
		o.Metrics = prometheus.NewRegistry()
	}
	if o.Gatherer == nil {
		o.Gatherer, _ = o.Metrics.(prometheus.Gatherer)
	}
	for _, t := range c.Topics {
		o.Topics = append(o.Topics, t.toCreateTopicsEntry())
	}
	if slices.Contains(c.Plugins, nil) {
		return o, errors.New("a plug-in in Config.Plugins is nil")
	}
	o.Plugins, o.Harness = node.SplitPlugins(c.Plugins)
	return o, cmp.Or(o.CheckPlugins(), o.CheckBackupEncryption())
}

// toCreateTopicsEntry converts t to an entry of a CreateTopics request.
func (t Topic) toCreateTopicsEntry() kmsg.CreateTopicsRequestTopic {
	rt := kmsg.CreateTopicsRequestTopic{Topic: t.Name, NumPartitions: -1, ReplicationFactor: -1}
	if t.Partitions > 0 {
		rt.NumPartitions = t.Partitions
	}
	if t.Replicas > 0 {
		rt.ReplicationFactor = t.Replicas
	}
	for _, name := range slices.Sorted(maps.Keys(t.Configs)) {
		rt.Configs = append(rt.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: new(t.Configs[name])})
	}
	return rt
}
