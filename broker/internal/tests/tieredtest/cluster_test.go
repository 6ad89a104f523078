package tieredtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/testkit"
)

// The special timestamps of ListOffsets.
const latest, earliest, maxTimestamp, earliestLocal, latestTiered, earliestPending = -1, -2, -3, -4, -5, -6

// cluster is a test cluster in a synctest bubble, with the tiered topic "t".
type cluster struct {
	*testcluster.Cluster

	t     *testing.T
	store *objectstore.Mem
	log   *testkit.LogBuffer
	next  int // The number of the next record of produce.
}

func parse(lines ...string) map[string]string {
	set := map[string]string{}
	for _, line := range lines {
		for _, pair := range strings.Fields(line) {
			name, value, _ := strings.Cut(pair, "=")
			set[name] = value
		}
	}
	return set
}

// A segment holds three batches of produce, and leaves the disk as soon as it may.
const tieredTopic = "remote.storage.enable=true internal.segment.bytes=4000 local.retention.bytes=0 file.delete.delay.ms=2000"

// noSync begins the settings of a cluster in which a power cut must take records.
const noSync = "moldau.log.sync=false "

// run plays a test on a new cluster. Both kinds of settings are blank-separated pairs.
func run(t *testing.T, nodes int, brokerSettings, topicSettings string, play func(*cluster)) {
	t.Helper()
	runIn(t, "", nodes, brokerSettings, topicSettings, play)
}

// runIn is run with the files in a directory.
func runIn(t *testing.T, dir string, nodes int, brokerSettings, topicSettings string, play func(*cluster), plugins ...broker.Plugin) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, store: objectstore.NewMem(), log: new(testkit.LogBuffer)}
		var err error
		c.Cluster, err = testcluster.Start(testcluster.Config{
			Nodes: nodes, Dir: dir, MemoryNetwork: true, ShareAdmin: true, Remote: c.store, ReportDefect: t.Errorf, Plugins: plugins,
			MaxVersions: func(key int16) (int16, bool) { // The last versions with the names of topics.
				if key == kmsg.Produce.Int16() || key == kmsg.Fetch.Int16() {
					return 12, true
				}
				return math.MaxInt16, true
			},
			Logger: slog.New(slog.NewTextHandler(c.log, nil)),
			Settings: parse("moldau.remote.url=s3://test log.retention.check.interval.ms=1000 log.initial.task.delay.ms=0 "+
				"moldau.admin.listener=127.0.0.1:9644 log.cleaner.enable=false auto.leader.rebalance.enable=false", brokerSettings),
		})
		c.must(err)
		defer func() {
			if c.must(c.Close()); t.Failed() {
				text := c.log.String()
				t.Log(text[max(0, len(text)-6000):], c.store.Keys()[:min(len(c.store.Keys()), 20)])
			}
		}()
		c.createTopic("t", 1, tieredTopic, topicSettings)
		synctest.Wait() // Otherwise a fault of the test may or may not hit the calls with which the nodes start.
		play(c)
	})
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) ctx() context.Context { return c.t.Context() }

func (c *cluster) createTopic(name string, partitions int32, settings ...string) {
	c.t.Helper()
	_, err := c.CreateTopic(c.ctx(), broker.Topic{Name: name, Partitions: partitions, Configs: parse(settings...)})
	c.must(err)
}

func (c *cluster) client(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Addrs()...), kgo.Dialer(c.Dial), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	c.must(err)
	return cl
}

// admin calls do with a client that it closes afterwards.
func (c *cluster) admin(do func(*kadm.Client) error) error {
	cl := c.client()
	defer cl.Close()
	return do(kadm.NewClient(cl))
}

func (c *cluster) alter(topic, settings string) error {
	var changes []kadm.AlterConfig
	for name, value := range parse(settings) {
		changes = append(changes, kadm.AlterConfig{Name: name, Value: &value})
	}
	return c.admin(func(a *kadm.Client) error {
		results, err := a.AlterTopicConfigs(c.ctx(), changes, topic)
		if err == nil && results[0].Err != nil {
			err = fmt.Errorf("%w: %s", results[0].Err, results[0].ErrMessage)
		}
		return err
	})
}

func (c *cluster) deleteRecords(offset int64) {
	c.t.Helper()
	c.must(c.admin(func(a *kadm.Client) error {
		var before kadm.Offsets
		before.AddOffset("t", 0, offset, -1)
		results, err := a.DeleteRecords(c.ctx(), before)
		return errors.Join(err, results.Error())
	}))
}

func value(n int) []byte { return fmt.Appendf(nil, "%0600d", n) }

// produce writes batches of two records to "t". The value of a record is its offset.
func (c *cluster) produce(batches int) { c.produceAt(batches, time.Time{}) }

func (c *cluster) produceAt(batches int, at time.Time) {
	c.t.Helper()
	for range batches {
		c.must(c.Produce(c.ctx(), "t", []testcluster.Record{{Value: value(c.next), Time: at}, {Value: value(c.next + 1), Time: at}}))
		c.next += 2
	}
}

func (c *cluster) leader(topic string) int {
	c.t.Helper()
	id, err := c.WaitForLeader(c.ctx(), time.Minute, topic, 0)
	c.must(err)
	return id
}

