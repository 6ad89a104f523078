package scenario

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
	"time"
)

// T is the handle through which a scenario talks to the broker and reports failures, similar
// to testing.T. It creates topics and groups that are private to the scenario. It is not safe
// for concurrent use.
type T struct {
	target *TargetBroker
	ctx    context.Context //nolint:containedctx // The run is the scope of T, as with testing.T.
	runCtx context.Context //nolint:containedctx // Like ctx, but the cleanups do not replace it.
	prefix string
	serial int

	node     int32           // The broker that requests go to.
	main     map[int32]*Conn // The default connection to each broker.
	conns    []*Conn
	cleanups []func()
	topicIDs map[string][16]byte
	restarts *brokerRestartBarrier // Nil unless the scenario restarts the broker.

	watchdog   *watchdog // Ends ctx. Nil in a helper T that borrows the context of a scenario.
	waiting    int       // The number of active calls of WaitUntil.
	transcript transcript
	usesClient atomic.Bool // A client library has connected. Its requests are not in the transcript.

	part            string // Current part of the scenario, such as "v7"; prefixes failure messages.
	ranVersions     bool   // ForEachAPIVersion has found a version to test.
	comparedDetails bool
	details         []Difference
}

// Fatalf fails and ends the scenario.
func (t *T) Fatalf(format string, args ...any) {
	panic(&earlyEnd{failure: t.newDifference(fmt.Sprintf(format, args...))})
}

// SkipNotOffered ends the scenario because the broker does not offer an API or a feature that the scenario needs.
func (t *T) SkipNotOffered(format string, args ...any) {
	panic(&earlyEnd{notOffered: fmt.Sprintf(format, args...)})
}

// Skipf ends the scenario because the setup of the run does not suit it, for example the number of brokers.
func (t *T) Skipf(format string, args ...any) {
	panic(&earlyEnd{skipped: fmt.Sprintf(format, args...)})
}

// SetFailurePrefix sets the name of the current part of the scenario. Failure messages are prefixed with
// this name.
func (t *T) SetFailurePrefix(name string) { t.part = name }

// CurrentBrokerID returns the node id of the broker that requests go to.
func (t *T) CurrentBrokerID() int32 { return t.node }

// CurrentBrokerIDString returns the node id as text, which is the resource name for the broker's configs.
func (t *T) CurrentBrokerIDString() string { return strconv.Itoa(int(t.CurrentBrokerID())) }

// DialContext opens a connection for a client library. The caller must close it.
func (t *T) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	t.usesClient.Store(true)
	// Some libraries take no context. Without connections they give up when the time limit has passed.
	if err := context.Cause(t.runCtx); err != nil {
		return nil, err
	}
	c, err := t.target.dial(ctx, network, addr)
	if err == nil {
		context.AfterFunc(t.runCtx, func() { _ = c.Close() })
	}
	return c, err
}

// Context returns a context that ends when the scenario has made no progress for Scenario.Limit.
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
	t.RequireNoError("connect", err)
	c.answered = t.target.answered
	t.adopt(c)
	return c
}

// adopt makes c a connection of the scenario: its requests go into the transcript, the time limit interrupts it,
// and the end of the scenario closes it.
func (t *T) adopt(c *Conn) {
	c.owner = t
	t.conns = append(t.conns, c)
	context.AfterFunc(t.ctx, func() { _ = c.net.SetDeadline(time.Unix(1, 0)) }) // It fails only if c is closed.
}

// noteProgress restarts the time limit. The responses that WaitUntil polls for are not progress.
func (t *T) noteProgress() {
	if t.waiting == 0 && t.watchdog != nil {
		t.watchdog.restart()
	}
}

// Cleanup registers a function to call at the end of the scenario. The function that was registered
// last runs first.
func (t *T) Cleanup(f func()) { t.cleanups = append(t.cleanups, f) }

// UniqueName returns a new name, for example for a topic or group, that is unique on the broker.
func (t *T) UniqueName(kind string) string {
	t.serial++
	return fmt.Sprintf("%s.%s%d", t.prefix, kind, t.serial)
}

// WaitUntil calls done repeatedly until done returns true. The scenario fails if that takes longer than
// Scenario.Limit. The argument what describes the awaited condition in the failure message.
func (t *T) WaitUntil(what string, done func() bool) {
	t.poll(done, func() string { return what })
}

// WaitUntilEqual is like T.WaitUntil, and waits until get returns want. The failure message has the last value.
func WaitUntilEqual[V comparable](t *T, what string, get func() V, want V) {
	var got V
	t.poll(func() bool {
		got = get()
		return got == want
	}, func() string { return fmt.Sprintf("%s: got %s, want %s", what, FormatValue(got), FormatValue(want)) })
}

func (t *T) poll(done func() bool, describe func() string) {
	t.waiting++
	defer func() {
		t.waiting--
		t.noteProgress()
	}()
	wait, before := 2*time.Millisecond, len(t.transcript.sent)
	for !done() {
		select {
		case <-t.ctx.Done():
			t.Fatalf("timed out waiting for %s", describe())
		case <-time.After(wait):
		}
		wait = min(2*wait, 100*time.Millisecond)
		// Keep only the last attempt, so that the transcript does not depend on the speed of the broker.
		t.transcript.sent = t.transcript.sent[:before]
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
