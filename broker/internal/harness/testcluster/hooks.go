package testcluster

import (
	"context"
	"net"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/internal/host"
)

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

	x       *interceptedCall
	rest    int  // The index of the first hook that Serve passes the request to.
	handled bool // Only a Handler may call Serve.
}

// Key returns the API key of the request.
func (r *Request) Key() kmsg.Key { return kmsg.Key(r.Body.Key()) }

// Serve passes the request to the next hook or the broker and returns the response. The Handler may
// change the response before returning it. The response is nil for a Produce request with acks=0.
// Only a Handler may call Serve, and only once.
func (r *Request) Serve(ctx context.Context) (kmsg.Response, error) {
	return r.x.forwardAndDecodeResponse(ctx, r)
}

// Handler answers requests in place of the broker; brokertest.Handler explains the results.
type Handler func(ctx context.Context, r *Request) (kmsg.Response, error)

// Rule is a filter that selects the requests that a hook intercepts. Its filter methods return a
// copy with an additional condition.
type Rule struct {
	c      *Cluster
	keys   []kmsg.Key
	client string
	node   int
	accept func(*Request) bool
	times  int
	skip   int
	topic  string
	group  string

	partition *int32
	optional  bool
	registry  *string // If not nil, the rule is for the requests to the schema registry with this prefix of the path.
}

// On starts the definition of a hook for requests of the given APIs, or of all APIs if none are given.
func (c *Cluster) On(keys ...kmsg.Key) Rule { return Rule{c: c, keys: keys, times: -1} }

// Times implements brokertest.Rule.Times.
func (r Rule) Times(n int) Rule {
	r.times = n
	return r
}

// Skip implements brokertest.Rule.Skip.
func (r Rule) Skip(n int) Rule {
	r.skip = n
	return r
}

// Topic implements brokertest.Rule.Topic.
func (r Rule) Topic(name string) Rule {
	r.topic = name
	return r
}

// Partition implements brokertest.Rule.Partition.
func (r Rule) Partition(topic string, partition int32) Rule {
	r.topic, r.partition = topic, &partition
	return r
}

// Group implements brokertest.Rule.Group.
func (r Rule) Group(id string) Rule {
	r.group = id
	return r
}

// Optional implements brokertest.Rule.Optional.
func (r Rule) Optional() Rule {
	r.optional = true
	return r
}

// Client implements brokertest.Rule.Client.
func (r Rule) Client(id string) Rule {
	r.client = id
	return r
}

// Node implements brokertest.Rule.Node.
func (r Rule) Node(id int) Rule {
	if err := r.c.cfg.checkNodeIDs(id); err != nil {
		r.c.cfg.ReportDefect("%v", err)
	}
	r.node = id
	return r
}

// If implements brokertest.Rule.If.
func (r Rule) If(accept func(*Request) bool) Rule {
	r.accept = accept
	return r
}

// Fail implements brokertest.Rule.Fail.
func (r Rule) Fail(code int16) *Hook { return r.fail(code, false).expect("error") }

// FailAfter implements brokertest.Rule.FailAfter.
func (r Rule) FailAfter(code int16) *Hook { return r.fail(code, true).expect("error-after") }

// fail installs a hook that answers with an error code. With process, the broker first processes the request.
func (r Rule) fail(code int16, process bool) *Hook {
	return r.Handle(func(ctx context.Context, req *Request) (_ kmsg.Response, err error) {
		if r.topic != "" && canSplit(req.Body) {
			return r.resolveTopicFilter(ctx).failSelected(ctx, req, code, process)
		}
		if process {
			_, err = req.Serve(ctx)
		}
		return buildErrorResponse(req.Body, code), err
	})
}

// Delay implements brokertest.Rule.Delay.
func (r Rule) Delay(d time.Duration) *Hook {
	return r.registerHook(func(ctx context.Context, x *interceptedCall, rest int) (rpc.Response, error) {
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-timer.C:
			return x.runNextHookOrBroker(ctx, rest)
		case <-x.call.Conn.Draining:
			return rpc.Response{None: true, Close: true}, nil
		case <-ctx.Done():
			return rpc.Response{}, context.Cause(ctx)
		}
	}).expect("delay")
}

// Throttle implements brokertest.Rule.Throttle.
func (r Rule) Throttle(d time.Duration) *Hook {
	setThrottleTime := func(ctx context.Context, req *Request) (kmsg.Response, error) {
		resp, err := req.Serve(ctx)
		if t, ok := resp.(kmsg.SetThrottleResponse); ok {
			t.SetThrottle(int32(d.Milliseconds()))
		}
		return resp, err
	}
	return r.registerHook(func(ctx context.Context, x *interceptedCall, rest int) (rpc.Response, error) {
		a, err := x.runHook(ctx, setThrottleTime, rest)
		a.Throttle = d
		return a, err
	}).expect("throttle")
}

// Drop implements brokertest.Rule.Drop.
func (r Rule) Drop() *Hook {
	return r.registerHook(func(context.Context, *interceptedCall, int) (rpc.Response, error) {
		return rpc.Response{None: true, Close: true}, nil
	}).expect("drop")
}

// LoseResponse implements brokertest.Rule.LoseResponse.
func (r Rule) LoseResponse() *Hook {
	return r.registerHook(func(ctx context.Context, x *interceptedCall, rest int) (rpc.Response, error) {
		a, err := x.runNextHookOrBroker(ctx, rest)
		if err == nil && a.Release != nil {
			a.Release()
		}
		return rpc.Response{None: true, Close: true}, err
	}).expect("lose-response")
}

