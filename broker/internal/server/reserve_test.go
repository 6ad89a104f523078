package server

import (
	"context"
	"encoding/binary"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
)

func withLittleMemory(c *Config) { c.QueuedBytes, c.Limits.Produce = 8<<20, 4<<20 }

// sendTogether sends a request on each of n connections, in steps of a millisecond, so that all arrive at the same
// time. Each must get its response before any timeout could have helped, and release its memory.
func (r *testServer) sendTogether(n int, frame []byte) {
	r.t.Helper()
	began := time.Now()
	var clients []*client
	for range n {
		c := r.dial()
		clients = append(clients, c)
		go func() {
			for rest := frame; len(rest) > 0; time.Sleep(time.Millisecond) {
				sent, err := c.Write(rest[:min(len(rest), 100_000)])
				if rest = rest[sent:]; err != nil || len(rest) == 0 {
					return
				}
			}
		}()
	}
	for _, c := range clients {
		c.wantResponse(1, "")
	}
	if took := time.Since(began); took > 10*time.Second {
		r.t.Errorf("the requests took %v", took)
	}
	synctest.Wait()
	held := r.arriving.mu.used + r.building.mu.used
	for _, b := range []*memoryBudget{r.frames, r.decoding, r.small, r.largeResponse} {
		held += b.usedBytes()
	}
	if held != 0 {
		r.t.Errorf("%d bytes are not released", held)
	}
}

// TestRequestsTakeTurns sends more requests at once than the memory holds. Each needs its memory in several steps.
func TestRequestsTakeTurns(t *testing.T) {
	type step struct{ peek, reserve int }
	for name, tc := range map[string]struct {
		key   kmsg.Key
		steps []step
	}{
		"a large batch":                     {kmsg.Produce, []step{{peek: 1500 << 10}}},
		"batches that get larger":           {kmsg.Produce, []step{{peek: 200 << 10}, {peek: 4}, {peek: 300 << 10}, {peek: 4}, {peek: 1100 << 10}}},
		"a response that grows":             {kmsg.DescribeConfigs, []step{{reserve: 200 << 10}, {reserve: 1 << 20}, {reserve: 1 << 20}}},
		"a response that grows with a read": {kmsg.Produce, []step{{peek: 300 << 10}, {reserve: 2 << 20}, {peek: 1100 << 10}, {reserve: 1 << 20}}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startServer(t, func(_ context.Context, call *rpc.Request) (_ rpc.Response, err error) {
					for _, s := range tc.steps {
						if s.reserve > 0 {
							err = call.Reserve(int64(s.reserve))
						} else if _, err = call.Stream.Peek(s.peek); err == nil {
							call.Stream.DiscardPeekedBytes(s.peek)
						}
						if time.Sleep(time.Millisecond); err != nil {
							break
						}
					}
					return newResponse(call, nil), err
				}, withLittleMemory)
				size := 0
				for _, s := range tc.steps {
					size += s.peek
				}
				r.sendTogether(24, requestFrame(tc.key, 1, strings.Repeat("x", size)))
			})
		})
	}
}

// TestMembersOfARebalanceAllGetIn holds each request until all have arrived, as a group coordinator does with JoinGroup.
func TestMembersOfARebalanceAllGetIn(t *testing.T) {
	for name, size := range map[string]int{"small": 10_000, "with a read buffer": 70_000} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const members = 100
				var missing sync.WaitGroup
				missing.Add(members)
				r := startServer(t, func(_ context.Context, call *rpc.Request) (rpc.Response, error) {
					call.HandOver()
					missing.Done()
					missing.Wait()
					return newResponse(call, nil), nil
				}, func(c *Config) { c.QueuedBytes, c.Limits.Produce = 16<<20, 4<<20 })
				r.sendTogether(members, requestFrame(kmsg.JoinGroup, 1, strings.Repeat("x", size)))
			})
		})
	}
}

// TestPipeliningProducerSharesItsMemory keeps the next request of one connection always in the buffer, which has all the memory.
func TestPipeliningProducerSharesItsMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServer(t, func(_ context.Context, call *rpc.Request) (rpc.Response, error) {
			_, err := readRequestBody(call)
			time.Sleep(time.Second)
			return newResponse(call, nil), err
		}, withLittleMemory)
		frame := requestFrame(kmsg.Produce, 1, strings.Repeat("x", 1100<<10))
		busy, other := r.dial(), r.dial()
		busy.sendAsync(frame, frame, frame, frame, frame)
		synctest.Wait()
		began := time.Now()
		other.sendAsync(frame)
		other.wantResponse(1, "")
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("the other producer got its response after %v", took)
		}
		for range 5 {
			busy.wantResponse(1, "")
		}
	})
}

// TestAnnouncedRequestsTakeNoMemory checks that a large request need not wait for connections of the same client that
// have announced the largest size and then stopped.
func TestAnnouncedRequestsTakeNoMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServer(t, echo, nil)
		for sent, connections := range map[int]int{0: 100, 60_000: 100, 100_000: 50} {
			frame := requestFrame(kmsg.Produce, 1, strings.Repeat("x", sent))
			binary.BigEndian.PutUint32(frame, 100<<20)
			for range connections {
				r.dial().send(frame)
			}
		}
		synctest.Wait()
		if n := r.frames.usedBytes(); n != 0 {
			t.Errorf("the announced requests hold %d bytes that others may wait for", n)
		}
	})
}
