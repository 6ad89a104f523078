package testcluster

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/observe/recorder"
)

// NotFoundError says that a node, group or transaction does not exist.
type NotFoundError string

func (e NotFoundError) Error() string { return string(e) }

// Cluster is a test cluster of one or more nodes, which are numbered from 1. It is safe for
// concurrent use.
type Cluster struct {
	cfg           Config
	nodes         []*node
	links         *interNodeNetwork
	hooks         *hookRegistry
	clock         clockJumpHistory
	story         recorder.Story
	registryStory registryStory

	// nodesLock is a channel used as a lock. Hold it to start or stop nodes, and to use the fields
	// below. Cluster.Close closes the channel.
	nodesLock       chan struct{}
	tempDir         string // The data directory with Config.Disk.
	brokerStarts    uint64
	firstProducerID int64

	mu struct {
		sync.Mutex

		running     map[int]*runningBroker // By node.
		isCutOff    bool                   // Clients are cut off; stays set across restarts.
		maxVersions VersionLimits
		advertise   []string // See Config.Advertise.
	}
}

// Start starts a cluster and returns when clients can connect. The caller must call Close.
func Start(cfg Config) (*Cluster, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	return startCluster(cfg, nil)
}

// startCluster starts a cluster with the data of a snapshot, or with its initial data if from is nil.
func startCluster(cfg Config, from *Snapshot) (*Cluster, error) {
	c := &Cluster{cfg: cfg, links: newInterNodeNetwork(cfg.Nodes), hooks: &hookRegistry{defect: cfg.ReportDefect}, nodesLock: make(chan struct{}, 1)}
	c.mu.running = map[int]*runningBroker{}
	err := c.setAdvertisedAddresses(cfg.Advertise)
	if err == nil {
		err = c.createNodes()
	}
	if err == nil {
		err = c.startNodesFromSnapshot(from)
	}
	c.nodesLock <- struct{}{}
	if err != nil {
		_ = c.Close() // The other nodes usually fail for the same reason.
		return nil, err
	}
	return c, nil
}

// inSynctestBubble reports whether the caller runs in a testing/synctest bubble, whose clock starts at
// midnight of 2000-01-01.
func inSynctestBubble() bool { return time.Now().Year() < 2020 }

// lockAndUpdateNodes takes the lock c.nodesLock and calls change with the given nodes, or with all nodes if ids is
// empty.
func (c *Cluster) lockAndUpdateNodes(ids []int, change func([]*node) error) error {
	if err := c.cfg.checkNodeIDs(ids...); err != nil {
		return err
	}
	if _, open := <-c.nodesLock; !open {
		return errors.New("the cluster is closed")
	}
	defer func() { c.nodesLock <- struct{}{} }()
	return change(c.selectNodes(ids))
}

func (c *Cluster) selectNodes(ids []int) []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return len(ids) > 0 && !slices.Contains(ids, n.id) })
}

// Addrs returns the bound HOST:PORT of each node's first listener.
func (c *Cluster) Addrs() []string {
	addrs := make([]string, len(c.nodes))
	for i, n := range c.nodes {
		addrs[i] = n.ports[0].addr()
	}
	return addrs
}

// Dial connects to a node as a client. Unlike net.Dial, it also works with the in-memory network. It
// also accepts a node's advertised address even if this process cannot reach that address, such as
// the mapped port of a container.
func (c *Cluster) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	to := c.nodes[0].ports[0] // Unknown addresses use the first node's network.
	for _, n := range c.nodes {
		if port := n.ports[0]; port.addr() == strings.Replace(address, "localhost:", "127.0.0.1:", 1) || address == c.advertisedAddress(n, 0) {
			to, address = port, port.addr()
		}
		for _, port := range n.httpPorts {
			if address == port.addr() {
				to = port
			}
		}
	}
	return to.dial(ctx, network, address)
}

// ClusterID returns the cluster id. It returns "" if Config.KeepClusterID is set, because the nodes
// then use the id stored in Config.Dir.
func (c *Cluster) ClusterID() string {
	if c.cfg.KeepClusterID {
		return ""
	}
	return c.cfg.ClusterID
}

// CACertificate returns the generated PEM certificate that clients must trust, or nil.
func (c *Cluster) CACertificate() []byte {
	if p := c.findRunningBroker(1); p != nil && !c.cfg.TLS {
		return p.CACertificate()
	}
	return slices.Clone(c.cfg.caCertificate)
}

// AdminHandler returns the admin HTTP handler of the first node that serves clients. If no node
// does, it returns node 1's most recent handler, which reports "not ready". Config.ShareAdmin must
// be set.
func (c *Cluster) AdminHandler() http.Handler {
	id := c.availableNodeIDsOrNode1()[0]
	return *c.nodes[id-1].admin.Load()
}

// Close stops the cluster and frees its ports and temporary files. It returns an error if a broker has failed.
func (c *Cluster) Close() error {
	if _, open := <-c.nodesLock; !open {
		return nil
	}
	defer close(c.nodesLock)
	for _, n := range c.nodes {
		n.forEachClientListener(clientNetwork.blockConnections) // So that the broker does not wait for its clients.
	}
	var cause error
	if len(c.nodes) > 1 && c.cfg.Dir == "" {
		cause = broker.ErrAbort // The last node would wait for a controller that has already stopped.
	}
	err := c.stopNodes(c.nodes, cause)
	for _, n := range c.nodes {
		n.forEachClientListener(clientNetwork.close)
	}
	return errors.Join(err, os.RemoveAll(c.tempDir))
}
