package brokertest

import (
	"fmt"
	"log/slog"
	"maps"
	"strings"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
)

// Option configures the cluster that Start creates.
type Option func(*options)

// options collects the values of all options.
type options struct {
	testcluster.Config
	errs []error
}

// Nodes sets the number of nodes. The default is 1. Each node is both a broker and a controller, so
// the cluster needs a majority of the nodes to elect leaders. The replication factor of topics is the
// number of nodes, but at most three. With three nodes or more, min.insync.replicas is 2. Config overrides both.
func Nodes(n int) Option { return func(o *options) { o.Nodes = n } }

// Topic creates a topic when the cluster starts. Each config is a Kafka topic config in the form
// name=value, for example "cleanup.policy=compact".
func Topic(name string, partitions int, config ...string) Option {
	return func(o *options) {
		set, err := parseSettings(config)
		if err != nil {
			o.errs = append(o.errs, fmt.Errorf("topic %s: %w", name, err))
		}
		o.Topics = append(o.Topics, broker.Topic{Name: name, Partitions: int32(partitions), Configs: set})
	}
}

// Records writes records to a topic. If no Topic option creates the topic, it is created with
// one partition.
func Records(topic string, records ...Record) Option {
	return func(o *options) {
		o.Records = append(o.Records, testcluster.TopicRecords{Topic: topic, Records: exportRecords(records)})
	}
}

// Config sets Kafka broker settings in the form name=value, for example
// "auto.create.topics.enable=false". All other settings have Kafka's defaults, with two exceptions:
// new groups do not wait for more members (group.initial.rebalance.delay.ms=0), and internal topics
// have one partition.
func Config(config ...string) Option {
	return func(o *options) {
		set, err := parseSettings(config)
		if err != nil {
			o.errs = append(o.errs, err)
		}
		maps.Copy(o.Settings, set)
	}
}

// NodeConfig is like Config for one node, for example NodeConfig(2, "broker.rack=west"). It
// overrides Config.
func NodeConfig(node int, config ...string) Option {
	return func(o *options) {
		set, err := parseSettings(config)
		if err != nil {
			o.errs = append(o.errs, err)
		}
		if o.NodeSettings[node] == nil {
			o.NodeSettings[node] = map[string]string{}
		}
		maps.Copy(o.NodeSettings[node], set)
	}
}

// Disk stores the data in a temporary directory instead of in memory, with real files and fsyncs. The
// directory is removed after the test.
func Disk() Option { return func(o *options) { o.Disk = true } }

// Dir stores the data in dir and keeps it after the test. The directory may contain data from
// an earlier test. An empty or missing directory is formatted. A multi-node cluster uses the
// subdirectories node-1, node-2 and so on.
func Dir(dir string) Option { return func(o *options) { o.Dir = dir } }

// Port sets the client port of node 1. The other nodes get the following port numbers. By default
// each node gets a free port.
func Port(port int) Option {
	return func(o *options) { o.Listeners = []broker.ClientListener{testcluster.LoopbackListener(port)} }
}

// MemoryNetwork connects clients in memory instead of through sockets. This is faster and needs no
// ports, but clients must connect with Dial. The option is always on in a testing/synctest bubble.
func MemoryNetwork() Option { return func(o *options) { o.MemoryNetwork = true } }

// ClusterID sets the cluster id that clients see in Metadata. Default: a random id, which Reset keeps.
func ClusterID(id string) Option { return func(o *options) { o.ClusterID = id } }

// Seed makes the ids that the broker generates the same in each run of a test: the cluster id, topic
// ids and member ids. This works only if one node gets the same requests in the same order in each
// run. The seed must not be 0.
func Seed(seed uint64) Option { return func(o *options) { o.Seed = seed } }

// Logger sets the logger that the brokers write to. By default the last log lines are kept and
// printed if the test fails.
func Logger(l *slog.Logger) Option { return func(o *options) { o.Logger = l } }

// MaxVersions makes the broker look like an older release. For each API, lookup returns the
// highest version to support, or false to disable the API. For example, pass franz-go's
// kversion.V2_8_0().LookupMaxKeyVersion.
func MaxVersions(lookup func(key int16) (highest int16, ok bool)) Option {
	return func(o *options) { o.MaxVersions = lookup }
}

// parseSettings parses settings of the form name=value.
func parseSettings(config []string) (map[string]string, error) {
	set := map[string]string{}
	for _, line := range config {
		name, value, ok := strings.Cut(line, "=")
		if !ok {
			return nil, fmt.Errorf("setting %q is not of the form name=value", line)
		}
		set[strings.TrimSpace(name)] = strings.TrimSpace(value)
	}
	return set, nil
}
