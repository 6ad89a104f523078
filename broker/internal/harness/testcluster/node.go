package testcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	brokernode "github.com/moldau-broker/moldau/broker/internal/node"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/broker/internal/server"
)

// node is one machine of the cluster. It exists as long as the cluster.
type node struct {
	id        int
	ports     []boundClientListener          // One for each of Config.Listeners.
	httpPorts map[string]boundClientListener // By setting; see httpListeners.
	storage   nodeStorage                    // Guarded by Cluster.nodesLock.
	admin     atomic.Pointer[http.Handler]
	pause     pauseGate // Closed while the node is paused.
}

// boundClientListener is a client listener of one node. Its ports are already chosen, so none of them is 0.
type boundClientListener struct {
	clientNetwork
	broker.ClientListener
}

func (p boundClientListener) bindAddress() string {
	return net.JoinHostPort(p.Host, strconv.Itoa(p.Port))
}

func (n *node) forEachClientListener(do func(clientNetwork)) {
	for _, p := range n.ports {
		do(p.clientNetwork)
	}
	for _, p := range n.httpPorts {
		do(p.clientNetwork)
	}
}

// createNodes creates the nodes and binds their ports.
func (c *Cluster) createNodes() error {
	for i := range c.cfg.Nodes {
		n := &node{id: i + 1}
		c.nodes = append(c.nodes, n)
		for _, l := range c.cfg.Listeners {
			port, err := bindClientListener(l, i*c.cfg.portIncrementPerNode(), c.cfg.MemoryNetwork || inSynctestBubble())
			if err != nil {
				return fmt.Errorf("listener %s of node %d: %w", l.Name, n.id, err)
			}
			n.ports = append(n.ports, port)
		}
		if err := c.bindHTTPPorts(n); err != nil {
			return err
		}
	}
	return nil
}

// runningBroker is the broker instance that runs on a node. Each restart creates a new one.
type runningBroker struct {
	*Broker

	node    *brokernode.Node
	handler server.Handler // The broker's handler without hooks. Valid once ready.
	calls   sync.WaitGroup // Running calls of SendToNode.
	// versions returns what handler serves. It asks only once, because the result is fixed while a broker runs.
	versions func() ([]kmsg.ApiVersionsResponseApiKey, error)
}

// interBrokerListener returns a name for the inter-broker listener. The name differs from those of
// all client listeners.
func (c *Cluster) interBrokerListener() string {
	name := "INTERNAL"
	for slices.ContainsFunc(c.cfg.Listeners, func(l broker.ClientListener) bool { return l.Name == name }) {
		name += "_NODES"
	}
	return name
}

// advertisedAddress returns the HOST:PORT that a node advertises for the listener with the given
// index. An empty host means that the broker advertises the address to which each client connected.
func (c *Cluster) advertisedAddress(n *node, listener int) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if listener == 0 && len(c.mu.advertise) > 0 {
		return c.mu.advertise[n.id-1]
	}
	return net.JoinHostPort(n.ports[listener].AdvertisedHost, strconv.Itoa(n.ports[listener].AdvertisedPort))
}

// brokerSettings returns the settings of a node's broker.
func (c *Cluster) brokerSettings(n *node) map[string]string {
	settings := maps.Clone(c.cfg.Settings)
	maps.Copy(settings, c.cfg.NodeSettings[n.id])
	// Only client listeners need TLS or SASL, because the nodes talk to each other in memory.
	internal := c.interBrokerListener()
	var listeners, advertised, protocols, voters []string
	for i, p := range n.ports {
		listeners = append(listeners, p.Name+"://"+p.bindAddress())
		advertised = append(advertised, p.Name+"://"+c.advertisedAddress(n, i))
		protocols = append(protocols, p.Name+":"+cmp.Or(p.Protocol, "PLAINTEXT"))
	}
	const protocolMap = "listener.security.protocol.map"
	if settings[protocolMap] == "" || len(c.nodes) > 1 || n.ports[0].Protocol != "" {
		settings[protocolMap] = strings.Join(append(protocols, internal+":PLAINTEXT", "CONTROLLER:PLAINTEXT"), ",")
	}
	if len(c.nodes) > 1 {
		for _, v := range c.nodes {
			voters = append(voters, fmt.Sprintf("%d@%s:%d", c.brokerID(v.id), nodeHostAddress(v.id), controllerPort))
		}
		settings["node.id"] = strconv.Itoa(c.brokerID(n.id))
		settings["controller.quorum.voters"] = strings.Join(voters, ",")
		settings["inter.broker.listener.name"] = internal
		host := nodeHostAddress(n.id)
		listeners = append(listeners, fmt.Sprintf("%s://%s:%d,CONTROLLER://%s:%d", internal, host, brokerPort, host, controllerPort))
	}
	for setting, p := range n.httpPorts {
		settings[setting] = p.bindAddress()
	}
	settings["listeners"], settings["advertised.listeners"] = strings.Join(listeners, ","), strings.Join(advertised, ",")
	return settings
}

