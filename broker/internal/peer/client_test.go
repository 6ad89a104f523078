package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// fakeServer is a fake server that answers requests with the function answer. If that function returns nil,
// the server closes the connection.
type fakeServer struct {
	t       *testing.T
	answer  func(req kmsg.Request) kmsg.Response
	highest map[int16]int16 // The highest supported version, by API key.

	mu       sync.Mutex
	requests []kmsg.Request // All received requests except ApiVersions.
	conns    int
}

// serve listens at an address until the test ends.
func (n *fakeServer) serve(network *memnet.Network, address string) {
	n.t.Helper()
	l, err := network.Listen("tcp", address)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			n.mu.Lock()
			n.conns++
			n.mu.Unlock()
			go n.serveConn(c)
		}
	}()
}

func (n *fakeServer) serveConn(c net.Conn) {
	defer c.Close()
	for {
		var size [4]byte
		if _, err := io.ReadFull(c, size[:]); err != nil {
			return
		}
		frame := make([]byte, binary.BigEndian.Uint32(size[:]))
		if _, err := io.ReadFull(c, frame); err != nil {
			return
		}
		h, body, err := protocol.ReadRequestHeader(frame)
		if err != nil || string(h.ClientID) != "7" {
			n.t.Errorf("request header %+v, %v", h, err)
			return
		}
		resp := n.respond(h, body)
		if resp == nil {
			return
		}
		version := h.Version
		if h.Key == int16(kmsg.ApiVersions) {
			version = resp.GetVersion()
		}
		resp.SetVersion(version)
		out := protocol.AppendResponseHeader(make([]byte, 4), h.Key, version, h.Correlation)
		out = resp.AppendTo(out)
		binary.BigEndian.PutUint32(out, uint32(len(out)-4))
		if _, err := c.Write(out); err != nil {
			return
		}
	}
}

func (n *fakeServer) respond(h protocol.RequestHeader, body []byte) kmsg.Response {
	if h.Key == int16(kmsg.ApiVersions) {
		resp := kmsg.NewPtrApiVersionsResponse()
		resp.Version = min(h.Version, n.highest[h.Key])
		if resp.Version < h.Version {
			resp.Version, resp.ErrorCode = 0, kerr.UnsupportedVersion.Code
		}
		for key, highest := range n.highest {
			k := kmsg.NewApiVersionsResponseApiKey()
			k.ApiKey, k.MaxVersion = key, highest
			resp.ApiKeys = append(resp.ApiKeys, k)
		}
		return resp
	}
	req := kmsg.RequestForKey(h.Key)
	req.SetVersion(h.Version)
	if err := req.ReadFrom(body); err != nil {
		n.t.Error(err)
		return nil
	}
	n.mu.Lock()
	n.requests = append(n.requests, req)
	n.mu.Unlock()
	return n.answer(req)
}

func (n *fakeServer) versionsSeen() (out []int16) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, r := range n.requests {
		out = append(out, r.GetVersion())
	}
	return out
}

var at = Endpoint{Listener: "CONTROLLER", Host: "one", Port: 9093}

// newestVersions returns the highest versions that the fake server supports by default. Those of Vote and
// ApiVersions are the same as in Kafka 4.2.
func newestVersions() map[int16]int16 {
	return map[int16]int16{int16(kmsg.ApiVersions): 4, int16(kmsg.Vote): 2, int16(kmsg.BrokerHeartbeat): 1}
}

func voteRequest(version int16) *kmsg.VoteRequest {
	req := kmsg.NewPtrVoteRequest()
	req.Version, req.VoterID = version, 3
	return req
}

func grantVote(kmsg.Request) kmsg.Response {
	resp := kmsg.NewPtrVoteResponse()
	resp.Topics = []kmsg.VoteResponseTopic{{Topic: "t", Partitions: []kmsg.VoteResponseTopicPartition{{LeaderEpoch: 5, VoteGranted: true}}}}
	return resp
}

