package mirrortest

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/plugin/mirror"
	"github.com/moldau-broker/moldau/plugin/registry"
)

// world has the clusters a, b and c on one network. The host of a node is its cluster and its id, such as a1. Each
// cluster has the other two as sources.
type world struct {
	t   *testing.T
	net *memnet.Network
	dir string // Has the files of the sources.

	mu struct {
		sync.Mutex

		log            bytes.Buffer
		conns          map[*conn]bool
		down           map[string]bool // Hosts that reach nobody.
		isDisconnected bool            // No cluster reaches another.
		alone          string          // Hosts that do not reach the others of their cluster. Other clusters get their metadata only from them.
		takesMirror    bool            // The other cluster reaches only the nodes in alone, and the test's clients only the others.
		held           chan struct{}   // Not nil while the requests of mirrors are held back.
		noOffsets      string          // Hosts whose requests for the offsets of their leaders fail, so that they cannot follow a new start.
		aliases        map[string]string
		breaks         func(request []byte) bool // Closes the connection of a request to another cluster.
	}
}

func (w *world) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.log.Write(p)
}

func (w *world) logged() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.log.String()
}

func inWorld(t *testing.T, play func(*world)) {
	t.Helper()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, net: memnet.New(), dir: dir}
		w.mu.conns, w.mu.down, w.mu.aliases = map[*conn]bool{}, map[string]bool{}, map[string]string{}
		for _, name := range []string{"a", "b", "c"} {
			w.writeSource(name, "")
		}
		t.Cleanup(func() {
			w.release()
			if sleep(2 * lingerTime); t.Failed() {
				text := w.logged()
				t.Log(text[max(0, len(text)-*logBytes):])
			}
		})
		play(w)
	})
}

func (w *world) writeSource(name, more string) {
	w.must(os.WriteFile(filepath.Join(w.dir, name), fmt.Appendf(nil, "bootstrap.servers=%s1:9092,%[1]s2:9092\n%s", name, more), 0o600))
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// sleep lets the time of the bubble pass.
func sleep(d time.Duration) { time.Sleep(d) }

// await fails if check has an error for a minute.
func (w *world) await(check func() error) {
	w.t.Helper()
	w.must(testkit.Poll(time.Minute, pollInterval, check))
}

// pollInterval is the pause between two checks of an awaited condition.
const pollInterval = 200 * time.Millisecond

// conn is a connection that a node has opened.
type conn struct {
	net.Conn

	w        *world
	from, to string

	mu struct {
		sync.Mutex

		isMirrors bool // It has carried a request of a mirror.
		queued    []byte
		isClosed  bool
	}
}

// lingerTime lets a broker work on a late request, although its sender has given up.
const lingerTime = time.Second

func isListOffsetsOfFollower(request []byte) bool {
	if len(request) < 14 || request[5] != byte(kmsg.ListOffsets) {
		return false
	}
	replicaID := 14 + int(request[13]) + 1 // Behind the client id and the header's tags.
	return len(request) > replicaID && request[replicaID] != 0xff
}

func (c *conn) Write(p []byte) (int, error) {
	c.w.mu.Lock()
	held, alone, breaks, noOffsets := c.w.mu.held, c.w.mu.alone, c.w.mu.breaks, c.w.mu.noOffsets
	c.w.mu.Unlock()
	if noOffsets != "" && strings.HasPrefix(c.from, noOffsets) && c.from[0] == c.to[0] && isListOffsetsOfFollower(p) {
		c.Conn.Close()
	}
	if breaks != nil && c.from != "test" && c.from[0] != c.to[0] && len(p) > 5 && breaks(p) {
		c.Conn.Close()
	}
	if alone != "" && !strings.Contains(alone, c.to) && c.to[0] == alone[0] && c.from != "test" && c.from[0] != alone[0] && len(p) > 5 && p[5] == byte(kmsg.Metadata) {
		c.Conn.Close()
	}
	c.mu.Lock()
	c.mu.isMirrors = c.mu.isMirrors || bytes.Contains(p[:min(len(p), 40)], []byte("moldau-mirror"))
	// Only requests that change something, so that the coordinator gets as far as sending them.
	if c.mu.queued == nil && (held == nil || !c.mu.isMirrors || len(p) < 6 || !slices.Contains([]byte{8, 19, 20, 37, 44, 91}, p[5])) {
		c.mu.Unlock()
		return c.Conn.Write(p)
	}
	defer c.mu.Unlock()
	if c.mu.queued == nil {
		go c.sendLate(held)
	}
	c.mu.queued = append(c.mu.queued, p...)
	return len(p), nil
}

func (c *conn) sendLate(released chan struct{}) {
	<-released
	c.mu.Lock()
	late := c.mu.queued
	c.mu.queued = nil
	isClosed := c.mu.isClosed
	c.mu.Unlock()
	if _, _ = c.Conn.Write(late); isClosed {
		sleep(lingerTime)
		c.Close()
	}
}

func (c *conn) Close() error {
	c.mu.Lock()
	c.mu.isClosed = true
	isLate := c.mu.queued != nil
	c.mu.Unlock()
	if isLate {
		return c.SetReadDeadline(time.Now())
	}
	c.w.mu.Lock()
	delete(c.w.mu.conns, c)
	c.w.mu.Unlock()
	return c.Conn.Close()
}

func (w *world) isBrokenLocked(from, to string) bool {
	return w.mu.down[from] || w.mu.down[to] || w.mu.isDisconnected && from != "test" && from[0] != to[0] ||
		w.mu.takesMirror && from == "test" && strings.Contains(w.mu.alone, to) ||
		w.mu.takesMirror && from != "test" && from[0] != to[0] && !strings.Contains(w.mu.alone, to) ||
		from[0] == to[0] && strings.Contains(w.mu.alone, from) != strings.Contains(w.mu.alone, to)
}

func (w *world) dialer(from string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		host, port, _ := net.SplitHostPort(address)
		w.mu.Lock()
		defer w.mu.Unlock()
		if other, ok := w.mu.aliases[host]; ok && from[0] != host[0] {
			host = other
		}
		if w.isBrokenLocked(from, host) {
			return nil, &net.OpError{Op: "dial", Net: network, Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
		}
		plain, err := w.net.Dial(ctx, network, net.JoinHostPort(host, port))
		if err != nil {
			return nil, err
		}
		c := &conn{Conn: plain, w: w, from: from, to: host}
		w.mu.conns[c] = true
		return c, nil
	}
}

// rewire changes the network, and breaks the connections that it no longer allows.
func (w *world) rewire(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
	for c := range w.mu.conns {
		if w.isBrokenLocked(c.from, c.to) {
			c.Conn.Close()
			delete(w.mu.conns, c)
		}
	}
}

func (w *world) setDisconnected(isDisconnected bool) {
	w.rewire(func() { w.mu.isDisconnected = isDisconnected })
}

// hold keeps back the requests with which coordinators change their clusters, until release.
func (w *world) hold() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.held == nil {
		w.mu.held = make(chan struct{})
	}
}