// CloseAfter implements brokertest.Rule.CloseAfter.
func (r Rule) CloseAfter() *Hook {
	return r.registerHook(func(ctx context.Context, x *interceptedCall, rest int) (rpc.Response, error) {
		a, err := x.runNextHookOrBroker(ctx, rest)
		a.Close = true
		return a, err
	}).expect("close-after")
}

// Observe implements brokertest.Rule.Observe.
func (r Rule) Observe(fn func(*Request)) *Hook {
	return r.registerHook(func(ctx context.Context, x *interceptedCall, rest int) (rpc.Response, error) {
		fn(x.newHookRequest(rest))
		return x.runNextHookOrBroker(ctx, rest)
	})
}

// Handle implements brokertest.Rule.Handle.
func (r Rule) Handle(h Handler) *Hook { return r.registerHook(handlerAction(h)) }

func handlerAction(h Handler) hookAction {
	return func(ctx context.Context, x *interceptedCall, rest int) (rpc.Response, error) {
		return x.runHook(ctx, h, rest)
	}
}

func (r Rule) registerHook(act hookAction) *Hook { return r.install(&Hook{act: act}) }

func (r Rule) install(h *Hook) *Hook {
	h.hooks, h.rule, h.mu.left = r.c.hooks, r, r.times
	r.c.hooks.mu.Lock()
	defer r.c.hooks.mu.Unlock()
	r.c.hooks.mu.list = append(slices.Clone(r.c.hooks.mu.list), h)
	return h
}

// hookAction is the function that a hook runs for a matching request. The parameter rest is the
// index of the next hook.
type hookAction func(ctx context.Context, x *interceptedCall, rest int) (rpc.Response, error)

// Hook intercepts the client requests that match a Rule. It is safe for concurrent use.
type Hook struct {
	hooks *hookRegistry
	rule  Rule
	act   hookAction

	actOnRegistry registryAction // Set instead of act if the rule is for the schema registry.
	action        string         // The name of the action, if VerifyFaults checks this hook.
	aging         *aging         // Set if the hook belongs to Cluster.Age.

	mu struct {
		sync.Mutex

		count   int
		skipped int
		left    int // Negative: no limit.
	}
}

// Count returns how many requests the hook has handled.
func (h *Hook) Count() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.count
}

// Remove uninstalls the hook. It does not interrupt requests that the hook is already handling.
func (h *Hook) Remove() {
	h.hooks.mu.Lock()
	defer h.hooks.mu.Unlock()
	h.hooks.mu.list = slices.DeleteFunc(slices.Clone(h.hooks.mu.list), func(o *Hook) bool { return o == h })
}

// IsRemoved reports whether Remove or a reset has removed the hook.
func (h *Hook) IsRemoved() bool {
	h.hooks.mu.Lock()
	defer h.hooks.mu.Unlock()
	return !slices.Contains(h.hooks.mu.list, h)
}

// matchesClientAndNode reports whether the request's client id and node match the hook's rule. It returns
// false if the hook has reached its Times limit. Requests from the web console and the health check
// match only if the rule names their client id.
func (h *Hook) matchesClientAndNode(r *Request) bool {
	if h.rule.client == "" && (r.ClientID == host.ConsoleClientID || r.ClientID == host.HealthCheckClientID) {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.left != 0 && (h.rule.client == "" || h.rule.client == r.ClientID) && (h.rule.node == 0 || h.rule.node == r.Node)
}

// matches reports whether the hook matches a request. A match increments the hook's request
// count.
func (h *Hook) matches(ctx context.Context, r *Request) bool {
	return h.matchesClientAndNode(r) &&
		(h.rule.group == "" || namesGroup(r.Body, h.rule.group)) &&
		(h.rule.topic == "" || hasPart(reflect.ValueOf(r.Body).Elem(), h.rule.resolveTopicFilter(ctx).selects)) &&
		h.countMatch(r)
}

// countMatch applies the conditions If, Skip and Times, and counts the request if it meets them. r is nil for a request
// to the schema registry.
func (h *Hook) countMatch(r *Request) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.left == 0 || h.rule.accept != nil && r != nil && !h.rule.accept(r) {
		return false
	}
	if h.mu.skipped < h.rule.skip {
		h.mu.skipped++
		return false
	}
	h.mu.count++
	if h.mu.left > 0 {
		h.mu.left--
	}
	return true
}

// hookRegistry holds the request hooks of a cluster, oldest first.
type hookRegistry struct {
	// defect fails the test to report a bug in a hook or in the broker.
	defect func(format string, args ...any)

	consumers openConsumers

	mu struct {
		sync.Mutex

		list     []*Hook // Copied on every change.
		expected []*Hook // The faults that VerifyFaults will check.
	}
}

func (h *hookRegistry) clear() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.list = nil
}

func (h *hookRegistry) all() []*Hook {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.list
}

// forAPIKey returns the hooks for an API.
func (h *hookRegistry) forAPIKey(key int16) []*Hook {
	var out []*Hook
	for _, hook := range h.all() {
		if hook.rule.registry == nil && (len(hook.rule.keys) == 0 || slices.Contains(hook.rule.keys, kmsg.Key(key))) {
			out = append(out, hook)
		}
	}
	return out
}
