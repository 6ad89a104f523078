package broker

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replica/replication"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// interBrokerClients sends requests to the other brokers of the cluster. By default it uses one
// connection per broker. It is safe for concurrent use.
type interBrokerClients struct {
	opts     peer.Options
	listener string // Name of the inter-broker listener.
	image    func() *controller.Image

	mu struct {
		sync.Mutex

		clients map[brokerConnectionKey]*peer.Client // Nil after close.
	}
}

// brokerConnectionKey identifies one of the connections to a broker.
type brokerConnectionKey struct{ nodeID, shard int32 }

// noShard is the value of brokerConnectionKey.shard for the default connection to a broker. That
// connection is not dedicated to a coordinator shard.
const noShard = -1

func newInterBrokerClients(opts peer.Options, listener string, image func() *controller.Image) *interBrokerClients {
	n := &interBrokerClients{opts: opts, listener: listener, image: image}
	n.mu.clients = map[brokerConnectionKey]*peer.Client{}
	return n
}

// Do sends a request to a broker and returns its response. It does not try again.
func (n *interBrokerClients) Do(ctx context.Context, id int32, req kmsg.Request) (kmsg.Response, error) {
	return n.sendOnPerShardConnection(ctx, id, noShard, req)
}

// sendOnPerShardConnection is like Do, but uses a separate connection for each coordinator shard. A
// shard is the state machine for one partition of a coordinator's internal topic.
func (n *interBrokerClients) sendOnPerShardConnection(ctx context.Context, id, shard int32, req kmsg.Request) (kmsg.Response, error) {
	at, ok := findBrokerEndpoint(n.image(), id, n.listener)
	if !ok {
		return nil, fmt.Errorf("broker %d has no listener %s", id, n.listener)
	}
	c, err := n.clientForBroker(brokerConnectionKey{id, shard}, at)
	if err != nil {
		return nil, err
	}
	return c.Do(ctx, req)
}

// clientForBroker returns the client that connects to a broker's current address.
func (n *interBrokerClients) clientForBroker(id brokerConnectionKey, at peer.Endpoint) (*peer.Client, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.mu.clients == nil {
		return nil, peer.ErrClosed
	}
	c := n.mu.clients[id]
	if c != nil && c.Endpoint() == at {
		return c, nil
	}
	if c != nil {
		go c.Close() // Close blocks on the in-flight request.
	}
	c = peer.NewClient(n.opts, at)
	n.mu.clients[id] = c
	return c, nil
}

// close closes the connections to all other brokers, which ends in-flight requests. Later requests fail.
func (n *interBrokerClients) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.mu.clients {
		c.Close()
	}
	n.mu.clients = nil
}

// findBrokerEndpoint finds the address of a broker's listener.
func findBrokerEndpoint(im *controller.Image, id int32, listener string) (peer.Endpoint, bool) {
	if b, ok := im.Broker(id); ok {
		for _, e := range b.Endpoints {
			if e.Listener == listener {
				return peer.Endpoint{Listener: listener, Host: e.Host, Port: int(e.Port)}, true
			}
		}
	}
	return peer.Endpoint{}, false
}

// setUpReplication creates the replica fetchers, the clients for other brokers, and the senders of
// ISR changes and directories.
func (r *runningNode) setUpReplication() {
	v := r.settings.values
	r.neighbours = newInterBrokerClients(r.peerConnectionOptions(), r.settings.interBrokerListener(), r.control.image.Load)
	followers := r.peerConnectionOptions()
	followers.Dial = r.dialAsFollower
	r.fetchers = replication.NewFetcherManager(replication.FetcherOptions{
		NodeID: r.meta.NodeID, BrokerEpoch: func() int64 { return r.member.brokerEpoch() },
		Level: func() metadata.VersionLevel { return r.control.image.Load().MetadataVersion() },
		Peers: followers, Logger: r.log,
		MaxWait: v.NonZeroDuration("replica.fetch.wait.max.ms"), MinBytes: int32(v.Int("replica.fetch.min.bytes")),
		MaxBytes: int32(v.Int("replica.fetch.response.max.bytes")), PartitionMaxBytes: int32(v.Int("replica.fetch.max.bytes")),
		Backoff: v.NonZeroDuration("replica.fetch.backoff.ms"),
	})
	r.directories = replication.NewDirectorySender(
		func() *kmsg.AssignReplicasToDirsRequest {
			return r.replicas.DirectoryAssignments(r.member.brokerEpoch())
		},
		r.control.sendToController, r.log)
	r.proposals = replication.NewISRChangeSender(r.meta.NodeID, func() int64 { return r.member.brokerEpoch() }, r.log,
		func(ctx context.Context, req *kmsg.AlterPartitionRequest) (*kmsg.AlterPartitionResponse, error) {
			resp, err := r.control.sendToController(ctx, req)
			if err != nil {
				return nil, err
			}
			return resp.(*kmsg.AlterPartitionResponse), nil
		})
}

// startReplication starts the requests that replicas send to the controller. In a cluster it waits until
// the controller knows which replicas have lost records, because it could elect them once this broker is
// unfenced. Then it opens the listeners, because followers fetch as soon as this broker is unfenced.
func (r *runningNode) startReplication(starting, running context.Context) error {
	r.loops.Go(func() { r.proposals.Run(running) })
	r.loops.Go(func() { r.directories.Run(running) })
	if r.settings.isSingleNode() {
		return nil
	}
	for {
		_, moved := r.control.appliedOffset()
		if r.replicas.ConfirmStart() {
			return r.openListeners()
		}
		select {
		case <-moved:
		case <-starting.Done():
			return starting.Err()
		}
	}
}

// updateFetcherEndpoints gives the replica fetchers the addresses of the other brokers in im.
func (r *runningNode) updateFetcherEndpoints(im *controller.Image) {
	at := map[int32]peer.Endpoint{}
	for b := range im.Brokers() {
		if e, ok := findBrokerEndpoint(im, b.ID, r.settings.interBrokerListener()); ok && b.ID != r.meta.NodeID {
			at[b.ID] = e
		}
	}
	r.fetchers.SetBrokerAddresses(at)
}

// addPartitionsToTxn asks the transaction coordinator to add partitions to a transaction, or to
// verify that they are already part of it (KIP-890). The coordinator may be on another broker.
func (r *runningNode) addPartitionsToTxn(ctx context.Context, in txn.AddPartitionsRequest) (*kmsg.AddPartitionsToTxnResponseTransaction, error) {
	id, err := r.txns.FindCoordinator(ctx, in.TransactionalID)
	if err != nil {
		return nil, err
	}
	if id == r.meta.NodeID {
		out, err := r.txns.CallShard(ctx, in.TransactionalID, in)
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
