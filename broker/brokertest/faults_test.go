package brokertest_test

import (
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// TestEnds checks which records survive Stop, Kill and Crash. Crash (a power failure) loses acknowledged
// records only if the broker is configured not to sync them.
func TestEnds(t *testing.T) {
	slow.Test(t)
	noSync, fsync := brokertest.Config("moldau.log.sync=false"), brokertest.Config("log.flush.interval.messages=1")
	for name, tc := range map[string]struct {
		end  func(*brokertest.Cluster, ...int)
		opts []brokertest.Option
		want string
	}{
		"stop":                    {(*brokertest.Cluster).Stop, nil, "a b"},
		"stop on disk":            {(*brokertest.Cluster).Stop, []brokertest.Option{brokertest.Disk()}, "a b"},
		"kill -9":                 {(*brokertest.Cluster).Kill, nil, "a b"},
		"kill -9 on disk":         {(*brokertest.Cluster).Kill, []brokertest.Option{brokertest.Disk()}, "a b"},
		"power cut":               {(*brokertest.Cluster).Crash, nil, "a b"},
		"power cut without syncs": {(*brokertest.Cluster).Crash, []brokertest.Option{noSync}, ""},
		"power cut after fsync":   {(*brokertest.Cluster).Crash, []brokertest.Option{noSync, fsync}, "a b"},
		"restart without any end": {func(*brokertest.Cluster, ...int) {}, nil, "a b"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			mb := brokertest.Start(t, append(tc.opts, brokertest.Topic("orders", 1))...)
			addr := mb.Addr()
			cl := client(t, mb)
			produce(t, cl, "orders", "a")
			produce(t, cl, "orders", "b")
			tc.end(mb)
			mb.Restart()
			if got := topicValues(mb, "orders"); got != tc.want || mb.Addr() != addr {
				t.Errorf("topic orders holds %q at %s, want %q at %s", got, mb.Addr(), tc.want, addr)
			}
			// The same client still works after the restart.
			produce(t, cl, "orders", "c")
		})
	}
}

// TestCrashIsAMoment calls Crash while a client produces in a loop, and checks that no acknowledged
// record is missing. Crash must cut the network first, so that no record is acknowledged after the
// simulated power failure.
func TestCrashIsAMoment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("orders", 1))
		cl := client(t, mb, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(1), kgo.ProducerLinger(0), kgo.RecordRetries(0))
		acked := 0
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			for ctx.Err() == nil {
				if cl.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("x")}).FirstErr() != nil {
					return
				}
				acked++
				time.Sleep(time.Microsecond) // Let the fake clock advance, so that the test can continue.
			}
		}()
		time.Sleep(time.Millisecond)
		mb.Crash()
		cancel()
		<-done
		mb.Restart()
		if got := len(mb.Records("orders")); got < acked || acked == 0 {
			t.Errorf("%d records were acknowledged, %d are there", acked, got)
		}
	})
}

// TestGroupSurvives checks that a group member continues at its position after the broker is stopped
// or killed and then restarted.
func TestGroupSurvives(t *testing.T) {
	for name, end := range map[string]func(*brokertest.Cluster, ...int){
		"stop": (*brokertest.Cluster).Stop, "kill -9": (*brokertest.Cluster).Kill,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mb := brokertest.Start(t, brokertest.Topic("orders", 1))
				mb.Produce("orders", brokertest.Record{Value: []byte("a")}, brokertest.Record{Value: []byte("b")})
				c := groupClient(t, mb, "g", "orders")
				consume(t, c, 2)
				failOnError(t, c.CommitUncommittedOffsets(t.Context()))
				end(mb)
				mb.Restart()
				mb.Produce("orders", brokertest.Record{Value: []byte("c")})
				if got := consume(t, c, 1); got[0] != "c" {
					t.Errorf("the member went on with %q", got)
				}
			})
		})
	}
}

// TestIsolate checks that Isolate breaks existing connections and refuses new ones until Heal is called.
func TestIsolate(t *testing.T) {
	for name, opts := range map[string][]brokertest.Option{
		"sockets": {brokertest.Topic("orders", 1)},
		"memory":  {brokertest.Topic("orders", 1), brokertest.MemoryNetwork()},
	} {
		t.Run(name, func(t *testing.T) {
			mb := brokertest.Start(t, opts...)
			conn, err := mb.Dial(t.Context(), "tcp", mb.Addr())
			failOnError(t, err)
			defer conn.Close()
			mb.Isolate()
			if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, io.EOF) {
				t.Errorf("the connection ended with %v", err)
			}
			if isReachable(t, mb) {
				t.Error("a connection was served while the network was cut")
			}
			// The broker itself keeps working, and a restart does not undo Isolate.
			mb.Produce("orders", brokertest.Record{Value: []byte("a")})
			mb.Restart()
			if isReachable(t, mb) {
				t.Error("a connection was served after a restart, while the network was cut")
			}
			mb.Heal()
			if got := topicValues(mb, "orders"); !isReachable(t, mb) || got != "a" {
				t.Errorf("after Heal: %q", got)
			}
		})
	}
}

