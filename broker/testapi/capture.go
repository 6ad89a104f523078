package testapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
)

// An injected fault with the action "observe" or "hold" stores the requests that match it. These
// constants limit the memory for those requests. Requests that the fault still holds are kept beyond
// maxCapturedRequests, but there is at most one per connection.
const (
	maxCapturedRequests  = 100
	maxCapturedBodyBytes = 256 << 10
)

type capturedRequest struct {
	Number   int          `json:"number" doc:"Counts the requests of the fault, from 1."`
	API      string       `json:"api"`
	ClientID string       `json:"clientId"`
	Peer     string       `json:"peer" doc:"The client's address, which is different for each connection."`
	Node     int          `json:"node"`
	Body     any          `json:"body" doc:"The request; null if its JSON has more than 256 KiB."`
	Records  []jsonRecord `json:"records,omitzero" doc:"The records of a Produce request."`
	Encoding string       `json:"encoding,omitzero" doc:"base64 if one of the records is not UTF-8. Otherwise they are text."`
	Held     bool         `json:"held"`

	hold *heldRequestHandle // Nil if the request is only observed.
}

// heldRequestHandle belongs to a Kafka request that a test is holding back. It passes the test's
// decisions from the HTTP API to the goroutine that serves the request.
type heldRequestHandle struct {
	ctx       context.Context // Ends when the request is no longer held.
	decisions chan heldRequestDecision
}

func (r capturedRequest) isHeld() bool { return r.hold != nil && r.hold.ctx.Err() == nil }

// requestRecorder stores the requests that have matched a fault. It is safe for concurrent use.
type requestRecorder struct {
	released chan struct{} // Closed by release, when the fault is removed.
	release  func()

	mu struct {
		sync.Mutex

		count    int
		requests []capturedRequest
	}
}

func newRequestRecorder() *requestRecorder {
	released := make(chan struct{})
	return &requestRecorder{released: released, release: sync.OnceFunc(func() { close(released) })}
}

func (c *requestRecorder) add(r *testcluster.Request, hold *heldRequestHandle) {
	captured := capturedRequest{API: r.Key().Name(), ClientID: r.ClientID, Peer: r.Peer.String(), Node: r.Node, hold: hold}
	if body, err := json.Marshal(r.Body); err == nil && len(body) <= maxCapturedBodyBytes {
		captured.Body = json.RawMessage(body)
	}
	if produce, ok := r.Body.(*kmsg.ProduceRequest); ok {
		if records, err := testcluster.DecodeProducedRecords(produce, maxCapturedBodyBytes); err == nil {
			list, err := recordEncodingInput{}.encodeRecords(records)
			if err != nil {
				captured.Encoding = "base64"
				list, _ = recordEncodingInput{captured.Encoding}.encodeRecords(records) // Base64 carries all bytes.
			}
			captured.Records = list.Records
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.count++
	captured.Number = c.mu.count
	c.mu.requests = slices.DeleteFunc(append(c.mu.requests, captured), func(old capturedRequest) bool {
		return old.Number <= c.mu.count-maxCapturedRequests && !old.isHeld()
	})
}

func (c *requestRecorder) list() (count int, requests []capturedRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	requests = append([]capturedRequest{}, c.mu.requests...)
	for i, r := range requests {
		requests[i].Held = r.isHeld()
	}
	return c.mu.count, requests
}

type heldRequestDecision struct {
	faultIDInput
	Number int          `json:"number" min:"1" doc:"The number of the request."`
	Action string       `json:"action" enum:"pass,serve,respond,drop" doc:"pass: stop holding. serve: let the broker process the request, return its response here and keep holding. respond: send a response. drop: close the connection."`
	Body   kafkaMessage `json:"body,omitzero" doc:"With pass and serve: fields to replace in the request. With respond: fields to replace in the response from serve, or in an empty response."`

	result chan heldRequestResult
}

type heldRequestResult struct {
	response json.RawMessage
	err      error
}

// holdRequest implements the fault action "hold". It blocks a Kafka request and applies the
// decisions that the test sends over HTTP, until a decision finishes the request.
func (c *requestRecorder) holdRequest(ctx context.Context, r *testcluster.Request) (kmsg.Response, error) {
	ctx, endHold := context.WithCancel(ctx)
	defer endHold()
	hold := &heldRequestHandle{ctx, make(chan heldRequestDecision)}
	c.add(r, hold)
	held := heldRequest{request: r}
	for {
		select {
		case d := <-hold.decisions:
			var result heldRequestResult
			if result.err = held.applyDecision(ctx, d); result.err == nil {
				result.response, result.err = json.Marshal(held.response)
			}
			if held.finished {
				endHold()
			}
			if d.result <- result; held.finished {
				return held.response, held.closeReason
			}
		case <-c.released:
			return held.response, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// heldRequest is a Kafka request that is paused until the test decides how to answer it. Only the
// goroutine of its connection uses it.
type heldRequest struct {
	request     *testcluster.Request
	response    kmsg.Response // If it stays nil, the broker answers.
	served      bool
	finished    bool
	closeReason error
}

func (h *heldRequest) applyDecision(ctx context.Context, d heldRequestDecision) error {
	switch {
	case d.Action == "drop":
		h.finished, h.closeReason = true, errors.New("the test has dropped the request")
		return nil
	case d.Action == "respond":
		response := cmp.Or(h.response, h.request.Body.ResponseKind())
		if err := d.Body.copyIntoStruct(response); err != nil {
			return err
		}
		h.finished, h.response = true, response
		return nil
	case h.served && (d.Action == "serve" || len(d.Body) > 0):
		return errors.New("the broker has already processed this request")
	}
	version := h.request.Body.GetVersion()
	err := d.Body.copyIntoStruct(h.request.Body)
	h.request.Body.SetVersion(version) // The client could not read a response in another version.
	if err != nil {
		return err
	}
	if d.Action == "serve" {
		h.served = true
		h.response, h.closeReason = h.request.Serve(ctx)
	}
	h.finished = d.Action == "pass" || h.closeReason != nil
	return h.closeReason
}

func (c operationContext) applyHeldRequestDecision(d heldRequestDecision) (kafkaResponse, error) {
	state, err := c.describeFault(d.faultIDInput)
	if err != nil {
		return kafkaResponse{}, err
	}
	d.result = make(chan heldRequestResult, 1)
	if i := slices.IndexFunc(state.Requests, func(r capturedRequest) bool { return r.Number == d.Number && r.Held }); i >= 0 {
		hold := state.Requests[i].hold
		select {
		case hold.decisions <- d:
			result := <-d.result
			return kafkaResponse{result.response}, result.err
		case <-hold.ctx.Done():
		}
	}
	return kafkaResponse{}, testcluster.NotFoundError(fmt.Sprintf("fault %d does not hold request %d; its client may have disconnected", d.ID, d.Number))
}
