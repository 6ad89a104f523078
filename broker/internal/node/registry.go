package node

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/coordinator/controller/acl"
	"github.com/moldau-broker/moldau/internal/httpserver"
	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Registry is a running schema registry. Any goroutine may call it, also after Close.
type Registry interface {
	// Handler returns the REST API, or nil if the registry has no listener.
	Handler() http.Handler
	// OwnHandler returns the REST API for the node itself, which may read all schemas without a login, and change none.
	OwnHandler() http.Handler
	// CheckSchemaID reports whether a topic may take a key or a value with this id. It may block for a few
	// seconds, until the context ends. An error means that it cannot tell now.
	CheckSchemaID(context.Context, schemaid.Use) (allowed bool, err error)
	// Close closes the listener and ends all goroutines.
	Close()
}

// RegistryAccess is what a registry gets from its node. Any goroutine may call the functions.
type RegistryAccess struct {
	Settings config.SettingValueGetter // The static settings, with defaults.
	Logger   *slog.Logger
	Metrics  prometheus.Registerer

	// Request sends a Kafka request once, with the node's own identity, to a broker id or to AnyBroker. It
	// may use another version than that of the request.
	Request func(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error)
	// IsExternal means that the registry runs without a broker, so the cluster may be of any kind.
	IsExternal bool
	// Replicas is the replication factor for a new topic. FewerReplicas allows as many as there are brokers.
	Replicas      int16
	FewerReplicas bool

	// Listen opens a listener for HTTP. If UsesTLS is true, it has the certificate of the listener for services.
	Listen  func(address string) (net.Listener, error)
	UsesTLS bool
	// Hosts are the public host names under which the registry is served.
	Hosts httpserver.Hosts
	// Authenticate returns the principal of a request, as the listener for services would. The text of an
	// error is for the client. It may be httpserver.ErrTooManyLogins.
	Authenticate func(*http.Request) (principal string, err error)
	// Authorize asks the ACLs. It is nil if the node has no authorizer.
	Authorize func(Access) bool
}

// Access is an operation of an HTTP client on a topic or on the cluster.
type Access struct {
	Principal string
	Address   string // The client's IP:PORT.
	Operation kmsg.ACLOperation
	Topic     string // Empty for the cluster.
	LogDenial bool
}

// AnyBroker is broker.AnyBroker.
const AnyBroker = -1

// registryHost runs the schema registry of a broker.
type registryHost struct {
	node    *Node
	peers   *peer.Brokers
	running atomic.Pointer[Registry]

	// calls is held for reading during each request, so that stop can wait for them. The handlers must not
	// be called after they are closed.
	calls sync.RWMutex
	life  context.Context
	end   context.CancelFunc
}

func (h *registryHost) start(context.Context) error {
	n := h.node
	if n.Registry == nil {
		if address := n.Settings.Values(config.RegistryListener); address != "" {
			return errors.New(config.RegistryListener + " is set, but this program was built without the schema registry; use the command moldau")
		}
		return nil
	}
	h.peers = n.broker.newBrokers()
	h.life, h.end = context.WithCancel(context.Background())
	r, err := n.Registry(h.newAccess("registry"))
	if err == nil {
		h.running.Store(&r)
	}
	return err
}

// newAccess also serves the tables. name stands for the service in the log.
func (h *registryHost) newAccess(name string) RegistryAccess {
	n := h.node
	l, offsets := n.Settings.ServiceListener, n.Settings.Groups.Topic
	access := RegistryAccess{
		Settings: n.Settings.Values, Logger: n.Logger, Metrics: n.Metrics, Request: h.request,
		Replicas: offsets.ReplicationFactor, FewerReplicas: offsets.FewerReplicas,
		Listen: h.listen, UsesTLS: l.Protocol.UsesTLS(), Hosts: n.Settings.Admin.Hosts,
		Authenticate: n.security.NewHTTPLogin(l.Name, httpserver.NewLogins(name, n.Logger)).Authenticate,
	}
	if access.UsesTLS || n.security.SASLConfig(l.Name) != nil {
		// A web page has no password, and a browser does not take our certificate for the page's name.
		access.Hosts = httpserver.AnyHost()
	}
	if n.security.Authorizer != nil {
		access.Authorize = h.authorize
	}
	return access
}

func (h *registryHost) stop() {
	if r := h.running.Load(); r != nil {
		(*r).Close()
		h.end()
		h.peers.Close()
		h.calls.Lock()
		defer h.calls.Unlock()
	}
}

// handler returns the REST API, or nil if the registry is off.
func (h *registryHost) handler() http.Handler {
	if r := h.running.Load(); r != nil {
		return (*r).Handler()
	}
	return nil
}

// checker returns the function for replica.Options.CheckSchemaID.
func (h *registryHost) checker() func(context.Context, schemaid.Use) (bool, error) {
	if h.node.Registry == nil {
		return nil
	}
	return func(ctx context.Context, use schemaid.Use) (bool, error) {
		if r := h.running.Load(); r != nil {
			return (*r).CheckSchemaID(ctx, use)
		}
		return false, errors.New("the node is starting")
	}
}

func (h *registryHost) listen(address string) (net.Listener, error) {
	l, err := h.node.Listen("tcp", address)
	if c := h.node.security.ServerTLSConfig(h.node.Settings.ServiceListener.Name); c != nil && err == nil {
		l = tls.NewListener(l, c)
	}
	return l, err
}

func (h *registryHost) request(ctx context.Context, to int32, req kmsg.Request) (kmsg.Response, error) {
	h.calls.RLock()
	defer h.calls.RUnlock()
	if h.life.Err() != nil {
		return nil, peer.ErrClosed
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.life, cancel)()
	switch n := h.node; {
	case req.Key() == int16(kmsg.CreateTopics):
		return n.control.Controller.Send(ctx, req)
	case to == AnyBroker || to == n.Settings.NodeID:
		return n.broker.env.ServeOwnRequest(ctx, n.Settings.InterBrokerListener, req)
	}
	// Each kind of request has its own connection, so that a write that waits for its commit delays no read.
	return h.peers.DoForShard(ctx, to, int32(req.Key()), req)
}

func (h *registryHost) authorize(a Access) bool {
	address, _ := netip.ParseAddrPort(a.Address) // Only ACLs for all hosts apply to an invalid address.
	action := acl.AccessRequest{Principal: a.Principal, Host: address.Addr().Unmap().WithZone(""), Operation: a.Operation, ResourceType: kmsg.ACLResourceTypeTopic}
	name := a.Topic
	if name == "" {
		action.ResourceType, name = kmsg.ACLResourceTypeCluster, acl.ClusterName
	}
	authorizer := h.node.security.Authorizer
	allowed := authorizer.Allows(action, name)
	if !allowed && a.LogDenial {
		authorizer.LogDenial(action, name)
	}
	return allowed
}
