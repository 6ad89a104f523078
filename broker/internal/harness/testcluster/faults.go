package testcluster

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Crash simulates a power cut. A node with moldau.log.sync=false loses everything that was not fsynced. Like the other methods
// that take node ids, it applies to all nodes if none are given.
func (c *Cluster) Crash(ids ...int) error {
	if !c.isInMemory() {
		return errors.New("a power cut can be simulated only with data in memory; use Kill for data on a disk")
	}
	return c.crashNodes(ids, vfs.CrashLoseAll)
}

// Kill simulates kill -9: everything that the nodes have written remains.
func (c *Cluster) Kill(ids ...int) error { return c.crashNodes(ids, vfs.CrashKeepAll) }

func (c *Cluster) isInMemory() bool { return !c.cfg.Disk && c.cfg.Dir == "" }

// keepsAllWrites reports whether a power cut takes nothing from a node. That stands in for moldau.log.sync=true in memory,
// where the syncs would only cost time.
func (c *Cluster) keepsAllWrites(n *node) bool {
	setting := cmp.Or(c.cfg.NodeSettings[n.id][config.LogSync], c.cfg.Settings[config.LogSync])
	return c.isInMemory() && !strings.EqualFold(strings.TrimSpace(setting), "false")
}

// crashNodes stops nodes and replaces each node's disk with a copy of the data that survives the
// crash. It breaks the connections first, so that a node cannot acknowledge data that is
// missing from the copy.
func (c *Cluster) crashNodes(ids []int, mode vfs.CrashMode) error {
	return c.lockAndUpdateNodes(ids, func(nodes []*node) error {
		for _, n := range nodes {
			c.isolateNode(n)
		}
		for _, n := range nodes {
			n.storage = n.storage.simulateCrash(mode, c.keepsAllWrites(n))
		}
		_ = c.stopNodes(nodes, broker.ErrAbort) // The brokers may fail, because their disks are gone.
		return nil
	})
}

// Stop shuts nodes down as SIGTERM would.
func (c *Cluster) Stop(ids ...int) error {
	return c.lockAndUpdateNodes(ids, func(nodes []*node) error { return c.stopNodes(nodes, nil) })
}

// Restart starts nodes with their data. It first shuts down those that are running.
func (c *Cluster) Restart(ids ...int) error {
	return c.lockAndUpdateNodes(ids, func(nodes []*node) error {
		if err := c.stopNodes(nodes, nil); err != nil {
			return err
		}
		return c.startNodes(nodes)
	})
}

// PartitionNetwork breaks network links until HealNetwork is called:
//   - With no ids, it disconnects all clients from all nodes.
//   - With one id, it disconnects that node from all other nodes.
//   - With several ids, it disconnects the first node from the other listed nodes.
func (c *Cluster) PartitionNetwork(ids ...int) error {
	if len(ids) > 0 {
		// Take the nodes lock, so that a restart or reset in progress finishes first. If the links
		// broke during a restart, the restart would keep the lock while it waits for a node that can
		// no longer start.
		return c.lockAndUpdateNodes(ids, func([]*node) error {
			for _, other := range c.selectNodes(ids[1:]) {
				if other.id != ids[0] {
					c.links.disconnectNodePair(ids[0], other.id)
				}
			}
			return nil
		})
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.isCutOff = true
	for _, n := range c.nodes {
		n.forEachClientListener(clientNetwork.blockConnections)
	}
	return nil
}

// HealNetwork undoes all earlier calls of PartitionNetwork.
func (c *Cluster) HealNetwork() {
	c.links.restoreAllLinks()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.isCutOff = false
	for id := range c.mu.running {
		c.nodes[id-1].forEachClientListener(clientNetwork.allowConnections)
	}
}

// setAdvertisedAddresses replaces Config.Advertise for the brokers that start from now on.
func (c *Cluster) setAdvertisedAddresses(addresses []string) error {
	if len(addresses) == 0 {
		return nil
	}
	if len(addresses) != c.cfg.Nodes {
		return fmt.Errorf("got %d addresses to advertise; give one for each of the %d nodes", len(addresses), c.cfg.Nodes)
	}
	for _, address := range addresses {
		host, port, _ := net.SplitHostPort(address) // After an error, the port is empty.
		if _, err := strconv.ParseUint(port, 10, 16); err != nil || net.ParseIP(host).IsUnspecified() || strings.ContainsAny(host, ",$") {
			return fmt.Errorf("cannot advertise %q; give the HOST:PORT at which clients reach the node", address)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.advertise = addresses
	return nil
}
