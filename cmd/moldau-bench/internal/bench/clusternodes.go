package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// clusterSize is the number of nodes in a cluster. It is also the replication factor of the topics.
const clusterSize = 3

// nodeSettings is the server.properties template for both Moldau and Apache Kafka. Kafka ignores the
// setting moldau.admin.listener.
const nodeSettings = `process.roles=broker,controller
node.id=%d
controller.quorum.voters=%s
listeners=PLAINTEXT://%s,CONTROLLER://%s
inter.broker.listener.name=PLAINTEXT
controller.listener.names=CONTROLLER
min.insync.replicas=2
log.segment.delete.delay.ms=1000
log.initial.task.delay.ms=1000
moldau.admin.listener=%s
`

// cluster is three processes of either Moldau or Apache Kafka. Each process is both a broker
// and a controller.
type cluster struct {
	name   string
	nodes  []*brokerProcess // By node id.
	admins []string         // The addresses of the nodes' metrics.
	hosts  []string         // The nodes' IP addresses from createNetwork. Empty if the nodes use the loopback interface.
}

// nodeCommandBuilder prepares a node with the given settings file, and returns its command line.
type nodeCommandBuilder func(ctx context.Context, settings string) ([]string, error)

func newMoldauCommandBuilder(program string) nodeCommandBuilder {
	return func(_ context.Context, settings string) ([]string, error) {
		return []string{program, "serve", "--config", settings}, nil
	}
}

// newKafkaCommandBuilder returns a builder of the command line for an Apache Kafka node. The command
// uses the same heap size and garbage collector as Kafka's start script.
func newKafkaCommandBuilder(home string) nodeCommandBuilder {
	return func(ctx context.Context, settings string) ([]string, error) {
		format := exec.CommandContext(ctx, filepath.Join(home, "bin", "kafka-storage.sh"),
			"format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c", settings)
		if out, err := format.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("kafka-storage format: %w\n%s", err, out)
		}
		return []string{
			"java", "-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20",
			"-Dlog4j2.configurationFile=" + filepath.Join(home, "bin", "log4j2-server.properties"),
			"-cp", filepath.Join(home, "libs", "*"), "kafka.Kafka", settings,
		}, nil
	}
}

// startWithSettings starts a node with a new data directory under dir. It appends the node's command line
// to p.argv. It does not wait until the node is ready.
func (p *brokerProcess) startWithSettings(ctx context.Context, dir, settings string, command nodeCommandBuilder) error {
	data := filepath.Join(dir, strings.ReplaceAll(p.name, " ", "-"))
	p.log = data + ".log"
	if err := os.WriteFile(data+".properties", []byte(settings+"log.dirs="+data+"\n"), 0o644); err != nil {
		return err
	}
	argv, err := command(ctx, data+".properties")
	if err != nil {
		return err
	}
	p.argv = append(p.argv, argv...)
	return p.startWithoutWaiting()
}

// start starts the nodes, with their data under dir, and waits until they serve requests. The caller
// must call kill, even if start returns an error.
func (c *cluster) start(ctx context.Context, dir string, command nodeCommandBuilder) error {
	addrs, err := freeAddrs(3 * clusterSize)
	if err != nil {
		return err
	}
	if len(c.hosts) > 0 {
		for i := range addrs {
			addrs[i] = fmt.Sprintf("%s:%d", c.hosts[i%clusterSize], 9092+i/clusterSize)
		}
	}
	controllers := addrs[clusterSize : 2*clusterSize]
	c.admins = addrs[2*clusterSize:]
	voters := make([]string, clusterSize)
	for id, addr := range controllers {
		voters[id] = fmt.Sprintf("%d@%s", id, addr)
	}
	for id := range clusterSize {
		p := &brokerProcess{name: fmt.Sprintf("%s %d", c.name, id), addr: addrs[id]}
		if len(c.hosts) > 0 {
			p.argv = commandOnHost(c.hosts[id])
		}
		settings := fmt.Sprintf(nodeSettings, id, strings.Join(voters, ","), p.addr, controllers[id], c.admins[id])
		if err := p.startWithSettings(ctx, dir, settings, command); err != nil {
			return err
		}
		c.nodes = append(c.nodes, p)
	}
	for _, p := range c.nodes {
		if _, err := p.awaitFirstResponse(ctx); err != nil {
			return err
		}
	}
	return c.awaitReplicasInSync(ctx, 0)
}

