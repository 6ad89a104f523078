package brokertest

import (
	"context"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
)

// On starts the definition of a hook for requests of the given APIs, or of all APIs if none are given. Narrow the
// [Rule] with its conditions, and complete it with an action:
//
//	mb.On(kmsg.Produce).Times(2).Fail(kerr.NotLeaderForPartition.Code)
//
// Hooks run in the order in which they were defined, and each one either answers the request or passes it on. Hooks do
// not see the requests that nodes send to each other.
//
// A fault that has never fired fails the test at its end, unless its rule is Optional. All actions but Observe and Handle are faults.
func (c *Cluster) On(keys ...kmsg.Key) Rule { return Rule{c.cluster.On(keys...)} }

// Rule selects the requests that a hook intercepts; see [Cluster.On]. The conditions, such as Times and
// Topic, return a narrower copy of the rule. The actions, such as Fail and Delay, install a hook and return it.
type Rule struct{ rule testcluster.Rule }

// Times limits the hook to the next n requests. Default: no limit.
func (r Rule) Times(n int) Rule { return Rule{r.rule.Times(n)} }

// Skip lets the first n matching requests pass. For example, Skip(2).Times(1) selects the third request.
func (r Rule) Skip(n int) Rule { return Rule{r.rule.Skip(n)} }

// Topic limits the hook to requests that contain this topic's name or id. If the hook's action is
// Fail, only this topic fails, and the broker still processes the other topics of the request.
func (r Rule) Topic(name string) Rule { return Rule{r.rule.Topic(name)} }

// Partition limits the hook to requests that contain this partition. If the hook's action is Fail or FailAfter, only
// this partition fails.
func (r Rule) Partition(topic string, partition int32) Rule {
	return Rule{r.rule.Partition(topic, partition)}
}

// Group limits the hook to requests that name this group.
func (r Rule) Group(id string) Rule { return Rule{r.rule.Group(id)} }

// Optional lets the test pass even if the fault never fires.
func (r Rule) Optional() Rule { return Rule{r.rule.Optional()} }

// Client limits the hook to the client with this client.id.
func (r Rule) Client(id string) Rule { return Rule{r.rule.Client(id)} }

// Node limits the hook to requests that this node receives.
func (r Rule) Node(id int) Rule { return Rule{r.rule.Node(id)} }

// If limits the hook to requests for which accept returns true. accept is never called
// concurrently.
func (r Rule) If(accept func(*Request) bool) Rule {
	return Rule{r.rule.If(func(req *testcluster.Request) bool { return accept(newRequest(req)) })}
}

// Fail responds with a Kafka error code, such as kerr.NotLeaderForPartition.Code, in every
// error code field of the response. The broker does not process the request. For a Produce
// request with acks=0, Fail closes the connection instead.
func (r Rule) Fail(code int16) *Hook { return &Hook{r.rule.Fail(code)} }

// FailAfter is like Fail, but the broker first processes the request. For example, a producer that retries after
// NOT_ENOUGH_REPLICAS_AFTER_APPEND then writes its records twice, unless it is idempotent.
func (r Rule) FailAfter(code int16) *Hook { return &Hook{r.rule.FailAfter(code)} }

// Delay waits before the broker processes the request. If the client disconnects or the broker
// stops first, the request is dropped.
func (r Rule) Delay(d time.Duration) *Hook { return &Hook{r.rule.Delay(d)} }

// Throttle answers as if the client had exceeded a quota: the response reports the throttle time, and
// the broker reads nothing from the connection for that time.
func (r Rule) Throttle(d time.Duration) *Hook { return &Hook{r.rule.Throttle(d)} }

// Drop closes the connection without a response. The broker does not process the request.
//
// If a connection closes before its first response, the franz-go client assumes that the broker
// requires SASL. It then does not retry some requests.
func (r Rule) Drop() *Hook { return &Hook{r.rule.Drop()} }

// LoseResponse lets the broker process the request, then closes the connection instead of sending the
// response. The client therefore does not know the result.
func (r Rule) LoseResponse() *Hook { return &Hook{r.rule.LoseResponse()} }

// CloseAfter closes the connection after the response is written.
func (r Rule) CloseAfter() *Hook { return &Hook{r.rule.CloseAfter()} }

// Observe calls fn with each request before the broker processes it. fn runs on the goroutine
// of the connection, so data that it shares with the test needs synchronization.
func (r Rule) Observe(fn func(*Request)) *Hook {
	return &Hook{r.rule.Observe(func(req *testcluster.Request) { fn(newRequest(req)) })}
}

// Handle adds a hook that passes matching requests to h.
func (r Rule) Handle(h Handler) *Hook {
	return &Hook{r.rule.Handle(func(ctx context.Context, inner *testcluster.Request) (kmsg.Response, error) {
		req := newRequest(inner)
		resp, err := h(ctx, req)
		inner.Body = req.Body
		return resp, err
	})}
}

// Hook intercepts the requests that match a [Rule], until Remove or a Reset of the cluster. It is safe for concurrent use.
type Hook struct{ hook *testcluster.Hook }

// Count returns how many requests the hook has intercepted. [Cluster.WaitForRequests] waits for a count.
func (h *Hook) Count() int { return h.hook.Count() }

// Remove uninstalls the hook. It does not interrupt requests that the hook is already handling.
func (h *Hook) Remove() { h.hook.Remove() }

// Handler answers requests in place of the broker. While it runs, later requests on the same
// connection wait. It must return when ctx is done, which means that the client has disconnected or
// the broker is stopping.
//
// If it returns a response, the client gets that response. If it returns an error, the connection
// is closed without a response. If it returns nil, nil after calling Request.Serve, the client gets
// the result of that call. If it returns nil, nil without that call, the request goes to the next
// hook or to the broker.
type Handler func(ctx context.Context, r *Request) (kmsg.Response, error)

// Request is a request of a client, before the broker processes it.
type Request struct {
	// Body is the decoded request, in the API version that the client sent. A Handler may change
	// Body, and the broker then gets the changed request. A Handler must not change the version.
	Body kmsg.Request
	// ClientID is the client.id of the client, or empty.
	ClientID string
	// Peer is the client's address, which is different for each connection.
	Peer net.Addr
	// Node is the node that received the request.
	Node int

	inner *testcluster.Request
}

func newRequest(r *testcluster.Request) *Request {
	return &Request{Body: r.Body, ClientID: r.ClientID, Peer: r.Peer, Node: r.Node, inner: r}
}

// Key returns the API key of the request.
func (r *Request) Key() kmsg.Key { return kmsg.Key(r.Body.Key()) }

// Serve passes the request to the next hook or the broker and returns the response. The Handler may
// change the response before returning it. The response is nil for a Produce request with acks=0.
// Only a Handler may call Serve, and only once.
func (r *Request) Serve(ctx context.Context) (kmsg.Response, error) {
	r.inner.Body = r.Body
	return r.inner.Serve(ctx)
}
