package console

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/client/serde"
)

const ownRegistry = "moldau.registry.listener=127.0.0.1:0"

// orderSchema returns the form that registers an Avro record with the field city, and with more fields.
func orderSchema(moreFields string) string {
	return url.Values{"subject": {"orders-value"}, "type": {"AVRO"}, "schema": {
		`{"type":"record","name":"Order","fields":[{"name":"city","type":"string"}` + moreFields + `]}`,
	}}.Encode()
}

func produceBySubject(value string) string {
	return "topic=orders&value-subject=orders-value&value=" + url.QueryEscape(value)
}

func TestRecordsWithSchemas(t *testing.T) {
	b := newBrowser(t, startBroker(t, readWrite, ownRegistry))
	b.submitAction("register", orderSchema("")).expectText("Version 1 Id 1 Compatibility BACKWARD", `"name" : "Order"`)
	b.post("actions/produce", produceBySubject(`{"city":5}`)).expect(http.StatusBadRequest, "does not match").expectMarked("value", `{"city":5}`, "orders-value")
	b.submitAction("produce", produceBySubject(`{"city":"Brno"}`))
	list := b.submitAction("produce", produceBySubject(`{"city":"<img src=x>"}`)).expectText(`{"city":"Brno"} Avro, schema 1 10 B`)
	if strings.Contains(list.Body.String(), "<img src=x") || list.attributeBetween(`name="value-subject" value=`, "") != "orders-value" {
		t.Errorf("a record is not escaped, or the form lacks the topic's subject: %s", list.Body)
	}
	for _, filter := range []string{"field=city%3DBrno", `value="city":"B`} {
		b.get("topics/orders?"+filter).expectText("Found 1 record").click("Export JSON").expectText(`"value":"{\"city\":\"Brno\"}","value_encoding":"decoded"`, "!img")
	}
	b.get("topics/orders?field=city%3D").expect(http.StatusBadRequest).expectMarked("field", "city=")
	b.get("topics/orders?value-as=hex").expectText("00000000010842726e6f")
	record := list.click("0").expectText(`"city" : "Brno"`)
	record.click("Download value").expectText("\x00\x00\x00\x00\x01\x08Brno")
	record.click("Edit and send").expectText(`"city": "Brno"`)
	record.click("Schema 1").expectText("orders-value 1", "Order")
}

func TestColumnsAndNeighbors(t *testing.T) {
	b := newBrowser(t, startBroker(t, readWrite))
	for _, city := range []string{"Brno", "Linz"} {
		b.submitAction("produce", "topic=orders&partition=0&value="+url.QueryEscape(`{"pad":"`+strings.Repeat("x", 300)+`","to":{"city":"`+city+`"},"items":[{"n":1},{"n":2}]}`))
	}
	list := b.get("topics/orders?columns=to.city,items.n").expectText("Key to.city items.n Value", "Brno 1, 2", "Linz 1, 2")
	b.get("topics/orders?columns=a%3D1").expect(http.StatusBadRequest).expectMarked("columns", "a=1")
	second := list.click("0").expectText("Brno", "!Previous").click("Next").expectText("Offset 1", "Linz", "!Next")
	if !strings.Contains(second.Body.String(), "send-again?offset=1&") {
		t.Error("Send again would send another record than the page shows")
	}
	second.click("Previous").expectText("Offset 0", "Brno")
	b.get("topics/orders/record?partition=0&offset=1&step=next").expectText("No later record", "Offset 1", "Linz")
}

func TestExampleFromTheSchema(t *testing.T) {
	b := newBrowser(t, startBroker(t, readWrite, ownRegistry))
	b.get("topics/orders").expectText("Protobuf message", "!an example")
	b.submitAction("register", orderSchema(""))
	b.get("topics/orders").expectText("!Protobuf message").click("Start with an example from the schema").expectText(`"city": ""`)
	b.get("").expectText("Brokers up 1 of 1", "Topics 1 and 1 internal")
}

func TestFilterHelpIsValid(t *testing.T) {
	for _, row := range filterHelp {
		_, err := serde.ParseFieldFilter(row[0])
		must(t, err)
	}
}

func TestEditKeepsTheProtobufMessage(t *testing.T) {
	b := newBrowser(t, startBroker(t, readWrite, ownRegistry))
	for _, subject := range []string{"orders-key", "orders-value"} {
		b.submitAction("register", url.Values{"subject": {subject}, "type": {"PROTOBUF"}, "schema": {
			`syntax="proto3"; package p; message Paid{string id=1;} message Canceled{string id=1; message Key{string id=1;}}`,
		}}.Encode())
	}
	form := b.submitAction("produce", produceBySubject(`{"id":"7"}`)+"&value-message=Canceled&key={}&key-subject=orders-key&key-message=Canceled.Key").
		click("0").click("Edit and send")
	for field, want := range map[string]string{"key-message": "p.Canceled.Key", "value-message": "p.Canceled"} {
		if !strings.Contains(form.Body.String(), `name="`+field+`" value="`+want+`"`) {
			t.Errorf("the field %s is not %s", field, want)
		}
	}
}

