package console

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

// The tests of this file check that the pages show only what is true.

func TestSearchSeesThroughJSONEscapes(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		for _, value := range []string{`{"city":"Plzeň"}`, `{"city":"Plze\u0148"}`, `{"city":"Plze\\u0148"}`, `{"note":"\ud83d\ude00 a\/b"}`, `\`, `\u01`} {
			c.Produce("orders", brokertest.Record{Value: []byte(value)})
		}
		b := openConsole(t, c)
		search := func(name, text string) response { return b.get("topics/orders?" + name + "=" + url.QueryEscape(text)) }
		search("value", "Plzeň").expectText("Found 2 records")
		search("value", "😀 a/b").expectText("Found 1 record")
		search("field", "town = Brno").expectText("None of the 6 searched records has the field town")
		search("field", "city = Brno").expectText("No records found", "!has the field")
		search("field", "city = “Brno”").expect(http.StatusBadRequest, "quotes").expectMarked("field")
	}, ordersTopic)
}

func TestOffsetsOutsideTheLog(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		produceOrders(c)
		_, err := kadm.NewClient(newKafkaClient(t, c)).DeleteRecords(t.Context(), kadm.Offsets{"orders": {0: {Topic: "orders", At: 50}}})
		must(t, err)
		commitOffset(t, c, "below", "orders", 0, 5)
		commitOffset(t, c, "above", "orders", 0, 70)
		b := openConsole(t, c)
		b.get("groups/details?id=below").expectText("Lag 10 ", "orders 0 – 5 60 10 45 offsets deleted unread")
		b.get("groups/details?id=above").expectText("beyond the end by 10 offsets")
		b.get("groups/reset?id=below&to=end").expectText("orders 0 5 60 skips 10 records", "orders 1 – 60 skips 60 records", "would skip 70 records")
		b.get("groups/reset?id=above&to=beginning").expectText("orders 0 70 50 reads 10 records again")
	}, ordersTopic)
}

func TestPagesOfAUser(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		b := openConsole(t, c, readWrite)
		b.console.(*server).mechanisms = []string{"SCRAM-SHA-256"}
		b.post("login", "user=bob&password=b")
		for _, user := range []string{"bob", "bobby", "*"} {
			b.submitAction("create-acl", "principal=User:"+user+"&permission=allow&type=topic&name=t&pattern=literal&host=*&operation=read")
		}
		users := b.get("users").expectText("closes its connections", "This is your own user")
		b.get("acls?"+users.attributeBetween(`href=`, ">ACLs</a></td>")[len(aclsURL)+1:]).expectText("User:bob allow", "User:* allow", "!bobby")
		b.post("actions/delete-user?user=bob", "").expect(http.StatusBadRequest).expectMarked("confirmation")
		b.post("actions/delete-user?user=bob", "confirmation=bob").expect(http.StatusSeeOther)
	}, brokertest.Users(map[string]string{"bob": "b"}), brokertest.ACLs("bob"))
}

func TestMarkersAreNotCalledRecords(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		must(t, writeTransaction(t, c, "x", "orders").EndTransaction(t.Context(), kgo.TryCommit))
		synctest.Wait()
		b := openConsole(t, c)
		b.get("topics").expectText("Replicas Offsets Size")
		b.get("topics/orders/partitions").expectText("Offsets 2 Size", "!Records 2")
		b.get("topics/orders/record?partition=0&offset=0").click("Next").expectText("No later record", "Offset 0")
	}, ordersTopic)
}

func TestRestartDoesNotLookLikeARise(t *testing.T) {
	level := func(n int) []rateSample {
		rates := make([]rateSample, n)
		for i := range rates {
			rates[i].recordsIn = 1
		}
		return rates
	}
	sums := sumRates(map[int32][]rateSample{1: level(9), 2: level(9), 3: level(4)})
	if len(sums) != 4 || sums[0].recordsIn != 3 {
		t.Errorf("got %v", sums)
	}
}

func TestOnlyAnActionShowsItsMessage(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		b := openConsole(t, c, readWrite)
		next := b.post("actions/create-topic", "topic=t").Header().Get("Location")
		b.get(next).expectText("was created")
		b.get("topics?done=clear-topic").expectText("!were deleted")
		b.get(strings.Replace(next, "create-topic", "clear-topic", 1)).expectText("!were deleted")
		advanceClock(receiptLifetime + time.Second)
		b.get(next).expectText("!was created")
	})
}

func TestCheckRefusesWhatRegisterRefuses(t *testing.T) {
	b, form := newBrowser(t, startBroker(t, readWrite, ownRegistry)), orderSchema(`,{"name":"total","type":"int","default":"none"}`)
	for _, path := range []string{"schemas/new", "actions/register"} {
		b.post(path, form).expect(http.StatusBadRequest, "default").expectMarked("schema")
	}
}

func TestCSVTellsATombstoneFromAnEmptyValue(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		c.Produce("orders", brokertest.Record{Key: []byte("k")}, brokertest.Record{Key: []byte("k"), Value: []byte{}})
		openConsole(t, c).get("topics/orders/export?format=csv").expectText(",k,,,null,", ",k,,,,")
	}, ordersTopic)
}
