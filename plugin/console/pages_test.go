package console

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
)

const readWrite = "moldau.console=read-write"

var ordersTopic = brokertest.Topic("orders", 2)

// produceOrders writes the records order-000 to order-119 to the topic "orders", alternating between
// two partitions. Their timestamps are one second apart and cover the last 120 seconds.
func produceOrders(c *brokertest.Cluster) {
	var all []brokertest.Record
	for i := range 120 {
		all = append(all, brokertest.Record{
			Partition: int32(i % 2), Time: time.Now().Add(time.Duration(i-120) * time.Second), Key: []byte{0, byte(i)},
			Value: fmt.Appendf(nil, `{"id":"order-%03d"}`, i), Headers: []brokertest.Header{{Key: "trace", Value: fmt.Appendf(nil, "t%03d", i)}},
		})
	}
	c.Produce("orders", all...)
}

func commitOffsets(t *testing.T, c *brokertest.Cluster, group string, offset int64) {
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, offset, -1)
	offsets.AddOffset("orders", 1, offset, -1)
	must(t, kadm.NewClient(newKafkaClient(t, c)).CommitAllOffsets(t.Context(), group, offsets))
}

func TestBrowseRecords(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		produceOrders(c)
		b := openConsole(t, c)
		b.get("topics/orders?from=10.5s+ago").expectText("order-110", "!order-109")
		b.get("topics").expectText("orders in sync 2 1 120 ", "KiB 0.4/s")
		b.get("topics/orders/partitions").expectText("Records in 1/s", "peak 1/s")
		newest := b.get("topics/orders").expectText("order-119", "order-070", "!order-069", "70 older offsets")
		newest.click("Older").expectText("order-069", "!order-070").click("Older").expectText("order-000", "!Older")
		newest.click("59").expectText(`"id" : "order-119"`, "trace t119").click("Download value").expectText(`{"id":"order-119"}`)
		b.get("topics/orders?from=beginning").expectText("order-000", "!order-050").click("Newer").expectText("order-050", "!order-049")
		b.get("topics/orders?from=58&partition=0").expectText("order-116", "!order-117", "!order-114")
		for _, filter := range []string{"value=order-007", "key=7&key-as=integer", "key=0007&key-as=hex", "header=trace%3Dt007"} {
			b.get("topics/orders?"+filter).expectText("order-007", "!order-017").click("Export JSON").expectText("order-007", "!order-017")
		}
		if rows := strings.Count(newest.click("Export CSV").Body.String(), "\n"); rows != 121 {
			t.Errorf("the export has %d rows", rows)
		}
		b.get("topics/orders/export?format=csv&value=absent").expectText("partition,offset,", "!order-")
		c.Produce("orders", brokertest.Record{Value: []byte("fresh")})
		tail := b.get(newest.attributeBetween("data-tail=", "")).expectText("fresh", "!order-119")
		produceOrders(c)
		b.get(tail.attributeBetween("data-tail=", "")).expectText("!fresh", "skipped 70 offsets")

		b.get("topics/orders?from=soon").expect(http.StatusBadRequest, "Key contains").expectMarked("from", "soon")
		for _, path := range []string{"topics/none", "topics/orders?partition=2", "topics/orders/record?partition=0&offset=999", "groups/details?id=x", "none"} {
			b.get(path).expect(http.StatusNotFound)
		}
	}, ordersTopic)
}

func TestTransactionOutcomes(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		cl := newKafkaClient(t, c, kgo.TransactionalID("billing"), kgo.DefaultProduceTopic("t"))
		for _, value := range []string{"first", "second", "third"} {
			must(t, cl.BeginTransaction())
			must(t, cl.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr())
			if value != "third" {
				must(t, cl.EndTransaction(t.Context(), value == "second"))
			}
		}
		b := openConsole(t, c)
		for _, from := range []string{"newest", "beginning"} {
			b.get("topics/t?from="+from).expectText("first aborted", "second 6 B", "third pending")
		}
		b.get("transactions?state=open").expectText("billing Ongoing")
	}, brokertest.Topic("t", 1))
}

