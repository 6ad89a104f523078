package quiet

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
	"github.com/moldau-broker/moldau/integration/testbed"
)

// The ports of each node, in its own network namespace.
const (
	registryPort   = 8081
	catalogPort    = 8181
	brokerPort     = 9092
	controllerPort = 9093
	adminPort      = 9464
)

// The topics of the applications.
const (
	orders   = "orders"   // Transactions; tiered, with a table.
	payments = "payments" // Transactions; all segments stay on the disks.
	changes  = "changes"  // Transactions; compacted, with a table.
	clicks   = "clicks"   // No transactions. An event deletes it and creates it again.
	imported = "imported" // No transactions; a mirror of the source.
	audit    = "audit"    // Only transactions that end with an abort.
)

const (
	partitions   = 3
	segmentBytes = 4096 // The load fills a segment in about ten seconds.
)

var (
	allTopics   = []string{orders, payments, changes, clicks, imported, audit}
	tableTopics = []string{orders, changes}

	// A table commits less often than the cleaner runs, as it does with the default settings.
	topicSettings = map[string][]string{
		orders: {
			"remote.storage.enable=true", "local.retention.bytes=0", "moldau.table=text", "moldau.table.interval.ms=15000",
		},
		changes: {
			"cleanup.policy=compact", "min.cleanable.dirty.ratio=0.01", "moldau.table=text", "moldau.table.interval.ms=15000",
		},
	}
)

// commonSettings make background work frequent. The timeouts keep their defaults, which package cluster shortens.
var commonSettings = []string{
	"broker.session.timeout.ms=9000", "broker.heartbeat.interval.ms=2000", "auto.create.topics.enable=false",
	"log.retention.check.interval.ms=2000", "log.initial.task.delay.ms=0", "log.cleaner.backoff.ms=2000",
	"log.segment.delete.delay.ms=5000", "leader.imbalance.check.interval.seconds=20",
	"metadata.log.max.record.bytes.between.snapshots=65536",
}

// site is a cluster of three nodes with all features turned on, its buckets, and the source of its mirror.
type site struct {
	*cluster.Cluster
	hosts  []testbed.VirtualHost
	disks  []testbed.RAMDisk
	clocks []string // The files of shiftClock.

	source     *cluster.Cluster // One node.
	sourceHost testbed.VirtualHost
	s3Endpoint string
	evidence   string // A directory that is kept if the test fails.
}

func startSite(t *testing.T) *site {
	s := &site{evidence: newEvidenceDir(t)}
	s.s3Endpoint = testbed.ServeS3(t, &testbed.Buckets{Dir: s.evidence})
	s.startSource(t)
	sourceFile := filepath.Join(s.evidence, "source.properties")
	must(t, os.WriteFile(sourceFile, []byte("bootstrap.servers="+s.source.Addrs()[0]), 0o600))

	var addrs, controllers []string
	for i := range 3 {
		h := testbed.NewVirtualHost(t, i+1)
		s.hosts, s.disks = append(s.hosts, h), append(s.disks, testbed.NewRAMDisk(t, 256<<20))
		addrs, controllers = append(addrs, address(h, brokerPort)), append(controllers, address(h, controllerPort))
	}
	s.Cluster = cluster.NewStopped(t, addrs, controllers)
	for i, n := range s.Nodes {
		s.clocks = append(s.clocks, newClockFile(t))
		n.DataDir, n.Env = filepath.Join(s.disks[i].Dir, "data"), []string{clockVariable + "=" + s.clocks[i]}
		s.configure(t, n, s.hosts[i], fmt.Sprint("node", i+1),
			fmt.Sprint("moldau.admin.listener=:", adminPort), fmt.Sprint("moldau.registry.listener=:", registryPort),
			fmt.Sprint("moldau.tables.listener=:", catalogPort), "moldau.tables.url="+s.bucketURL("lake"),
			"moldau.remote.url="+s.bucketURL("store"), "moldau.backup.enable=true", "moldau.backup.interval.ms=5000",
			"moldau.backup.allow.unencrypted=true", "moldau.mirror.sources=source:"+sourceFile, "moldau.balancer=auto")
	}
	s.Start(t)
	s.AwaitFullISR(t)
	for _, topic := range cluster.Without(allTopics, imported) {
		createTopic(t, s.Cluster, topic)
	}
	_, err := output(s.Command(t.Context(), "mirror", "start", "source", "--topics", ".*", "--groups", ".*", "--apply"))
	must(t, err)
	return s
}

func (s *site) startSource(t *testing.T) {
	s.sourceHost = testbed.NewVirtualHost(t, 4)
	s.source = cluster.NewStopped(t,
		[]string{address(s.sourceHost, brokerPort)}, []string{address(s.sourceHost, controllerPort)})
	s.configure(t, s.source.Nodes[0], s.sourceHost, "source", "default.replication.factor=1", "min.insync.replicas=1",
		"offsets.topic.replication.factor=1", "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1")
	s.source.Start(t)
	createTopic(t, s.source, imported)
}

func (s *site) configure(t *testing.T, n *integration.MoldauBroker, h testbed.VirtualHost, name string, settings ...string) {
	n.Wrapper, n.Args = h.Exec, append(n.Args, "--log-format", "json")
	for _, setting := range slices.Concat(commonSettings, settings) {
		n.Args = append(n.Args, "--set", setting)
	}
	var err error
	n.LogFile, err = os.Create(filepath.Join(s.evidence, name+".log"))
	must(t, err)
}

func newEvidenceDir(t *testing.T) string {
	dir, err := os.MkdirTemp("", "moldau-quiet-") //nolint:usetesting // It outlives a failed test.
	must(t, err)
	t.Logf("seed %d; the logs of the nodes and the buckets are in %s, which stays if the check fails", *seed, dir)
	t.Cleanup(func() {
		if !t.Failed() {
			must(t, os.RemoveAll(dir))
		}
	})
	return dir
}

func createTopic(t *testing.T, c *cluster.Cluster, topic string) {
	args := []string{"topics", "create", topic, "--partitions", strconv.Itoa(partitions)}
	for _, setting := range append(topicSettings[topic], fmt.Sprint("internal.segment.bytes=", segmentBytes)) {
		args = append(args, "--config", setting)
	}
	_, err := output(c.Command(t.Context(), args...))
	must(t, err)
}

// allNodes returns the nodes of the cluster, and then the source as the fourth node.
func (s *site) allNodes() []*integration.MoldauBroker { return slices.Concat(s.Nodes, s.source.Nodes) }

func (s *site) bucketURL(name string) string { return "s3://" + name + "?endpoint=" + s.s3Endpoint }

// curl sends an HTTP request to node i from its own host, because the console answers no other.
func (s *site) curl(ctx context.Context, i, port int, path string, args ...string) ([]byte, error) {
	url := fmt.Sprint("http://localhost:", port, path)
	line := slices.Concat(s.hosts[i].Exec, []string{"curl", "-sS", "--fail-with-body", "--max-time", "30", url}, args)
	return output(exec.CommandContext(ctx, line[0], line[1:]...))
}

func address(h testbed.VirtualHost, port int) string { return fmt.Sprint(h.IP, ":", port) }
