package nodetest

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/broker/internal/tests/hostile"
	"github.com/moldau-broker/moldau/broker/internal/tests/wiretest"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol"
)

// These flags configure TestHostileRequests. For a long run, use:
//
//	go test -run Hostile ./broker/internal/tests/nodetest -hostile.mutations=1000000 -v
var (
	hostileMutations = flag.Int("hostile.mutations", 6000, "damaged requests in TestHostileRequests")
	hostileSeed      = flag.Uint64("hostile.seed", 1, "seed of the first round of TestHostileRequests")
)

// hostileRound is the number of mutated requests that one broker receives. The requests change the
// broker's state, so a series finds bugs that single requests do not. The test then starts a new
// broker, because the topics that the requests create make it slow.
const hostileRound = 2000

// TestHostileRequests sends randomly mutated requests of every served API and version to the
// handlers. It checks that no handler panics, returns a response that cannot be decoded, returns
// UNKNOWN_SERVER_ERROR where Kafka does not, or allocates far more memory than the request's size.
func TestHostileRequests(t *testing.T) {
	// A zstd decoder holds channels, which belong to one synctest bubble, but the pool of decoders is
	// global. So all rounds run in one bubble, and two garbage collections empty the pool before a
	// later bubble can use it.
	defer runtime.GC()
	defer runtime.GC()
	synctest.Test(t, func(t *testing.T) {
		var most peakAllocation
		for done, seed := 0, *hostileSeed; done < *hostileMutations; seed++ {
			n := min(hostileRound, *hostileMutations-done)
			s := newRequestFuzzer(t, seed, &most)
			s.run(n)
			s.stop()
			if t.Failed() {
				t.Fatalf("replay with -hostile.seed=%d -hostile.mutations=%d", seed, n)
			}
			if done += n; done%50_000 == 0 {
				t.Logf("%d of %d mutations, most allocated: %v", done, *hostileMutations, &most)
			}
		}
		t.Logf("%d mutations, most allocated: %v", *hostileMutations, &most)
	})
}

// requestFuzzer sends mutated requests to the handlers of an in-memory broker and checks the responses.
type requestFuzzer struct {
	t       *testing.T
	rng     *rand.Rand
	fill    *hostile.RequestGenerator
	env     *api.HandlerEnv
	conn    rpc.Conn
	log     *testkit.LogBuffer
	served  []kmsg.ApiVersionsResponseApiKey
	last    hostile.EncodedRequest
	most    *peakAllocation
	current string // Describes the current mutation in failure messages.
	stop    func()
}

func newRequestFuzzer(t *testing.T, seed uint64, most *peakAllocation) *requestFuzzer {
	s := &requestFuzzer{t: t, rng: rand.New(rand.NewPCG(seed, 17)), log: &testkit.LogBuffer{}, most: most}
	s.fill = hostile.NewRequestGenerator(s.rng, []string{"t", "u", "absent"}, []string{"g", "h"})
	s.env, s.stop = serveInMemory(t, s.log)
	peer := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}
	s.conn = rpc.Conn{Listener: "PLAINTEXT", Protocol: "PLAINTEXT", Authenticated: true, Principal: "User:ANONYMOUS", Peer: peer, Local: peer}
	s.served = s.advertisedAPIs()
	return s
}

// serveInMemory runs a broker that has the topics t and u.
func serveInMemory(t *testing.T, log *testkit.LogBuffer) (env *api.HandlerEnv, stop func()) {
	b, err := testcluster.StartBroker(broker.Config{
		Dir: "/data", FS: vfs.NewMemFS(), ListenFunc: listenIdle, Logger: slog.New(slog.NewTextHandler(log, nil)),
		Topics: []broker.Topic{{Name: "t", Partitions: 1}, {Name: "u", Partitions: 3}}, Plugins: []broker.Plugin{captureEnv(&env)},
		Settings: map[string]string{
			"offsets.topic.num.partitions": "2", "group.initial.rebalance.delay.ms": "0",
			"moldau.admin.listener": "localhost:9464", // It enables the telemetry APIs.
		},
	})
	mustSucceed(t, err)
	mustSucceed(t, b.AwaitReady(testcluster.DefaultWaitTimeout))
	return env, func() {
		if err := b.Stop(nil); err != nil {
			t.Error(err)
		}
	}
}

// listenIdle returns a listener that never accepts a connection. It is for tests that call the
// handlers directly or send no requests.
func listenIdle(_, _ string) (net.Listener, error) {
	return &idleListener{closed: make(chan struct{})}, nil
}

type idleListener struct{ closed chan struct{} }

func (s *idleListener) Accept() (net.Conn, error) { <-s.closed; return nil, net.ErrClosed }
func (s *idleListener) Close() error {
	select {
	case <-s.closed:
	default:
		close(s.closed)
	}
	return nil
}

func (s *idleListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 9092} }

// advertisedAPIs returns the APIs and versions that the broker advertises.
func (s *requestFuzzer) advertisedAPIs() []kmsg.ApiVersionsResponseApiKey {
	resp := s.send(hostile.EncodeAndLocateFields(&kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "siege", ClientSoftwareVersion: "1"}))
	return resp.(*kmsg.ApiVersionsResponse).ApiKeys
}

