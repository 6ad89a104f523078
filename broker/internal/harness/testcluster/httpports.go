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

// httpListeners has the settings that open an HTTP port, each with the port that 0 stands for in a memory network.
var httpListeners = map[string]int{config.RegistryListener: 8081, config.TablesListener: 8181, config.AdminListener: 9464}

// bindHTTPPorts binds a node's port for each of httpListeners that Config.Settings has. Node 1 gets
// that port, and the other nodes the following ones. With port 0, each gets a free one.
func (c *Cluster) bindHTTPPorts(n *node) error {
	n.httpPorts = map[string]boundClientListener{}
	for setting, defaultPort := range httpListeners {
		address := c.cfg.Settings[setting]
		if address == "" || setting == config.AdminListener && c.cfg.ShareAdmin {
			continue
		}
		host, portText, _ := net.SplitHostPort(address)
		port, err := strconv.Atoi(portText)
		if err != nil {
			return fmt.Errorf("setting %s must be HOST:PORT, not %q", setting, address)
		}
		inMemory := c.cfg.MemoryNetwork || inSynctestBubble()
		if inMemory {
			host, port = "127.0.0.1", cmp.Or(port, defaultPort)
		}
		bound, err := bindClientListener(broker.ClientListener{Host: host, Port: port}, n.id-1, inMemory)
		if err != nil {
			return fmt.Errorf("%s of node %d: %w", setting, n.id, err)
		}
		n.httpPorts[setting] = bound
	}
	return nil
}

func (cfg *Config) useFreeHTTPPorts() {
	cfg.Settings = maps.Clone(cfg.Settings)
	for setting := range httpListeners {
		if host, _, err := net.SplitHostPort(cfg.Settings[setting]); err == nil {
			cfg.Settings[setting] = net.JoinHostPort(host, "0")
		}
	}
}

// RegistryURLs returns the URL of each node's schema registry, or nil if it is off. A restart does not change them.
func (c *Cluster) RegistryURLs() (urls []string) {
	scheme := "http://"
	if c.CACertificate() != nil {
		scheme = "https://"
	}
	for _, n := range c.nodes {
		if r, isOn := n.httpPorts[config.RegistryListener]; isOn {
			host := r.Host
			if host == "" || net.ParseIP(host).IsUnspecified() {
				host = "localhost"
			}
			urls = append(urls, scheme+net.JoinHostPort(host, strconv.Itoa(r.Port)))
		}
	}
	return urls
}
