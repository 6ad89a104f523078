// Package cluster runs several nodes as processes. It has a workload that records what clients observe, and the
// checks that must pass after a fault. Packages faults and procedures use it. Its own tests kill, pause and
// stop nodes while clients write and read.
package cluster

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

// SessionTimeout is the broker.session.timeout.ms of every cluster.
var SessionTimeout = flag.Duration("cluster-session", 2*time.Second, "broker.session.timeout.ms of clusters; Kafka's default is 9s")

// HealIn is the time limit for a cluster to have all replicas in sync.
const HealIn = 90 * time.Second

// Cluster is a Moldau cluster, usually of three processes that are both brokers and controllers.
// The node with the index i has the id i+1.
type Cluster struct {
	Nodes       []*integration.MoldauBroker // A node without an address is no broker.
	Files       []string                    // The port files.
	Controllers []string                    // The addresses of the controller listeners. Empty for a node that is only a broker.
	Configs     map[int]string              // The settings files of the nodes that have one.
	// SecondDirs has, by index, one more of log.dirs for a node without a settings file.
	SecondDirs map[int]string
	Outside    map[int]bool // The nodes that were removed from the cluster, or not added yet.
	Login      []kgo.Opt    // The TLS and SASL options that clients need.
	Client     *kgo.Client
	Admin      *kadm.Client

	// OnlyNodeRestarts makes the clients of a steady workload wait for a node that refuses connections.
	OnlyNodeRestarts atomic.Bool

	caFile string // Empty without EnableSecurity.
}

// NewStopped configures a cluster but does not start it. Node i gets the broker address addrs[i]
// and the controller address controllers[i].
func NewStopped(t *testing.T, addrs, controllers []string) *Cluster {
	t.Helper()
	var voters []string
	for i, addr := range controllers {
		if addr != "" {
			voters = append(voters, fmt.Sprintf("%d@%s", i+1, addr))
		}
	}
	c := &Cluster{Controllers: controllers, Outside: map[int]bool{}}
	for i, addr := range addrs {
		file := filepath.Join(t.TempDir(), "port")
		var args []string
		for _, s := range []string{
			"node.id=" + strconv.Itoa(i+1), "controller.quorum.voters=" + strings.Join(voters, ","),
			"controller.listener.names=CONTROLLER", "inter.broker.listener.name=PLAINTEXT",
			"broker.session.timeout.ms=" + strconv.FormatInt(SessionTimeout.Milliseconds(), 10),
			"broker.heartbeat.interval.ms=" + strconv.FormatInt(SessionTimeout.Milliseconds()/5, 10),
			"default.replication.factor=3", "min.insync.replicas=2",
			"offsets.topic.replication.factor=3", "offsets.topic.num.partitions=4",
			"transaction.state.log.replication.factor=3", "transaction.state.log.min.isr=2", "transaction.state.log.num.partitions=4",
			"group.initial.rebalance.delay.ms=0",
		} {
			args = append(args, "--set", s)
		}
		node := integration.NewMoldauBroker(t, args...)
		node.Address = addr
		c.Nodes, c.Files = append(c.Nodes, node), append(c.Files, file)
	}
	return c
}

// Members returns the indexes of the nodes that belong to the cluster.
func (c *Cluster) Members() (indexes []int) {
	for i := range c.Nodes {
		if !c.Outside[i] {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// BrokerIDs returns the ids of the members that are brokers.
func (c *Cluster) BrokerIDs() (ids []int32) {
	for _, i := range c.Members() {
		if c.Nodes[i].Address != "" {
			ids = append(ids, int32(i+1))
		}
	}
	return ids
}

// Start starts all members for the first time.
func (c *Cluster) Start(t *testing.T) {
	t.Helper()
	for _, i := range c.Members() {
		c.StartNode(t, i)
	}
	c.Connect(t)
	for _, id := range c.BrokerIDs() {
		c.AwaitReady(t, int(id-1))
	}
}

// Connect creates the test's own client.
func (c *Cluster) Connect(t *testing.T) {
	t.Helper()
	client, err := kgo.NewClient(append(c.Login, kgo.SeedBrokers(c.Addrs()...), kgo.AlwaysRetryEOF(), kgo.RetryTimeout(HealIn), kgo.MetadataMinAge(50*time.Millisecond))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	c.Client, c.Admin = client, kadm.NewClient(client)
}

// StartNode starts the process of node i. It does not wait until the node is ready, because the node
// needs the other nodes for that.
func (c *Cluster) StartNode(t *testing.T, i int) {
	t.Helper()
	_ = os.Remove(c.Files[i]) // The file does not exist before the first start.
	n := c.Nodes[i]
	roles, listeners := "broker", "PLAINTEXT://"+n.Address
	if n.Address == "" {
		roles, listeners = "controller", "CONTROLLER://"+c.Controllers[i]
	} else if c.Controllers[i] != "" {
		roles, listeners = "broker,controller", listeners+",CONTROLLER://"+c.Controllers[i]
	}
	settings := []string{"--data-dir", n.DataDir, "--set", "process.roles=" + roles, "--set", "listeners=" + listeners}
	if dir, ok := c.SecondDirs[i]; ok {
		settings[0], settings[1] = "--set", "log.dirs="+n.DataDir+","+dir
	}
	if file, ok := c.Configs[i]; ok {
		settings = []string{"--config", file}
	}
	if n.Address != "" {
		settings = append([]string{"--port-file", c.Files[i]}, settings...)
	}
	n.StartProcess(t, slices.Concat([]string{"serve"}, settings, n.Args))
}

// AwaitReady waits until a node serves clients.
func (c *Cluster) AwaitReady(t *testing.T, i int) {
	t.Helper()
	integration.WaitUntil(t, integration.ReadyIn, fmt.Sprintf("node %d", i+1), func() bool {
		if c.Nodes[i].HasCrashed() {
			t.Fatalf("node %d has ended by itself", i+1)
		}
		_, err := os.Stat(c.Files[i])
		return err == nil
	})
}

// Addrs returns the addresses of all brokers.
func (c *Cluster) Addrs() []string {
	var out []string
	for _, id := range c.BrokerIDs() {
		out = append(out, c.Nodes[id-1].Address)
	}
	return out
}
