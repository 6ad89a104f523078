//go:build mixed

package mixed

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

// patience is the time limit of each wait. A JVM on a busy machine needs a minute to start.
const patience = 3 * time.Minute

// eventually calls try until it returns nil. If the time limit passes first, it fails the test with
// the last error.
func eventually(t *testing.T, try func() error) {
	t.Helper()
	must(t, integration.Poll(patience, integration.Often, try))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// The settings by which nodes find their controllers.
const (
	staticVoters     = "controller.quorum.voters"
	bootstrapServers = "controller.quorum.bootstrap.servers"
)

// cluster is a set of Moldau and Apache Kafka processes. Their node ids start at 1.
type cluster struct {
	*testing.T
	nodes []*node
	admin *kadm.Client
	login []kgo.Opt // The TLS and SASL options of all clients.
}

// newCluster writes the settings file of each node, but does not start the nodes. The file consists
// of Kafka's sample server.properties, the node's id, addresses and directory, and the lines in the
// parameter more. quorum is staticVoters or bootstrapServers.
func newCluster(t *testing.T, quorum, more string, nodes ...*node) *cluster {
	t.Helper()
	shipped, err := os.ReadFile("testdata/server.properties")
	if err != nil {
		t.Fatal(err)
	}
	var controllers []string
	for i, n := range nodes {
		n.id, n.home, n.output = int32(i+1), t.TempDir(), new(integration.LogBuffer)
		n.addr, n.controllerAddr = integration.FindFreeAddr(t), integration.FindFreeAddr(t)
		if n.hasRole(controller) && quorum == staticVoters {
			controllers = append(controllers, fmt.Sprintf("%d@%s", n.id, n.controllerAddr))
		} else if n.hasRole(controller) {
			controllers = append(controllers, n.controllerAddr)
		}
	}
	for _, n := range nodes {
		listeners := strings.NewReplacer(broker, "PLAINTEXT://"+n.addr, controller, "CONTROLLER://"+n.controllerAddr).Replace(n.roles)
		// If a key appears twice in the file, the last value applies.
		text := fmt.Sprintf("%s\nprocess.roles=%s\nnode.id=%d\nlisteners=%s\nadvertised.listeners=%[4]s\nlog.dirs=%s\n%s=\n%s=%s\n%s",
			shipped, n.roles, n.id, listeners, n.dataDir(), bootstrapServers, quorum, strings.Join(controllers, ","), more)
		if err := os.WriteFile(n.settingsPath(), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			n.kill()
			if log := n.output.String(); t.Failed() {
				t.Logf("the log of %v ends:\n%s", n, log[max(0, len(log)-5000):])
			}
		})
	}
	c := &cluster{T: t, nodes: nodes}
	c.admin = kadm.NewClient(c.newClient())
	return c
}

// formatAndStart formats the data directories and starts all nodes. It does not format Moldau nodes
// that are only brokers, because they get the cluster id from a controller.
func (c *cluster) formatAndStart() {
	c.Helper()
	for _, n := range c.nodes {
		if n.product != moldau || n.hasRole(controller) {
			n.format(c.T)
		}
	}
	c.start(c.nodes...)
}

// start launches the nodes in parallel and waits until all are ready. It returns the time from the
// launch of the last process until then.
func (c *cluster) start(nodes ...*node) time.Duration {
	c.Helper()
	for _, n := range nodes {
		n.launch(c.T)
	}
	began := time.Now()
	for _, n := range nodes {
		n.awaitStarted(c.T)
	}
	return time.Since(began)
}

// brokerAddrs returns the addresses of the brokers' client listeners.
func (c *cluster) brokerAddrs() (addrs []string) {
	for _, n := range c.nodes {
		if n.hasRole(broker) {
			addrs = append(addrs, n.addr)
		}
	}
	return addrs
}

func (c *cluster) newClient(opts ...kgo.Opt) *kgo.Client {
	c.Helper()
	cl, err := kgo.NewClient(slices.Concat([]kgo.Opt{
		kgo.SeedBrokers(c.brokerAddrs()...), kgo.AlwaysRetryEOF(), kgo.MetadataMinAge(50 * time.Millisecond), kgo.ProducerLinger(0),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.UnknownTopicRetries(-1), kgo.RetryTimeout(patience), kgo.RequestRetries(1000),
	}, c.login, opts)...)
	if err != nil {
		c.Fatal(err)
	}
	c.Cleanup(cl.Close)
	return cl
}

// timeoutContext returns a context with the timeout for one step of a test.
func (c *cluster) timeoutContext() context.Context {
	ctx, cancel := context.WithTimeout(c.Context(), patience)
	c.Cleanup(cancel)
	return ctx
}

// awaitISR waits until partition 0 of a topic has a leader and exactly these in-sync replicas, and
// returns the leader.
func (c *cluster) awaitISR(topic string, want ...int32) (leader int32) {
	c.Helper()
	eventually(c.T, func() error {
		topics, err := c.admin.ListTopics(c.timeoutContext(), topic)
		if err != nil {
			return err
		}
		p := topics[topic].Partitions[0]
		if leader = p.Leader; leader <= 0 || !slices.Equal(slices.Sorted(slices.Values(p.ISR)), want) {
			return fmt.Errorf("%s has leader %d and the in-sync replicas %v, want %v", topic, leader, p.ISR, want)
		}
		return nil
	})
	return leader
}
