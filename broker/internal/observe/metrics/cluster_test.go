package metrics_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	ownPage       = "/metrics"
	exporterPage  = "/metrics/kafka-exporter"
	confluentPage = "/metrics/confluent"
	combined      = "broker,controller"
)

var allPages = []string{ownPage, exporterPage, confluentPage, "/metrics/jmx", "/metrics/strimzi"}

// cluster is a cluster of nodes on an in-memory network. Node ids begin at 1.
type cluster struct {
	t       testing.TB
	net     *memnet.Network
	configs map[int]broker.Config
	running map[int]*testcluster.Broker
	client  *kgo.Client
	admin   *kadm.Client
}

// startCluster starts one node for each value of process.roles. Only benchmarks use the real disk.
func startCluster(t testing.TB, roles ...string) *cluster {
	c := &cluster{t: t, net: memnet.New(), configs: map[int]broker.Config{}, running: map[int]*testcluster.Broker{}}
	store := objectstore.NewMem()
	var voters []string
	for i, role := range roles {
		if role != "broker" {
			voters = append(voters, fmt.Sprintf("%d@node-%[1]d:9093", i+1))
		}
	}
	for i, role := range roles {
		host := fmt.Sprint("node-", i+1)
		cfg := broker.Config{Dir: "/data", FS: vfs.NewMemFS(), ListenFunc: c.net.Listen, DialFunc: c.net.Dial, Settings: map[string]string{
			"node.id": fmt.Sprint(i + 1), "process.roles": role, "controller.quorum.voters": strings.Join(voters, ","),
			"listeners":          strings.NewReplacer("broker", "PLAINTEXT://"+host+":9092", "controller", "CONTROLLER://"+host+":9093").Replace(role),
			config.AdminListener: host + ":9464", "group.initial.rebalance.delay.ms": "0",
			"offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "1", "share.coordinator.state.topic.num.partitions": "1",
		}}
		cfg.Settings[config.RemoteURL] = "s3://unused" // For the metrics of tiered storage.
		testcluster.Harness(&cfg).Remote = store
		if _, ok := t.(*testing.B); ok {
			cfg.Dir, cfg.FS = t.TempDir(), vfs.OS
		} else {
			cfg.Settings[config.RemoteURL], cfg.Settings[config.BackupEnable], testcluster.Harness(&cfg).Remote = "s3://test", "true", store
		}
		c.configs[i+1] = cfg
	}
	c.startStoppedNodes()
	c.client = c.newClient()
	c.admin = kadm.NewClient(c.client)
	return c
}

func (c *cluster) startStoppedNodes() {
	for id, cfg := range c.configs {
		if c.running[id] != nil {
			continue
		}
		b, err := testcluster.StartBroker(cfg)
		c.requireNoError(err)
		c.running[id] = b
		c.t.Cleanup(func() {
			if err := b.Stop(broker.ErrAbort); err != nil && !errors.Is(err, broker.ErrAbort) {
				c.t.Errorf("node %d: %v", id, err)
			}
		})
	}
	for _, b := range c.running {
		c.requireNoError(b.AwaitReady(testcluster.DefaultWaitTimeout))
	}
}

func (c *cluster) kill(id int32) {
	c.running[int(id)].Stop(broker.ErrAbort) // The end of the test checks the result.
	delete(c.running, int(id))
}

func (c *cluster) requireNoError(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) newClient(opts ...kgo.Opt) *kgo.Client {
	var seeds []string
	for id := range c.running {
		if c.configs[id].Settings["process.roles"] != "controller" {
			seeds = append(seeds, fmt.Sprintf("node-%d:9092", id))
		}
	}
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(seeds...), kgo.Dialer(c.net.Dial), kgo.DisableClientMetrics(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(10*time.Millisecond))...)
	c.requireNoError(err)
	c.t.Cleanup(cl.Close)
	return cl
}

