package console

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

func TestRefusedFormsKeepTheirInput(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		b := openConsole(t, c, readWrite)
		for _, tc := range []struct{ action, form, field, typed string }{
			{"create-topic", "topic=orders&partitions=7", "topic", "7"},
			{"create-topic", "topic=%22%3E", "topic", `">`},
			{"create-topic", "topic=invoices&replicas=0", "replicas", "invoices"},
			{"create-topic", "topic=invoices&settings=retention.ms%3D7+days", "settings", "retention.ms=7 days"},
			{"create-topic", "topic=invoices&settings=</textarea>%3D1", "settings", "</textarea>=1"},
			{"add-partitions", "topic=orders&partitions=1", "partitions", "1"},
			{"set-config", "topic=orders&setting=segment.bytes&value=4+GiB", "value", "4 GiB"},
			{"delete-topic", "topic=orders&confirmation=order", "confirmation", "order"},
			{"clear-topic", "topic=orders&confirmation=order", "confirmation", "order"},
			{"produce", "topic=orders&value=long+text&headers=a", "headers", "long text"},
			{"produce", "topic=orders&key=k&partition=2", "partition", "k"},
			{"create-acl", "principal=bob&name=orders", "principal", "orders"},
			{"set-user", "user=bob", "password", "bob"},
		} {
			t.Log(tc.action, tc.form)
			b.post("actions/"+tc.action, tc.form).expect(http.StatusBadRequest).expectMarked(tc.field, tc.typed)
		}
		if page := b.post("actions/set-user", "password=hunter2"); page.Code < 400 || strings.Contains(page.Body.String(), "hunter2") {
			t.Errorf("status %d, or the password is sent back: %s", page.Code, page.Body)
		}
	}, ordersTopic)
}

func TestSettingsHaveUnitsAndDescriptions(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		b := openConsole(t, c, readWrite)
		b.submitAction("create-topic", "topic=t&settings=retention.ms%3D3d")
		b.submitAction("set-config", "topic=t&setting=retention.bytes&value=1.5+GiB").
			expectText("3d 259200000", "about 1.5 GiB 1610612736", "1 GiB 1073741824", "no limit 9223372036854775807")
		b.get("nodes/1?search=moldau.console.records").expectText("Whether the web console shows and exports records.", "Moldau 1.2.3, node 1")
	})
}

func TestSendAgainKeepsEveryByte(t *testing.T) {
	slow.Test(t)
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		sent := []brokertest.Record{
			{Partition: 1, Key: []byte{}, Headers: []brokertest.Header{{Key: "null"}, {Key: "empty", Value: []byte{}}, {Key: "null", Value: []byte{0xff}}}},
			{Partition: 1, Value: []byte(strings.Repeat("\xff\r\n", 500_000))},
		}
		c.Produce("orders", sent...)
		b := openConsole(t, c, readWrite)
		for _, offset := range []string{"0", "1"} {
			action := b.get("topics/orders/record?partition=1&offset="+offset).expectText("!Edit and send").attributeBetween("action=", "")
			b.post(action, "target=none").expect(http.StatusNotFound).expectMarked("target", "none")
			b.post(action, "target=orders").expect(http.StatusSeeOther)
			b.post(action, "target=copy&target-partition=1").expect(http.StatusSeeOther)
		}
		for _, got := range [][]brokertest.Record{c.Records("orders")[2:], c.Records("copy")} {
			for i := range got {
				got[i].Offset, got[i].Time = 0, time.Time{}
			}
			if !cmp.Equal(got, sent) {
				t.Errorf("got %.20v", got)
			}
		}
		openConsole(t, c, readWrite, "moldau.console.records=false").post("actions/send-again", "topic=orders&partition=1&offset=0&target=copy").expect(http.StatusForbidden)
	}, ordersTopic, brokertest.Topic("copy", 2), brokertest.Config("message.max.bytes=2000000"))
}

