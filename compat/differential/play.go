package differential

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat"
)

// Time limits.
const (
	worldLimit  = 3 * time.Minute
	stepLimit   = 20 * time.Second
	blockAfter  = 300 * time.Millisecond // A JoinGroup or SyncGroup that takes longer is considered blocked.
	otherLimit  = 3 * time.Second        // How long to wait for the second broker after the first responds.
	retryLimit  = 5 * time.Second        // How long to repeat a request after a retriable error.
	retryEvery  = 20 * time.Millisecond
	rereadEvery = 150 * time.Millisecond
	pendingRest = 60 * time.Millisecond // Time allowed for a blocked request to complete after another request.
	configRest  = 120 * time.Millisecond
)

// passing matches the names of retriable error codes.
var passing = regexp.MustCompile(`\b(COORDINATOR_LOAD_IN_PROGRESS|COORDINATOR_NOT_AVAILABLE|NOT_COORDINATOR|CONCURRENT_TRANSACTIONS)\b`)

// brokerSide holds the connections and state for one of the two brokers during a test case.
type brokerSide struct {
	addr string
	view *view
	conn *compat.Conn
	all  []*compat.Conn
}

// answer is the result of sending one request to one broker.
type answer struct {
	request  *valueNode
	sent     kmsg.Request
	response kmsg.Response
	err      error
	late     chan answer // Set if the response is still pending; delivers it later.
}

// world is one running test case: a sequence of requests sent to both brokers.
type world struct {
	sides   [2]*brokerSide
	reread  time.Duration // How long to wait for the two brokers' responses to match.
	waiting []pendingStep
	lines   []Line
	known   func(*Difference)
}

// pendingStep is a request that neither broker has responded to yet.
type pendingStep struct {
	step Step
	line int
	sent [2]kmsg.Request
	late [2]chan answer
	got  [2]*answer
}

// Line is one entry in the transcript of a test case: a request and its response as text.
type Line struct {
	Number   int
	Request  string
	Answer   string // The response of both brokers.
	Answered bool
}

func newWorld(here, there, prefix string, base int64, reread time.Duration, known func(*Difference)) *world {
	return &world{
		sides: [2]*brokerSide{
			{addr: here, view: newView(prefix, base)},
			{addr: there, view: newView(prefix, base)},
		},
		reread: reread, known: known,
	}
}

// onBothBrokers calls do concurrently for both brokers and waits for both calls to return.
func (w *world) onBothBrokers(do func(i int, s *brokerSide)) {
	var wg sync.WaitGroup
	for i, s := range w.sides {
		wg.Go(func() { do(i, s) })
	}
	wg.Wait()
}

// runSteps sends the requests to both brokers in order, and stops early if their responses differ.
func (w *world) runSteps(ctx context.Context, steps []Step) (*Difference, error) {
	ctx, cancel := context.WithTimeout(ctx, worldLimit)
	defer cancel()
	defer w.close()
	defer w.cleanUp(ctx)
	for _, s := range steps {
		d, err := w.runStep(ctx, s)
		if d == nil && err == nil && len(w.waiting) > 0 {
			d, err = w.checkPendingRequests(ctx)
		}
		if d != nil || err != nil {
			return d, err
		}
	}
	return nil, nil
}

