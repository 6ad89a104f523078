package differential

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// Timeouts and retry intervals for running a test case.
const (
	worldLimit  = 3 * time.Minute
	stepLimit   = 20 * time.Second
	blockAfter  = 300 * time.Millisecond // A JoinGroup or SyncGroup that takes longer is considered blocked.
	otherLimit  = 8 * time.Second        // How long to wait for the second broker after the first responds.
	retryLimit  = 5 * time.Second        // How long to repeat a request after a retriable error.
	retryEvery  = 20 * time.Millisecond
	rereadEvery = 150 * time.Millisecond
	pendingRest = 60 * time.Millisecond // Time allowed for a blocked request to complete after another request.
	configRest  = 120 * time.Millisecond
)

// passing matches the names of retriable error codes.
var passing = regexp.MustCompile(`\b(COORDINATOR_LOAD_IN_PROGRESS|COORDINATOR_NOT_AVAILABLE|NOT_COORDINATOR|CONCURRENT_TRANSACTIONS)\b`)

// brokerClient holds the connections and state for one of the two brokers during a test case.
type brokerClient struct {
	addr string
	view *brokerState
	conn *scenario.Conn
	all  []*scenario.Conn
}

// requestResult is the result of sending one request to one broker.
type requestResult struct {
	request  *messageTreeNode
	sent     kmsg.Request
	response kmsg.Response
	took     time.Duration // From sending the request until its response.
	err      error
	late     chan requestResult // Set if the response is still pending; its buffer gets the response later.
}

// testCaseRun is one running test case: a sequence of requests sent to both brokers.
type testCaseRun struct {
	sides   [2]*brokerClient
	reread  time.Duration // How long to wait for the two brokers' responses to match.
	waiting []pendingRequest
	lines   []TranscriptEntry
	known   func(*ResponseDifference)
}

// pendingRequest is a request that neither broker has responded to yet.
type pendingRequest struct {
	step RequestStep
	line int
	got  [2]requestResult // Both have the field late.
}

// TranscriptEntry is one entry in the transcript of a test case: a request and its response as text.
type TranscriptEntry struct {
	Number   int
	Request  string
	Answer   string // The response of both brokers.
	Answered bool

	hereAnswer string // The response of the broker under test, which may have expected differences.
}

func newTestCaseRun(here, there, prefix string, base int64, reread time.Duration, known func(*ResponseDifference)) *testCaseRun {
	return &testCaseRun{
		sides: [2]*brokerClient{
			{addr: here, view: newBrokerState(prefix, base)},
			{addr: there, view: newBrokerState(prefix, base)},
		},
		reread: reread, known: known,
	}
}

// runOnBothBrokers calls the given function concurrently for both brokers and waits for both calls to
// return.
func (w *testCaseRun) runOnBothBrokers(do func(i int, s *brokerClient)) {
	var wg sync.WaitGroup
	for i, s := range w.sides {
		wg.Go(func() { do(i, s) })
	}
	wg.Wait()
}

// runSteps sends the requests to both brokers in order, and stops early if their responses differ.
func (w *testCaseRun) runSteps(ctx context.Context, steps []RequestStep) (*ResponseDifference, error) {
	defer w.close()
	defer w.cleanUp(ctx) // Clean up even after a timeout, so that later test cases see no leftover resources.
	ctx, cancel := context.WithTimeout(ctx, worldLimit)
	defer cancel()
	for _, s := range steps {
		d, err := w.runStep(ctx, s)
		if d == nil && err == nil && len(w.waiting) > 0 {
			d, err = w.compareBlockedJoinSyncResponses(ctx)
		}
		if d != nil || err != nil {
			return d, err
		}
	}
	return nil, nil
}

