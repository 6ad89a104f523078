package console

import (
	"fmt"
	"net/http"
	"regexp"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// TestPagesDuringAnOutage fails brokers while the metadata still lists them, with and without a quorum. Every
// page and action must answer within 3 seconds, and none may take silence for absence.
func TestPagesDuringAnOutage(t *testing.T) {
	slow.Test(t)
	for name, fail := range map[string]func(*brokertest.Cluster){
		"one broker refuses connections": func(c *brokertest.Cluster) { c.Kill(2) },
		"two brokers refuse connections": func(c *brokertest.Cluster) { c.Kill(2, 3) },
		"two brokers hang":               func(c *brokertest.Cluster) { c.Pause(2, 3) },
	} {
		t.Run(name, func(t *testing.T) {
			withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
				b := openConsole(t, c, readWrite, "moldau.console.password=p")
				b.post("login", "password=p") // Its session keeps the connections to the brokers.
				b.submitAction("create-topic", "topic=orders&partitions=3&replicas=1")
				c.Settle()
				produceOrders(c)
				groupOfNode := map[string]string{}
				for i := 0; len(groupOfNode) < 3; i++ {
					group := fmt.Sprint("g", i)
					commitOffsets(t, c, group, 1)
					groupOfNode[coordinatorPattern.FindString(b.get("groups/details?id="+group).Body.String())] = group
				}
				fail(c)
				timed := func(request func() response) response {
					t.Helper()
					began := time.Now()
					page := request()
					if took := time.Since(began); took > 3*time.Second {
						t.Errorf("the answer took %v", took)
					}
					return page
				}
				for range 2 { // The second time, the controller may have noticed.
					for _, path := range []string{"", "topics", "topics/orders", "topics/orders/partitions", "topics/orders/consumers", "topics/orders/configuration", "nodes/1", "clients", "acls", "users"} {
						timed(func() response { return b.get(path) }).expectText("!all replicas are in sync", "!orders in sync")
					}
					for _, group := range groupOfNode {
						if page := timed(func() response { return b.get("groups/details?id=" + group) }); page.Code != http.StatusOK {
							page.expect(http.StatusServiceUnavailable, "its coordinator is not responding")
						}
					}
					timed(func() response { return b.get("topics/orders?value=absent") }).expectText("unavailable partition")
					timed(func() response { return b.post("actions/clear-topic", "topic=orders&confirmation=orders") }).expect(http.StatusServiceUnavailable, "Nothing was deleted")
					advanceClock(time.Minute)
				}
				if name == "one broker refuses connections" {
					b.get("groups/details?id=none").expect(http.StatusNotFound)
					return
				}
				b.get("").expectText("No active controller is responding", "Broker 2 does not respond", "Only 1 of 3 brokers")
				timed(func() response { return b.get("groups?search=none") }).expectText("No groups found in the reachable part")
				timed(func() response { return b.get("transactions") }).expectText("!No transactional ids found.")
				for _, action := range []string{"create-topic", "delete-topic", "add-partitions", "set-config", "set-user", "delete-user"} {
					timed(func() response {
						return b.post("actions/"+action, "topic=orders&confirmation=orders&user=u&password=p")
					}).
						expect(http.StatusServiceUnavailable, "Nothing was changed")
				}
				for p := range 3 {
					timed(func() response { return b.post("actions/produce", fmt.Sprint("topic=orders&value=tea&partition=", p)) })
				}
				timed(func() response {
					return b.post("actions/reset-offsets", "offsets=orders+0+0&id="+groupOfNode["Node 1"])
				}).
					expect(http.StatusServiceUnavailable, "It is not known whether")
			}, brokertest.Nodes(3), brokertest.Config("offsets.topic.num.partitions=3"))
		})
	}
}

var coordinatorPattern = regexp.MustCompile(`Node \d`)

// TestGroupsOfAnOfflinePartition checks the case in which no request fails: the controller knows that the broker
// is down, and no other broker has its groups.
func TestGroupsOfAnOfflinePartition(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		for _, group := range []string{"g0", "g1", "g2"} {
			commitOffsets(t, c, group, 0)
		}
		c.Stop(2)
		c.Settle()
		b := openConsole(t, c)
		b.get("groups").expectText("Some groups may be missing")
		statuses := map[int]int{}
		for _, group := range []string{"g0", "g1", "g2"} {
			statuses[b.get("groups/details?id="+group).Code]++
		}
		if statuses[http.StatusOK] != 2 || statuses[http.StatusServiceUnavailable] != 1 {
			t.Errorf("the statuses are %v", statuses)
		}
	}, ordersTopic, brokertest.Nodes(3), brokertest.Config("offsets.topic.num.partitions=3", "offsets.topic.replication.factor=1"))
}

func TestThroughputOfTheWholeCluster(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		advanceClock(time.Second / 10) // Produce between the brokers' samples.
		for range 20 {
			c.Produce("orders", brokertest.Record{Partition: 0}, brokertest.Record{Partition: 1}, brokertest.Record{Partition: 2})
			advanceClock(time.Second)
		}
		openConsole(t, c).get("").expectText("The whole cluster Records in 3/s", "Node 3 /data online")
	}, brokertest.Nodes(3), brokertest.Topic("orders", 3))
}
