package node

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/coordinator/controller/acl"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
)

// pluginHost implements host.Host for one plug-in. The interface documents the methods.
type pluginHost struct {
	node   *Node
	plugin string
}

func (h pluginHost) Metadata() host.Metadata {
	im := h.node.images.Newest()
	return host.NewMetadata(im, h.node.live.Layers(im))
}

func (h pluginHost) ConfirmedMetadata(ctx context.Context) (host.Metadata, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	err := h.node.control.Controller.CatchUp(ctx)
	return h.Metadata(), err
}

func (h pluginHost) IsCutOff() bool { return h.node.control.Quorum.IsCutOff() }

// serviceRequests is the state of Host.Request.
type serviceRequests struct {
	peers *peer.Brokers
	// calls is held for reading during each request, so that closeRequests can wait for them. The handlers must not
	// be called after they are closed.
	calls sync.RWMutex
	life  context.Context
	end   context.CancelFunc
}

func (ss *services) openRequests(context.Context) error {
	r := &ss.requests
	r.peers = ss.node.broker.newBrokers()
	r.life, r.end = context.WithCancel(context.Background())
	return nil
}

func (ss *services) closeRequests() {
	r := &ss.requests
	r.end()
	r.peers.Close()
	r.calls.Lock()
	defer r.calls.Unlock()
}

func (h pluginHost) Request(ctx context.Context, to int32, req kmsg.Request) (kmsg.Response, error) {
	n, r := h.node, &h.node.services.requests
	r.calls.RLock()
	defer r.calls.RUnlock()
	if r.life.Err() != nil {
		return nil, peer.ErrClosed
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.life, cancel)()
	switch {
	case req.Key() == int16(kmsg.CreateTopics):
		resp, err := n.control.Controller.Send(ctx, req)
		if err == nil {
			n.control.Controller.AwaitForwarded(ctx)
		}
		return resp, err
	case to == host.AnyBroker || to == n.Settings.NodeID:
		return n.broker.env.ServeOwnRequest(ctx, n.Settings.InterBrokerListener, req)
	}
	// Each kind of request has its own connection, so that a write that waits for its commit delays no read.
	return r.peers.DoForShard(ctx, to, int32(req.Key()), req)
}

func (h pluginHost) InternalTopicReplicas() (replicas int16, isDefault bool) {
	s := h.node.Settings
	return s.Groups.Topic.ReplicationFactor, s.Static["offsets.topic.replication.factor"] == ""
}

func (h pluginHost) Authorizer() func(host.Access) bool {
	if h.node.security.Authorizer == nil {
		return nil
	}
	return h.authorize
}

func (h pluginHost) authorize(a host.Access) bool {
	address, _ := netip.ParseAddrPort(a.Request.RemoteAddr) // Only ACLs for all hosts apply to an invalid address.
	action := acl.AccessRequest{
		Principal: a.Principal, Host: address.Addr().Unmap().WithZone(""), Operation: a.Operation,
		ResourceType: kmsg.ACLResourceTypeTopic,
	}
	name := a.Topic
	if name == "" {
		action.ResourceType, name = kmsg.ACLResourceTypeCluster, acl.ClusterName
	}
	authorizer := h.node.security.Authorizer
	allowed := authorizer.Allows(action, name)
	if !allowed && a.LogDenial {
		authorizer.LogDenial(action, name)
		h.Audit(host.NewAuditEntry(a.Request, a.Principal).AsDenial(a.Operation, action.ResourceType, name))
	}
	return allowed
}

func (h pluginHost) Audit(e auditlog.Entry) {
	e.Via = h.plugin
	h.node.audit.Record(e)
}

func (h pluginHost) HoldCompaction(firstUnread func(topic string, partition int32) int64) {
	h.node.readers.Add(firstUnread)
}

func (h pluginHost) SchemaRegistry() host.SchemaRegistry {
	registry, _ := findService[host.SchemaRegistry](h.node.services)
	return registry
}
