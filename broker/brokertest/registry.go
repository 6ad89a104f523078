package brokertest

import "github.com/moldau-broker/moldau/protocol/config"

// Registry gives each node a schema registry with Confluent's REST API, on a free port. It has the users, the
// ACLs and the TLS of the cluster. Reset clears it, and a snapshot includes it.
func Registry() Option {
	return func(o *options) { o.Settings[config.RegistryListener] = "127.0.0.1:0" }
}

// RegistryURL returns the URL of node 1's schema registry. It needs the option Registry. With an in-memory
// network, the HTTP client must connect with Dial.
func (c *Cluster) RegistryURL() string {
	c.t.Helper()
	return c.RegistryURLs()[0]
}

// RegistryURLs returns the URLs of the schema registry on all nodes, sorted by node id. It needs the option
// Registry. A restart does not change them.
func (c *Cluster) RegistryURLs() []string {
	c.t.Helper()
	urls := c.cluster.RegistryURLs()
	if urls == nil {
		c.t.Fatal("the cluster has no schema registry; start it with the option Registry")
	}
	return urls
}
