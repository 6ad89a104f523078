package server

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol"
)

func TestMaxConnections(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"of the broker":   func(c *Config) { c.MaxConnections = 2 },
		"of the listener": func(c *Config) { c.PerListener = map[string]ListenerLimits{c.Listeners[0].Name: {MaxConnections: 2}} },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startServer(t, echo, change)
				first, second := r.dial(), r.dial()
				first.wantOpen()
				second.wantOpen()
				third := r.dial() // As in Kafka, this connection waits.
				third.send(requestFrame(kmsg.Metadata, 1, "at last"))
				synctest.Wait()
				if n := r.ConnectionCount(); n != 2 {
					t.Fatalf("%d connections", n)
				}
				first.Close()
				third.wantResponse(1, "at last")
			})
		})
	}
}

func TestMaxConnectionsPerIP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := prometheus.NewRegistry()
		r := startServer(t, echo, func(c *Config) {
			c.MaxConnectionsPerIP = 1
			c.PerIPOverrides = map[string]int{"10.0.0.2": 2, "10.0.0.3": 0}
			c.Metrics = NewMetrics(reg)
		})
		first := r.dialFrom("10.0.0.1")
		first.wantOpen()
		r.dialFrom("10.0.0.1").wantClosed()
		r.dialFrom("10.0.0.2").wantOpen()
		r.dialFrom("10.0.0.2").wantOpen()
		r.dialFrom("10.0.0.2").wantClosed()
		r.dialFrom("10.0.0.3").wantClosed()
		first.wantOpen()
		first.Close()
		synctest.Wait()
		r.dialFrom("10.0.0.1").wantOpen()
		if n := metricValue(t, reg, "moldau_server_connections_rejected_total"); n != 3 {
			t.Errorf("%v refused", n)
		}
	})
}

func TestAcceptRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServer(t, echo, func(c *Config) { c.AcceptRate = 10 })
		began := time.Now()
		for range 35 {
			r.dial().wantOpen()
		}
		// The server accepts ten connections at once, and then ten each second.
		if took := time.Since(began).Round(10 * time.Millisecond); took != 2500*time.Millisecond {
			t.Errorf("35 connections took %v", took)
		}
	})
}

func TestAcceptFailuresPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServer(t, echo, func(c *Config) {
			listen := c.Listen
			c.Listen = func(network, address string) (net.Listener, error) {
				l, err := listen(network, address)
				return &failingListener{Listener: l, left: 5}, err
			}
		})
		r.dial().wantOpen()
		if log := r.log.String(); !strings.Contains(log, "cannot accept connections") || !strings.Contains(log, "no descriptor left") {
			t.Errorf("no line about it: %s", log)
		}
	})
}

// failingListener is a listener whose first calls of Accept fail. left is the number of remaining failures.
type failingListener struct {
	net.Listener
	left int
}

func (f *failingListener) Accept() (net.Conn, error) {
	if f.left > 0 {
		f.left--
		return nil, errors.New("no descriptor left")
	}
	return f.Listener.Accept()
}

func TestRequestLimits(t *testing.T) {
	const sasl = "SASL_PLAINTEXT"
	for name, tc := range map[string]struct {
		protocol string
		key      kmsg.Key
		size     int
		ok       bool
	}{
		"produce of 10 MiB":           {"PLAINTEXT", kmsg.Produce, 10 << 20, true},
		"the largest metadata":        {"PLAINTEXT", kmsg.Metadata, 128 << 20 / protocol.DecodeFactor, true},
		"metadata of more":            {"PLAINTEXT", kmsg.Metadata, 128<<20/protocol.DecodeFactor + 1, false},
		"produce of more than 100":    {"PLAINTEXT", kmsg.Produce, 100<<20 + 1, false},
		"before login":                {sasl, kmsg.SASLAuthenticate, 512 << 10, true},
		"before login, one byte more": {sasl, kmsg.SASLAuthenticate, 512<<10 + 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				size := 0
				r := startServer(t, func(_ context.Context, call *rpc.Request) (rpc.Response, error) {
					body, err := readRequestBody(call)
					size = len(body)
					return newResponse(call, nil), err
				}, func(c *Config) { c.Listeners[0].Protocol = tc.protocol })
				c := r.dial()
				frame := requestFrame(tc.key, 1, "")
				header := len(frame) - 4
				frame = append(frame, make([]byte, tc.size-header)...)
				binary.BigEndian.PutUint32(frame, uint32(tc.size))
				go c.Write(frame) // The write fails if the server refuses the request.
				if !tc.ok {
					c.wantClosed()
					return
				}
				c.wantResponse(1, "")
				if size != tc.size-header {
					t.Errorf("body of %d bytes", size)
				}
			})
		})
	}
}