func TestTheRegistrysTopicIsInternal(t *testing.T) {
	b := newBrowser(t, startBroker(t, readWrite, ownRegistry))
	b.submitAction("register", orderSchema(""))
	b.post("actions/clear-topic", "topic=_schemas&confirmation=_schemas").expect(http.StatusBadRequest, "internal topic", "!cleanup.policy")
	b.get("topics/_schemas/configuration").expectText("!Clear topic", "will reuse their ids")
}

func TestSubjectsAndVersions(t *testing.T) {
	const required, optional = `,{"name":"total","type":"int"}`, `,{"name":"total","type":"int","default":0}`
	b := newBrowser(t, startBroker(t, readWrite, ownRegistry))
	b.post("schemas/new", orderSchema("")).expectText("would be the first version")
	b.get("schemas").expectText("No subjects found")
	b.submitAction("register", orderSchema(""))
	b.post("schemas/new", orderSchema(optional)).expectText("would accept", `+ "default": 0`)
	b.post("schemas/new", orderSchema(required)).expectText("not compatible under BACKWARD", "default")
	b.post("schemas/new", orderSchema(",")).expect(http.StatusBadRequest).expectMarked("schema")
	b.post("actions/register", orderSchema(required)).expect(http.StatusConflict, "not compatible under BACKWARD").expectMarked("schema", "orders-value")
	b.submitAction("set-level", "subject=orders-value&level=NONE")
	b.submitAction("register", orderSchema(required)).click("Compare with version 1").
		expectText("not backward compatible: version 2 may fail to read the records of version 1. Order.total", "are forward compatible", `+ "name": "total",`, `!+ "name": "city"`)
	b.get("schemas").expectText("orders-value Avro 2 2 NONE")
	b.get("schemas/subject?subject=none").expect(http.StatusNotFound)
	b.post("actions/set-level", "level=NONE").expect(http.StatusBadRequest)
	b.submitAction("delete-subject", "subject=orders-value").expectText("No subjects found")
}

func TestSchemasNeedTheUsersRights(t *testing.T) {
	console := startBroker(t, readWrite, ownRegistry, "moldau.users=admin:a,bob:b", "listeners=PLAINTEXT://127.0.0.1:0", "super.users=User:admin",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	admin, bob := newBrowser(t, console), newBrowser(t, console)
	admin.post("login", "user=admin&password=a")
	bob.post("login", "user=bob&password=b")
	admin.submitAction("register", orderSchema(""))
	bob.get("schemas").expectText("No subjects found")
	bob.get("schemas/subject?subject=orders-value").expect(http.StatusForbidden, "!Order")
	bob.post("actions/delete-subject", "subject=orders-value").expect(http.StatusForbidden)
}

func TestForeignRegistry(t *testing.T) {
	foreign := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "shared" || password != "s" || r.Method != http.MethodGet {
			t.Errorf("the registry gets %s from %s:%s", r.Method, user, password)
		}
		w.Write([]byte(`{"id":9,"schema":"\"string\""}`))
	}))
	defer foreign.Close()
	b := newBrowser(t, startBroker(t, readWrite, "moldau.users=admin:a", "listeners=PLAINTEXT://127.0.0.1:0",
		"moldau.console.registry="+strings.Replace(foreign.URL, "//", "//shared:s@", 1)))
	b.post("login", "user=admin&password=a")
	b.submitAction("produce", produceBySubject(`"hi"`)).expectText(`"hi" Avro, schema 9`)
	b.post("actions/delete-subject", "subject=orders-value").expect(http.StatusForbidden)
	b.get("nodes/1?search=console.registry").expectText("hidden", "!shared")
	foreign.Close()
	b.get("topics/orders").expectText("0000000009046869", "Schemas could not be loaded", "!shared")
	b.get("schemas").expect(http.StatusServiceUnavailable, "!No subjects")
}

func TestRecordsThatNeedNoRegistry(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		c.Produce("orders", brokertest.Record{Value: []byte("\x00\x00\x00\x00\x05" + `{"city":"Prague"}`)})
		commitOffsets(t, c, "billing", 7)
		b := openConsole(t, c)
		b.get("topics/orders").expectText(`{"city":"Prague"} JSON, schema 5`)
		b.get("topics/__consumer_offsets?field=key:partition%3D1").
			expectText(`{"type":"offset_commit","group":"billing","topic":"orders","partition":1} {"offset":7,`, "Found 1 record")
		b.get("schemas").expectText("moldau.registry.listener")
	}, ordersTopic)
}
