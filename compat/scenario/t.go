package scenario

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"time"
)

// T is the handle through which a scenario talks to the broker and reports failures, similar
// to testing.T. It creates topics and groups that are private to the scenario. It is not safe
// for concurrent use.
type T struct {
	target *TargetBroker
	ctx    context.Context //nolint:containedctx // The run is the scope of T, as with testing.T.
	prefix string
	serial int

	node     int32           // The broker that requests go to.
	main     map[int32]*Conn // The default connection to each broker.
	conns    []*Conn
	cleanups []func()
	topicIDs map[string][16]byte
	restarts *brokerRestartBarrier // Nil unless the scenario restarts the broker.

	part      string // Current part of the scenario, such as "v7"; prefixes failure messages.
	deviation string
}

// Fatalf fails and ends the scenario.
func (t *T) Fatalf(format string, args ...any) {
	f := &failOrSkipPanic{text: fmt.Sprintf(format, args...)}
	if t.part != "" {
		f.text = t.part + ": " + f.text
	}
	f.exchanges = t.lastRequestsAndResponses()
	panic(f)
}

// SkipNotApplicable skips the rest of the scenario because the broker lacks a required feature.
func (t *T) SkipNotApplicable(format string, args ...any) {
	panic(&failOrSkipPanic{text: fmt.Sprintf(format, args...), notApplicable: true})
}

// ReportKnownDeviation records a known difference between the broker and Kafka. id identifies the row of
// docs/reference/deviations.md that describes the difference. The scenario continues.
func (t *T) ReportKnownDeviation(id, format string, args ...any) {
	t.deviation = fmt.Sprintf(format, args...) + " (" + id + ")"
}

// SetFailurePrefix sets the name of the current part of the scenario. Failure messages are prefixed with
// this name.
func (t *T) SetFailurePrefix(name string) { t.part = name }

// CurrentBrokerID returns the node id of the broker that requests go to.
func (t *T) CurrentBrokerID() int32 { return t.node }

// CurrentBrokerIDString returns the node id as text, which is the resource name for the broker's configs.
func (t *T) CurrentBrokerIDString() string { return strconv.Itoa(int(t.CurrentBrokerID())) }

// DialContext opens a connection. The caller must close it.
func (t *T) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	return t.target.dial(ctx, network, addr)
}

// Context returns a context that ends with the scenario's time limit.
func (t *T) Context() context.Context { return t.ctx }

// Conn returns the scenario's default connection to the current broker. It opens the connection on
// first use.
func (t *T) Conn() *Conn {
	if t.main == nil {
		t.main = map[int32]*Conn{}
	}
	if t.main[t.node] == nil {
		t.main[t.node] = t.Dial()
	}
	return t.main[t.node]
}

// WithDefaultConn runs f. While f runs, c replaces the scenario's default connection, so RoundTrip sends
// requests on c.
func (t *T) WithDefaultConn(c *Conn, f func()) {
	before := t.main
	defer func() { t.main = before }()
	t.main = map[int32]*Conn{t.node: c}
	f()
}

// Dial makes another connection, which is closed at the end of the scenario.
func (t *T) Dial() *Conn { return t.DialWithClientID("moldau-compat") }

// DialWithClientID opens a new connection that uses the given client id. The connection is closed
// at the end of the scenario.
func (t *T) DialWithClientID(clientID string) *Conn { return t.openConn(t.target.dial, clientID) }

func (t *T) openConn(dialer DialFunc, clientID string) *Conn {
	c, err := dial(t.ctx, dialer, t.CurrentBrokerAddr(), clientID)
	if err != nil {
		t.Fatalf("connect: %v", err)
	}
	c.answered = t.target.answered
	t.conns = append(t.conns, c)
	return c
}

// Cleanup registers a function to call at the end of the scenario. The function that was registered
// last runs first.
func (t *T) Cleanup(f func()) { t.cleanups = append(t.cleanups, f) }

// UniqueName returns a new name, for example for a topic or group, that is unique on the broker.
func (t *T) UniqueName(kind string) string {
	t.serial++
	return fmt.Sprintf("%s.%s%d", t.prefix, kind, t.serial)
}

// WaitUntil calls done repeatedly until done returns true. If the scenario's time limit expires
// first, the scenario fails. The argument what describes the awaited condition in the failure
// message.
func (t *T) WaitUntil(what string, done func() bool) {
	wait := 2 * time.Millisecond
	for !done() {
		select {
		case <-t.ctx.Done():
			t.Fatalf("waited in vain for %s", what)
		case <-time.After(wait):
		}
		wait = min(2*wait, 100*time.Millisecond)
	}
}

// Sleep sleeps for d, so that time passes on the broker. It fails the scenario if the time
// limit expires first.
func (t *T) Sleep(d time.Duration) {
	select {
	case <-t.ctx.Done():
		t.Fatalf("the time limit ended during a pause of %v", d)
	case <-time.After(d):
	}
}
