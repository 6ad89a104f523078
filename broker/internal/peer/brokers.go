package peer

import (
	"context"
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/controller"
)

// Brokers sends requests to the other brokers of the cluster. By default it uses one
// connection per broker. It is safe for concurrent use.
type Brokers struct {
	opts     Options
	listener string // Name of the inter-broker listener.
	image    func() *controller.Image

	mu struct {
		sync.Mutex

		clients map[brokerConnectionKey]*Client // Nil after Close.
	}
}

// brokerConnectionKey identifies one of the connections to a broker.
type brokerConnectionKey struct{ nodeID, shard int32 }

// noShard is the value of brokerConnectionKey.shard for the default connection to a broker. That
// connection is not dedicated to a coordinator shard.
const noShard = -1

// NewBrokers returns a Brokers that finds the addresses of the named listener in the newest image.
func NewBrokers(opts Options, listener string, image func() *controller.Image) *Brokers {
	b := &Brokers{opts: opts, listener: listener, image: image}
	b.mu.clients = map[brokerConnectionKey]*Client{}
	return b
}

// Do sends a request to a broker and returns its response. It does not try again.
func (b *Brokers) Do(ctx context.Context, id int32, req kmsg.Request) (kmsg.Response, error) {
	return b.DoForShard(ctx, id, noShard, req)
}

// DoForShard is like Do, but uses a separate connection for each coordinator shard. A
// shard is the state machine for one partition of a coordinator's internal topic.
func (b *Brokers) DoForShard(ctx context.Context, id, shard int32, req kmsg.Request) (kmsg.Response, error) {
	at, ok := FindBroker(b.image(), id, b.listener)
	if !ok {
		return nil, fmt.Errorf("broker %d has no listener %s", id, b.listener)
	}
	c, err := b.clientForBroker(brokerConnectionKey{id, shard}, at)
	if err != nil {
		return nil, err
	}
	return c.Do(ctx, req)
}

// clientForBroker returns the client that connects to a broker's current address.
func (b *Brokers) clientForBroker(id brokerConnectionKey, at Endpoint) (*Client, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.clients == nil {
		return nil, ErrClosed
	}
	c := b.mu.clients[id]
	if c != nil && c.Endpoint() == at {
		return c, nil
	}
	if c != nil {
		go c.Close() // Close blocks on the in-flight request.
	}
	c = NewClient(b.opts, at)
	b.mu.clients[id] = c
	return c, nil
}

// Disconnect closes the connections to a broker, which ends the running requests. It does not block. A later
// request opens a new connection.
func (b *Brokers) Disconnect(id int32) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for key, c := range b.mu.clients {
		if key.nodeID == id {
			delete(b.mu.clients, key)
			go c.Close()
		}
	}
}

// Close closes the connections to all other brokers, which ends in-flight requests. Later requests fail.
func (b *Brokers) Close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.mu.clients {
		c.Close()
	}
	b.mu.clients = nil
}

// FindBroker finds the address of a broker's listener.
func FindBroker(im *controller.Image, id int32, listener string) (Endpoint, bool) {
	if b, ok := im.Broker(id); ok {
		for _, e := range b.Endpoints {
			if e.Listener == listener {
				return Endpoint{Listener: listener, Host: e.Host, Port: int(e.Port)}, true
			}
		}
	}
	return Endpoint{}, false
}