func (w *testCaseRun) runStep(ctx context.Context, s RequestStep) (*ResponseDifference, error) {
	var got [2]requestResult
	w.runOnBothBrokers(func(i int, side *brokerClient) { got[i] = side.sendWithRetries(ctx, s) })
	w.lines = append(w.lines, TranscriptEntry{Number: s.Number, Request: s.formatAPIAndVersion() + got[0].request.String()})
	if got[0].late != nil && got[1].late != nil {
		w.waiting = append(w.waiting, pendingRequest{s, len(w.lines) - 1, got})
		return nil, ctx.Err()
	}
	w.runOnBothBrokers(func(i int, _ *brokerClient) { got[i] = got[i].awaitPendingResponse(ctx, otherLimit) })
	d := w.compareResponses(s, got, len(w.lines)-1, !s.Reads)
	until := time.Now().Add(w.reread)
	for d != nil && s.Reads && time.Now().Before(until) {
		if err := sleepContext(ctx, rereadEvery); err != nil {
			return nil, err
		}
		w.runOnBothBrokers(func(i int, side *brokerClient) {
			got[i] = side.sendWithRetries(ctx, s).awaitPendingResponse(ctx, otherLimit)
		})
		d = w.compareResponses(s, got, len(w.lines)-1, false)
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if s.Reads {
		d = w.compareResponses(s, got, len(w.lines)-1, true)
	}
	if d != nil {
		return d, nil
	}
	w.runOnBothBrokers(func(i int, side *brokerClient) { side.waitForRequestToTakeEffect(ctx, got[i]) })
	return nil, ctx.Err()
}

// compareResponses compares the two brokers' responses. It returns the first difference that stops
// the test case, or nil. An unexpected difference always stops the test case. An expected difference
// (see known.go) stops it only if the brokers' states have diverged. If tell is true, expected
// differences are also passed to the w.known callback.
func (w *testCaseRun) compareResponses(s RequestStep, got [2]requestResult, line int, tell bool) *ResponseDifference {
	var nodes [2]*messageTreeNode
	for i, side := range w.sides {
		nodes[i] = side.updateStateAndNormaliseResponse(s, got[i])
	}
	w.lines[line].Answer, w.lines[line].Answered = nodes[1].String(), true
	w.lines[line].hereAnswer = nodes[0].String()
	for _, p := range compareMessageTrees(nodes[0], nodes[1]) {
		if p.isErrorMessageWhereKafkaHasNone() {
			continue
		}
		d := &ResponseDifference{
			API: s.API, Version: s.Version, Path: p.path, Here: p.here, There: p.there, near: p.near,
			sent: got[1].sent, answers: [2]kmsg.Response{got[0].response, got[1].response},
			HereAnswer: nodes[0].String(), ThereAnswer: nodes[1].String(),
			Lines: slices.Clone(w.lines), line: line,
		}
		d.Known = findKnownDifference(d)
		if d.Known != nil && tell {
			w.known(d)
		}
		if d.Known == nil || d.Known.ends {
			return d
		}
	}
	return nil
}

// compareBlockedJoinSyncResponses compares the responses that have arrived for blocked JoinGroup and
// SyncGroup requests. If one broker has responded to such a request, the other broker must respond
// too.
func (w *testCaseRun) compareBlockedJoinSyncResponses(ctx context.Context) (*ResponseDifference, error) {
	if err := sleepContext(ctx, pendingRest); err != nil {
		return nil, err
	}
	var still []pendingRequest
	for _, p := range w.waiting {
		if len(p.got[0].late)+len(p.got[1].late) == 0 { // Neither broker has responded.
			still = append(still, p)
			continue
		}
		w.runOnBothBrokers(func(i int, _ *brokerClient) { p.got[i] = p.got[i].awaitPendingResponse(ctx, otherLimit) })
		if d := w.compareResponses(p.step, p.got, p.line, true); d != nil {
			return d, nil
		}
	}
	w.waiting = still
	return nil, ctx.Err()
}

// updateStateAndNormaliseResponse updates the tracked broker state from a response, and returns the response normalised
// for comparison.
func (s *brokerClient) updateStateAndNormaliseResponse(step RequestStep, a requestResult) *messageTreeNode {
	switch {
	case a.late != nil:
		return &messageTreeNode{text: "no answer yet"}
	case errors.Is(a.err, scenario.ErrClosed):
		return &messageTreeNode{text: "the connection is closed"}
	case a.err != nil:
		return &messageTreeNode{text: a.err.Error()}
	}
	if step.learn != nil {
		step.learn(s.view, a.response)
	}
	node := s.view.normaliseMessage(a.response)
	node.addTiming(a.sent, a.took)
	return node
}

// isJoinOrSyncGroup reports whether the broker may delay its response to this API while it waits for
// other group members.
func isJoinOrSyncGroup(api kmsg.Key) bool { return api == kmsg.JoinGroup || api == kmsg.SyncGroup }

// sendWithRetries sends the step's request, and retries it after a retriable error.
func (s *brokerClient) sendWithRetries(ctx context.Context, step RequestStep) requestResult {
	until := time.Now().Add(retryLimit)
	for {
		a := s.sendOnce(ctx, step)
		if a.late != nil || a.err != nil || !passing.MatchString(s.view.normaliseMessage(a.response).String()) || time.Now().After(until) {
			return a
		}
		if sleepContext(ctx, retryEvery) != nil {
			return a
		}
	}
}

func (s *brokerClient) sendOnce(ctx context.Context, step RequestStep) requestResult {
	req := step.buildRequest(s.view)
	a := s.roundTrip(ctx, req, isJoinOrSyncGroup(step.API))
	a.sent, a.request = req, s.view.normaliseMessage(req)
	return a
}

// roundTrip sends a request to this broker. It opens a new connection if the previous one is
// closed or is still waiting for a response.
func (s *brokerClient) roundTrip(ctx context.Context, req kmsg.Request, mayBlock bool) requestResult {
	if s.conn == nil {
		c, err := scenario.Dial(ctx, s.addr, "fuzz")
		if err != nil {
			return requestResult{err: err}
		}
		s.conn, s.all = c, append(s.all, c)
	}
	conn := s.conn
	done := make(chan requestResult, 1)
	go func() {
		began := time.Now()
		resp, err := conn.RoundTrip(req)
		done <- requestResult{response: resp, took: time.Since(began), err: err}
	}()
	limit := stepLimit
	if mayBlock {
		limit = blockAfter
	}
	a := requestResult{late: done}.awaitPendingResponse(ctx, limit)
	if a.late != nil || a.err != nil {
		s.conn = nil
	}
	return a
}

// awaitPendingResponse waits up to limit for a response that is still pending.
func (a requestResult) awaitPendingResponse(ctx context.Context, limit time.Duration) requestResult {
	if a.late == nil {
		return a
	}
	select {
	case got := <-a.late:
		got.request, got.sent = a.request, a.sent
		return got
	case <-time.After(limit):
	case <-ctx.Done():
	}
	return a
}

func (w *testCaseRun) close() {
	for _, s := range w.sides {
		for _, c := range s.all {
			_ = c.Close() // Closing also ends the connection's pending requests.
		}
	}
}

// sleepContext sleeps for d. It returns ctx.Err() if ctx is done first.
func sleepContext(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s RequestStep) formatAPIAndVersion() string {
	return fmt.Sprintf("%s v%d ", s.API.Name(), s.Version)
}
