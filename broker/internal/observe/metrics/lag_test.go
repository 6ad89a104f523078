package metrics_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

type groupPartition struct {
	group     string
	partition int32
}

// lagReader computes the lag in the topic "orders" independently of the broker, by consuming that
// topic and __consumer_offsets.
type lagReader struct {
	client     *kgo.Client
	committed  map[groupPartition]int64
	timestamps map[int32][]time.Time // By partition and offset.
}

// pollBriefly polls for up to two seconds, and returns no records if none arrive. Under synctest,
// that time passes only when all goroutines are blocked.
func pollBriefly(cl *kgo.Client, limit int) []*kgo.Record {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	return cl.PollRecords(ctx, limit).Records()
}

func (r *lagReader) readToEnd(c *cluster) {
	for records := pollBriefly(r.client, 0); len(records) > 0; records = pollBriefly(r.client, 0) {
		for _, record := range records {
			var key kmsg.OffsetCommitKey
			var value kmsg.OffsetCommitValue
			if record.Topic == "orders" {
				r.timestamps[record.Partition] = append(r.timestamps[record.Partition], record.Timestamp)
			} else if key.ReadFrom(record.Key) == nil && key.Version <= 1 {
				c.requireNoError(value.ReadFrom(record.Value))
				r.committed[groupPartition{key.Group, key.Partition}] = value.Offset
			}
		}
	}
}

// TestLagEqualsIndependentReaders checks that the lag metrics of three nodes equal the lag that a
// client computes. Each partition has one replica, so a coordinator must ask other brokers about two
// thirds of the partitions.
func TestLagEqualsIndependentReaders(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		const partitions = 6
		c := startCluster(t, combined, combined, combined)
		c.createTopic("orders", partitions, 1, nil)
		members := map[string]*kgo.Client{}
		for _, group := range []string{"a", "b", "c"} {
			c.commitOffsets(group, "orders", partitions, 0)
			opts := []kgo.Opt{kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit()}
			if group == "c" {
				opts = append(opts, kgo.ServerSideBalancer())
			}
			members[group] = c.newClient(opts...)
		}
		time.Sleep(time.Second)
		reader := lagReader{
			c.newClient(kgo.ConsumeTopics("orders", "__consumer_offsets"), kgo.FetchMaxWait(time.Second)), map[groupPartition]int64{}, map[int32][]time.Time{},
		}
		random := rand.New(rand.NewPCG(1, 2))
		for range 5 {
			c.produce(c.client, "orders", partitions)
			c.produce(c.client, "orders", 1+random.Int32N(partitions))
			for _, member := range members {
				c.requireNoError(member.CommitRecords(t.Context(), member.PollRecords(t.Context(), 1+random.IntN(partitions)).Records()...))
			}
			reader.readToEnd(c)
			if len(reader.committed) != len(members)*partitions {
				t.Fatalf("__consumer_offsets has only %v", reader.committed)
			}
			reader.compareWithAPIAndMetrics(c)
		}
		c.expectSums(ownPage, map[string]float64{
			`moldau_group_groups{type="classic",state="Stable"}`: 2, `moldau_group_groups{type="consumer"}`: 1, "moldau_group_members": 3,
		})
	})
}

func (r *lagReader) compareWithAPIAndMetrics(c *cluster) {
	ends, err := c.admin.ListEndOffsets(c.t.Context(), "orders")
	c.requireNoError(err)
	fetched := c.admin.FetchManyOffsets(c.t.Context(), "a", "b", "c")
	exporter, own := map[string]float64{}, map[string]float64{}
	for at, offset := range r.committed {
		unread := r.timestamps[at.partition][offset:]
		records, seconds := float64(len(unread)), 0.0
		if len(unread) > 0 {
			seconds = float64(time.Now().UnixMilli()-unread[0].UnixMilli()) / 1000
		}
		if byAPI := ends["orders"][at.partition].Offset - fetched[at.group].Fetched["orders"][at.partition].At; byAPI != int64(len(unread)) {
			c.t.Errorf("%v: the lag is %d by the API and %v by the logs", at, byAPI, records)
		}
		ofGroup := fmt.Sprintf("group=%q}", at.group)
		ofPartition := fmt.Sprintf(`group=%q,topic="orders",partition="%d"}`, at.group, at.partition)
		exporter["kafka_consumergroup_current_offset{consumer"+ofPartition] = float64(offset)
		exporter["kafka_consumergroup_lag{consumer"+ofPartition] = records
		exporter["kafka_consumergroup_lag_sum{consumer"+ofGroup] += records
		exporter["kafka_consumergroup_group_lag_seconds{"+ofPartition] = seconds
		exporter["kafka_consumer_lag_millis{consumer"+ofPartition] = seconds * 1000
		own["moldau_group_lag_records{"+ofGroup] += records
		own["moldau_group_lag_seconds{"+ofGroup] = max(own["moldau_group_lag_seconds{"+ofGroup], seconds)
	}
	c.expectSums(exporterPage, exporter)
	c.expectSums(ownPage, own)
}