func (c *cluster) createTopic(name string, partitions int32, replicas int16, settings map[string]*string) {
	c.t.Helper()
	_, err := c.admin.CreateTopic(c.t.Context(), partitions, replicas, settings, name)
	c.requireNoError(err)
	if len(c.configs) > 1 {
		time.Sleep(time.Second) // Under synctest, all nodes learn of the topic during this sleep.
	}
}

// produce writes one record to each partition from 0 to partitions-1.
func (c *cluster) produce(cl *kgo.Client, topic string, partitions int32) {
	c.t.Helper()
	var records []*kgo.Record
	for p := range partitions {
		records = append(records, &kgo.Record{Topic: topic, Partition: p, Value: []byte("value")})
	}
	c.requireNoError(cl.ProduceSync(c.t.Context(), records...).FirstErr())
}

// commitOffsets commits the same offset for each partition from 0 to partitions-1.
func (c *cluster) commitOffsets(group, topic string, partitions int32, offset int64) {
	c.t.Helper()
	var offsets kadm.Offsets
	for p := range partitions {
		offsets.AddOffset(topic, p, offset, -1)
	}
	c.requireNoError(c.admin.CommitAllOffsets(c.t.Context(), group, offsets))
}

func (c *cluster) download(to io.Writer, node int, page string) int64 {
	c.t.Helper()
	web := &http.Client{Transport: &http.Transport{DialContext: c.net.Dial, DisableKeepAlives: true, DisableCompression: true}}
	resp, err := web.Get(fmt.Sprintf("http://node-%d:9464%s", node, page))
	c.requireNoError(err)
	defer resp.Body.Close()
	size, err := io.Copy(to, resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		c.t.Fatalf("%s of node %d: %s, %v", page, node, resp.Status, err)
	}
	return size
}

// samples maps a metric name to its series from all nodes.
type samples map[string]model.Vector

// scrape reads a metrics page from every running node with Prometheus's parser. It fails if a node
// repeats a series, or if two nodes have the same series on the kafka_exporter page.
func (c *cluster) scrape(page string) samples {
	c.t.Helper()
	all, reporters := samples{}, map[model.Fingerprint]int{}
	for node := range c.running {
		var text strings.Builder
		c.download(&text, node, page)
		parser := expfmt.NewTextParser(model.LegacyValidation)
		families, err := parser.TextToMetricFamilies(strings.NewReader(text.String()))
		c.requireNoError(err)
		for _, f := range families {
			vector, err := expfmt.ExtractSamples(&expfmt.DecodeOptions{}, f)
			c.requireNoError(err)
			for _, s := range vector {
				id, name := s.Metric.Fingerprint(), string(s.Metric[model.MetricNameLabel])
				if other, ok := reporters[id]; ok && (other == node || page == exporterPage) {
					c.t.Errorf("%s: nodes %d and %d both report %s", page, other, node, s.Metric)
				}
				reporters[id], all[name] = node, append(all[name], s)
			}
		}
	}
	return all
}

var labelMatcher = regexp.MustCompile(`(\w+)(?:="([^"]*)")?`)

// sum adds the series that match a selector such as name{label,other="value"}.
func (all samples) sum(selector string) (sum float64, found bool) {
	name, rest, _ := strings.Cut(selector, "{")
	matchers := labelMatcher.FindAllStringSubmatch(rest, -1)
	for _, s := range all[name] {
		matches := true
		for _, m := range matchers {
			value := string(s.Metric[model.LabelName(m[1])])
			matches = matches && value != "" && (m[2] == "" || m[2] == value)
		}
		if matches {
			sum, found = sum+float64(s.Value), true
		}
	}
	return sum, found
}

// noSeries is the expected value of a selector that must match nothing.
const noSeries = -999

// expectSums scrapes a page, and checks that each selector's sum over all nodes has the wanted value.
func (c *cluster) expectSums(page string, want map[string]float64) {
	c.t.Helper()
	all := c.scrape(page)
	for selector, value := range want {
		if got, found := all.sum(selector); found != (value != noSeries) || found && got != value {
			c.t.Errorf("%s: %s is %v (found: %v), want %v", page, selector, got, found, value)
		}
	}
}
