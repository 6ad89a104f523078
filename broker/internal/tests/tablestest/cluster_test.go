package tablestest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/plugin/mirror"
	"github.com/moldau-broker/moldau/plugin/registry"
	"github.com/moldau-broker/moldau/plugin/tables"
	"github.com/moldau-broker/moldau/plugin/tables/iceberg"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

// quickRules let a test see in minutes what takes a day.
func quickRules() plan.Rules {
	return plan.Rules{
		FileBytes: 1 << 20, FanIn: []int{4, 4}, Appends: 2, SealedFiles: 3,
		RecentSnapshots: 4, Recent: 10_000, Step: 10_000, History: 30_000, Grace: 60_000,
	}
}

// cluster is a test cluster with tables, in a synctest bubble.
type cluster struct {
	*testcluster.Cluster
	reader

	t       *testing.T
	lake    *objectstore.Mem // Has the faults. The reader has none.
	writers *objectstore.Mem // See splitStore.
	log     *testkit.LogBuffer
	admin   *client.Client
	web     *memnet.Network // Of the catalog.
	// isStale lets the services see no newer metadata than lastSeen, unless they ask the controller.
	isStale  atomic.Bool
	isBehind atomic.Bool // The services cannot catch up with the controller.
	lastSeen atomic.Pointer[host.Metadata]
	// storeLag is how far the store's clock is behind that of the brokers.
	storeLag atomic.Int64
	// registryDelay is how long the schema registry takes to answer the tables.
	registryDelay atomic.Int64
	// intercept, if set, sees each Kafka request of a node's service.
	intercept atomic.Pointer[func(node int32, req kmsg.Request, send func() (kmsg.Response, error)) (kmsg.Response, error)]
}

// splitStore keeps the brokers' signs of life apart, so that the faults and the counts of the lake are about tables.
type splitStore struct {
	lake, writers *objectstore.Mem
	lag           *atomic.Int64
}

func (s splitStore) of(key string) objectstore.Store {
	return map[bool]objectstore.Store{false: s.lake, true: s.writers}[strings.HasPrefix(key, "_writers/")]
}

func (s splitStore) Put(ctx context.Context, key string, body io.ReaderAt, size int64) error {
	return s.of(key).Put(ctx, key, body, size)
}

func (s splitStore) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	return s.lake.Get(ctx, key, offset, length)
}

func (s splitStore) List(ctx context.Context, prefix, after string, limit int) ([]objectstore.Object, error) {
	found, err := s.of(prefix).List(ctx, prefix, after, limit)
	for i := range found {
		found[i].Modified = found[i].Modified.Add(-time.Duration(s.lag.Load()))
	}
	return found, err
}

func (s splitStore) Delete(ctx context.Context, key string) error { return s.of(key).Delete(ctx, key) }

func parse(lines ...string) map[string]string {
	set := map[string]string{}
	for _, pair := range strings.Fields(strings.Join(lines, " ")) {
		name, value, _ := strings.Cut(pair, "=")
		set[name] = value
	}
	return set
}

// noSync begins the settings of a cluster in which a power cut must take records.
const noSync = "moldau.log.sync=false "

// run plays a test on a new cluster. The settings are pairs with blanks between them.
func run(t *testing.T, nodes int, settings string, play func(*cluster)) {
	t.Helper()
	runWith(t, testcluster.Config{Nodes: nodes, Settings: parse(settings)}, play)
}

func runWith(t *testing.T, cfg testcluster.Config, play func(*cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, lake: objectstore.NewMem(), writers: objectstore.NewMem(), log: new(testkit.LogBuffer), web: memnet.New()}
		c.store = c.lake.With(nil)
		cfg.MemoryNetwork, cfg.ShareAdmin, cfg.ReportDefect, cfg.Logger = true, true, t.Errorf, slog.New(slog.NewTextHandler(c.log, nil))
		for name, value := range parse("moldau.tables.url=" + place + " moldau.admin.listener=127.0.0.1:9644 auto.leader.rebalance.enable=false") {
			if _, isSet := cfg.Settings[name]; !isSet {
				cfg.Settings[name] = value
			}
		}
		cfg.Plugins = []broker.Plugin{registry.Plugin(), mirror.Plugin(), withHost(tables.PluginWithRules(quickRules()), func(node host.Node) host.Host {
			return faultyHost{storeHost{node.Host, splitStore{c.lake, c.writers, &c.storeLag}}, node.ID, c}
		})}
		var err error
		c.Cluster, err = testcluster.Start(cfg)
		c.must(err)
		defer func() {
			if c.must(c.Close()); t.Failed() {
				text := c.log.String()
				t.Log(text[max(0, len(text)-4000):])
			}
		}()
		c.admin = c.clientOf(map[bool]string{true: "admin"}[cfg.Users != nil])
		defer c.admin.Close()
		play(c)
	})
}