func TestLagAtTheEdgesOfALog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, combined)
		c.createTopic("orders", 1, 1, nil)
		c.produce(c.client, "orders", 1)
		time.Sleep(time.Minute)
		oldestKept := &kgo.Record{Topic: "orders"}
		c.requireNoError(c.client.ProduceSync(t.Context(), oldestKept).FirstErr())
		c.produceTransaction("orders", 1) // Writes a record at offset 2 and a commit marker at offset 3.
		_, err := c.admin.DeleteRecords(t.Context(), kadm.OffsetsList{{Topic: "orders", At: 1}}.Offsets())
		c.requireNoError(err)
		want := map[string]float64{}
		for group, tc := range map[string]struct {
			offset           int64
			records, seconds float64
		}{
			"before the log start": {0, 4, 30},
			"at a marker":          {3, 1, 0},
			"at the end":           {4, 0, 0},
			"beyond the end":       {9, 0, 0},
			"without an offset":    {-1, noSeries, noSeries},
		} {
			c.commitOffsets(group, "orders", 1, tc.offset)
			want[fmt.Sprintf("moldau_group_lag_records{group=%q}", group)] = tc.records
			want[fmt.Sprintf("moldau_group_lag_seconds{group=%q}", group)] = tc.seconds
		}
		time.Sleep(time.Until(oldestKept.Timestamp.Add(30 * time.Second)))
		c.expectSums(ownPage, want)

		_, err = c.admin.DeleteTopic(t.Context(), "orders")
		c.requireNoError(err)
		c.expectSums(exporterPage, map[string]float64{"kafka_consumergroup_current_offset": noSeries})
	})
}

func TestShareGroupLagLeavesOutFinishedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions, recordsEach = 3, 4
		c := startCluster(t, combined, combined, combined)
		c.createTopic("jobs", partitions, 1, nil)
		reset := &kmsg.AlterShareGroupOffsetsRequest{GroupID: "workers", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
			Topic: "jobs", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: 0}, {Partition: 1}, {Partition: 2}},
		}}}
		c.admin.FindGroupCoordinators(t.Context(), "workers")
		time.Sleep(time.Second) // The coordinator loads its new topic. The client would not retry the reset.
		resp, err := reset.RequestWith(t.Context(), c.client)
		c.requireNoError(err)
		c.requireNoError(kerr.ErrorForCode(resp.ErrorCode))
		for range recordsEach {
			c.produce(c.client, "jobs", partitions)
			time.Sleep(time.Second)
		}
		c.expectSums(ownPage, map[string]float64{`moldau_group_lag_records{group="workers"}`: partitions * recordsEach})

		worker := c.newClient(kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"))
		time.Sleep(15 * time.Second) // The worker joins and fetches from all brokers.
		var unfinished time.Time
		for _, r := range pollBriefly(worker, 0) {
			if r.Partition != 0 || r.Offset < 2 {
				r.Ack(kgo.AckAccept)
			} else if r.Offset == 2 {
				unfinished = r.Timestamp
			}
		}
		c.requireNoError(worker.FlushAcks(t.Context()))
		c.expectSums(ownPage, map[string]float64{
			`moldau_group_groups{type="share"}`: 1, "moldau_group_members": 1, "moldau_group_lag_records": 2,
			"moldau_group_lag_seconds": float64(time.Now().UnixMilli()-unfinished.UnixMilli()) / 1000,
		})
	})
}

func TestHostileGroupNamesKeepPagesValid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, combined)
		c.createTopic("orders", 1, 1, nil)
		c.produce(c.client, "orders", 1)
		long := strings.Repeat("é", 5000)
		for _, group := range []string{"\"} 1\nforged\\", "\xff", "\xfe", instrument.SanitizeLabelValue("\xfe"), long + "a", long + "b"} {
			c.commitOffsets(group, "orders", 1, 0)
		}
		for page, name := range map[string]string{ownPage: "moldau_group_lag_records", exporterPage: "kafka_consumergroup_lag"} {
			if series := c.scrape(page)[name]; len(series) != 6 || len(series.String()) > 2000 {
				t.Errorf("want six short series, got %v", series)
			}
		}
	})
}
