package server

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
)

// TestPipelinedRequestsAreAnsweredInOrder checks that pipelined requests are handled one at a time
// and answered in order. This is case P15 in docs/evidence/cases.md.
func TestPipelinedRequestsAreAnsweredInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running, handled atomic.Int32
		r := startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
			if running.Add(1) != 1 {
				t.Error("two requests of one connection at once")
			}
			defer running.Add(-1)
			if n := handled.Add(1); n != call.Correlation {
				t.Errorf("request %d handled as number %d", call.Correlation, n)
			}
			time.Sleep(time.Millisecond)
			return echo(ctx, call)
		}, nil)
		c := r.dial()
		const n = 200
		go func() {
			for i := range n {
				if _, err := c.Write(requestFrame(kmsg.Produce, int32(i+1), fmt.Sprint("body ", i+1))); err != nil {
					t.Errorf("send %d: %v", i+1, err)
					return
				}
			}
		}()
		for i := range n {
			c.wantResponse(int32(i+1), fmt.Sprint("body ", i+1))
		}
	})
}

func TestSmallAnswersLeaveTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		r := startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
			if call.Correlation == 1 {
				<-release
			}
			return echo(ctx, call)
		}, nil)
		c := r.dial()
		c.send(requestFrame(kmsg.Metadata, 1, "a"), requestFrame(kmsg.Metadata, 2, "b"), requestFrame(kmsg.Metadata, 3, "c"))
		synctest.Wait()
		close(release)
		synctest.Wait()
		// The server must have sent the three responses together, so one read must return them all.
		b := make([]byte, 1000)
		if n, err := c.Read(b); err != nil || n != 3*9 {
			t.Errorf("first read has %d bytes, %v, want 27", n, err)
		}
	})
}

// TestHeldAnswersDoNotWaitForASlowOne checks that the server sends a buffered response as soon as the
// handler of the next request begins to wait.
func TestHeldAnswersDoNotWaitForASlowOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
			if call.Correlation == 2 {
				select {
				case <-time.After(time.Minute):
				case <-ctx.Done():
				}
			}
			return echo(ctx, call)
		}, nil)
		c := r.dial()
		began := time.Now()
		c.send(requestFrame(kmsg.Metadata, 1, "quick"), requestFrame(kmsg.Fetch, 2, "slow"))
		c.wantResponse(1, "quick")
		if took := time.Since(began); took > 0 {
			t.Errorf("the first answer took %v", took)
		}
		c.wantResponse(2, "slow")
	})
}

func TestHangUpEndsTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cause error
		r := startServer(t, func(ctx context.Context, _ *rpc.Request) (rpc.Response, error) {
			ctx, cancel := context.WithTimeout(ctx, time.Hour)
			defer cancel()
			<-ctx.Done()
			cause = context.Cause(ctx)
			return rpc.Response{}, ctx.Err()
		}, nil)
		c := r.dial()
		began := time.Now()
		c.send(requestFrame(kmsg.Fetch, 1, ""))
		synctest.Wait()
		c.Close()
		synctest.Wait()
		if !errors.Is(cause, io.EOF) || time.Since(began) != 0 {
			t.Errorf("the wait ended by %v after %v", cause, time.Since(began))
		}
		if n := r.ConnectionCount(); n != 0 {
			t.Errorf("%d connections are left", n)
		}
	})
}

// TestHangUpEndsTheWaitOfABusyClient has a wait that follows another at once, so its watcher starts late.
func TestHangUpEndsTheWaitOfABusyClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan time.Time, 1)
		r := startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
			wait := time.Millisecond
			if call.Correlation == 2 {
				wait = time.Hour
				defer func() { ended <- time.Now() }()
			}
			select {
			case <-time.After(wait):
			case <-ctx.Done():
			}
			return echo(ctx, call)
		}, nil)
		c := r.dial()
		began := time.Now()
		c.send(requestFrame(kmsg.Fetch, 1, ""))
		c.wantResponse(1, "")
		c.send(requestFrame(kmsg.Fetch, 2, ""))
		synctest.Wait()
		c.Close()
		if took := (<-ended).Sub(began); took != 100*time.Millisecond {
			t.Errorf("the wait ended after %v", took)
		}
	})
}