// brokerConfig returns the broker configuration for the next start of a node.
func (c *Cluster) brokerConfig(n *node) broker.Config {
	cfg := broker.Config{
		Dir: n.storage.dir, FS: n.storage.fs, Settings: c.brokerSettings(n), Topics: c.cfg.StartupTopics,
		ClusterID: c.cfg.ClusterID, KeepClusterID: c.cfg.KeepClusterID, Logger: c.cfg.Logger, Plugins: c.cfg.Plugins,
	}
	hooks := Harness(&cfg)
	hooks.KeepsAllWrites = c.keepsAllWrites(n)
	hooks.SkippedSince, hooks.FirstProducerID, hooks.Remote = c.clock.timeSkippedSince, c.firstProducerID, c.cfg.Remote
	hooks.SkippedForGroups = c.clock.timeSkippedForGroups
	hooks.WrapRegistry = func(h http.Handler) http.Handler { return c.hooks.interceptRegistry(n.id, &c.registryStory, h) }
	if c.brokerStarts++; c.cfg.Seed != 0 {
		// Use a different seed for each broker start, so that topic ids do not repeat after a reset.
		// Clients recognize a recreated topic by its new id.
		hooks.Seed = c.cfg.Seed + c.brokerStarts<<32
	}
	hooks.Story = &c.story
	if c.cfg.ShareAdmin {
		hooks.MountAdmin = func(h http.Handler) { n.admin.Store(&h) }
	}
	if len(c.nodes) > 1 {
		cfg.Logger = cfg.Logger.With(slog.Int("at_node", n.id))
		cfg.DialFunc = c.links.dialer(n.id, c.Dial)
	}
	cfg.ListenFunc = func(network, address string) (net.Listener, error) {
		for _, p := range slices.AppendSeq(slices.Clone(n.ports), maps.Values(n.httpPorts)) {
			if address == p.bindAddress() {
				return p.listen(network, address)
			}
		}
		return c.links.mem.Listen(network, address)
	}
	return cfg
}

// listenerRouter routes requests by listener, so that requests from other brokers bypass hooks and
// MaxVersions.
type listenerRouter struct {
	clients, brokers server.Handler
	brokerListener   string
}

// Serve implements server.Handler.
func (h listenerRouter) Serve(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
	if call.Conn.Listener == h.brokerListener {
		return h.brokers.Serve(ctx, call)
	}
	return h.clients.Serve(ctx, call)
}

// startNodes starts the given nodes with their stored data. It then waits until the running nodes are
// ready, but skips nodes that may be unable to reach the active controller. Every caller except
// Start must hold the lock c.nodesLock.
func (c *Cluster) startNodes(nodes []*node) error {
	for _, n := range nodes {
		if err := c.startNodeWithoutWaiting(n); err != nil {
			return err
		}
	}
	limit := time.NewTimer(DefaultWaitTimeout)
	defer limit.Stop()
	for _, n := range c.nodes {
		p := c.findRunningBroker(n.id)
		if p == nil || !c.links.canReachController(n.id) {
			continue
		}
		select {
		case <-p.Ready():
		case <-p.done:
			return fmt.Errorf("the broker did not start: %w", c.stopNodes([]*node{n}, nil))
		case <-limit.C:
			return fmt.Errorf("node %d did not start within %v: it waits for %s", n.id, DefaultWaitTimeout, p.Waiting())
		}
	}
	return nil
}

// startNodeWithoutWaiting starts a node's broker in the background. It does not wait until the broker
// is ready.
func (c *Cluster) startNodeWithoutWaiting(n *node) (err error) {
	p := new(runningBroker)
	cfg := c.brokerConfig(n)
	hooks := Harness(&cfg)
	onCreate := hooks.OnCreate
	hooks.OnCreate = func(created *brokernode.Node) {
		if p.node = created; onCreate != nil {
			onCreate(created)
		}
	}
	hooks.Wrap = func(next server.Handler) server.Handler {
		p.handler = next
		p.versions = sync.OnceValues(func() ([]kmsg.ApiVersionsResponseApiKey, error) { return c.readVersions(context.Background(), next) })
		return listenerRouter{
			brokerListener: c.interBrokerListener(),
			clients:        pausableHandler{&requestInterceptor{next: dynamicVersionLimiter{next, c}, hooks: c.hooks, node: n.id}, &n.pause},
			brokers:        &requestInterceptor{next: next, hooks: &hookRegistry{defect: c.hooks.defect}}, // Only to report panics.
		}
	}
	c.links.connectNode(n.id)
	if p.Broker, err = StartBroker(cfg); err != nil {
		c.links.disconnectNode(n.id)
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.running[n.id] = p
	if !c.mu.isCutOff {
		n.forEachClientListener(clientNetwork.allowConnections)
	}
	return nil
}

// findRunningBroker returns the broker that runs on a node, or nil while the node is down.
func (c *Cluster) findRunningBroker(id int) *runningBroker {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.running[id]
}

// stopNodes stops nodes at the same time and returns their errors. The cause is nil for a clean
// stop, or broker.ErrAbort.
func (c *Cluster) stopNodes(nodes []*node, cause error) error {
	errs := make([]error, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		c.mu.Lock()
		p := c.mu.running[n.id]
		delete(c.mu.running, n.id)
		c.mu.Unlock()
		if p == nil {
			continue
		}
		all.Go(func() {
			p.Cancel(cause)
			p.calls.Wait()
			<-p.done
			c.isolateNode(n)
			if p.err != nil {
				errs[i] = fmt.Errorf("node %d: %w", n.id, p.err)
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// isolateNode separates a node from clients and from the other nodes until it starts again.
func (c *Cluster) isolateNode(n *node) {
	n.forEachClientListener(clientNetwork.blockConnections)
	c.links.disconnectNode(n.id)
	n.pause.resume()
}
