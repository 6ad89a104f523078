package restore_test

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/tagged/backupstate"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// cluster is a set of nodes with a backup, on a network and disks of their own. Use it in a synctest bubble.
type cluster struct {
	t     *testing.T
	store *objectstore.Mem
	net   *memnet.Network
	nodes []broker.Config
	runs  []*testcluster.Broker
	log   *testkit.LogBuffer
	login []kgo.Opt
	kafka *kgo.Client
	admin *kadm.Client
}

// newCluster returns stopped nodes with empty disks. Settings are name=value; an empty value removes one.
func newCluster(t *testing.T, store *objectstore.Mem, nodes int, settings ...string) *cluster {
	return newClusterOf(t, store, []int{1, 2, 3, 4, 5}[:nodes], settings...)
}

// newClusterOf is newCluster with the given node ids. The first three are voters. The methods count the nodes from 1.
func newClusterOf(t *testing.T, store *objectstore.Mem, ids []int, settings ...string) *cluster {
	nodes := len(ids)
	c := &cluster{t: t, store: store, net: memnet.New(), log: new(testkit.LogBuffer), runs: make([]*testcluster.Broker, nodes)}
	replicas := fmt.Sprint(min(nodes, 3))
	common := map[string]string{
		"moldau.remote.url": "s3://test", "moldau.backup.enable": "true", "log.dirs": "/data", "group.initial.rebalance.delay.ms": "0",
		"offsets.topic.num.partitions": "2", "transaction.state.log.num.partitions": "2", "transaction.state.log.min.isr": "1",
		"default.replication.factor": replicas, "offsets.topic.replication.factor": replicas, "transaction.state.log.replication.factor": replicas,
	}
	if nodes > 1 {
		common["controller.quorum.voters"] = fmt.Sprintf("%d@n%[1]d:9093,%d@n%[2]d:9093,%d@n%[3]d:9093", ids[0], ids[1], ids[2])
	}
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		if common[name] = value; value == "" {
			delete(common, name)
		}
	}
	for i, id := range ids {
		own := maps.Clone(common)
		own["node.id"], own["listeners"] = fmt.Sprint(id), fmt.Sprintf("PLAINTEXT://n%d:9092", id)
		if i >= 3 {
			own["process.roles"], own["controller.listener.names"] = "broker", "CONTROLLER"
		} else if nodes > 1 {
			own["listeners"] += fmt.Sprintf(",CONTROLLER://n%d:9093", id)
		}
		c.nodes = append(c.nodes, broker.Config{
			Settings: own, FS: vfs.NewMemFS(), ListenFunc: c.net.Listen, DialFunc: c.net.Dial, Plugins: []broker.Plugin{&testcluster.Hooks{Remote: store}},
			Logger: slog.New(slog.NewTextHandler(c.log, nil)).With(slog.Int("node", id)),
		})
	}
	t.Cleanup(func() {
		if c.stop(broker.ErrAbort); t.Failed() {
			lines := strings.Split(c.log.String(), "\n")
			t.Log(strings.Join(lines[max(len(lines)-40, 0):], "\n"))
		}
	})
	return c
}

// start starts the nodes that are stopped, and waits until they serve.
func (c *cluster) start() *cluster {
	c.t.Helper()
	for i := range c.nodes {
		c.startNode(i + 1)
	}
	for _, r := range c.runs {
		must(c.t, r.AwaitReady(2*time.Minute))
	}
	c.kafka = c.client()
	c.admin = kadm.NewClient(c.kafka)
	return c
}

// startNode starts a node unless it runs, and does not wait.
func (c *cluster) startNode(id int) *testcluster.Broker {
	if r := c.runs[id-1]; r != nil && !r.HasStopped() {
		return r
	}
	r, err := testcluster.StartBroker(c.nodes[id-1])
	must(c.t, err)
	c.runs[id-1] = r
	return r
}

// stop stops all nodes. With broker.ErrAbort they take no last restore point.
func (c *cluster) stop(cause error) {
	for i := range c.runs {
		c.stopNode(i+1, cause)
	}
}