// TestReadAheadLosesNothing sends more requests while a handler waits. The disconnectWatcher reads
// their first byte, and the test checks that this byte still reaches the request parser.
func TestReadAheadLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
				t.Errorf("request %d: %v", call.Correlation, context.Cause(ctx))
			}
			return echo(ctx, call)
		}, nil)
		c := r.dial()
		c.send(requestFrame(kmsg.Fetch, 1, "one"))
		synctest.Wait()
		second := requestFrame(kmsg.Fetch, 2, "two")
		c.send(second[:1])
		synctest.Wait()
		c.send(second[1:], requestFrame(kmsg.Fetch, 3, "three"))
		c.wantResponse(1, "one")
		c.wantResponse(2, "two")
		c.wantResponse(3, "three")
		c.wantOpenAfter(time.Hour / 10)
	})
}

func (c *client) wantOpenAfter(d time.Duration) {
	time.Sleep(d)
	c.wantOpen()
}

// TestNoAnswer checks that a request with acks=0 gets no response, so the next response belongs to
// the following request. This is case P01 in docs/evidence/cases.md.
func TestNoAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
			if call.Key == kmsg.Produce.Int16() {
				return rpc.Response{None: true}, nil
			}
			return echo(ctx, call)
		}, nil)
		c := r.dial()
		c.send(requestFrame(kmsg.Produce, 1, "acks=0"), requestFrame(kmsg.Metadata, 2, "m"))
		c.wantResponse(2, "m")
	})
}

// TestBrokenPeers checks that an invalid request closes only its own connection, and that the server
// logs a warning with the peer's address. This includes the cases O03 and O13 in
// docs/evidence/cases.md.
func TestBrokenPeers(t *testing.T) {
	giant := binary.BigEndian.AppendUint32(nil, 1<<31-1)
	longID := requestFrame(kmsg.Metadata, 1, "")
	binary.BigEndian.PutUint16(longID[12:], 30000)
	for name, tc := range map[string]struct {
		send []byte
		line string
	}{
		"a frame of 2 GiB":           {giant, "socket.request.max.bytes"},
		"a negative size":            {[]byte{0xff, 0xff, 0xff, 0xff}, "fewer than a request has"},
		"a size of zero":             {[]byte{0, 0, 0, 0}, "fewer than a request has"},
		"TLS on a plain port":        {[]byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"), "TLS handshake"},
		"a client id of 30000 bytes": {longID, "client id of length 30000"},
		"an unknown API":             {requestFrame(999, 1, ""), "unknown API key"},
		"an API refused by Serve":    {requestFrame(kmsg.StopReplica, 1, ""), "StopReplica (API key 5) is not served"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
					if call.Key == kmsg.StopReplica.Int16() {
						return rpc.Response{}, &api.UnsupportedAPIError{Key: call.Key, Min: -1, Max: -1}
					}
					return echo(ctx, call)
				}, nil)
				bystander := r.dial()
				bystander.wantOpen()
				c := r.dial()
				c.send(tc.send)
				c.wantClosed()
				bystander.wantOpen()
				if log := r.log.String(); !strings.Contains(log, "level=WARN") || !strings.Contains(log, tc.line) || !strings.Contains(log, "peer=127.0.0.1:") {
					t.Errorf("log has no warning with %q and the peer:\n%s", tc.line, log)
				}
			})
		})
	}
}

// TestGoodRequestBeforeABadOneIsAnswered checks that the server answers a valid request before it
// closes the connection because of the invalid request that follows.
func TestGoodRequestBeforeABadOneIsAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startServer(t, echo, nil).dial()
		c.send(requestFrame(kmsg.Metadata, 1, "good"), requestFrame(999, 2, ""))
		c.wantResponse(1, "good")
		c.wantClosed()
	})
}

