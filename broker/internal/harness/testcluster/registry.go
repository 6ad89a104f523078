package testcluster

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"strconv"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/protocol/config"
)

// bindRegistry binds the port of a node's schema registry, if Config.Settings has its listener. Node 1 gets
// that port, and the other nodes the following ones. With port 0, each gets a free one.
func (c *Cluster) bindRegistry(n *node) error {
	address := c.cfg.Settings[config.RegistryListener]
	if address == "" {
		return nil
	}
	host, portText, _ := net.SplitHostPort(address)
	port, err := strconv.Atoi(portText)
	if err != nil {
		return fmt.Errorf("setting %s must be HOST:PORT, not %q", config.RegistryListener, address)
	}
	inMemory := c.cfg.MemoryNetwork || inSynctestBubble()
	if inMemory {
		host, port = "127.0.0.1", cmp.Or(port, 8081)
	}
	bound, err := bindClientListener(broker.ClientListener{Host: host, Port: port}, n.id-1, inMemory)
	if err != nil {
		return fmt.Errorf("the schema registry of node %d: %w", n.id, err)
	}
	n.registry = &bound
	return nil
}

func (cfg *Config) moveRegistryToFreePorts() {
	if host, _, err := net.SplitHostPort(cfg.Settings[config.RegistryListener]); err == nil {
		cfg.Settings = maps.Clone(cfg.Settings)
		cfg.Settings[config.RegistryListener] = net.JoinHostPort(host, "0")
	}
}

// RegistryURLs returns the URL of each node's schema registry, or nil if it is off. A restart does not change them.
func (c *Cluster) RegistryURLs() (urls []string) {
	scheme := "http://"
	if c.CACertificate() != nil {
		scheme = "https://"
	}
	for _, n := range c.nodes {
		if r := n.registry; r != nil {
			host := r.Host
			if host == "" || net.ParseIP(host).IsUnspecified() {
				host = "localhost"
			}
			urls = append(urls, scheme+net.JoinHostPort(host, strconv.Itoa(r.Port)))
		}
	}
	return urls
}
