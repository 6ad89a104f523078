package server

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
)

// delayingHandler is a handler that counts its calls. If the body of a request is a duration, the
// response is delayed by that time, like a Produce response that waits for replication. A negative
// duration causes a panic.
type delayingHandler struct{ calls atomic.Int32 }

func (h *delayingHandler) serve(_ context.Context, call *rpc.Request) (rpc.Response, error) {
	h.calls.Add(1)
	answer := newResponse(call, []byte("alive"))
	if d, _ := time.ParseDuration(string(call.Body)); d != 0 {
		return rpc.Response{Later: func(ctx context.Context) rpc.Response {
			if d < 0 {
				panic("a defect")
			}
			select {
			case <-time.After(d):
			case <-ctx.Done():
			}
			return answer
		}}, nil
	}
	return answer, nil
}

// sendRequestPerWord sends one request for each word, with the word as its body, and returns the number of
// requests. The word "metadata" gives a Metadata request, and every other word gives a Produce
// request.
func (c *client) sendRequestPerWord(words string) (n int32) {
	var frames [][]byte
	for word := range strings.FieldsSeq(words) {
		key := kmsg.Produce
		if word == "metadata" {
			key = kmsg.Metadata
		}
		frames = append(frames, requestFrame(key, n, word))
		n++
	}
	c.send(frames...)
	synctest.Wait()
	return n
}

func TestPendingResponses(t *testing.T) {
	for name, tc := range map[string]struct {
		requests string
		begun    int32 // The number of requests that reach the handler before any time passes.
		took     time.Duration
	}{
		"five wait together and keep their order": {"5s 4s 3s 2s 1s", 5, 5 * time.Second},
		"the sixth waits for the first":           {"1s 1s 1s 1s 1s 1s", 5, 2 * time.Second},
		"another API waits for all":               {"1s 2s metadata 1s", 2, 3 * time.Second},
		"a complete response does not overtake":   {"now 1s now", 3, time.Second},
		"a waiting connection is not idle":        {"150s", 1, 150 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var h delayingHandler
				c := startServer(t, h.serve, func(cfg *Config) { cfg.IdleTimeout = time.Minute }).dial()
				began := time.Now()
				n := c.sendRequestPerWord(tc.requests)
				if got := h.calls.Load(); got != tc.begun {
					t.Errorf("%d requests have begun, want %d", got, tc.begun)
				}
				for i := range n {
					c.wantResponse(i, "alive")
				}
				if took := time.Since(began); took != tc.took {
					t.Errorf("the responses took %v, want %v", took, tc.took)
				}
				c.wantOpen()
			})
		})
	}
}

func TestHangUpEndsPendingResponses(t *testing.T) {
	for _, requests := range []string{"1h", "1h metadata", "1h now", "1h 1h 1h 1h 1h 1h"} {
		synctest.Test(t, func(t *testing.T) {
			r := startServer(t, new(delayingHandler).serve, nil)
			c := r.dial()
			c.sendRequestPerWord(requests)
			c.Close()
			synctest.Wait()
			if n := r.ConnectionCount(); n != 0 {
				t.Errorf("%s: %d connections are left", requests, n)
			}
		})
	}
}

func TestShutdownWritesPendingResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServer(t, new(delayingHandler).serve, nil)
		c := r.dial()
		c.sendRequestPerWord("2s 1s")
		go r.Shutdown(t.Context())
		c.wantResponse(0, "alive")
		c.wantResponse(1, "alive")
		c.wantClosed()
	})
}

func TestDefectInAPendingResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServer(t, new(delayingHandler).serve, nil)
		c := r.dial()
		c.sendRequestPerWord("1s -1s 1s")
		c.wantClosed()
		r.dial().wantOpen()
	})
}
