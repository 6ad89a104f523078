package brokertest

import (
	"fmt"
	"strings"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/protocol/config"
)

// With gives each node the plug-ins; see [broker.Plugin]. By default the nodes have none, so that a test compiles and
// downloads only what it uses. For a schema registry, import github.com/moldau-broker/moldau/plugin/registry:
//
//	mb := brokertest.Start(t, brokertest.With(registry.Plugin()))
//	url := mb.RegistryURL()
//
// The registry listens on a free port, unless Config sets moldau.registry.listener. It has the users, the ACLs and the
// TLS of the cluster. Reset clears it, and a snapshot includes it. Other plug-ins need their settings in Config.
func With(plugins ...broker.Plugin) Option {
	return func(o *options) {
		o.Plugins = append(o.Plugins, plugins...)
		for _, p := range plugins {
			if _, isSet := o.Settings[config.RegistryListener]; !isSet && p != nil && host.Unseal(p).Name == "registry" {
				o.Settings[config.RegistryListener] = "127.0.0.1:0"
			}
		}
	}
}

// RegistryURL returns the URL of node 1's schema registry. It needs With(registry.Plugin()). With an
// in-memory network, the HTTP client must connect with Dial.
func (c *Cluster) RegistryURL() string {
	c.t.Helper()
	return c.RegistryURLs()[0]
}

// RegistryURLs returns the URLs of the schema registry on all nodes, sorted by node id. It needs
// With(registry.Plugin()). A restart does not change them.
func (c *Cluster) RegistryURLs() []string {
	c.t.Helper()
	urls := c.cluster.RegistryURLs()
	if urls == nil {
		c.t.Fatal("the cluster has no schema registry; start it with the option With(registry.Plugin())")
	}
	return urls
}

// checkStoresAreReachable rejects a store that needs real files, which a node with its data in memory does not see.
func (o *options) checkStoresAreReachable() error {
	for _, setting := range []string{config.RemoteURL, config.TablesURL} {
		url := o.Settings[setting]
		if !o.Disk && o.Dir == "" && (strings.HasPrefix(url, "file:") || strings.Contains(url, "key-file=")) {
			return fmt.Errorf("setting %s names a file or directory, but the cluster's file system is in memory; add the option brokertest.Disk()", setting)
		}
	}
	return nil
}