func TestTopicActions(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		b := openConsole(t, c, readWrite)
		b.submitAction("create-topic", "topic=t&partitions=2&settings=retention.ms%3D12345").expectText("was created", "t in sync 2")
		b.post("actions/create-topic", "topic=t").expect(http.StatusBadRequest, "already exists")
		b.submitAction("add-partitions", "topic=t&partitions=3").expectText("Partitions 3")
		b.submitAction("produce", "topic=t&partition=2&value=hello&headers=a%3Db").expectText("Size 0 2 ", "null hello a: b")
		b.submitAction("set-config", "topic=t&setting=cleanup.policy&value=compact&confirmation=t&previewed=%22compact%22").expectText("compact dynamic topic", "12s 345ms 12345")
		b.submitAction("set-config", "topic=t&setting=retention.ms").expectText("!12345")
		b.post("actions/set-config", "topic=t&setting=retention.ms&value=long").expect(http.StatusBadRequest)
		b.post("actions/delete-topic", "topic=t&confirmation=u").expect(http.StatusBadRequest)
		b.submitAction("delete-topic", "topic=t&confirmation=t").expectText("No topics found")
	})
}

// submitOffsetReset submits the form on the preview page of an offset reset.
func (r response) submitOffsetReset() response {
	return r.browser.post(r.attributeBetween("action=", ""), "offsets="+url.QueryEscape(r.attributeBetween(`name="offsets" value=`, "")))
}

func TestResetAppliesThePreview(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		commitOffsets(t, c, "g", 10)
		produceOrders(c)
		b := openConsole(t, c, readWrite)
		for target, want := range map[string]string{
			"beginning": "0 reads 10 records again", "11": "11 skips 1 record", "-3": "7 reads", "%2B9223372036854775807": "60 skips", "21s+ago": "50 skips",
		} {
			b.get("groups/reset?id=g&to=" + target).expectText("orders 0 10 " + want)
		}
		preview := b.get("groups/reset?id=g&to=end&partition=1")
		b.get("topics/orders/consumers").expectText("g Empty 100 classic orders")
		produceOrders(c)
		preview.submitOffsetReset().expect(http.StatusSeeOther)
		b.get("groups").click("g").expectText("orders 0 – 10 120 110", "orders 1 – 60 120 60")

		member := newKafkaClient(t, c, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("orders"), kgo.ClientID("worker"), kgo.DisableAutoCommit())
		must(t, member.PollFetches(t.Context()).Err())
		b.get("groups/details?id=g").expectText("orders 0 worker 10", "Members 1")
		advanceClock(repeatWindow) // Otherwise the same preview counts as a double click.
		preview.submitOffsetReset().expect(http.StatusConflict)
		b.post("actions/delete-group", "id=g").expect(http.StatusConflict)
		member.LeaveGroup()
		b.submitAction("delete-group", "id=g").expectText("No groups found")
	}, ordersTopic)
}

func TestResetAppliesAllPagesOfThePreview(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		c.Produce("orders", brokertest.Record{Partition: 1}, brokertest.Record{Partition: 1}, brokertest.Record{Partition: 59})
		commitOffsets(t, c, "g", 0)
		b := openConsole(t, c, readWrite)
		preview := b.get("groups/reset?id=g&to=end").expectText("1–50 of 60", "!orders 59", "In 60 partitions, the group would skip 3 records and read 0 records again")
		preview.click("Next").expectText("orders 59 – 1 skips 1 record")
		preview.submitOffsetReset().expect(http.StatusSeeOther)
		b.get("groups/details?id=g&page=2").expectText("orders 59 – 1 1 0")
	}, brokertest.Topic("orders", 60))
}

// TestResetFailsIfALookupFails checks that an offset reset to a timestamp fails if ListOffsets fails.
// If the error were treated as "no record is that new", the reset would skip all records.
func TestResetFailsIfALookupFails(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		commitOffsets(t, c, "g", 0)
		c.On(kmsg.ListOffsets).Client(host.ConsoleClientID).If(func(r *brokertest.Request) bool {
			return r.Body.(*kmsg.ListOffsetsRequest).Topics[0].Partitions[0].Timestamp >= 0
		}).Fail(kerr.UnknownServerError.Code)
		openConsole(t, c, readWrite).get("groups/reset?id=g&to=1h+ago").expect(http.StatusBadRequest, "UNKNOWN_SERVER_ERROR", "!Apply")
	}, ordersTopic)
}

