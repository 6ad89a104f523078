package console

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/host"
)

// The tests of this file check that the console writes only what the user has meant.

func TestDoubleClickTakesEffectOnce(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		b := openConsole(t, c, readWrite)
		c.On(kmsg.Produce, kmsg.CreateTopics, kmsg.DeleteTopics).Client(host.ConsoleClientID).Delay(150 * time.Millisecond)
		doubleClick := func(action, form string) {
			form += "&form-id=" + b.get("topics").attributeBetween(`name="form-id" value=`, "")
			first, cancel := context.WithCancel(t.Context())
			r := httptest.NewRequestWithContext(first, http.MethodPost, "/console/actions/"+action, strings.NewReader(form))
			r.RemoteAddr, r.Host, r.Header = b.remoteAddr, b.header.Get("Host"), b.header.Clone()
			var clicks sync.WaitGroup
			clicks.Go(func() { b.console.ServeHTTP(httptest.NewRecorder(), r) })
			advanceClock(50 * time.Millisecond)
			cancel() // The browser gives up the first request.
			b.submitAction(action, form).expectText(formActionsByName()[action].doneMessage)
			clicks.Wait()
		}
		doubleClick("create-topic", "topic=t")
		for want := 1; want <= 2; want++ { // The same values in a new form are a new record.
			if doubleClick("produce", "topic=t&value=tea"); len(c.Records("t")) != want {
				t.Errorf("the topic has %d records, want %d", len(c.Records("t")), want)
			}
		}
		doubleClick("delete-topic", "topic=t&confirmation=t")
	})
}

func TestLossesNeedAConfirmation(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		produceOrders(c)
		b := openConsole(t, c, readWrite)
		b.post("actions/produce", "topic=keys&key=k&value=").expect(http.StatusConflict, "is a tombstone")
		b.post("actions/set-config", "topic=orders&setting=retention.ms&value=7").expect(http.StatusConflict, "up to 120 records", "(7ms)")
		if len(c.Records("keys")) > 0 {
			t.Error("the tombstone was written")
		}
	}, ordersTopic, brokertest.Topic("keys", 1, "cleanup.policy=compact"))
}

func TestEmptyCleanupPolicyDeletesNothing(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		b := openConsole(t, c, readWrite)
		const page = "topics/keys/configuration?search=cleanup.policy"
		b.get(page).expectText("An empty value means " + emptyList)
		b.submitAction("set-config", "topic=keys&setting=cleanup.policy&value=&empty="+url.QueryEscape(emptyList))
		b.get(page).expectText("– dynamic topic")
		b.submitAction("set-config", "topic=keys&setting=cleanup.policy&value=&empty=the+default")
		b.get(page).expectText("delete default")
	}, brokertest.Topic("keys", 1, "cleanup.policy=compact"))
}

func TestResetUnderstandsOrRefusesItsTarget(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		produceOrders(c)
		commitOffsets(t, c, "g", 10)
		b := openConsole(t, c, readWrite)
		reset := func(to string) response { return b.get("groups/reset?id=g&to=" + url.QueryEscape(to)) }
		reset("1999-12-31 9:30+01:00").expectText("The group resumes at (UTC) 1999-12-31 08:30:00.000")
		reset("1,000").expectText("orders 0 10 60", "!resumes at")
		reset("1,5h ago").expect(http.StatusBadRequest, "!Apply").expectMarked("to", "1,5h ago")
		reset("1799400600000").expect(http.StatusBadRequest, "for the time write 2027-01-08T09:30:00Z", "!Apply")

		preview := reset("beginning")
		apply := func(to string) response {
			form := url.Values{"id": {"g"}, "topic": {allTopics}, "partition": {""}, "to": {to}, "offsets": {preview.attributeBetween(`name="offsets" value=`, "")}}
			return b.get(b.post(preview.attributeBetween("action=", ""), form.Encode()).expect(http.StatusSeeOther).Header().Get("Location"))
		}
		apply("end").expectText("edited after the preview", "orders 0 10 60", "!were reset")
		apply("beginning").expectText("were reset", "orders 0 – 0 60 60")
	}, ordersTopic)
}

func TestNamesAreTrimmedOrRefused(t *testing.T) {
	b := newBrowser(t, startBroker(t, readWrite, ownRegistry, "super.users=User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"))
	acl := func(changes string) string {
		return changes + "&principal=User:bob&permission=deny&type=topic&name=orders&pattern=literal&host=*&operation=read" // The first value counts.
	}
	for changes, field := range map[string]string{
		"principal=user:bob": "principal", "principal=User:+bob": "principal", "host=localhost": "host", "name=ord*": "name", "type=group&operation=write": "operation",
	} {
		b.post("actions/create-acl", acl(changes)).expect(http.StatusBadRequest).expectMarked(field)
	}
	created := b.submitAction("create-acl", acl("principal=User:bob+&name=+orders"))
	if action := created.Body.String(); !strings.Contains(action, "name=orders&amp;") || !strings.Contains(action, "principal=User%3Abob&amp;") {
		t.Errorf("the ACL has spaces: %s", action)
	}
	if page := b.submitAction("set-user", "user=bob+&password=p").Body.String(); !strings.Contains(page, `delete-user?user=bob"`) {
		t.Errorf("the user has a space: %s", page)
	}
	b.submitAction("register", "subject=+s+&type=AVRO&schema=%22int%22")
	b.get("schemas/subject?subject=s").expectText("Version 1")
}

func TestFailingRegistryIsNotTakenForNoSchema(t *testing.T) {
	var isDown atomic.Bool
	foreign := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if isDown.Load() {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, `{"id":9,"schema":"\"string\""}`)
	}))
	defer foreign.Close()
	b := newBrowser(t, startBroker(t, readWrite, "moldau.console.registry="+foreign.URL))
	b.submitAction("produce", produceBySubject(`"hi"`))
	isDown.Store(true)
	if got := b.get("topics/orders").expectText("this topic may have a schema").attributeBetween(`name="value-subject" value=`, ""); got != "orders-value" {
		t.Errorf("the form has the subject %q", got)
	}
	b.post("actions/produce", produceBySubject(`"hi"`)).expect(http.StatusServiceUnavailable, "Nothing was written")
	for _, format := range []string{"jsonl", "csv"} {
		b.get("topics/orders/export?format="+format).expect(http.StatusServiceUnavailable, "schema registry is unavailable", "Back to orders")
	}
}

// writeTransaction writes a record to partition 0 of each topic, and leaves the transaction open.
func writeTransaction(t *testing.T, c *brokertest.Cluster, id string, topics ...string) *kgo.Client {
	cl := newKafkaClient(t, c, kgo.TransactionalID(id), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.TransactionTimeout(10*time.Minute))
	must(t, cl.BeginTransaction())
	for _, topic := range topics {
		must(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte(id)}).FirstErr())
	}
	return cl
}

func TestSendingAnAbortedRecordAgainWarns(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		must(t, writeTransaction(t, c, "x", "orders").EndTransaction(t.Context(), kgo.TryAbort))
		synctest.Wait()
		openConsole(t, c, readWrite).get("topics/orders/record?partition=0&offset=0").expectText("The transaction of this record is aborted")
	}, ordersTopic)
}

func commitOffset(t *testing.T, c *brokertest.Cluster, group, topic string, partition int32, offset int64) {
	var offsets kadm.Offsets
	offsets.AddOffset(topic, partition, offset, -1)
	must(t, kadm.NewClient(newKafkaClient(t, c)).CommitAllOffsets(t.Context(), group, offsets))
}
