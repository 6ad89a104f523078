package testcluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

// producerIDsPerReset is how much the first producer id increases with each reset of the cluster,
// so that ids are not reused. It is enough for 100,000 broker starts, each of which reserves 1,000
// ids.
const producerIDsPerReset = 100_000_000

// Snapshot is the data of all nodes of a cluster at one moment. It never changes, and any number of
// clusters can use it.
type Snapshot struct {
	cfg             Config
	disks           []*vfs.MemFS
	skips           []clockJump
	brokerStarts    uint64
	firstProducerID int64
}

// Snapshot saves everything that the nodes have written. It does not interrupt clients. It is cheap,
// because the snapshot shares the file contents with the nodes instead of copying them.
func (c *Cluster) Snapshot() (s *Snapshot, err error) {
	if !c.isInMemory() {
		return nil, errors.New("snapshots need a cluster with data in memory")
	}
	// The store would keep what is written after the snapshot, and serve it in place of the records after a restore.
	for _, setting := range []string{config.RemoteURL, config.TablesURL} {
		if c.cfg.Settings[setting] != "" {
			return nil, fmt.Errorf("a snapshot cannot include the object store of %s; start a new cluster instead", setting)
		}
	}
	err = c.lockAndUpdateNodes(nil, func(nodes []*node) error {
		var disks []*vfs.MemFS
		for _, n := range nodes {
			disks = append(disks, n.storage.mem)
		}
		s = &Snapshot{c.cfg, vfs.CloneMemFileSystems(disks...), c.clock.list(), c.brokerStarts, c.firstProducerID}
		return nil
	})
	return s, err
}

// SnapshotStartConfig holds the settings for a cluster that StartFromSnapshot starts. All other
// settings come from the cluster of which the snapshot was taken.
type SnapshotStartConfig struct {
	Port         int // For the first listener; 0 takes a free port. Other listeners always take free ports.
	Advertise    []string
	Logger       *slog.Logger                     // Required.
	ReportDefect func(format string, args ...any) // Default: the function of the original cluster.
}

// StartFromSnapshot starts another cluster with the data and the configuration of a snapshot.
func StartFromSnapshot(s *Snapshot, fork SnapshotStartConfig) (*Cluster, error) {
	cfg := s.cfg
	cfg.Listeners, cfg.Advertise, cfg.Logger = nil, fork.Advertise, fork.Logger
	for _, l := range s.cfg.Listeners {
		l.Port, l.AdvertisedPort = 0, 0
		cfg.Listeners = append(cfg.Listeners, l)
	}
	cfg.Listeners[0].Port = fork.Port
	cfg.useFreeHTTPPorts()
	if fork.ReportDefect != nil {
		cfg.ReportDefect = fork.ReportDefect
	}
	return startCluster(cfg, s)
}

// Reset restarts all nodes with only the initial topics and records. It also removes all request
// hooks, restores the network and resumes paused nodes. If addresses are given, they replace
// Config.Advertise from now on.
func (c *Cluster) Reset(advertise ...string) error {
	if c.cfg.Dir != "" {
		return fmt.Errorf("a reset would empty the directory %s; keep the data in memory or in a temporary directory instead", c.cfg.Dir)
	}
	if err := c.setAdvertisedAddresses(advertise); err != nil {
		return err
	}
	return c.lockAndUpdateNodes(nil, func([]*node) error { return c.startNodesFromSnapshot(nil) })
}

// SetInitialTopics replaces Config.Topics and Config.Records for all later resets.
func (c *Cluster) SetInitialTopics(topics []broker.Topic, records []TopicRecords) error {
	return c.lockAndUpdateNodes(nil, func([]*node) error {
		c.cfg.Topics, c.cfg.Records = topics, records
		return nil
	})
}

// Restore is like Reset, but the nodes get the data of a snapshot.
func (c *Cluster) Restore(s *Snapshot) error {
	if !c.isInMemory() || s.cfg.ClusterID != c.cfg.ClusterID || s.cfg.Nodes != c.cfg.Nodes {
		return errors.New("the snapshot is from another cluster; fork it instead")
	}
	return c.lockAndUpdateNodes(nil, func([]*node) error { return c.startNodesFromSnapshot(s) })
}

// startNodesFromSnapshot replaces the running brokers with new ones. They start with the snapshot's data, or
// with the initial data if the snapshot is nil. New client connections wait until this is done, so
// clients do not back off and do not see missing topics.
func (c *Cluster) startNodesFromSnapshot(from *Snapshot) error {
	consumers := c.hooks.consumers.list()
	for _, n := range c.nodes {
		n.forEachClientListener(clientNetwork.pauseAccepting)
		defer n.forEachClientListener(clientNetwork.resumeAccepting)
		n.forEachClientListener(clientNetwork.blockConnections)
	}
	if err := c.stopNodes(c.nodes, broker.ErrAbort); err != nil {
		return err
	}
	c.hooks.clear()
	c.rewindConsumers(consumers)
	c.HealNetwork()
	c.SetMaxVersions(c.cfg.MaxVersions)
	c.clock.skips.Store(nil)
	c.story.Clear()
	c.registryStory.clear()
	if from != nil {
		c.clock.skips.Store(&from.skips)
		c.brokerStarts, c.firstProducerID = max(c.brokerStarts, from.brokerStarts), max(c.firstProducerID, from.firstProducerID)
	}
	if c.brokerStarts > 0 {
		c.firstProducerID += producerIDsPerReset
	}
	if err := c.prepareNodeStorage(from); err != nil {
		return err
	}
	if err := c.startNodes(c.nodes); err != nil {
		return err
	}
	if err := c.WaitUntilStable(context.Background(), DefaultWaitTimeout); err != nil || from != nil {
		return err
	}
	return c.createInitialTopicsAndRecords(context.Background())
}