func (c *cluster) kill() {
	for _, p := range c.nodes {
		_ = p.kill() // The process may have ended already.
	}
}

// asTargetBroker returns a TargetBroker that points the benchmark clients at this cluster.
func (c *cluster) asTargetBroker(partitions int) TargetBroker {
	t := TargetBroker{Partitions: partitions, Replicas: clusterSize}
	for _, p := range c.nodes {
		t.Bootstrap = append(t.Bootstrap, p.addr)
	}
	return t
}

// measureCPUTime returns the CPU time that all nodes spend while work runs.
func (c *cluster) measureCPUTime(work func() error) (time.Duration, error) {
	before, err := c.totalCPUTime()
	if err != nil {
		return 0, err
	}
	if err := work(); err != nil {
		return 0, err
	}
	after, err := c.totalCPUTime()
	return after - before, err
}

func (c *cluster) totalCPUTime() (sum time.Duration, err error) {
	for _, p := range c.nodes {
		d, err := readCPUTime(p.pid())
		if err != nil {
			return 0, err
		}
		sum += d
	}
	return sum, nil
}

// sendRequest sends one request to one node.
func (c *cluster) sendRequest(ctx context.Context, node int, req kmsg.Request) (kmsg.Response, error) {
	cl, err := c.nodes[node].asTargetBroker().newClient()
	if err != nil {
		return nil, err
	}
	defer cl.CloseAllowingRebalance()
	return cl.SeedBrokers()[0].Request(ctx, req)
}

// activeControllerID returns the id of the active controller. It fails if there is none.
func (c *cluster) activeControllerID(ctx context.Context) (int, error) {
	req := &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{
		{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{Partition: 0}}},
	}}
	resp, err := c.sendRequest(ctx, 0, req)
	if err != nil {
		return 0, err
	}
	topics := resp.(*kmsg.DescribeQuorumResponse).Topics
	if len(topics) == 0 || len(topics[0].Partitions) == 0 || topics[0].Partitions[0].LeaderID < 0 {
		return 0, errors.New("DescribeQuorum names no active controller")
	}
	p := topics[0].Partitions[0]
	return int(p.LeaderID), kerr.ErrorForCode(p.ErrorCode)
}

// checkReplicasInSync returns an error unless the node's metadata lists all brokers and shows all replicas
// as in sync.
func (c *cluster) checkReplicasInSync(ctx context.Context, node int) error {
	resp, err := c.sendRequest(ctx, node, kmsg.NewPtrMetadataRequest())
	if err != nil {
		return err
	}
	m := resp.(*kmsg.MetadataResponse)
	if len(m.Brokers) < clusterSize {
		return fmt.Errorf("only %d brokers serve", len(m.Brokers))
	}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			if len(p.ISR) < len(p.Replicas) {
				return fmt.Errorf("partition %d of %s has only the in-sync replicas %v", p.Partition, *t.Topic, p.ISR)
			}
		}
	}
	return nil
}

// awaitReplicasInSync polls until checkReplicasInSync succeeds. It pauses between requests, because the Metadata
// response may be large.
func (c *cluster) awaitReplicasInSync(ctx context.Context, node int) error {
	return retryUntilSuccess(ctx, 100*time.Millisecond, func() error { return c.checkReplicasInSync(ctx, node) })
}

// startNodeAndAwaitISR starts a stopped node and waits until its replicas are in sync. It reads the
// ISR from another node, because the restarted node may still report the ISR from before it
// stopped.
func (c *cluster) startNodeAndAwaitISR(ctx context.Context, node int) error {
	if _, err := c.nodes[node].start(ctx); err != nil {
		return err
	}
	return c.awaitReplicasInSync(ctx, (node+1)%clusterSize)
}
