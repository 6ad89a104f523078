package console

import (
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

// The tests of this file check that each page tells the user how to go on.

func TestMembersWithTheSameClientID(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		for range 2 {
			newKafkaClient(t, c, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("orders"), kgo.ClientID("rdkafka"), kgo.Balancers(kgo.RangeBalancer()))
		}
		c.WaitForStableGroup("g", 2)
		page := openConsole(t, c).get("groups/details?id=g").expectText("– orders 0", "– orders 1")
		if names := regexp.MustCompile(`rdkafka …\S+ at [\d.]+`).FindAllString(page.Body.String(), -1); len(slices.Compact(names)) != 2 {
			t.Errorf("the partitions are read by %q", names)
		}
	}, ordersTopic)
}

func TestGroupPageExplainsIdleMembers(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		for i, want := range []string{"!gives no records", "!gives no records", "gives no records to 1 of its 3 members"} {
			newKafkaClient(t, c, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("orders"), kgo.Balancers(kgo.RangeBalancer()))
			c.WaitForStableGroup("g", i+1)
			openConsole(t, c).get("groups/details?id=g").expectText(want)
		}
	}, ordersTopic)
}

func TestReadOnlyPagesSayHowToAllowChanges(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		for _, path := range []string{"topics", "topics/orders", "users"} {
			openConsole(t, c).get(path).expectText(readWrite)
			openConsole(t, c, readWrite).get(path).expectText("!" + readWrite)
		}
	}, ordersTopic)
}

func TestFindTheBlockingTransaction(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		writeTransaction(t, c, "checkout", "a", "b", "c", "orders")
		writeTransaction(t, c, "other", "a")
		commitOffsets(t, c, "g", 0)
		b := openConsole(t, c)
		b.get("transactions?search=orders").expectText("checkout", "a 0; b 0; c 0; orders 0", "!other")
		b.get("groups/details?id=g").expectText("!open transaction")
		advanceClock(blockingAge)
		b.get("groups/details?id=g").expectText("wait in orders 0 for the open transaction checkout", "!other").click("checkout").expectText("Ongoing")
	}, ordersTopic, brokertest.Topic("a", 1), brokertest.Topic("b", 1), brokertest.Topic("c", 1))
}

func TestOfflinePartitionDoesNotBlockTheReset(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		b := openConsole(t, c, readWrite)
		b.submitAction("create-topic", "topic=orders&partitions=3&replicas=1")
		c.Settle()
		commitOffsets(t, c, "g", 0)
		c.Stop(2)
		c.Settle()
		b.get("groups/reset?id=g&to=end").expectText("no reachable leader", "In 2 partitions").submitOffsetReset().expect(http.StatusSeeOther)
	}, brokertest.Nodes(3))
}

func TestFormOutlivesItsSession(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		b := openConsole(t, c, readWrite, "moldau.console.password=p")
		logIn := func(page response, password string) response {
			return b.post("login", url.Values{
				"password": {password}, "next": {page.attributeBetween(`name="next" value=`, "")}, "unsent": {page.attributeBetween(`name="unsent" value=`, "")},
			}.Encode())
		}
		b.post("actions/set-user", "user=bob&password=hunter2").expect(http.StatusUnauthorized, "fill in the form again")
		page := b.post("actions/produce?topic=orders", "value=long+text").expect(http.StatusUnauthorized, "Nothing was changed, because your session has ended")
		page = logIn(logIn(page, "wrong"), "p").expectText("Send the form now?", "topic orders value long text")
		if len(c.Records("orders")) > 0 {
			t.Error("the login has sent the form")
		}
		b.post(page.attributeBetween("action=", ""), "value="+url.QueryEscape(page.attributeBetween(`name="value" value=`, ""))).expect(http.StatusSeeOther)
		b.get("topics/orders").expectText("long text")
	}, ordersTopic)
}

func TestErrorPagesLeadBack(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		c.Produce("orders", brokertest.Record{Value: []byte{0xff}})
		newKafkaClient(t, c, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("orders"))
		c.WaitForStableGroup("g", 1)
		b := openConsole(t, c, readWrite)
		b.post("actions/delete-group?id=g", "").expect(http.StatusConflict, "!Conflict").click("Back to g").expectText("Members 1")
		b.get("topics/orders/edit?partition=0&offset=0").expect(http.StatusUnprocessableEntity, "!Unprocessable").click("Back to orders").expectText("Partitions")
		b.get("topics/none").expect(http.StatusNotFound).click("Back to Topics").expectText("orders")
		b.get("groups/details?id=none").expect(http.StatusNotFound).click("Back to Groups").expectText("Stable")
		b.get("none").expect(http.StatusNotFound).click("Back to Overview").expectText("Brokers up")
	}, ordersTopic)
}
