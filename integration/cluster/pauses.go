package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// NewSteadyWorkload returns a load whose clients run from beginning to end, unless they get an error. They
// have the timeouts of applications, and pause for the interval between two operations.
func (c *Cluster) NewSteadyWorkload(t *testing.T, interval time.Duration) *Workload {
	probe, err := kgo.NewClient(c.Login...)
	if err != nil {
		t.Fatal(err)
	}
	secure, _ := probe.OptValue(kgo.DialTLSConfig).(*tls.Config)
	probe.Close()
	// franz-go takes either a dialer or TLS.
	connect := slices.Concat(c.Login, []kgo.Opt{kgo.DialTLSConfig(nil), kgo.Dialer(c.steadyDialer(secure))})
	return newRecordedWorkload(t, workloadConfig{
		addrs: c.Addrs(), seed: 1, interval: interval, session: 12 * time.Second, steady: true,
		segment: 1 << 20, maxPoll: 200, readFrom: kgo.NewOffset().AtStart(),
		common: append([]kgo.Opt{
			// These are the pauses of the Java client. franz-go would ask for a new leader only every five seconds.
			kgo.MetadataMinAge(100 * time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
			kgo.FetchMaxWait(500 * time.Millisecond), kgo.RetryTimeout(time.Minute), kgo.RequestRetries(600), kgo.RecordDeliveryTimeout(2 * time.Minute),
		}, connect...),
	})
}

// steadyDialer uses TLS unless secure is nil. It lets a refused connection count as a timeout, which franz-go retries as the Java
// client does. Otherwise a request for any broker fails if it draws the same stopped node twice in a row.
func (c *Cluster) steadyDialer(secure *tls.Config) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := c.dialPatiently(ctx, network, address)
		if errors.Is(err, syscall.ECONNREFUSED) {
			return nil, &net.OpError{Op: "dial", Net: network, Err: os.NewSyscallError(err.Error(), syscall.ETIMEDOUT)}
		}
		if err != nil || secure == nil {
			return conn, err
		}
		config := secure.Clone()
		if config.ServerName == "" {
			config.ServerName, _, _ = net.SplitHostPort(address)
		}
		secured := tls.Client(conn, config)
		if err := secured.HandshakeContext(ctx); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
		return secured, nil
	}
}

// dialPatiently waits for a node while it restarts. The Java client reconnects until its timeout, but franz-go
// fails a transaction if its coordinator refuses connections and no other broker answers.
func (c *Cluster) dialPatiently(ctx context.Context, network, address string) (net.Conn, error) {
	for {
		waits := c.OnlyNodeRestarts.Load()
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil || !waits && !c.OnlyNodeRestarts.Load() || ctx.Err() != nil {
			return conn, err
		}
		<-time.After(50 * time.Millisecond)
	}
}

// mustRestart reports whether an operation has failed, so that its client is replaced. A steady load says why.
func (r *Workload) mustRestart(activity string, err error) bool {
	if err != nil && r.steady {
		r.t.Logf("%s has failed: %v", activity, err)
	}
	return err != nil
}

// ClientsStarted returns how many clients the run has started so far.
func (r *Workload) ClientsStarted() int64 { return r.processes.Load() }

// UseAddrs gives the clients that start from now on other brokers to bootstrap from.
func (r *Workload) UseAddrs(addrs []string) { r.seeds.Store(&addrs) }

// TakeLongestPauses describes the longest time between two finished operations of each activity, since the last call.
func (r *Workload) TakeLongestPauses() string {
	r.pauses.Lock()
	defer r.pauses.Unlock()
	var parts []string
	for _, activity := range slices.Sorted(maps.Keys(r.pauses.longest)) {
		parts = append(parts, fmt.Sprintf("%s %v", activity, r.pauses.longest[activity].Round(time.Millisecond)))
	}
	clear(r.pauses.longest)
	return strings.Join(parts, ", ")
}

// pauseMeter measures pauses by activity. It is safe for concurrent use.
type pauseMeter struct {
	sync.Mutex

	last, longest map[string]time.Duration
}

func (m *pauseMeter) add(activity string, end time.Duration) {
	m.Lock()
	defer m.Unlock()
	if m.last == nil {
		m.last, m.longest = map[string]time.Duration{}, map[string]time.Duration{}
	}
	m.longest[activity] = max(m.longest[activity], end-m.last[activity])
	m.last[activity] = max(m.last[activity], end)
}
