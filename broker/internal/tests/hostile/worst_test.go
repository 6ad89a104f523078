package hostile_test

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/tests/hostile"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol"
)

// To send all requests, which takes long, run:
//
//	go test -run Worst ./broker/internal/tests/hostile -hostile.worst=100000 -v -timeout 1h
var (
	worstCount = flag.Int("hostile.worst", 12, "requests in TestWorstArrays; there are some hundreds")
	worstSeed  = flag.Uint64("hostile.seed", 5, "the seed that chooses them")
	worstMatch = flag.String("hostile.only", "", "only the requests whose description contains this")
)

// The broker's memory may grow by budgetBytes (its queued.max.request.bytes) plus overBudget.
const (
	budgetBytes = 256 << 20
	overBudget  = 64 << 20
)

const dirVariable = "MOLDAU_HOSTILE_DIR"

// TestMain runs a broker instead of the tests if dirVariable is set. The broker needs its own
// process, because memory can be measured only for a whole process.
func TestMain(m *testing.M) {
	if dir := os.Getenv(dirVariable); dir != "" {
		runBroker(dir)
		return
	}
	os.Exit(m.Run())
}

func runBroker(dir string) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	b, err := broker.New(broker.Config{Dir: dir, Listen: "127.0.0.1:0"})
	if err != nil {
		panic(err)
	}
	go func() {
		<-b.Ready()
		fmt.Fprintln(os.Stdout, b.Addr())
	}()
	if err := b.Run(ctx); err != nil {
		panic(err)
	}
}

// TestWorstArrays sends requests that each have the longest array that fits into a frame. It checks
// that the broker's anonymous memory grows by at most budgetBytes plus overBudget, and that the
// broker keeps answering another connection.
func TestWorstArrays(t *testing.T) {
	slow.Test(t)
	if runtime.GOOS != "linux" {
		t.Skip("SKIP worst arrays: reads /proc")
	}
	addr, pid := startBrokerProcess(t)
	bombs := pickHugeRequests(addr, t)
	w := startMonitor(t, addr, pid)
	defer w.stop()
	base := anonymousRSS(t, pid)
	for _, b := range bombs {
		w.reset()
		began := time.Now()
		answered, err := sendHugeRequest(addr, b)
		took := time.Since(began)
		grown := w.most.Load() - base
		t.Logf("%6d KiB, %5d ms, slowest other %4d ms, answer %9d bytes (%v): %v",
			grown>>10, took.Milliseconds(), w.slowest.Load()/1000, answered, err, b)
		// The race detector multiplies the memory of a process, so the limit applies only without it.
		if !raceDetector && grown > budgetBytes+overBudget {
			t.Errorf("%v: memory grew by %d MiB", b, grown>>20)
		}
	}
	if err := w.err(); err != nil {
		t.Errorf("the other connection: %v", err)
	}
}

// pickHugeRequests returns a sample of requests with huge arrays, for the APIs that the broker serves. The flags
// hostile.worst, hostile.seed and hostile.only control the sample.
func pickHugeRequests(addr string, t *testing.T) []hostile.HugeArrayRequest {
	rng := rand.New(rand.NewPCG(*worstSeed, 6))
	f := hostile.NewRequestGenerator(rng, []string{"t"}, []string{"g"})
	var all []hostile.HugeArrayRequest
	for _, k := range servedAPIs(t, addr) {
		limit := budgetBytes/2/protocol.DecodeFactor - 64 // The broker rejects a larger frame without decoding it.
		if k.ApiKey == int16(kmsg.Produce) {
			limit, k.MinVersion = protocol.DefaultProduceBytes-64, max(k.MinVersion, 3)
		}
		for v := k.MinVersion; v <= k.MaxVersion; v++ {
			for b := range hostile.GenerateHugeArrayRequests(f, k.ApiKey, v, limit) {
				if strings.Contains(b.String(), *worstMatch) {
					all = append(all, b)
				}
			}
		}
	}
	t.Logf("%d requests in all", len(all))
	rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:min(*worstCount, len(all))]
}