// listAt asks one replica, which may be a follower.
func (c *cluster) listAt(node int, topic string, timestamp int64) kmsg.ListOffsetsResponseTopicPartition {
	c.t.Helper()
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.ReplicaID, req.TimeoutMillis = 11, -2, 60_000
	req.Topics = []kmsg.ListOffsetsRequestTopic{{
		Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: timestamp}},
	}}
	resp, err := c.SendToNode(c.ctx(), node, req)
	c.must(err)
	return resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
}

func (c *cluster) offset(timestamp int64) int64 {
	c.t.Helper()
	p := c.listAt(c.leader("t"), "t", timestamp)
	c.must(kerr.ErrorForCode(p.ErrorCode))
	return p.Offset
}

func (c *cluster) expectOffset(timestamp, want int64) {
	c.t.Helper()
	if got := c.offset(timestamp); got != want {
		c.t.Fatalf("ListOffsets(%d) is %d, want %d", timestamp, got, want)
	}
}

// wait lets the time of the bubble pass. The timers of its last moment are done when it returns, so that the test does
// not race with retention.
func (*cluster) wait(d time.Duration) {
	synctest.Sleep(d)
}

func (c *cluster) await(what string, done func() bool) {
	c.t.Helper()
	c.must(testkit.Poll(2*time.Minute, time.Second, func() error {
		if synctest.Wait(); !done() {
			return errors.New("not in two minutes: " + what)
		}
		return nil
	}))
}

// awaitEmptyDisks waits until the given replicas have no record of a topic on disk.
func (c *cluster) awaitEmptyDisks(topic string, nodes ...int) {
	c.t.Helper()
	c.await("all records leave the disks", func() bool {
		return !slices.ContainsFunc(nodes, func(n int) bool {
			local := c.listAt(n, topic, earliestLocal)
			return local.ErrorCode != 0 || local.Offset < c.listAt(c.leader(topic), topic, latest).Offset
		})
	})
}

func fetchRequest(topic string, offset int64) *kmsg.FetchRequest {
	req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	req.Version, req.ReplicaID, req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.IsolationLevel = 12, -1, 500, 1, 1<<20, 1
	p.FetchOffset, p.PartitionMaxBytes = offset, 1<<20
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	return req
}

func (c *cluster) fetch(node int, req *kmsg.FetchRequest) kmsg.FetchResponseTopicPartition {
	c.t.Helper()
	resp, err := c.SendToNode(c.ctx(), node, req)
	c.must(err)
	return resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
}

// expectRecords reads all that produce has written, from an offset on. No fetch may fail.
func (c *cluster) expectRecords(node int, from int64) {
	c.t.Helper()
	for limit := time.Now().Add(10 * time.Minute); from < int64(c.next); {
		p := c.fetch(node, fetchRequest("t", from))
		if p.ErrorCode != 0 || time.Now().After(limit) {
			c.t.Fatalf("no records at offset %d: %v", from, kerr.ErrorForCode(p.ErrorCode))
		}
		records, err := testcluster.DecodeRecordBatches(p.RecordBatches)
		c.must(err)
		for _, r := range records {
			if r.Offset > from || !bytes.Equal(r.Value, value(int(r.Offset))) {
				c.t.Fatalf("got offset %d with value %s, want offset %d", r.Offset, bytes.TrimLeft(r.Value, "0"), from)
			}
			from = max(from, r.Offset+1)
		}
	}
}

// objects counts the keys with a suffix.
func (c *cluster) objects(suffix string) int {
	return len(slices.DeleteFunc(c.store.Keys(), func(key string) bool { return !strings.HasSuffix(key, suffix) }))
}

// metric returns the value of a series of node 1, or -1.
func (c *cluster) metric(series string) float64 {
	page := httptest.NewRecorder()
	c.AdminHandler().ServeHTTP(page, httptest.NewRequest("GET", "http://localhost/metrics", nil))
	for line := range strings.Lines(page.Body.String()) {
		if text, ok := strings.CutPrefix(line, series+" "); ok {
			v, _ := strconv.ParseFloat(strings.TrimSpace(text), 64)
			return v
		}
	}
	return -1
}

func (c *cluster) expectMetric(series string, want float64) {
	c.t.Helper()
	if got := c.metric(series); got != want {
		c.t.Errorf("%s is %v, want %v", series, got, want)
	}
}

var errDown = errors.New("503 Slow Down")

func (c *cluster) takeStoreDown() {
	c.store.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Err: errDown} })
}

// countCalls counts the calls of one kind by key from now on, and gives them a fault.
func (c *cluster) countCalls(op objectstore.Op, fault objectstore.Fault) (counts func() map[string]int) {
	var mu sync.Mutex
	var keys []string
	c.store.SetFaults(func(call objectstore.Call) objectstore.Fault {
		if call.Op != op {
			return objectstore.Fault{}
		}
		mu.Lock()
		defer mu.Unlock()
		keys = append(keys, call.Key)
		return fault
	})
	return func() map[string]int {
		mu.Lock()
		defer mu.Unlock()
		byKey := map[string]int{}
		for _, key := range keys {
			byKey[key]++
		}
		return byKey
	}
}

func (c *cluster) restart(nodes ...int) {
	c.t.Helper()
	c.must(c.Stop(nodes...))
	c.must(c.Restart(nodes...))
}

func (c *cluster) expectLog(text string, times int) {
	c.t.Helper()
	if got := strings.Count(c.log.String(), text); got != times {
		c.t.Errorf("the log says %q %d times, want %d", text, got, times)
	}
}