// TestLimitsFollowLogin checks that the lower size limit for unauthenticated connections no longer
// applies after a login.
func TestLimitsFollowLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServer(t, func(_ context.Context, call *rpc.Request) (rpc.Response, error) {
			call.Conn.Authenticated = true
			return newResponse(call, nil), nil
		}, func(c *Config) { c.Listeners[0].Protocol = "SASL_PLAINTEXT" })
		c := r.dial()
		for i := range int32(2) {
			size := 1000 + int(i)<<20
			c.sendAsync(requestFrame(kmsg.Metadata, i, strings.Repeat("x", size)))
			c.wantResponse(i, "")
		}
	})
}

// TestLargeLoginsHaveTheirOwnBudget checks that a large request before the login takes no memory from authenticated clients.
func TestLargeLoginsHaveTheirOwnBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServer(t, func(_ context.Context, call *rpc.Request) (rpc.Response, error) {
			call.Conn.Authenticated = true
			return newResponse(call, nil), nil
		}, func(c *Config) { c.Listeners[0].Protocol = "SASL_PLAINTEXT" })
		c, frame := r.dial(), requestFrame(kmsg.SASLAuthenticate, 1, strings.Repeat("x", 70<<10))
		c.sendAsync(frame[:len(frame)-1])
		synctest.Wait()
		if logins, frames := r.preAuth.mu.bytes, r.frames.usedBytes(); logins < 70<<10 || frames != 0 {
			t.Errorf("the request holds %d bytes for logins and %d for other requests", logins, frames)
		}
		c.sendAsync(frame[len(frame)-1:])
		c.wantResponse(1, "")
		synctest.Wait()
		if left := r.preAuth.mu.bytes + r.frames.usedBytes(); left != 0 {
			t.Errorf("%d bytes are not released", left)
		}
	})
}

func TestBudgetIsSharedInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newMemoryBudget(100, time.Minute, NewMetrics(nil).QueuedBytes.WithLabelValues("frames"))
		var mu sync.Mutex
		var order []int64
		take := func(n int64, hold time.Duration) {
			got, err := b.acquire(t.Context(), n)
			if err != nil {
				t.Errorf("%d: %v", n, err)
			}
			mu.Lock()
			order = append(order, n)
			mu.Unlock()
			time.Sleep(hold)
			b.release(got)
		}
		go take(60, time.Second)
		synctest.Wait()
		go take(95, time.Second) // Waits until the first reservation is released.
		synctest.Wait()
		go take(10, time.Second) // Would fit, but must queue behind the waiting reservation.
		synctest.Wait()
		go take(1000, time.Second) // Exceeds the budget, so it runs when nothing else is reserved.
		synctest.Sleep(10 * time.Second)
		if got := [4]int64(order); got != [4]int64{60, 95, 10, 1000} {
			t.Errorf("order %v", got)
		}
		if b.usedBytes() != 0 {
			t.Errorf("%d bytes are lost", b.usedBytes())
		}
	})
}

func TestBudgetRefusesInTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newMemoryBudget(100, 30*time.Second, NewMetrics(nil).QueuedBytes.WithLabelValues("frames"))
		all, _ := b.acquire(t.Context(), 95)
		began := time.Now()
		small := make(chan error)
		go func() {
			time.Sleep(time.Second)
			_, err := b.acquire(t.Context(), 5) // Succeeds after the reservation ahead of it times out.
			small <- err
		}()
		if _, err := b.acquire(t.Context(), 10); !errors.Is(err, errNoBudget) || time.Since(began) != 30*time.Second {
			t.Errorf("%v after %v", err, time.Since(began))
		}
		if err := <-small; err != nil {
			t.Error(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := b.acquire(ctx, 10); !errors.Is(err, context.Canceled) {
			t.Errorf("%v of a client that left", err)
		}
		b.release(all + 5)
		if b.usedBytes() != 0 {
			t.Errorf("%d bytes are lost", b.usedBytes())
		}
	})
}