// withHost returns a plug-in whose service gets the host that wrap returns.
func withHost(plugin broker.Plugin, wrap func(host.Node) host.Host) broker.Plugin {
	p := host.Unseal(plugin)
	return host.Plugin{Name: p.Name, NewService: func(node host.Node) (host.Service, error) {
		node.Host = wrap(node)
		return p.NewService(node)
	}}
}

// storeHost replaces the store of the tables.
type storeHost struct {
	host.Host

	store objectstore.Store
}

func (h storeHost) OpenStore(url string) (objectstore.Store, string, error) {
	return h.store, settings.PlaceOf(url), nil
}

// faultyHost has the faults that a test has chosen for its cluster.
type faultyHost struct {
	host.Host

	id int32
	c  *cluster
}

func (h faultyHost) ListenHTTP(address string) (*host.HTTPListener, error) {
	l, err := h.Host.ListenHTTP(address)
	if err == nil {
		l.Close()
		l.Listener, err = h.c.web.Listen("tcp", address)
	}
	return l, err
}

func (h faultyHost) SchemaRegistry() host.SchemaRegistry {
	return slowRegistry{h.Host.SchemaRegistry(), h.c}
}

type slowRegistry struct {
	host.SchemaRegistry

	c *cluster
}

func (r slowRegistry) OwnHandler() http.Handler {
	handler := r.SchemaRegistry.OwnHandler()
	if handler == nil {
		return nil
	}
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		pass(time.Duration(r.c.registryDelay.Load()))
		handler.ServeHTTP(w, req)
	})
}

func (h faultyHost) IsCutOff() bool { return h.c.isStale.Load() || h.Host.IsCutOff() }

func (h faultyHost) Metadata() host.Metadata {
	if h.c.isStale.Load() {
		return *h.c.lastSeen.Load()
	}
	newest := h.Host.Metadata()
	h.c.lastSeen.Store(&newest)
	return newest
}

func (h faultyHost) ConfirmedMetadata(ctx context.Context) (host.Metadata, error) {
	if h.c.isBehind.Load() {
		return h.Host.Metadata(), errFault
	}
	return h.Host.ConfirmedMetadata(ctx)
}

func (h faultyHost) Request(ctx context.Context, to int32, req kmsg.Request) (kmsg.Response, error) {
	if f := h.c.intercept.Load(); f != nil {
		return (*f)(h.id, req, func() (kmsg.Response, error) { return h.Host.Request(context.WithoutCancel(ctx), to, req) })
	}
	return h.Host.Request(ctx, to, req)
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) ctx() context.Context { return c.t.Context() }

// clientOf logs in as a user, whose password is its name, unless that is empty.
func (c *cluster) clientOf(user string, opts ...kgo.Opt) *client.Client {
	opts = append([]kgo.Opt{kgo.SeedBrokers(c.Addrs()...), kgo.Dialer(c.Dial), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(100 * time.Millisecond)}, opts...)
	if user != "" {
		opts = append(opts, kgo.SASL(plain.Auth{User: user, Pass: user}.AsMechanism()))
	}
	cl, err := client.NewClient(20*time.Second, opts...)
	c.must(err)
	c.t.Cleanup(cl.Close)
	return cl
}

// createTopic gives the topic a raw table that commits each second, unless the settings say otherwise.
func (c *cluster) createTopic(name string, partitions int32, settings ...string) {
	c.t.Helper()
	configs := parse(append([]string{"moldau.table=raw moldau.table.interval.ms=1000"}, settings...)...)
	_, err := c.CreateTopic(c.ctx(), broker.Topic{Name: name, Partitions: partitions, Configs: configs})
	c.must(err)
}

func set(ctx context.Context, cl *client.Client, topic, settings string) error {
	changes := client.SettingChanges{}
	for name, value := range parse(settings) {
		changes.Add(client.TopicResource(topic), name, &value)
	}
	return cl.ChangeSettings(ctx, changes)
}

func (c *cluster) set(topic, settings string) {
	c.t.Helper()
	c.must(set(c.ctx(), c.admin, topic, settings))
}

func (c *cluster) produce(topic string, partition int32, values ...string) {
	c.t.Helper()
	var records []testcluster.Record
	for _, v := range values {
		records = append(records, testcluster.Record{Partition: partition, Key: []byte("k"), Value: []byte(v)})
	}
	c.must(c.Produce(c.ctx(), topic, records))
}

func (c *cluster) deleteRecords(topic string, partition int32, before int64) {
	c.t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, partition, before, -1)
	results, err := c.admin.DeleteRecords(c.ctx(), offsets)
	c.must(errors.Join(err, results.Error()))
}

func (c *cluster) leader(topic string, partition int32) int {
	c.t.Helper()
	id, err := c.WaitForLeader(c.ctx(), time.Minute, topic, partition)
	c.must(err)
	return id
}

// await polls until a check returns nil, for two minutes of the bubble.
func (c *cluster) await(check func() error) {
	c.t.Helper()
	c.must(testkit.Poll(2*time.Minute, 250*time.Millisecond, check))
}

