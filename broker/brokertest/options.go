package brokertest

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/security"
)

// Option configures the cluster that Start creates.
type Option func(*options)

// options collects the values of all options.
type options struct {
	nodes        int
	settings     map[string]string
	nodeSettings map[int]map[string]string
	topics       []initialTopic
	seeds        []initialRecords
	disk         bool
	dir          string
	memoryNet    bool
	port         int
	clusterID    string
	logger       *slog.Logger
	versions     func(key int16) (int16, bool)
	errs         []error

	clientProtocol security.Protocol
	users          []string // Each is NAME:PASSWORD.
	superUsers     []string // Principals. Empty if ACLs are off.
	caCertificate  []byte
}

// applyOptions applies and checks options.
func applyOptions(opts []Option) (*options, error) {
	o := &options{nodes: 1, clientProtocol: "PLAINTEXT", settings: map[string]string{}, nodeSettings: map[int]map[string]string{}}
	for _, opt := range opts {
		opt(o)
	}
	if o.nodes < 1 || o.nodes > maxNodes {
		return nil, fmt.Errorf("a cluster has 1 to %d nodes, not %d", maxNodes, o.nodes)
	}
	for id := range o.nodeSettings {
		o.errs = append(o.errs, o.checkNodeID(id))
	}
	o.errs = append(o.errs, o.addSecuritySettings())
	return o, errors.Join(o.errs...)
}

func (o *options) checkNodeID(id int) error {
	if id < 1 || id > o.nodes {
		return fmt.Errorf("there is no node %d: the nodes are 1 to %d", id, o.nodes)
	}
	return nil
}

// initialTopic is a topic to create in Start.
type initialTopic struct {
	name       string
	partitions int
	config     map[string]string
}

// initialRecords holds records that Start writes to a topic.
type initialRecords struct {
	topic   string
	records []Record
}

// defaultTestSettings returns the settings that differ from Kafka's defaults, because they suit tests
// better.
func defaultTestSettings(nodes int) map[string]string {
	replicas := min(nodes, 3)
	factor, minISR := strconv.Itoa(replicas), strconv.Itoa(max(1, replicas-1))
	settings := map[string]string{
		// Kafka's default of 3 s would delay the first member of each group.
		"group.initial.rebalance.delay.ms":         "0",
		"group.streams.initial.rebalance.delay.ms": "0",
		// Kafka's default of 1 s would delay the assignment of each further member.
		"group.consumer.assignment.interval.ms": "0",
		"group.share.assignment.interval.ms":    "0",
		"group.streams.assignment.interval.ms":  "0",
		// Give each internal topic only one partition, because every partition needs its own log and
		// coordinator state.
		"offsets.topic.num.partitions":                 "1",
		"transaction.state.log.num.partitions":         "1",
		"share.coordinator.state.topic.num.partitions": "1",
		// Kafka's defaults for these settings assume three brokers, but a test cluster may have fewer.
		"offsets.topic.replication.factor":                 factor,
		"transaction.state.log.replication.factor":         factor,
		"transaction.state.log.min.isr":                    minISR,
		"share.coordinator.state.topic.replication.factor": factor,
		"share.coordinator.state.topic.min.isr":            minISR,
	}
	if nodes > 1 {
		settings["default.replication.factor"] = factor
	}
	return settings
}

// Nodes sets the number of nodes. Default: 1. Each is a broker and a controller, so the cluster
// needs a majority of them to elect leaders. Topics get a replica on every node, but at most
// three, unless default.replication.factor says otherwise.
func Nodes(n int) Option { return func(o *options) { o.nodes = n } }

// Topic creates a topic. Its configs have the form "cleanup.policy=compact", with Kafka's
// names.
func Topic(name string, partitions int, config ...string) Option {
	return func(o *options) {
		set, err := parseSettings(config)
		if err != nil {
			o.errs = append(o.errs, fmt.Errorf("topic %s: %w", name, err))
		}
		o.topics = append(o.topics, initialTopic{name, partitions, set})
	}
}

// Records writes records to a topic. If no Topic option creates the topic, it is created with
// one partition.
func Records(topic string, records ...Record) Option {
	return func(o *options) { o.seeds = append(o.seeds, initialRecords{topic, records}) }
}

// Config sets broker settings in the form "auto.create.topics.enable=false", with Kafka's
// names. Without it, Kafka's defaults apply, with two exceptions: new groups do not wait for
// more members (group.initial.rebalance.delay.ms=0), and internal topics have one partition.
func Config(config ...string) Option {
	return func(o *options) {
		set, err := parseSettings(config)
		if err != nil {
			o.errs = append(o.errs, err)
		}
		for name, value := range set {
			o.settings[name] = value
		}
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
		if o.nodeSettings[node] == nil {
			o.nodeSettings[node] = map[string]string{}
		}
		maps.Copy(o.nodeSettings[node], set)
	}
}

// Disk stores the data in a temporary directory and not in memory, with real files and fsyncs.
// It is removed after the test.
func Disk() Option { return func(o *options) { o.disk = true } }

// Dir stores the data in dir and keeps it after the test. The directory may contain data from
// an earlier test. An empty or missing directory is formatted. A multi-node cluster uses the
// subdirectories node-1, node-2 and so on.
func Dir(dir string) Option { return func(o *options) { o.dir = dir } }

// Port sets the client port of node 1. The other nodes get the following port numbers. By default
// each node gets a free port.
func Port(port int) Option { return func(o *options) { o.port = port } }

// MemoryNetwork connects clients in memory instead of through sockets. This is faster and needs no
// ports, but clients must connect with Dial. The option is always on in a testing/synctest bubble.
func MemoryNetwork() Option { return func(o *options) { o.memoryNet = true } }

// ClusterID sets the cluster id that clients see in Metadata. Default: the nodes choose one.
func ClusterID(id string) Option { return func(o *options) { o.clusterID = id } }

// Logger sets the logger that the brokers write to. By default the last log lines are kept and
// printed if the test fails.
func Logger(l *slog.Logger) Option { return func(o *options) { o.logger = l } }

// MaxVersions makes the broker look like an older release. For each API, lookup returns the
// highest version to support, or false to disable the API. For example, pass franz-go's
// kversion.V2_8_0().LookupMaxKeyVersion.
func MaxVersions(lookup func(key int16) (highest int16, ok bool)) Option {
	return func(o *options) { o.versions = lookup }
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