func TestVersionsAreTheNewestOfBoth(t *testing.T) {
	for name, tc := range map[string]struct {
		highest map[int16]int16
		fixed   bool
		oldest  int16
		ask     int16
		want    int16 // -1 means that an *UnsupportedVersionError is expected.
	}{
		"both newest":                {newestVersions(), false, 0, 2, 2},
		"the node is older":          {map[int16]int16{18: 4, 52: 1}, false, 0, 2, 1},
		"the node is newer":          {newestVersions(), false, 0, 0, 0},
		"ApiVersions is older too":   {map[int16]int16{18: 2, 52: 1}, false, 0, 2, 1},
		"too old for the request":    {map[int16]int16{18: 4, 52: 1}, false, 2, 2, -1},
		"the API is not served":      {map[int16]int16{18: 4}, false, 0, 2, -1},
		"versions are not asked for": {map[int16]int16{18: 4}, true, 0, 2, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := memnet.New()
				n := &fakeServer{t: t, answer: grantVote, highest: tc.highest}
				n.serve(network, "one:9093")
				c := NewClient(Options{Dial: network.Dial, ClientID: "7", FixedVersions: tc.fixed}, at)
				defer c.Close()
				req := voteRequest(tc.ask)
				resp, err := c.DoWithMinVersion(t.Context(), req, tc.oldest)
				if tc.want < 0 {
					if _, ok := errors.AsType[*UnsupportedVersionError](err); !ok {
						t.Errorf("%v, want an *UnsupportedVersionError", err)
					}
					return
				}
				if err != nil {
					t.Fatal(err)
				}
				if got := n.versionsSeen(); !slices.Equal(got, []int16{tc.want}) || resp.GetVersion() != tc.want || req.Version != tc.ask {
					t.Errorf("sent in %v, response in %d, the request is left with %d", got, resp.GetVersion(), req.Version)
				}
				if p := resp.(*kmsg.VoteResponse).Topics[0].Partitions[0]; !p.VoteGranted || p.LeaderEpoch != 5 {
					t.Errorf("response %+v", p)
				}
			})
		})
	}
}

// TestOneConnectionUntilItBreaks checks that requests share one connection, and that the client
// reconnects after the connection is reset.
func TestOneConnectionUntilItBreaks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		n := &fakeServer{t: t, answer: grantVote, highest: newestVersions()}
		n.serve(network, "one:9093")
		c := NewClient(Options{Dial: network.Dial, ClientID: "7"}, at)
		defer c.Close()
		var wg sync.WaitGroup
		for range 5 {
			wg.Go(func() {
				if _, err := c.Do(t.Context(), voteRequest(2)); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if n.conns != 1 {
			t.Errorf("%d connections for five requests", n.conns)
		}
		network.ResetConnsTo("one:9093")
		_, err := c.Do(t.Context(), voteRequest(2))
		if e, ok := errors.AsType[*ConnectionError](err); !ok || !errors.Is(err, syscall.EPIPE) || !e.Unsent {
			t.Errorf("after a cut: %v", err)
		}
		if _, err := c.Do(t.Context(), voteRequest(2)); err != nil || n.conns != 2 {
			t.Errorf("%v with %d connections", err, n.conns)
		}
	})
}

func TestRequestWithOverlongStringIsNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		n := &fakeServer{t: t, answer: grantVote, highest: newestVersions()}
		n.serve(network, "one:9093")
		c := NewClient(Options{Dial: network.Dial, ClientID: "7"}, at)
		defer c.Close()
		req := voteRequest(2)
		req.ClusterID = new(strings.Repeat("x", math.MaxInt16+1))
		_, err := c.Do(t.Context(), req)
		if e, ok := errors.AsType[*ConnectionError](err); !ok || !e.Unsent || !strings.Contains(err.Error(), "too long") {
			t.Errorf("the error is %v", err)
		}
	})
}

func TestUnreachableNodeIsTriedWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		dials := 0
		dial := func(ctx context.Context, to, address string) (net.Conn, error) {
			dials++
			return network.Dial(ctx, to, address)
		}
		c := NewClient(Options{Dial: dial, ClientID: "7"}, at)
		defer c.Close()
		began := time.Now()
		for range 10 {
			_, err := c.Do(t.Context(), voteRequest(2))
			if e, ok := errors.AsType[*ConnectionError](err); !ok || !e.Unsent || !errors.Is(err, syscall.ECONNREFUSED) {
				t.Fatalf("nobody listens: %v", err)
			}
		}
		// The backoffs are 50, 100, 200 and 400 ms, then five times 500 ms, each with 20% jitter.
		if took := time.Since(began); took < 2600*time.Millisecond || took > 3900*time.Millisecond || dials != 10 {
			t.Errorf("ten attempts took %v, %d of them dialled", took, dials)
		}
		n := &fakeServer{t: t, answer: grantVote, highest: newestVersions()}
		n.serve(network, "one:9093")
		if _, err := c.Do(t.Context(), voteRequest(2)); err != nil {
			t.Errorf("once the node is there: %v", err)
		}
	})
}

func TestTimeLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		silent := true
		n := &fakeServer{t: t, highest: newestVersions()}
		n.answer = func(req kmsg.Request) kmsg.Response {
			if silent {
				time.Sleep(time.Hour)
			}
			return grantVote(req)
		}
		n.serve(network, "one:9093")
		c := NewClient(Options{Dial: network.Dial, ClientID: "7", RequestTimeout: 2 * time.Second}, at)
		defer c.Close()

		began := time.Now()
		_, err := c.Do(t.Context(), voteRequest(2))
		if e, ok := errors.AsType[*ConnectionError](err); !ok || e.Unsent || time.Since(began) != 2*time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}

		began = time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		first := make(chan error)
		go func() {
			_, err := c.Do(t.Context(), voteRequest(2))
			first <- err
		}()
		synctest.Wait()
		if _, err := c.Do(ctx, voteRequest(2)); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Second {
			t.Errorf("a request that waits for its turn, after %v: %v", time.Since(began), err)
		}
		<-first
		silent = false
		if _, err := c.Do(t.Context(), voteRequest(2)); err != nil {
			t.Errorf("a late response was taken for the next: %v", err)
		}
		time.Sleep(time.Hour) // Let the fake server's sleeping goroutines finish.
	})
}

func TestCloseEndsRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		n := &fakeServer{t: t, highest: newestVersions(), answer: func(kmsg.Request) kmsg.Response {
			time.Sleep(time.Minute)
			return nil
		}}
		n.serve(network, "one:9093")
		c := NewClient(Options{Dial: network.Dial, ClientID: "7"}, at)
		done := make(chan error)
		for range 2 {
			go func() {
				_, err := c.Do(t.Context(), voteRequest(2))
				done <- err
			}()
		}
		synctest.Wait()
		began := time.Now()
		go c.Close()
		for range 2 {
			if err := <-done; !errors.Is(err, ErrClosed) {
				t.Error(err)
			}
		}
		if _, err := c.Do(t.Context(), voteRequest(2)); !errors.Is(err, ErrClosed) || time.Since(began) > 0 {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
		time.Sleep(time.Minute)
	})
}

// TestAnswersOfOthers checks that the client returns a ConnectionError if the server sends something
// other than a valid Kafka response.
func TestAnswersOfOthers(t *testing.T) {
	for name, answer := range map[string]string{
		"HTTP":                    "HTTP/1.1 400 Bad Request\r\n\r\n",
		"a size and nothing":      "\x05\x00\x00\x00",
		"a size below the header": "\x00\x00\x00\x01x",
		"a negative size":         "\xff\xff\xff\xffx",
		"another correlation id":  "\x00\x00\x00\x0a\x00\x00\x00\x63\x00\x00\x00\x00\x00\x00",
		"half a response":         "\x00\x00\x00\x08\x00\x00\x00\x01\x00\x00\x00\x09",
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := memnet.New()
				l, err := network.Listen("tcp", "one:9093")
				if err != nil {
					t.Fatal(err)
				}
				defer l.Close()
				go func() {
					if c, err := l.Accept(); err == nil {
						_, _ = io.ReadFull(c, make([]byte, 8))
						_, _ = io.WriteString(c, answer)
						_ = c.(*memnet.Conn).CloseWrite()
					}
				}()
				c := NewClient(Options{Dial: network.Dial, ClientID: "7"}, at)
				defer c.Close()
				_, err = c.Do(t.Context(), voteRequest(2))
				if _, ok := errors.AsType[*ConnectionError](err); !ok {
					t.Errorf("%v, want a *ConnectionError", err)
				}
			})
		})
	}
}

func TestVersionAt(t *testing.T) {
	// The expected versions follow Kafka's MetadataVersion.fetchRequestVersion and
	// listOffsetRequestVersion.
	for level, want := range map[metadata.VersionLevel][3]int16{
		metadata.Level33IV3:     {13, 7, 4},
		metadata.Level37IV2:     {15, 8, 4},
		metadata.Level40IV1:     {17, 9, 4},
		metadata.Level41IV1 - 1: {17, 10, 4},
		metadata.Level42IV1 - 1: {18, 10, 4},
		metadata.Level42IV1:     {18, 11, 4},
		metadata.NewestLevel:    {18, 11, 4},
	} {
		got := [3]int16{ReplicaFetcherAPIVersion(level, kmsg.Fetch), ReplicaFetcherAPIVersion(level, kmsg.ListOffsets), ReplicaFetcherAPIVersion(level, kmsg.OffsetForLeaderEpoch)}
		if got != want {
			t.Errorf("%v: %v, want %v", level, got, want)
		}
	}
}