// startBrokerProcess runs a broker in a child process until the test ends.
func startBrokerProcess(t *testing.T) (addr string, pid int) {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), dirVariable+"="+t.TempDir())
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil {
			t.Errorf("the broker ended: %v", err)
		}
	})
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(line), cmd.Process.Pid
}

func servedAPIs(t *testing.T, addr string) []kmsg.ApiVersionsResponseApiKey {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	resp, err := askAPIVersions(c)
	if err != nil {
		t.Fatal(err)
	}
	slices.SortFunc(resp.ApiKeys, func(a, b kmsg.ApiVersionsResponseApiKey) int { return cmp.Compare(a.ApiKey, b.ApiKey) })
	return resp.ApiKeys
}

func askAPIVersions(c net.Conn) (*kmsg.ApiVersionsResponse, error) {
	req := &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "x", ClientSoftwareVersion: "1"}
	resp, _, err := testkit.RoundTrip(c, req)
	return resp.(*kmsg.ApiVersionsResponse), err
}

// sendHugeRequest sends a request with a huge array on a new connection. It discards the response and returns
// its size in bytes.
func sendHugeRequest(addr string, b hostile.HugeArrayRequest) (answered int64, err error) {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(time.Minute))
	header := []byte{0, 0, 0, 0}
	header = binary.BigEndian.AppendUint16(header, uint16(b.Key))
	header = binary.BigEndian.AppendUint16(header, uint16(b.Version))
	header = append(header, 0, 0, 0, 1, 0xff, 0xff)
	if q := kmsg.RequestForKey(b.Key); true {
		q.SetVersion(b.Version)
		if q.IsFlexible() {
			header = append(header, 0)
		}
	}
	binary.BigEndian.PutUint32(header, uint32(len(header)-4+b.BodySize()))
	if _, err := c.Write(b.AppendTo(header)); err != nil {
		return 0, err
	}
	var size [4]byte
	if _, err := io.ReadFull(c, size[:]); err != nil {
		return 0, err
	}
	return io.CopyN(io.Discard, c, int64(binary.BigEndian.Uint32(size[:])))
}

// brokerMonitor records a broker's peak memory and its slowest response to ApiVersions, which it sends
// every 5 ms.
type brokerMonitor struct {
	most    atomic.Int64 // Peak anonymous memory, in bytes.
	slowest atomic.Int64 // Longest response time, in microseconds.
	ended   chan error
	done    chan struct{}
}

func startMonitor(t *testing.T, addr string, pid int) *brokerMonitor {
	w := &brokerMonitor{ended: make(chan error, 1), done: make(chan struct{})}
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(w.ended)
		defer c.Close()
		tick := time.NewTicker(5 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-w.done:
				return
			case <-tick.C:
			}
			began := time.Now()
			c.SetDeadline(began.Add(30 * time.Second))
			if _, err := askAPIVersions(c); err != nil {
				w.ended <- err
				return
			}
			storeMax(&w.slowest, time.Since(began).Microseconds())
			storeMax(&w.most, anonymousRSS(t, pid))
		}
	}()
	return w
}

func storeMax(to *atomic.Int64, n int64) {
	for was := to.Load(); n > was && !to.CompareAndSwap(was, n); was = to.Load() {
	}
}

func (w *brokerMonitor) reset() {
	w.most.Store(0)
	w.slowest.Store(0)
}

// stop ends the measurements and waits for the last one. Call it while the broker still runs.
func (w *brokerMonitor) stop() {
	close(w.done)
	<-w.ended
}

// err returns the error that ended the monitoring connection, or nil if there was none.
func (w *brokerMonitor) err() error {
	select {
	case err := <-w.ended:
		return err
	default:
		return nil
	}
}

// anonymousRSS returns the anonymous resident memory (RssAnon) of a process, in bytes.
func anonymousRSS(t *testing.T, pid int) int64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Error(err)
		return 0
	}
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, "RssAnon:"); ok {
			kib, err := strconv.ParseInt(strings.Fields(value)[0], 10, 64)
			if err != nil {
				t.Error(err)
			}
			return kib << 10
		}
	}
	t.Error("no RssAnon in the status of a process")
	return 0
}
