package broker

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replication"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// neighbours sends requests to the other brokers of the cluster, over one connection to each.
// Any goroutine may use it.
type neighbours struct {
	opts     peer.Options
	listener string // Name of the inter-broker listener.
	image    func() *controller.Image

	mu struct {
		sync.Mutex

		clients map[int32]*peer.Client
	}
}

func newNeighbours(opts peer.Options, listener string, image func() *controller.Image) *neighbours {
	n := &neighbours{opts: opts, listener: listener, image: image}
	n.mu.clients = map[int32]*peer.Client{}
	return n
}

// Do sends a request to a broker and returns its response. It does not try again.
func (n *neighbours) Do(ctx context.Context, id int32, req kmsg.Request) (kmsg.Response, error) {
	at, ok := endpointOf(n.image(), id, n.listener)
	if !ok {
		return nil, fmt.Errorf("broker %d has no listener %s", id, n.listener)
	}
	return n.client(id, at).Do(ctx, req)
}

// client returns the client of a broker at its present address.
func (n *neighbours) client(id int32, at peer.Endpoint) *peer.Client {
	n.mu.Lock()
	defer n.mu.Unlock()
	c := n.mu.clients[id]
	if c != nil && c.Endpoint() == at {
		return c
	}
	if c != nil {
		go c.Close() // Close blocks on the in-flight request.
	}
	c = peer.NewClient(n.opts, at)
	n.mu.clients[id] = c
	return c
}

// close closes the connections to all other brokers, which ends in-flight requests.
func (n *neighbours) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.mu.clients {
		c.Close()
	}
}

// endpointOf finds the address of a broker's listener.
func endpointOf(im *controller.Image, id int32, listener string) (peer.Endpoint, bool) {
	if b, ok := im.Broker(id); ok {
		for _, e := range b.Endpoints {
			if e.Listener == listener {
				return peer.Endpoint{Listener: listener, Host: e.Host, Port: int(e.Port)}, true
			}
		}
	}
	return peer.Endpoint{}, false
}

// setUpReplication creates the components that connect this broker's replicas to those on
// other brokers.
func (r *runningNode) setUpReplication() {
	v := r.settings.values
	r.neighbours = newNeighbours(r.peerOptions(), r.settings.interBrokerListener(), r.control.image.Load)
	r.fetchers = replication.NewFetchers(replication.Options{
		NodeID: r.meta.NodeID, BrokerEpoch: func() int64 { return r.member.epoch() },
		Level: func() metadata.Level { return r.control.image.Load().Level() },
		Peers: r.peerOptions(), Logger: r.log,
		MaxWait: v.Millis("replica.fetch.wait.max.ms"), MinBytes: int32(v.Int("replica.fetch.min.bytes")),
		MaxBytes: int32(v.Int("replica.fetch.response.max.bytes")), PartitionMaxBytes: int32(v.Int("replica.fetch.max.bytes")),
		Backoff: v.Millis("replica.fetch.backoff.ms"),
	})
	r.proposals = replication.NewProposals(r.meta.NodeID, func() int64 { return r.member.epoch() }, r.log,
		func(ctx context.Context, req *kmsg.AlterPartitionRequest) (*kmsg.AlterPartitionResponse, error) {
			resp, err := r.control.sendToController(ctx, req)
			if err != nil {
				return nil, err
			}
			return resp.(*kmsg.AlterPartitionResponse), nil
		})
}

// updateFetcherEndpoints gives the replica fetchers the addresses of the other brokers in im.
func (r *runningNode) updateFetcherEndpoints(im *controller.Image) {
	at := map[int32]peer.Endpoint{}
	for b := range im.Brokers() {
		if e, ok := endpointOf(im, b.ID, r.settings.interBrokerListener()); ok && b.ID != r.meta.NodeID {
			at[b.ID] = e
		}
	}
	r.fetchers.Brokers(at)
}

// addPartitionsToTxn asks the transaction coordinator to add partitions to a transaction, or to
// verify that they are already part of it (KIP-890). The coordinator may be on another broker.
func (r *runningNode) addPartitionsToTxn(ctx context.Context, in txn.Add) (*kmsg.AddPartitionsToTxnResponseTransaction, error) {
	id, err := r.txns.Coordinator(ctx, in.TransactionalID)
	if err != nil {
		return nil, err
	}
	if id == r.meta.NodeID {
		out, err := r.txns.Ask(ctx, in.TransactionalID, in)
		if err != nil {
			return nil, err
		}
		return out.(*kmsg.AddPartitionsToTxnResponseTransaction), nil
	}
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.Version = 5
	req.Transactions = []kmsg.AddPartitionsToTxnRequestTransaction{in.AddPartitionsToTxnRequestTransaction}
	resp, err := r.neighbours.Do(ctx, id, req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", coordinator.ErrUnavailable, err)
	}
	answer := resp.(*kmsg.AddPartitionsToTxnResponse)
	if err := kerr.ErrorForCode(answer.ErrorCode); err != nil {
		return nil, err
	}
	if len(answer.Transactions) != 1 {
		return nil, errors.New("the transaction coordinator answered for another transaction")
	}
	return &answer.Transactions[0], nil
}
