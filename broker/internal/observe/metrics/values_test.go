package metrics_test

import (
	"fmt"
	"io"
	"path"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

func TestSumsOverNodesCountTrafficOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, combined, combined, combined)
		c.createTopic("orders", 3, 3, map[string]*string{"max.message.bytes": new("1000")})
		c.produce(c.client, "orders", 3)
		if c.client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: make([]byte, 2000)}).FirstErr() == nil {
			t.Fatal("a record that is too large was accepted")
		}
		// These fetches wait for more bytes, so the broker reads the records more than once.
		consumer := c.newClient(kgo.ConsumeTopics("orders"), kgo.FetchMinBytes(1000), kgo.FetchMaxWait(time.Second), kgo.SoftwareNameAndVersion("shop", "1"))
		for read := 0; read < 3; {
			read += consumer.PollFetches(t.Context()).NumRecords()
		}
		synctest.Wait()
		const bytes = 3 * (61 + 12) // Three batches, each with a header and one record.
		c.expectSums(confluentPage, map[string]float64{
			`kafka_server_brokertopicmetrics_messagesinpersec`:            3,
			`kafka_server_brokertopicmetrics_bytesinpersec`:               bytes,
			`kafka_server_brokertopicmetrics_bytesoutpersec`:              bytes,
			`kafka_server_brokertopicmetrics_replicationbytesinpersec`:    2 * bytes,
			`kafka_server_brokertopicmetrics_failedproducerequestspersec`: 1,
			`kafka_log_log_size`:                                     3 * bytes,
			`kafka_cluster_partition_replicascount`:                  9,
			`kafka_server_replicamanager_leadercount`:                3,
			`kafka_controller_kafkacontroller_activecontrollercount`: 1,
			`kafka_controller_kafkacontroller_globalpartitioncount`:  3,

			`kafka_network_requestmetrics_errorspersec{request="Produce",error="MESSAGE_TOO_LARGE"}`: 1,
			`kafka_network_requestmetrics_remotetimems{request="FetchConsumer",quantile="0.99"}`:     3 * 1000,
			`kafka_network_requestmetrics_localtimems{request="FetchConsumer",quantile="0.99"}`:      0,
		})
		const shopConnections = `kafka_server_socketservermetrics_connections{client_software_name="shop"}`
		if n, _ := c.scrape(confluentPage).sum(shopConnections); n < 3 {
			t.Errorf("the consumer has %v connections to three brokers", n)
		}

		consumer.Close()
		_, err := c.admin.DeleteTopic(t.Context(), "orders")
		c.requireNoError(err)
		time.Sleep(2 * time.Second)
		c.expectSums(confluentPage, map[string]float64{"kafka_server_brokertopicmetrics_bytesinpersec": noSeries, shopConnections: noSeries})
		c.expectSums(ownPage, map[string]float64{"moldau_replica_produced_bytes_total": bytes})
	})
}

func TestGroupThatIsAheadIsCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, "controller", "broker", "broker", "broker")
		c.createTopic("empty", 3, 1, nil)
		c.commitOffsets("level", "empty", 3, 0)
		c.commitOffsets("ahead", "empty", 3, 1)
		time.Sleep(time.Second)
		c.expectSums(ownPage, map[string]float64{"moldau_group_ahead_offsets": 3})
	})
}

func TestMetricsFollowTheLossOfABroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, "controller", "broker", "broker", "broker")
		c.createTopic("single", 3, 1, nil)
		c.createTopic("triple", 3, 3, map[string]*string{"min.insync.replicas": new("3")})
		c.produce(c.client, "single", 3)
		c.commitOffsets("billing", "single", 3, 0)
		time.Sleep(time.Second)
		coordinator := c.admin.FindGroupCoordinators(t.Context(), "billing")["billing"].NodeID
		c.kill(2 + (coordinator-1)%3) // Kill a broker other than the coordinator.

		// In the first round the coordinator still asks the dead leader. In the second round the
		// partition has no leader.
		for range 2 {
			c.expectSums(ownPage, map[string]float64{"moldau_group_unmeasured_offsets": 1, "moldau_group_lag_records": noSeries})
			c.expectSums(exporterPage, map[string]float64{"kafka_consumergroup_lag": 2, "kafka_consumergroup_lag_sum": noSeries})
			time.Sleep(15 * time.Second)
		}
		c.expectSums(exporterPage, map[string]float64{"kafka_brokers": 2, `kafka_topic_partition_replicas{topic="single"}`: 3})
		c.expectSums(confluentPage, map[string]float64{
			"kafka_controller_kafkacontroller_offlinepartitionscount": 1,
			"kafka_controller_kafkacontroller_fencedbrokercount":      1,
			"kafka_server_replicamanager_underreplicatedpartitions":   6, // Three each of "triple" and __consumer_offsets.
			"kafka_server_replicamanager_underminisrpartitioncount":   3,
			"kafka_server_replicamanager_isrshrinkspersec":            4, // The other two partitions have a new leader.

			`kafka_server_raft_metrics_current_state{current_state="observer"}`: 2,
		})

		c.startStoppedNodes()
		time.Sleep(5 * time.Second)
		c.expectSums(ownPage, map[string]float64{
			"moldau_group_lag_records": 3, "moldau_replica_under_replicated_partitions": 0, "moldau_replica_isr_expands_total": 6, "moldau_node_ready": 4,
			"moldau_controller_unclean_elections_total": 0, // The only replica of a partition has synced all that it has committed.
		})
	})
}

// startLargeNode starts a node with a group that lags in every partition.
func startLargeNode(t testing.TB, partitions int) *cluster {
	const perTopic = 100
	c := startCluster(t, combined)
	for i := range partitions / perTopic {
		topic := fmt.Sprint("orders-", i)
		c.createTopic(topic, perTopic, 1, nil)
		c.produce(c.client, topic, perTopic)
		c.commitOffsets("billing", topic, perTopic, 0)
	}
	c.expectSums(ownPage, map[string]float64{"moldau_group_lag_records": float64(partitions)})
	return c
}

// BenchmarkScrape measures a scrape of 10,000 partitions. B/op includes one copy of the page, which
// the in-memory network makes.
func BenchmarkScrape(b *testing.B) {
	c := startLargeNode(b, 10_000)
	for _, page := range allPages {
		b.Run(path.Base(page), func(b *testing.B) {
			b.ReportAllocs()
			var size int64
			for b.Loop() {
				size = c.download(io.Discard, 1, page)
			}
			b.ReportMetric(float64(size), "page-bytes")
		})
	}
}

// sameBoot is the disk of a machine that does not restart, so a kill loses no writes.
type sameBoot struct{ vfs.FS }

func (sameBoot) BootID() string { return "boot" }

func TestUncleanElectionsAreCountedOnlyIfRecordsMayBeLost(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, combined, combined, combined)
		c.createTopic("single", 3, 1, nil)
		c.createTopic("triple", 3, 3, map[string]*string{"min.insync.replicas": new("2")})
		c.produce(c.client, "single", 3)
		c.produce(c.client, "triple", 3)
		killAll := func() (uncleanElections float64) {
			for id := range int32(3) {
				c.kill(id + 1)
			}
			c.startStoppedNodes()
			time.Sleep(time.Minute)
			c.expectSums(ownPage, map[string]float64{"moldau_controller_offline_partitions": 0})
			uncleanElections, _ = c.scrape(ownPage).sum("moldau_controller_unclean_elections_total")
			return uncleanElections
		}
		for _, cfg := range c.configs {
			cfg.Settings["moldau.log.sync"] = "false" // From the next startup on.
		}
		if got := killAll(); got != 0 {
			t.Errorf("%v unclean elections after a power cut with syncs", got)
		}
		for id, cfg := range c.configs {
			cfg.FS = sameBoot{cfg.FS}
			c.configs[id] = cfg
		}
		if got := killAll(); got < 6 { // The run before has stored no boot id.
			t.Errorf("%v unclean elections after a possible power cut, want one for each of the 6 partitions", got)
		}
		for range 2 {
			if got := killAll(); got != 0 {
				t.Errorf("%v unclean elections after a kill", got)
			}
		}
	})
}