// letNewRequestsPass ends hold for later requests. The result releases the earlier ones.
func (w *world) letNewRequestsPass() (release func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	held := w.mu.held
	if w.mu.held = nil; held == nil {
		return func() {}
	}
	release = sync.OnceFunc(func() { close(held) })
	w.t.Cleanup(release)
	return release
}

func (w *world) release() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.held != nil {
		close(w.mu.held)
		w.mu.held = nil
	}
}

// cluster is one cluster of a world. Only one goroutine at a time may start and stop its nodes.
type cluster struct {
	*world

	name  string
	store *objectstore.Mem
	nodes []*node
	cl    *client.Client
	login []kgo.Opt
}

type node struct {
	broker.Config

	host      string
	disk      *vfs.MemFS
	diskBytes atomic.Int64        // 0 for a disk that is never full.
	broker    *testcluster.Broker // Nil while the node is down.
}

// bootedFS has a boot id, so that a node can tell a kill from a power cut.
type bootedFS struct{ *vfs.MemFS }

func (bootedFS) BootID() string { return "boot" }

func parse(pairs ...string) map[string]string {
	set := map[string]string{}
	for pair := range strings.FieldsSeq(strings.Join(pairs, " ")) {
		name, value, _ := strings.Cut(pair, "=")
		set[name] = value
	}
	return set
}

// newCluster returns a cluster whose nodes do not run yet. The settings are blank-separated pairs.
func (w *world) newCluster(name string, nodes int, settings ...string) *cluster {
	c := &cluster{world: w, name: name, store: objectstore.NewMem()}
	var sources, voters []string
	for _, other := range []string{"a", "b", "c"} {
		if other != name {
			sources = append(sources, other+":"+filepath.Join(w.dir, other))
		}
	}
	common := parse(fmt.Sprintf("offsets.topic.replication.factor=%d transaction.state.log.replication.factor=%[1]d "+
		"share.coordinator.state.topic.replication.factor=%[1]d min.insync.replicas=%[2]d transaction.state.log.min.isr=%[2]d share.coordinator.state.topic.min.isr=%[2]d",
		nodes, min(nodes, 2)),
		"offsets.topic.num.partitions=1 transaction.state.log.num.partitions=1 share.coordinator.state.topic.num.partitions=1 group.initial.rebalance.delay.ms=0",
		"log.dirs=/data log.cleaner.backoff.ms=500 log.retention.check.interval.ms=1000 log.initial.task.delay.ms=0 auto.create.topics.enable=false",
		"log.cleaner.dedupe.buffer.size=1048576 replica.lag.time.max.ms=4000 internal.moldau.mirror.interval.ms=1000 moldau.mirror.sources="+strings.Join(sources, ","))
	common["moldau.log.sync"] = "false" // Many tests need a power cut that takes records. The simulation also draws the default.
	maps.Copy(common, parse(settings...))
	for id := 1; id <= nodes; id++ {
		voters = append(voters, fmt.Sprintf("%d@%s%[1]d:9093", id, name))
	}
	for id := 1; id <= nodes; id++ {
		n := &node{host: fmt.Sprint(name, id), disk: vfs.NewMemFS()}
		n.Config = broker.Config{
			Settings: maps.Clone(common), ListenFunc: w.net.Listen, DialFunc: w.dialer(n.host),
			Plugins: []broker.Plugin{registry.Plugin(), mirror.Plugin(), &testcluster.Hooks{Remote: c.store}}, Logger: slog.New(slog.NewTextHandler(w, nil)).With(slog.String("at", n.host)),
		}
		n.Settings["node.id"], n.Settings["listeners"] = fmt.Sprint(id), strings.ReplaceAll(n.Settings["listeners"]+",", "HOST", n.host)
		if n.Settings["listeners"] = strings.Trim(n.Settings["listeners"], ","); n.Settings["listeners"] == "" {
			n.Settings["listeners"] = "PLAINTEXT://" + n.host + ":9092"
		}
		if nodes > 1 {
			n.Settings["listeners"] += ",CONTROLLER://" + n.host + ":9093"
			n.Settings["controller.quorum.voters"] = strings.Join(voters, ",")
		}
		c.nodes = append(c.nodes, n)
	}
	w.t.Cleanup(func() { c.kill() })
	return c
}

