package brokertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/server"
)

// The names of the listeners for clients and for other brokers.
const clientListener, brokerListener = "PLAINTEXT", "INTERNAL"

// node is one machine of the cluster. It exists for the whole test.
type node struct {
	id      int
	net     clientNetwork // For clients.
	storage nodeStorage   // Guarded by Cluster.turn.
}

// runningBroker is the broker instance that runs on a node. Each restart creates a new one.
type runningBroker struct {
	broker  *broker.Broker
	ctx     context.Context
	stop    context.CancelCauseFunc
	handler server.Handler // The broker's handler without hooks. Valid once ready.
	done    chan struct{}
	err     error          // Why the broker stopped. Valid after done is closed.
	calls   sync.WaitGroup // Running calls of DoAt.
}

func (p *runningBroker) isReady() bool {
	select {
	case <-p.broker.Ready():
		return true
	default:
		return false
	}
}

// brokerConfig returns the configuration of a node's broker.
func (c *Cluster) brokerConfig(n *node) broker.Config {
	cfg := broker.Config{
		Dir: n.storage.dir, FS: n.storage.fs, Settings: defaultTestSettings(len(c.nodes)),
		ClusterID: c.opts.clusterID, Logger: c.opts.logger,
	}
	maps.Copy(cfg.Settings, c.opts.settings)
	maps.Copy(cfg.Settings, c.opts.nodeSettings[n.id])
	// Only the client listener needs TLS or SASL, because the nodes talk to each other over an
	// in-memory network.
	const protocolMap = "listener.security.protocol.map"
	if cfg.Settings[protocolMap] == "" || len(c.nodes) > 1 || c.opts.clientProtocol != "PLAINTEXT" {
		cfg.Settings[protocolMap] = fmt.Sprintf("%s:%s,%s:PLAINTEXT,CONTROLLER:PLAINTEXT", clientListener, c.opts.clientProtocol, brokerListener)
	}
	if len(c.nodes) == 1 {
		cfg.Settings["listeners"], cfg.ListenFunc = clientListener+"://"+n.net.addr(), n.net.listen
		delete(cfg.Settings, "advertised.listeners")
		return cfg
	}
	var voters []string
	for _, v := range c.nodes {
		voters = append(voters, fmt.Sprintf("%d@%s:%d", v.id, nodeHostAddress(v.id), controllerPort))
	}
	maps.Copy(cfg.Settings, map[string]string{
		"node.id":                    strconv.Itoa(n.id),
		"controller.quorum.voters":   strings.Join(voters, ","),
		"inter.broker.listener.name": brokerListener,
	})
	cfg.Settings["listeners"] = fmt.Sprintf("%s://%s,%s://%s:%d,CONTROLLER://%s:%d",
		clientListener, n.net.addr(), brokerListener, nodeHostAddress(n.id), brokerPort, nodeHostAddress(n.id), controllerPort)
	cfg.Logger = cfg.Logger.With(slog.Int("at_node", n.id))
	cfg.DialFunc = c.links.dialer(n.id)
	cfg.ListenFunc = func(network, address string) (net.Listener, error) {
		if address == n.net.addr() {
			return n.net.listen(network, address)
		}
		return c.links.mem.Listen(network, address)
	}
	return cfg
}

// requestRouterByListener routes requests by listener, so that requests from other brokers bypass hooks and
// MaxVersions.
type requestRouterByListener struct{ clients, brokers server.Handler }

// Serve implements server.Handler.
func (h requestRouterByListener) Serve(ctx context.Context, call *api.Call) (api.EncodedResponse, error) {
	if call.Conn.Listener == brokerListener {
		return h.brokers.Serve(ctx, call)
	}
	return h.clients.Serve(ctx, call)
}

// start starts the given nodes with their stored data. It then waits until the running nodes are
// ready, but skips nodes that may be unable to reach the active controller. Every caller except
// Start must hold the lock c.turn.
func (c *Cluster) start(nodes []*node) error {
	for _, n := range nodes {
		if err := c.startNodeWithoutWaiting(n); err != nil {
			return err
		}
	}
	limit := time.NewTimer(patience)
	defer limit.Stop()
	for _, n := range c.nodes {
		p := c.runningBrokerOfNode(n.id)
		if p == nil || !c.links.canReachController(n.id) {
			continue
		}
		select {
		case <-p.broker.Ready():
		case <-p.done:
			return fmt.Errorf("the broker did not start: %w", c.stop([]*node{n}, nil))
		case <-limit.C:
			return fmt.Errorf("node %d did not start within %v: it waits for %s", n.id, patience, p.broker.Waiting())
		}
	}
	return nil
}

// startNodeWithoutWaiting runs a node and does not wait for it.
func (c *Cluster) startNodeWithoutWaiting(n *node) (err error) {
	p := &runningBroker{done: make(chan struct{})}
	cfg := c.brokerConfig(n)
	cfg.Wrap = func(next server.Handler) server.Handler {
		p.handler = limitAPIVersions(next, c.opts.versions)
		return requestRouterByListener{
			clients: &requestInterceptor{next: p.handler, hooks: c.hooks, node: n.id},
			brokers: &requestInterceptor{next: next, hooks: &hookRegistry{defect: c.hooks.defect}}, // Only to report panics.
		}
	}
	if p.broker, err = broker.New(cfg); err != nil {
		return err
	}
	c.links.connectNode(n.id)
	p.ctx, p.stop = context.WithCancelCause(context.Background())
	go func() {
		defer close(p.done)
		p.err = p.broker.Run(p.ctx)
	}()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.running[n.id] = p
	if !c.mu.cut {
		n.net.allowConnections()
	}
	return nil
}

// runningBrokerOfNode returns the broker that runs on a node, or nil while the node is down.
func (c *Cluster) runningBrokerOfNode(id int) *runningBroker {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.running[id]
}

// stop stops nodes at the same time and returns their errors. The cause is nil for a clean
// stop, or broker.ErrAbort.
func (c *Cluster) stop(nodes []*node, cause error) error {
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
			p.stop(cause)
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
	n.net.blockConnections()
	c.links.disconnectNode(n.id)
}