func (c *cluster) stopNode(id int, cause error) {
	if r := c.runs[id-1]; r != nil {
		r.Stop(cause)
		c.runs[id-1] = nil
	}
}

func (c *cluster) options(more ...kgo.Opt) []kgo.Opt {
	var seeds []string
	for _, n := range slices.Backward(c.nodes) {
		seeds = append(seeds, "n"+n.Settings["node.id"]+":9092")
	}
	// The first node that a client asks may still name an old leader. By default it would ask again only after the end of a read.
	// The same holds for its first fetch, which may name only the empty partitions.
	more = slices.Concat([]kgo.Opt{kgo.MetadataMinAge(100 * time.Millisecond), kgo.FetchMaxWait(time.Second)}, c.login, more)
	return append([]kgo.Opt{kgo.SeedBrokers(seeds...), kgo.Dialer(c.net.Dial), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableClientMetrics()}, more...)
}

func (c *cluster) client(more ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(c.options(more...)...)
	must(c.t, err)
	c.t.Cleanup(cl.Close)
	return cl
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (c *cluster) createTopic(name string, partitions int32, settings ...string) {
	c.t.Helper()
	configs := map[string]*string{}
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		configs[name] = &value
	}
	_, err := c.admin.CreateTopic(c.t.Context(), partitions, -1, configs, name)
	must(c.t, err)
}

// produce writes one batch for each record to partition 0. A record is key=value, or a key alone for a tombstone.
func (c *cluster) produce(cl *kgo.Client, topic string, records ...string) {
	c.t.Helper()
	for _, text := range records {
		key, value, ok := strings.Cut(text, "=")
		r := &kgo.Record{Topic: topic, Key: []byte(key)}
		if ok {
			r.Value = []byte(value)
		}
		must(c.t, cl.ProduceSync(c.t.Context(), r).FirstErr())
	}
}

// read returns the committed records of a topic as offset:key=value, with spaces between them.
func (c *cluster) read(topic string, more ...kgo.Opt) string {
	cl := c.client(append(more, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)
	defer cl.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), 4*time.Second)
	defer cancel()
	var got []string
	for ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if got = append(got, fmt.Sprintf("%d:%s", r.Offset, r.Key)); r.Value != nil {
				got[len(got)-1] += "=" + string(r.Value)
			}
		})
	}
	return strings.Join(got, " ")
}

func (c *cluster) expect(topic, want string) {
	c.t.Helper()
	if got := c.read(topic); got != want {
		c.t.Errorf("%s has %.500q, want %.500q", topic, got, want)
	}
}

func (c *cluster) backupState() backupstate.State {
	c.t.Helper()
	resp, err := backupstate.NewRequest().RequestWith(c.t.Context(), c.kafka.Broker(len(c.nodes)))
	must(c.t, err)
	s, _ := backupstate.Get(resp)
	return s
}

// restoreNode restores one node, and returns the report.
func (c *cluster) restoreNode(ctx context.Context, id int, o restore.Options) (string, error) {
	var out strings.Builder
	o.Node = c.nodes[id-1]
	err := restore.Node(ctx, o, &out)
	return out.String(), err
}

// restore restores all nodes from the restore point that a preview names, and returns the last report.
func (c *cluster) restore(o restore.Options) (report string) {
	c.t.Helper()
	o.RestorePoint, o.Apply = c.preview(o), true
	for i := range c.nodes {
		var err error
		report, err = c.restoreNode(c.t.Context(), i+1, o)
		must(c.t, err)
	}
	return report
}

// preview returns the name of the restore point that a restore would take.
func (c *cluster) preview(o restore.Options) string {
	c.t.Helper()
	report, err := c.restoreNode(c.t.Context(), 1, o)
	must(c.t, err)
	words := strings.Fields(report)
	return words[len(words)-2]
}

// waitForRestorePoint waits as long as the backup may lose.
func waitForRestorePoint() { time.Sleep(20 * time.Second) }

// letPass advances the clock of the bubble.
func letPass(d time.Duration) { time.Sleep(d) }