// isReachable reports whether the broker answers a request on a new connection.
func isReachable(t *testing.T, mb *brokertest.Cluster) bool {
	t.Helper()
	conn, err := mb.Dial(t.Context(), "tcp", mb.Addr())
	if err != nil {
		return false
	}
	defer conn.Close()
	// ApiVersions version 0 without a client id.
	if _, err := conn.Write([]byte{0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff}); err != nil {
		return false
	}
	_, err = conn.Read(make([]byte, 1))
	return err == nil
}

// TestDownHoldsThePort checks that a stopped broker keeps its port reserved but serves no client.
func TestDownHoldsThePort(t *testing.T) {
	mb := brokertest.Start(t)
	mb.Stop()
	if l, err := net.Listen("tcp", mb.Addr()); err == nil {
		l.Close()
		t.Errorf("%s was free", mb.Addr())
	}
	if isReachable(t, mb) {
		t.Error("a broker that is down served a client")
	}
	mb.Heal() // Heal must not start a stopped broker.
	if isReachable(t, mb) {
		t.Error("a broker that is down served a client after Heal")
	}
	mb.Restart()
	if !isReachable(t, mb) {
		t.Error("nobody is served after Restart")
	}
}

// TestBubbleOnDisk checks that a broker in a synctest bubble can store its data on a real disk.
func TestBubbleOnDisk(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("orders", 1), brokertest.Disk())
		produce(t, client(t, mb), "orders", "a")
		mb.Kill()
		mb.Restart()
		time.Sleep(time.Hour)
		if got := topicValues(mb, "orders"); got != "a" {
			t.Errorf("topic orders holds %q", got)
		}
	})
}

// TestEndsAtOnce checks that Restart, Isolate, Heal, Kill, Crash and Reset may be called concurrently.
func TestEndsAtOnce(t *testing.T) {
	mb := brokertest.Start(t, brokertest.Topic("orders", 1))
	done := make(chan struct{})
	heal, reset := func(...int) { mb.Heal() }, func(...int) { mb.Reset() }
	for _, f := range []func(...int){mb.Restart, mb.Isolate, heal, mb.Restart, mb.Kill, mb.Crash, reset} {
		go func() { f(); done <- struct{}{} }()
	}
	for range 7 {
		<-done
	}
	mb.Heal()
	mb.Restart()
	if !isReachable(t, mb) {
		t.Error("nobody is served in the end")
	}
}

// TestReset checks that Reset restores the records that Start created, deletes later topics, removes
// all hooks and undoes Isolate.
func TestReset(t *testing.T) {
	for name, opts := range map[string][]brokertest.Option{"memory": nil, "disk": {brokertest.Disk()}} {
		t.Run(name, func(t *testing.T) {
			mb := brokertest.Start(t, append(opts,
				brokertest.Topic("orders", 2), brokertest.Records("orders", brokertest.Record{Value: []byte("seed")}))...)
			addr := mb.Addr()
			cl := client(t, mb, kgo.AllowAutoTopicCreation())
			produce(t, cl, "orders", "a")
			produce(t, cl, "others", "b")
			hook := mb.On().Optional().Drop()
			mb.Isolate()
			mb.Reset()
			if got := topicValues(mb, "orders"); got != "seed" || mb.Addr() != addr {
				t.Errorf("topic orders holds %q at %s", got, mb.Addr())
			}
			if got := mb.Topics(); len(got) != 1 || got[0] != "orders" {
				t.Errorf("the topics after Reset are %q, want only orders", got)
			}
			dropped := hook.Count()
			if !isReachable(t, mb) || hook.Count() != dropped {
				t.Error("a hook or the cut lasted over Reset")
			}
			// Reset also works after Kill.
			mb.Kill()
			mb.Reset()
			if !isReachable(t, mb) {
				t.Error("nobody is served after Kill and Reset")
			}
		})
	}
}