func (w *world) runStep(ctx context.Context, s Step) (*Difference, error) {
	var got [2]answer
	w.onBothBrokers(func(i int, side *brokerSide) { got[i] = side.sendWithRetries(ctx, s) })
	if got[0].late != nil && got[1].late != nil {
		w.lines = append(w.lines, Line{Number: s.Number, Request: s.title() + got[0].request.String()})
		w.waiting = append(w.waiting, pendingStep{step: s, line: len(w.lines) - 1, sent: [2]kmsg.Request{got[0].sent, got[1].sent}, late: [2]chan answer{got[0].late, got[1].late}})
		return nil, ctx.Err()
	}
	w.onBothBrokers(func(i int, _ *brokerSide) { got[i] = got[i].wait(ctx, otherLimit) })
	w.lines = append(w.lines, Line{Number: s.Number, Request: s.title() + got[0].request.String()})
	d := w.compareResponses(s, got, len(w.lines)-1, !s.Reads)
	until := time.Now().Add(w.reread)
	for d != nil && s.Reads && time.Now().Before(until) {
		if err := pause(ctx, rereadEvery); err != nil {
			return nil, err
		}
		w.onBothBrokers(func(i int, side *brokerSide) { got[i] = side.sendWithRetries(ctx, s).wait(ctx, otherLimit) })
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
	w.onBothBrokers(func(i int, side *brokerSide) { side.awaitChangesVisible(ctx, got[i]) })
	return nil, ctx.Err()
}

// compareResponses compares the two brokers' responses and returns the first difference that is not
// listed in known.go. If tell is true, it passes the listed differences to the w.known
// callback.
func (w *world) compareResponses(s Step, got [2]answer, line int, tell bool) *Difference {
	var nodes [2]*valueNode
	for i, side := range w.sides {
		nodes[i] = side.processResponse(s, got[i])
	}
	w.lines[line].Answer, w.lines[line].Answered = nodes[1].String(), true
	for _, p := range compareNodes(nodes[0], nodes[1]) {
		if p.isExtraErrorMessage() {
			continue
		}
		d := &Difference{
			API: s.API, Version: s.Version, Path: p.path, Here: p.here, There: p.there, near: p.near,
			sent: got[1].sent, answers: [2]kmsg.Response{got[0].response, got[1].response},
			HereAnswer: nodes[0].String(), ThereAnswer: nodes[1].String(),
			Lines: append([]Line(nil), w.lines...), line: line,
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

// checkPendingRequests checks whether any blocked requests have received a response. If one broker has
// responded to a request, the other broker must respond too.
func (w *world) checkPendingRequests(ctx context.Context) (*Difference, error) {
	if err := pause(ctx, pendingRest); err != nil {
		return nil, err
	}
	var still []pendingStep
	for i, p := range w.waiting {
		if !p.hasResponse() {
			still = append(still, p)
			continue
		}
		var got [2]answer
		w.onBothBrokers(func(i int, _ *brokerSide) {
			got[i] = p.awaitResponse(ctx, i)
			got[i].sent = p.sent[i]
		})
		if d := w.compareResponses(p.step, got, p.line, true); d != nil {
			w.waiting = append(still, w.waiting[i+1:]...)
			return d, nil
		}
	}
	w.waiting = still
	return nil, ctx.Err()
}

// hasResponse reports whether one of the brokers has answered.
func (p *pendingStep) hasResponse() bool {
	for i := range p.late {
		if p.got[i] != nil {
			return true
		}
		select {
		case a := <-p.late[i]:
			p.got[i] = &a
			return true
		default:
		}
	}
	return false
}

func (p *pendingStep) awaitResponse(ctx context.Context, i int) answer {
	if p.got[i] != nil {
		return *p.got[i]
	}
	return answer{late: p.late[i]}.wait(ctx, otherLimit)
}

// processResponse updates the tracked broker state from a response, and returns the response normalised
// for comparison.
func (s *brokerSide) processResponse(step Step, a answer) *valueNode {
	switch {
	case a.late != nil:
		return &valueNode{text: "no answer yet"}
	case errors.Is(a.err, compat.ErrClosed):
		return &valueNode{text: "the connection is closed"}
	case a.err != nil:
		return &valueNode{text: a.err.Error()}
	}
	if step.learn != nil {
		step.learn(s.view, a.response)
	}
	return s.view.normalise(a.response)
}

// isBlockingAPI reports whether a request of this API may wait for other members.
func isBlockingAPI(api kmsg.Key) bool { return api == kmsg.JoinGroup || api == kmsg.SyncGroup }

// sendWithRetries sends the step's request, and retries it after a retriable error.
func (s *brokerSide) sendWithRetries(ctx context.Context, step Step) answer {
	until := time.Now().Add(retryLimit)
	for {
		a := s.sendOnce(ctx, step)
		if a.late != nil || a.err != nil || !passing.MatchString(s.view.normalise(a.response).String()) || time.Now().After(until) {
			return a
		}
		if pause(ctx, retryEvery) != nil {
			return a
		}
	}
}

func (s *brokerSide) sendOnce(ctx context.Context, step Step) answer {
	req := step.request(s.view)
	a := s.exchange(ctx, req, isBlockingAPI(step.API))
	a.sent, a.request = req, s.view.normalise(req)
	return a
}

// exchange sends a request to this broker. It opens a new connection if the previous one is
// closed or is still waiting for a response.
func (s *brokerSide) exchange(ctx context.Context, req kmsg.Request, mayBlock bool) answer {
	if s.conn == nil {
		c, err := compat.Dial(ctx, s.addr, "fuzz")
		if err != nil {
			return answer{err: err}
		}
		s.conn, s.all = c, append(s.all, c)
	}
	conn := s.conn
	done := make(chan answer, 1)
	go func() {
		resp, err := conn.Do(req)
		done <- answer{response: resp, err: err}
	}()
	limit := stepLimit
	if mayBlock {
		limit = blockAfter
	}
	a := answer{late: done}.wait(ctx, limit)
	if a.late != nil || a.err != nil {
		s.conn = nil
	}
	return a
}

// wait waits up to limit for a response that is still pending.
func (a answer) wait(ctx context.Context, limit time.Duration) answer {
	if a.late == nil {
		return a
	}
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case got := <-a.late:
		got.request, got.sent = a.request, a.sent
		return got
	case <-timer.C:
	case <-ctx.Done():
	}
	return a
}

func (w *world) close() {
	for _, s := range w.sides {
		for _, c := range s.all {
			_ = c.Close() // Closing also ends the connection's pending requests.
		}
	}
}

// pause sleeps for d. It returns ctx.Err() if ctx is done first.
func pause(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s Step) title() string { return fmt.Sprintf("%s v%d ", s.API.Name(), s.Version) }