func (w *world) start(name string, nodes int, settings ...string) *cluster {
	w.t.Helper()
	c := w.newCluster(name, nodes, settings...).start()
	synctest.Wait() // The cleaner's first pass comes at once, and must not meet the test's first records.
	return c
}

func (c *cluster) selectNodes(ids []int) (nodes []*node) {
	for i, n := range c.nodes {
		if len(ids) == 0 || slices.Contains(ids, i+1) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// start starts all nodes that are down, and waits until they serve.
func (c *cluster) start() *cluster {
	c.t.Helper()
	for _, n := range c.nodes {
		if n.broker != nil {
			continue
		}
		n.FS = smallFS{bootedFS{n.disk}, &n.diskBytes}
		c.rewire(func() { delete(c.mu.down, n.host) })
		var err error
		n.broker, err = testcluster.StartBroker(n.Config)
		c.must(err)
	}
	for _, n := range c.nodes {
		if err := n.broker.AwaitReady(2 * time.Minute); err != nil {
			c.t.Fatalf("%s: %v", n.host, err)
		}
	}
	if c.cl == nil {
		c.cl = c.client()
		c.awaitAllKnown()
	}
	return c
}

// awaitAllKnown waits until each broker lists all others. A broker that serves may not have heard of the last one yet.
func (c *cluster) awaitAllKnown() {
	c.t.Helper()
	for id := 1; id <= len(c.nodes) && len(c.nodes) > 1; id++ {
		c.await(func() error {
			m, err := c.cl.ReadMetadata(c.ctx(), int32(id), []string{})
			if err == nil && len(m.Brokers) < len(c.nodes) {
				err = fmt.Errorf("broker %d knows only %d brokers", id, len(m.Brokers))
			}
			return err
		})
	}
}

// kill is kill -9 for some nodes, or for all.
func (c *cluster) kill(ids ...int) { c.crash(nil, vfs.CrashKeepAll, ids) }

// cutPower loses all that the nodes have not synced.
func (c *cluster) cutPower(ids ...int) { c.crash(nil, vfs.CrashLoseAll, ids) }

func (c *cluster) crash(r *rand.Rand, mode vfs.CrashMode, ids []int) {
	nodes := slices.DeleteFunc(c.selectNodes(ids), func(n *node) bool { return n.broker == nil })
	c.rewire(func() {
		for _, n := range nodes {
			c.mu.down[n.host] = true
		}
	})
	for _, n := range nodes {
		if n.disk = n.disk.SimulateCrash(r, mode); mode != vfs.CrashKeepAll {
			_ = n.disk.Remove("/data/.lock") // It has the id of the last boot, if it has survived.
		}
	}
	c.end(nodes, broker.ErrAbort)
}

func (c *cluster) stop(ids ...int) {
	c.end(slices.DeleteFunc(c.selectNodes(ids), func(n *node) bool { return n.broker == nil }), nil)
}

func (c *cluster) end(nodes []*node, cause error) {
	mayFail := map[*node]bool{} // Only an error that follows an abort is expected.
	for _, n := range nodes {
		mayFail[n] = cause != nil && !n.broker.HasStopped()
		n.broker.Cancel(cause)
	}
	for _, n := range nodes {
		if err := n.broker.Wait(); err != nil && !mayFail[n] {
			c.t.Errorf("%s has stopped: %v", n.host, err)
		}
		n.broker = nil
	}
}

// client returns a client that is closed with the test.
func (c *cluster) client(opts ...kgo.Opt) *client.Client {
	var seeds []string
	for _, n := range c.nodes {
		seeds = append(seeds, n.host+":9092")
	}
	cl, err := client.NewClient(10*time.Second, slices.Concat([]kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.Dialer(c.dialer("test")), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableClientMetrics(),
		kgo.MetadataMinAge(100 * time.Millisecond), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
	}, c.login, opts)...)
	c.must(err)
	c.t.Cleanup(cl.Close)
	return cl
}