func TestClusterWithAFailedBroker(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		b := openConsole(t, c, readWrite)
		b.submitAction("create-topic", "topic=orders&partitions=3&replicas=3")
		c.Settle()
		b.get("").expectText("all replicas are in sync")
		b.submitAction("create-topic", "topic=single&partitions=3&replicas=1")
		c.Settle()
		produceOrders(c)
		b.get("").expectText("single has one replica", "Brokers up 3 of 3", "is the leader in epoch").click("Node 2").expectText(":9093 static broker")
		c.Stop(2)
		c.Settle()
		advanceClock(20 * time.Second) // Then the node also counts as a unreachable voter.
		overview := b.get("")
		overview.expectText("Broker 2 is down", "2 out of sync")
		_, banner, _ := strings.Cut(overview.Body.String(), `class="notice bad"`)
		banner, rest, _ := strings.Cut(banner, "</ul>")
		cause, effects, _ := strings.Cut(banner, "<ul>")
		if !strings.Contains(cause, "Broker 2 is down") || strings.Contains(cause+rest, `class="notice bad"`) {
			t.Errorf("want one red banner that begins with the cause:\n%s", overview.Body)
		}
		for _, want := range []string{"1 partition without a leader", "Controller 2 is not replicating", "Replicas are out of sync"} {
			if !strings.Contains(effects, want) {
				t.Errorf("%q is not among the effects: %s", want, effects)
			}
		}
		b.get("topics").expectText("orders under-replicated 3 3 120", "single offline 3 1 –")
		b.get("topics/orders").expectText("order-118", "order-119")
		b.get("topics/single").expectText("1 unavailable partition").click("Export CSV").expect(http.StatusServiceUnavailable)
		b.get("topics/single/partitions").expectText("offline 2 out of sync")
	}, brokertest.Nodes(3))
}

func TestHostileTextIsEscaped(t *testing.T) {
	const hostile = `../"'><img src=x>&a=#`
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		c.Produce("orders", brokertest.Record{Key: []byte(hostile + "\u202e"), Value: fmt.Appendf(nil, "[%q]", hostile), Headers: []brokertest.Header{{Key: hostile}}})
		commitOffsets(t, c, hostile, 0)
		b := openConsole(t, c, readWrite)
		list, group := b.get("topics/orders?key="+url.QueryEscape(hostile)), b.get("groups").click(hostile)
		for _, page := range []response{list, list.click("0"), group, group.click("Reset offsets")} {
			if page.expectText(hostile, "!\u202e"); strings.Contains(page.Body.String(), "<img src=x") {
				t.Errorf("not escaped: %s", page.Body)
			}
		}
	}, ordersTopic)
}

func TestDeepJSONStaysSmall(t *testing.T) {
	if size := len(fmt.Sprint(ui.HighlightedJSON(strings.Repeat("[", 5000)))); size > 40*5000 {
		t.Errorf("5,000 brackets became %d bytes", size)
	}
}

func TestShareGroup(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		produceOrders(c)
		var offsets kadm.Offsets
		offsets.AddOffset("orders", 0, 20, -1)
		cl := newKafkaClient(t, c)
		_, err := kadm.NewClient(cl).AlterShareGroupOffsets(t.Context(), "queue", offsets)
		must(t, err)
		b := openConsole(t, c, readWrite)
		b.get("groups").expectText("queue Empty 40 and 1 partition without an offset share orders")
		b.get("groups/reset?id=queue&to=-5").expectText("orders 0 20 15").submitOffsetReset().expect(http.StatusSeeOther)
		_, err = cl.Request(t.Context(), &kmsg.ShareGroupHeartbeatRequest{GroupID: "queue", MemberID: "worker", SubscribedTopicNames: []string{"orders"}})
		must(t, err)
		b.get("groups/details?id=queue").expectText("Start offset", "15 60 45", "worker")
	}, ordersTopic)
}

func TestStreamsGroup(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		commitOffsets(t, c, "other", 0) // This makes the coordinator ready.
		join := kmsg.NewPtrStreamsGroupHeartbeatRequest()
		join.Group, join.MemberID, join.ProcessID, join.RebalanceTimeoutMillis = "app", "worker", new("process"), 1000
		join.ActiveTasks, join.StandbyTasks, join.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
		join.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{
			Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{SubtopologyID: "0", SourceTopics: []string{"orders"}}},
		}
		_, err := newKafkaClient(t, c, kgo.ClientID("counter")).SeedBrokers()[0].Request(t.Context(), join)
		must(t, err)
		openConsole(t, c).get("groups").click("app").expectText("app streams", "orders 1 counter", "worker – orders 0, 1")
	}, ordersTopic, brokertest.Config("group.streams.initial.rebalance.delay.ms=0"))
}