func TestClearTopic(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		produceOrders(c)
		b := openConsole(t, c, readWrite)
		b.submitAction("set-config", "topic=orders&setting=cleanup.policy&value=compact&confirmation=orders&previewed=%22compact%22")
		b.post("actions/clear-topic", "topic=orders&confirmation=orders").expect(http.StatusBadRequest, "only compacted")
		b.submitAction("set-config", "topic=orders&setting=cleanup.policy")
		b.submitAction("clear-topic", "topic=orders&confirmation=orders").expectText("were deleted", "No records found")
		b.get("topics/orders/partitions").expectText("60 60 0")
	}, ordersTopic)
}

func TestLagsAreSortedAndMarked(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		produceOrders(c)
		commitOffsets(t, c, "ahead", 59)
		var offsets kadm.Offsets
		offsets.AddOffset("orders", 1, 0, -1)
		must(t, kadm.NewClient(newKafkaClient(t, c)).CommitAllOffsets(t.Context(), "half", offsets))
		b := openConsole(t, c)
		const ahead, half = "ahead Empty 2 classic orders", "half Empty 60 and 1 partition without an offset classic orders"
		for _, path := range []string{"groups", "topics/orders/consumers"} {
			b.get(path).expectText(ahead + " " + half).click("Lag").expectText(half + " " + ahead)
		}
		b.get("groups/details?id=half").expectText("Lag 60 and 1 partition without an offset", "orders 0 – – 60 no offset orders 1").
			click("Lag").expectText("0 60 60 orders 0")
		b.get("topics").expectText("Rate (5 min) empty").click("Size").expectText("Rate (5 min) orders")
	}, ordersTopic, brokertest.Topic("empty", 1))
}

func TestFormsThatNoBrowserSends(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		b := openConsole(t, c, readWrite)
		b.post("actions/set-user", "user=bob&password=caf%E9").expect(http.StatusBadRequest)
		b.post("actions/produce", "topic=orders&value="+strings.Repeat("x", 4<<20)).expect(http.StatusRequestEntityTooLarge)
		b.post("actions/produce?topic=orders", `{"value":"tea"}`).expect(http.StatusBadRequest)
		for _, mediaType := range []string{"multipart/form-data; boundary=x", "application/json", ""} {
			b.header.Set("Content-Type", mediaType)
			b.post("actions/set-config?topic=orders&setting=retention.ms", "value=-1").expect(http.StatusUnsupportedMediaType)
		}
	}, ordersTopic)
}

func TestProtectedTopicIsNotDeleted(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		produceOrders(c)
		b := openConsole(t, c, readWrite)
		b.get("topics/orders/configuration?search=protection").expectText("moldau.deletion.protection")
		b.submitAction("set-config", "topic=orders&setting=moldau.deletion.protection&value=TRUE")
		for _, action := range []string{"clear-topic", "delete-topic"} {
			b.post("actions/"+action, "topic=orders&confirmation=orders").expect(http.StatusConflict, "protected from deletion")
		}
		adm := kadm.NewClient(newKafkaClient(t, c))
		topics, err := adm.ListTopics(t.Context())
		must(t, err)
		byID, err := c.Do(t.Context(), &kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: topics["orders"].ID}}})
		must(t, err)
		_, byName := adm.DeleteTopic(t.Context(), "orders")
		truncated, err := adm.DeleteRecords(t.Context(), kadm.Offsets{"orders": {0: {Topic: "orders", At: 5}}})
		must(t, err)
		for _, err := range []error{byName, truncated.Error(), kerr.ErrorForCode(byID.(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode)} {
			if !errors.Is(err, kerr.PolicyViolation) || len(c.Records("orders")) != 120 {
				t.Errorf("got %v", err)
			}
		}
		b.submitAction("set-config", "topic=orders&setting=moldau.deletion.protection&value=false")
		b.submitAction("delete-topic", "topic=orders&confirmation=orders")
	}, ordersTopic)
}