// TestHalfRequestsCannotHoldAllMemory fills the memory budget with large requests that stop arriving
// halfway. It checks that the server frees that memory when another request needs it, but closes no
// connection earlier.
func TestHalfRequestsCannotHoldAllMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServer(t, echo, func(c *Config) {
			c.QueuedBytes = 16 << 20
			c.Limits.Produce = 8 << 20
		})
		frame := requestFrame(kmsg.Produce, 1, strings.Repeat("x", 3<<20))
		for range 2 { // Each request takes a buffer of 4 MiB.
			r.dial().send(frame[:2<<20])
		}
		time.Sleep(5 * time.Minute)
		if n := r.ConnectionCount(); n != 2 {
			t.Fatalf("%d connections, though nobody waited", n)
		}
		c := r.dial()
		began := time.Now()
		body := strings.Repeat("y", 2<<20)
		c.sendAsync(requestFrame(kmsg.Produce, 2, body))
		c.wantResponse(2, body)
		if took := time.Since(began); took > 30*time.Second {
			t.Errorf("a good request waited %v", took)
		}
	})
}

// TestOneClientCannotTakeAllRequestMemory fills the memory for requests with unfinished ones of one client.
// Another client must not wait.
func TestOneClientCannotTakeAllRequestMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServer(t, echo, func(*Config) {})
		unfinished := requestFrame(kmsg.Produce, 1, strings.Repeat("x", 5<<20))[:2<<20]
		for range 40 {
			go r.dialFrom("127.0.0.2").Write(unfinished)
		}
		synctest.Wait()
		if !r.frames.hasWaiters() {
			t.Fatal("the memory is not full")
		}
		c, began, body := r.dial(), time.Now(), strings.Repeat("y", 900<<10)
		for i := range int32(10) { // More than its share in all, so the memory must come back.
			c.sendAsync(requestFrame(kmsg.Produce, i, body))
			c.wantResponse(i, body)
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("the other client waited %v", took)
		}
	})
}

// TestBufferLargerThanTheBudget checks requests whose buffer exceeds the memory budget once it is
// rounded up to a size of the buffer pool. Such a request must not wait for memory, and must release
// exactly as much as it reserved.
func TestBufferLargerThanTheBudget(t *testing.T) {
	for name, size := range map[string]int{
		"just beyond what a connection has": 90_000,
		"the largest that is allowed":       100_000,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startServer(t, echo, func(c *Config) {
					c.QueuedBytes = 200_000
					c.Limits.Produce = 100_000
				})
				frame := requestFrame(kmsg.Produce, 1, "")
				body := strings.Repeat("x", 4+size-len(frame))
				frame = requestFrame(kmsg.Produce, 1, body)
				left := r.dial()
				left.send(frame[:80_000])
				synctest.Wait()
				left.Close()
				c := r.dial()
				began := time.Now()
				go c.Write(frame)
				c.wantResponse(1, body)
				synctest.Wait()
				if took := time.Since(began); took > 0 {
					t.Errorf("the request took %v", took)
				}
				if n := r.frames.usedBytes(); n != 0 {
					t.Errorf("%d bytes are lost", n)
				}
			})
		})
	}
}

// TestWorstArraysStayInTheBudget sends many concurrent requests of the kind that needs the most
// memory when decoded. It checks that the requests being decoded at the same time stay within the
// memory budget.
func TestWorstArraysStayInTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env := new(api.HandlerEnv)
		var mu sync.Mutex
		decoding, most := int64(0), int64(0)
		add := func(n int64) {
			mu.Lock()
			defer mu.Unlock()
			decoding += n
			most = max(most, decoding)
		}
		var b *memoryBudget
		r := startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
			add(int64(len(call.Body)) * protocol.DecodeFactor)
			time.Sleep(time.Second) // Simulate slow decoding.
			add(-int64(len(call.Body)) * protocol.DecodeFactor)
			if b.usedBytes() < int64(len(call.Body))*protocol.DecodeFactor {
				t.Error("decodes more than the budget has set aside")
			}
			return env.Serve(ctx, call)
		}, func(c *Config) { c.QueuedBytes = 128 << 20 })
		b = r.decoding
		// The request is ApiVersions v3 with 100,000 empty tagged fields.
		tags := bytes.Repeat([]byte{1, 0}, 100_000)
		body := append([]byte{0, 2, 'a', 2, 'b', 0xa0, 0x8d, 0x06}, tags...)
		frame := requestFrame(kmsg.ApiVersions, 1, string(body))
		binary.BigEndian.PutUint16(frame[6:], 3)
		for range 10 {
			c := r.dial()
			go c.Write(frame)
		}
		synctest.Sleep(time.Minute)
		if most == 0 || most > 64<<20 {
			t.Errorf("%d bytes of decoded requests at once", most)
		}
		if b.usedBytes() != 0 {
			t.Errorf("%d bytes are lost", b.usedBytes())
		}
	})
}

func TestRetainGivesBackEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b *memoryBudget
		r := startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
			if call.Correlation == 1 {
				call.Retain(5000)
				select {
				case <-time.After(time.Minute):
				case <-ctx.Done():
				}
				if b.usedBytes() != 5000 {
					t.Errorf("%d bytes held while the handler waits", b.usedBytes())
				}
			}
			return newResponse(call, nil), nil
		}, nil)
		b = r.decoding
		c := r.dial()
		c.send(requestFrame(kmsg.JoinGroup, 1, strings.Repeat("x", 50_000)))
		c.wantResponse(1, "")
		if b.usedBytes() != 0 {
			t.Errorf("%d bytes are lost", b.usedBytes())
		}
	})
}

func TestFatalAt(t *testing.T) {
	for function, want := range map[string]bool{
		module + "logstore.(*Log).Append":                       true,
		module + "logstore/internal/segment.Open":               true,
		module + "broker/internal/control/quorum.(*Node).ready": true,
		module + "logstorex.Open":                               false,
		module + "broker/internal/api.serveFetch":               false,
		"main.main": false,
	} {
		if got := isPanicFatalInFunction(function); got != want {
			t.Errorf("%s: %v", function, got)
		}
	}
}

// TestIsFatalFindsThePanic checks that the function in which a panic began decides whether the panic
// is fatal, and not the function that recovers.
func TestIsFatalFindsThePanic(t *testing.T) {
	write := func(m map[string]int) { m["nil"] = 1 }
	for name, tc := range map[string]struct {
		cause func()
		fatal bool
	}{
		"a panic in this package is not fatal": {func() { write(nil) }, false},
		"a panic in the log store is fatal":    {func() { t.Log((*logstore.Log)(nil).Dir()) }, true},
		"a panic in a library that the log store calls is fatal": {func() {
			logstore.Open(logstore.Options{Dir: "/data", FS: vfs.NewMemFS(), Rand: rand.New(nil)}) // The nil source panics.
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if recover() == nil {
					t.Error("no panic")
				}
				if got := isFatalPanic(); got != tc.fatal {
					t.Errorf("isFatalPanic() = %t, want %t", got, tc.fatal)
				}
			}()
			tc.cause()
		})
	}
}

// TestRoomForTooMuch checks that Reserve fails at once if a handler's reservations together exceed
// what one response may take.
func TestRoomForTooMuch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var took time.Duration
		r := startServer(t, func(_ context.Context, call *rpc.Request) (rpc.Response, error) {
			began := time.Now()
			err := call.Reserve(5 << 20)
			if err == nil {
				err = call.Reserve(4 << 20)
			}
			took = time.Since(began)
			return newResponse(call, nil), err
		}, func(c *Config) { c.QueuedBytes = 16 << 20 })
		c := r.dial()
		c.sendAsync(requestFrame(kmsg.Metadata, 1, ""))
		c.wantClosed()
		if took > 0 {
			t.Errorf("it waited %v", took)
		}
	})
}

// TestLargeRequestsDoNotDelayOthers checks that other requests are not delayed by large requests that
// hold the whole decoding budget while they wait for records.
func TestLargeRequestsDoNotDelayOthers(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		const budget = 8 << 20
		greedy := strings.Repeat("x", budget/protocol.DecodeFactor-200)
		r := startServer(t, func(_ context.Context, call *rpc.Request) (rpc.Response, error) {
			if call.Correlation == 1 { // Wait for records, as a consumer's fetch does.
				select {
				case <-time.After(10 * time.Second):
				case <-call.Wanted:
				}
			}
			return newResponse(call, nil), nil
		}, func(c *Config) { c.QueuedBytes = 2 * budget })
		for range 20 {
			c := r.dial()
			go func() {
				for range 100 {
					if _, err := c.Write(requestFrame(kmsg.Metadata, 1, greedy)); err != nil {
						return
					}
					if _, err := c.Read(make([]byte, 100)); err != nil {
						return
					}
				}
			}()
		}
		synctest.Wait()
		for name, size := range map[string]int{"small": 2000, "large": len(greedy)} {
			c, began := r.dial(), time.Now()
			c.sendAsync(requestFrame(kmsg.Metadata, 2, strings.Repeat("y", size)))
			c.wantResponse(2, "")
			if took := time.Since(began); took > 0 {
				t.Errorf("a %s request waited %v", name, took)
			}
		}
	})
}