// run sends n mutated requests. It generates a valid request, sends it, and then sends up to 12
// mutations of it.
func (s *requestFuzzer) run(n int) {
	for n > 0 && !s.t.Failed() {
		key := s.served[s.rng.IntN(len(s.served))]
		version := key.MinVersion + int16(s.rng.IntN(int(key.MaxVersion-key.MinVersion)+1))
		req := s.fill.RandomRequest(key.ApiKey, version)
		frame := hostile.EncodeAndLocateFields(req)
		s.current = "valid"
		s.send(frame)
		for range min(n, 1+s.rng.IntN(12)) {
			n--
			corrupt := frame
			corrupt.Body, s.current = hostile.MutateRequest(s.rng, frame, s.last)
			if s.rng.IntN(20) == 0 { // Send the body with a random version number.
				corrupt.Version = key.MinVersion + int16(s.rng.IntN(int(key.MaxVersion-key.MinVersion)+1))
			}
			s.send(corrupt)
		}
		s.last = frame
	}
	if text := s.log.String(); strings.Contains(text, "level=ERROR") {
		s.t.Errorf("the broker's log has errors:\n%s", text)
	}
}

// patience is how long the simulated client waits for a response before it cancels the request.
const patience = 500 * time.Millisecond

// send passes a request to the handlers, and checks the response and the allocated memory. It returns
// nil if there is no valid response.
func (s *requestFuzzer) send(f hostile.EncodedRequest) kmsg.Response {
	ctx, hangUp := context.WithTimeout(context.Background(), patience)
	defer hangUp()
	call := &rpc.Request{Key: f.Key, Version: f.Version, Correlation: 7, Body: bytes.Clone(f.Body), Conn: &s.conn, Received: time.Now()}
	defer s.reportPanic(f)
	before := totalAllocatedBytes()
	answer, err := s.env.Serve(ctx, call)
	grown := totalAllocatedBytes() - before
	if limit := uint64(len(f.Body)*protocol.DecodeFactor) + baseAllocationLimit(f.Key); grown > limit {
		s.fail(f, "%d bytes allocated for a request of %d", grown, len(f.Body))
	}
	if grown > s.most.bytes {
		*s.most = peakAllocation{grown, kmsg.NameForKey(f.Key), f.Version, len(f.Body)}
	}
	if answer.Release != nil {
		defer answer.Release()
	}
	if err != nil || answer.None {
		return nil
	}
	return s.decodeResponse(f, answer)
}

// baseAllocationLimit returns how many bytes a request of the given API may allocate regardless of its size.
// Some APIs get more, because a few bytes can create ten thousand partitions or delete all partitions
// of a topic.
func baseAllocationLimit(key int16) uint64 {
	switch kmsg.Key(key) {
	case kmsg.CreateTopics, kmsg.CreatePartitions, kmsg.DeleteTopics:
		return 512 << 20
	}
	return 64 << 20
}

// reportPanic recovers from a panic and fails the test with the request that caused it. It must be
// deferred.
func (s *requestFuzzer) reportPanic(f hostile.EncodedRequest) {
	if r := recover(); r != nil {
		s.fail(f, "panic: %v\n%s", r, debug.Stack())
	}
}

func (s *requestFuzzer) fail(f hostile.EncodedRequest, format string, args ...any) {
	s.t.Helper()
	s.t.Errorf("%s version %d, %s: %s\n%x", kmsg.NameForKey(f.Key), f.Version, s.current, fmt.Sprintf(format, args...), f.Body)
}

func (s *requestFuzzer) checkResponse(f hostile.EncodedRequest, resp kmsg.Response) {
	req := kmsg.RequestForKey(f.Key)
	req.SetVersion(f.Version)
	_ = req.ReadFrom(bytes.Clone(f.Body)) // The broker also serves the partitions of a Produce request before a malformed one.
	// An earlier random request may have made the offsets topic too small for the record of a group.
	storesGroupRecord := slices.Contains([]kmsg.Key{kmsg.JoinGroup, kmsg.SyncGroup, kmsg.OffsetCommit}, kmsg.Key(f.Key))
	if !storesGroupRecord && wiretest.UnexpectedServerErrors(req, resp) > 0 {
		s.fail(f, "UNKNOWN_SERVER_ERROR in %+v", resp)
	}
	s.fill.RememberIDsFromResponse(resp)
}

// decodeResponse decodes a response as a client would. It fails the test if that is not possible.
func (s *requestFuzzer) decodeResponse(f hostile.EncodedRequest, answer rpc.Response) kmsg.Response {
	var wire []byte
	for _, p := range answer.Parts {
		if p.Span == nil {
			wire = append(wire, p.Bytes...)
			continue
		}
		b := make([]byte, p.Span.Len())
		if _, err := p.Span.ReadAt(b, 0); err != nil {
			s.fail(f, "span: %v", err)
		}
		wire = append(wire, b...)
	}
	resp := kmsg.ResponseForKey(f.Key)
	resp.SetVersion(f.Version)
	header := 8
	if resp.IsFlexible() && f.Key != int16(kmsg.ApiVersions) {
		header++
	}
	if len(wire) < header {
		s.fail(f, "an answer of %d bytes", len(wire))
		return nil
	}
	if err := resp.ReadFrom(wire[header:]); err != nil {
		s.fail(f, "the answer does not decode: %v", err)
		return nil
	}
	s.checkResponse(f, resp)
	return resp
}

// peakAllocation describes the request that has allocated the most memory.
type peakAllocation struct {
	bytes   uint64
	api     string
	version int16
	size    int
}

func (a *peakAllocation) String() string {
	return fmt.Sprintf("%d KiB by %s version %d of %d bytes", a.bytes>>10, a.api, a.version, a.size)
}

// totalAllocatedBytes returns the total number of heap bytes that the process has allocated so far.
func totalAllocatedBytes() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
