package server

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
)

// TestLargeProduceIsHandledWhileItArrives checks that the handler gets the first bytes of a large
// Produce request before the client has sent the last bytes.
func TestLargeProduceIsHandledWhileItArrives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		seen := 0
		r := startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
			if call.Stream == nil {
				return echo(ctx, call)
			}
			for call.Stream.RemainingFrameBytes() > 0 {
				n := min(10_000, call.Stream.RemainingFrameBytes())
				if _, err := call.Stream.Peek(n); err != nil {
					return rpc.Response{}, err
				}
				call.Stream.DiscardPeekedBytes(n)
				seen += n
			}
			select { // Waiting on ctx starts the detection of disconnects.
			case <-time.After(time.Second):
				return newResponse(call, []byte("done")), nil
			case <-ctx.Done():
				return rpc.Response{}, ctx.Err()
			}
		}, nil)
		c := r.dial()
		body := strings.Repeat("x", 1<<20)
		frame := requestFrame(kmsg.Produce, 1, body)
		c.send(frame[:600_000])
		synctest.Wait()
		if seen < 500_000 || seen > 600_000 {
			t.Errorf("the handler has seen %d bytes of 600000", seen)
		}
		c.send(frame[600_000:], requestFrame(kmsg.Metadata, 2, "next"))
		c.wantResponse(1, "done")
		c.wantResponse(2, "next")
		if seen != len(body) {
			t.Errorf("the handler has seen %d bytes of %d", seen, len(body))
		}
		synctest.Wait()
		if n := r.frames.usedBytes(); n != 0 {
			t.Errorf("%d bytes of the budget are held", n)
		}
	})
}

// TestHangUpInTheMiddle checks that a handler notices when the client disconnects during or after a
// large request. During the request, the handler's read fails. After the request, the handler's
// context is canceled.
func TestHangUpInTheMiddle(t *testing.T) {
	for name, tc := range map[string]struct {
		sent int
		want error
	}{
		"in the middle": {600_000, io.ErrUnexpectedEOF},
		"behind it":     {-1, io.EOF},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var saw error
				r := startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
					ctx, cancel := context.WithTimeout(ctx, time.Hour) // This calls ctx.Done before the whole request has arrived.
					defer cancel()
					if _, saw = readRequestBody(call); saw == nil {
						<-ctx.Done()
						saw = context.Cause(ctx)
					}
					return rpc.Response{}, saw
				}, nil)
				c := r.dial()
				frame := requestFrame(kmsg.Produce, 1, strings.Repeat("x", 1<<20))
				if tc.sent > 0 {
					frame = frame[:tc.sent]
				}
				c.send(frame)
				synctest.Wait()
				c.Close()
				synctest.Wait()
				if !errors.Is(saw, tc.want) || r.ConnectionCount() != 0 {
					t.Errorf("the handler saw %v, %d connections left", saw, r.ConnectionCount())
				}
			})
		})
	}
}

// TestUnreadRequestIsSkipped checks that the server parses the next request correctly after a handler
// has answered a large request without reading its body.
func TestUnreadRequestIsSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
			if call.Stream != nil {
				return newResponse(call, []byte("refused")), nil
			}
			return echo(ctx, call)
		}, nil)
		c := r.dial()
		c.sendAsync(requestFrame(kmsg.Produce, 1, strings.Repeat("x", 3<<20)), requestFrame(kmsg.Metadata, 2, "next"))
		c.wantResponse(1, "refused")
		c.wantResponse(2, "next")
	})
}