func TestUnsupportedVersionIsLoggedWithItsClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServer(t, new(api.HandlerEnv).Serve, nil)
		c := r.dial()
		frame := requestFrame(kmsg.Fetch, 1, "\x00")
		binary.BigEndian.PutUint16(frame[6:], 77)
		c.send(frame)
		c.wantClosed()
		log := r.log.String()
		for _, want := range []string{"api=Fetch", "version=77", "client_id=test", "peer=127.0.0.1:"} {
			if !strings.Contains(log, want) {
				t.Errorf("no %s in %s", want, log)
			}
		}
	})
}

func TestIdleConnectionsAreClosed(t *testing.T) {
	for name, send := range map[string][]byte{
		"after nothing":        nil,
		"after half a size":    {0, 0},
		"after half a request": requestFrame(kmsg.Metadata, 1, "abc")[:10],
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startServer(t, echo, nil).dial()
				began := time.Now()
				c.send(send)
				c.wantClosed()
				if took := time.Since(began); took != 10*time.Minute {
					t.Errorf("closed after %v", took)
				}
			})
		})
	}
	t.Run("but not while a handler works", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
				select {
				case <-time.After(25 * time.Minute):
					return echo(ctx, call)
				case <-ctx.Done():
					return rpc.Response{}, context.Cause(ctx)
				}
			}, nil).dial()
			c.send(requestFrame(kmsg.JoinGroup, 1, "patience"))
			c.wantResponse(1, "patience")
		})
	})
}

func TestResponseThatDoesNotMove(t *testing.T) {
	large := strings.Repeat("x", 1<<20)
	handler := func(_ context.Context, call *rpc.Request) (rpc.Response, error) {
		return newResponse(call, []byte(large)), nil
	}
	t.Run("closes", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r := startServer(t, handler, nil)
			c := r.dial()
			c.send(requestFrame(kmsg.Fetch, 1, ""))
			synctest.Sleep(10*time.Minute - 1)
			if r.ConnectionCount() != 1 {
				t.Fatal("closed too early")
			}
			synctest.Sleep(time.Nanosecond)
			if r.ConnectionCount() != 0 {
				t.Error("still open")
			}
		})
	})
	t.Run("but a slow one may take its time", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := startServer(t, handler, nil).dial()
			c.send(requestFrame(kmsg.Fetch, 1, ""))
			b := make([]byte, 50_000)
			for got := 0; got < 8+len(large); {
				time.Sleep(9 * time.Minute)
				n, err := c.Read(b)
				if err != nil {
					t.Fatalf("after %d bytes: %v", got, err)
				}
				got += n
			}
			c.send(requestFrame(kmsg.Fetch, 2, ""))
			c.wantResponse(2, large)
		})
	})
}

func TestThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
			a, err := echo(ctx, call)
			if call.Correlation == 1 {
				a.Throttle = 5 * time.Second
			}
			return a, err
		}, nil)
		c := r.dial()
		began := time.Now()
		c.send(requestFrame(kmsg.Produce, 1, "too much"), requestFrame(kmsg.Metadata, 2, "next"))
		c.wantResponse(1, "too much")
		if took := time.Since(began); took != 0 {
			t.Errorf("the throttled answer took %v", took)
		}
		c.wantResponse(2, "next")
		if took := time.Since(began); took != 5*time.Second {
			t.Errorf("the next answer took %v", took)
		}

		c = r.dial()
		c.send(requestFrame(kmsg.Produce, 1, "too much"))
		c.wantResponse(1, "too much")
		c.Close()
		synctest.Wait()
		if n := r.ConnectionCount(); n != 1 {
			t.Errorf("%d connections: a muted one does not see that its client left", n)
		}
	})
}

func TestCloseAfterTheAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
			a, err := echo(ctx, call)
			a.Close = true
			return a, err
		}, nil).dial()
		c.send(requestFrame(kmsg.SASLHandshake, 1, "no"))
		c.wantResponse(1, "no")
		c.wantClosed()
	})
}

func TestDefectCostsOneConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := prometheus.NewRegistry()
		metrics := NewMetrics(registry)
		r := startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
			switch call.Correlation {
			case 1:
				panic("BUG: test: 7 is not 8")
			case 2: // Panic while the disconnectWatcher reads from the socket.
				ctx.Done()
				time.Sleep(time.Second)
				panic("BUG: test: 7 is not 9")
			}
			return echo(ctx, call)
		}, func(c *Config) { c.Metrics = metrics })
		bystander := r.dial()
		bystander.wantOpen()
		for i := range int32(2) {
			c := r.dial()
			c.send(requestFrame(kmsg.Metadata, i+1, ""))
			c.wantClosed()
		}
		bystander.wantOpen()
		if n := metricValue(t, registry, "moldau_server_panics_total"); n != 2 {
			t.Errorf("%v panics counted", n)
		}
		log := r.log.String()
		for _, want := range []string{"level=ERROR", "7 is not 8", "7 is not 9", "conn_test.go"} {
			if !strings.Contains(log, want) {
				t.Errorf("no %q in the log", want)
			}
		}
	})
}

// TestHalfRequestsLeaveNothing checks that a client that disconnects in the middle of a request leaves
// no connection, goroutine or reserved memory. Only a request of which 64 KiB have arrived reserves
// memory. The test covers case O09 in docs/evidence/cases.md.
func TestHalfRequestsLeaveNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // synctest panics if a goroutine leaks.
		r := startServer(t, echo, nil)
		frame := requestFrame(kmsg.Metadata, 1, strings.Repeat("x", 100_000))
		var reserved int64
		for i := range 1000 {
			c := r.dial()
			c.Write(frame[:i*100])
			synctest.Wait()
			reserved = max(reserved, r.arriving.mu.used)
			c.Close()
		}
		if reserved == 0 {
			t.Error("no request reserved memory")
		}
		synctest.Wait()
		if n := r.ConnectionCount(); n != 0 {
			t.Errorf("%d connections are left", n)
		}
		if n := r.arriving.mu.used + r.frames.usedBytes() + r.decoding.usedBytes(); n != 0 {
			t.Errorf("%d bytes of the budget are lost", n)
		}
	})
}

func TestAnswerIsReleasedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var made, released atomic.Int32
		r := startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
			made.Add(1)
			a := newResponse(call, make([]byte, 100_000))
			a.Release = func() { released.Add(1) }
			if call.Key == kmsg.Fetch.Int16() {
				select {
				case <-ctx.Done(): // Respond although the client has disconnected.
				case <-time.After(time.Hour):
				}
			}
			return a, nil
		}, nil)
		c := r.dial()
		c.send(requestFrame(kmsg.Metadata, 1, ""))
		c.wantResponse(1, string(make([]byte, 100_000)))
		c.send(requestFrame(kmsg.Metadata, 2, "")) // The client does not read this response.
		synctest.Wait()
		c.Close()
		c = r.dial()
		c.send(requestFrame(kmsg.Fetch, 3, ""))
		synctest.Wait()
		c.Close()
		c = r.dial()
		c.send(requestFrame(kmsg.Produce, 4, string(make([]byte, 1<<20)))[:500_000]) // The handler responds to this incomplete request.
		synctest.Wait()
		c.Close() // The rest of the request never arrives.
		synctest.Wait()
		if made.Load() != 4 || released.Load() != 4 {
			t.Errorf("%d answers, %d released", made.Load(), released.Load())
		}
	})
}

func TestIdleConnectionHoldsNoBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServer(t, echo, nil)
		c := r.dial()
		for i := range int32(3) {
			c.send(requestFrame(kmsg.Produce, i, strings.Repeat("x", 300_000)))
			c.wantResponse(i, strings.Repeat("x", 300_000))
		}
		synctest.Wait()
		for conn := range r.mu.conns {
			if conn.in.Buffered() != 0 || conn.out.held != nil {
				t.Errorf("holds %d bytes in, %v out", conn.in.Buffered(), conn.out.held)
			}
		}
		if n := r.arriving.mu.used + r.frames.usedBytes() + r.decoding.usedBytes(); n != 0 {
			t.Errorf("%d bytes of the budget are held by a silent connection", n)
		}
	})
}