// pass advances the clock of the bubble.
func pass(d time.Duration) { time.Sleep(d) }

// status returns the first table of a topic, and its head. Both are zero if there is none.
func status(ctx context.Context, cl *client.Client, topic string) (t tablestate.Table, h *plan.Head, err error) {
	all, err := cl.AskAllTables(ctx, tablestate.Request{Action: tablestate.Status, Topic: topic})
	if err != nil || len(all.Tables) == 0 {
		return t, nil, err
	}
	if t = all.Tables[0]; t.ID != "" {
		h, err = plan.DecodeHead(t.Head)
	}
	return t, h, err
}

func (c *cluster) head(topic string) (h *plan.Head) {
	c.t.Helper()
	c.await(func() (err error) {
		if _, h, err = status(c.ctx(), c.admin, topic); err == nil && h == nil {
			err = errors.New("there is no table")
		}
		return err
	})
	return h
}

// awaitTrouble waits until one of a topic's tables has a cause, and returns its trouble.
func (c *cluster) awaitTrouble(topic, cause string) (trouble string) {
	c.t.Helper()
	c.await(func() error {
		all, err := c.admin.AskAllTables(c.ctx(), tablestate.Request{Action: tablestate.Status, Topic: topic})
		for _, t := range all.Tables {
			if trouble = t.Trouble; t.Cause == cause {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("no table has the cause %q; the last trouble is %q", cause, trouble))
	})
	return trouble
}

func (c *cluster) wantState(topic, want string) {
	c.t.Helper()
	if t, _, err := status(c.ctx(), c.admin, topic); t.State() != want {
		c.t.Errorf("the table is %s, want %s: %s %v", t.State(), want, t.Trouble, err)
	}
}

func (c *cluster) ask(action tablestate.Action, h *plan.Head) {
	c.t.Helper()
	c.await(func() error {
		_, err := c.admin.AskTables(c.ctx(), 1, tablestate.Request{Action: action, Topic: h.Topic, TableID: h.ID})
		return err
	})
}

// currentRows returns the rows of a metadata.json.
func (r reader) currentRows(m *iceberg.Metadata, err error) ([]columns.Row, error) {
	if err != nil {
		return nil, err
	}
	s, err := schemaOf(m)
	found, err2 := r.snapshot(m.Current())
	if err := errors.Join(err, err2); err != nil {
		return nil, err
	}
	return r.rows(s, found.files...)
}

// describeRows prints rows as PARTITION:OFFSET, with an exclamation mark for an error.
func describeRows(rows []columns.Row) string {
	var words []string
	for _, r := range rows {
		words = append(words, fmt.Sprintf("%d:%d%s", r.Partition, r.Offset, map[bool]string{true: "!"}[r.Error != ""]))
	}
	return strings.Join(words, " ")
}

// wantRows waits until a table has these rows, by its head and by its path. They must stay as they are.
func (c *cluster) wantRows(topic, want string) {
	c.t.Helper()
	check := func() error {
		h := c.head(topic)
		byHead, err := c.currentRows(c.metadata(h.Metadata.Key))
		byPath, err2 := c.currentRows(c.byPath(h.Location()))
		if got := describeRows(byHead); err != nil || err2 != nil || got != want || !slices.Equal(byHead, byPath) {
			return errors.Join(err, err2, fmt.Errorf("the table has %q, and by its path %q; want %q", got, describeRows(byPath), want))
		}
		return nil
	}
	c.await(check)
	pass(3 * time.Second)
	c.must(check())
}

// offsets returns the words of describeRows for a range.
func offsets(partition, start, end int) string {
	var words []string
	for offset := start; offset < end; offset++ {
		words = append(words, fmt.Sprintf("%d:%d", partition, offset))
	}
	return strings.Join(words, " ")
}

func (c *cluster) wantLog(text string) {
	c.t.Helper()
	if !strings.Contains(c.log.String(), text) {
		c.t.Errorf("the log lacks %q", text)
	}
}

func (c *cluster) wantMetric(line string) {
	c.t.Helper()
	c.await(func() error {
		w := httptest.NewRecorder()
		c.AdminHandler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost/metrics", nil))
		if !strings.Contains(w.Body.String(), "\n"+line) {
			return fmt.Errorf("the metrics lack %s; their status is %d", line, w.Code)
		}
		return nil
	})
}

// call sends an HTTP request as a user, and returns the status and the body.
func (c *cluster) call(user, method, url, body string) (int, string) {
	c.t.Helper()
	req, err := http.NewRequestWithContext(c.ctx(), method, url, strings.NewReader(body))
	c.must(err)
	if user != "" {
		req.SetBasicAuth(user, user)
	}
	dial := c.Dial
	if strings.HasPrefix(url, catalog) {
		dial = c.web.Dial
	}
	resp, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(req)
	c.must(err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	c.must(err)
	return resp.StatusCode, string(text)
}
