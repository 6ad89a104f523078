package console

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// TestEachActionIsAudited runs all form actions as a browser would, and reads their entries on the audit page.
func TestEachActionIsAudited(t *testing.T) {
	slow.Test(t)
	console := startBroker(t, readWrite, ownRegistry, "moldau.users=admin:a,cy:c", "listeners=PLAINTEXT://127.0.0.1:0", "super.users=User:admin",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "offsets.topic.num.partitions=1")
	b, s := newBrowser(t, console), console.(*server)
	b.remoteAddr = "127.0.0.7:1234"
	b.header.Set("User-Agent", "<Firefox>")
	b.post("login", "user=admin&password=a")
	admin, err := s.checkCredentials(t.Context(), "admin", "a")
	must(t, err)
	must(t, admin.runWithClient(s.node, func(cl *client.Client) error {
		return cl.AlterCommittedOffsets(t.Context(), "g", int64ByPartition{{Topic: "orders"}: 0})
	}))

	const acl = "principal=User:bob&permission=allow&type=topic&name=t&pattern=literal&host=*&operation=read"
	missing := formActionsByName()
	for _, step := range []struct{ action, form, resource, cause string }{
		{"create-topic", "topic=t", "topic t", "CreateTopics topic t"},
		{"add-partitions", "topic=t&partitions=2", "topic t", "partitions: 1 -> 2"},
		{"set-config", "topic=t&setting=retention.ms&value=8d", "topic t", "retention.ms: 691200000"},
		{"produce", "topic=t&partition=0&value=private", "topic t", "!private"},
		{"send-again", "topic=t&partition=0&offset=0&target=orders", "topic orders", "!private"},
		{"clear-topic", "topic=t&confirmation=t", "topic t", "start of partition 0: 0 -> 1"},
		{"delete-topic", "topic=t&confirmation=t", "topic t", "DeleteTopics topic t"},
		{"register", orderSchema(""), "subject orders-value", "registry POST /subjects/orders-value/versions"},
		{"set-level", "subject=orders-value&level=NONE", "subject orders-value", `"compatibilityLevel":"NONE"`},
		{"delete-subject", "subject=orders-value", "subject orders-value", "registry DELETE /subjects/orders-value"},
		{"reset-offsets", "id=g&offsets=orders+0+1", "group g", "partition 0: 0 -> 1"},
		{"delete-group", "id=g", "group g", "DeleteGroups group g"},
		{"create-acl", acl, "topic t", "ACL 1: ALLOW READ for User:bob"},
		{"delete-acl", acl, "topic t", "ACL 1: was ALLOW READ for User:bob"},
		{"set-user", "user=bob&password=private", "user bob", "!private"},
		{"delete-user", "user=bob", "user bob", "was a password"},
	} {
		b.post("actions/"+step.action, step.form).expect(http.StatusSeeOther)
		b.get("audit").expectText("User:admin console "+step.action+" "+step.resource+" – 127.0.0.7 <Firefox>", step.cause)
		delete(missing, step.action)
	}
	for name := range missing {
		t.Errorf("this test does not run the action %s", name)
	}
	b.get("audit?topic=t&kind=deletion").expectText("DeleteTopics", "DeleteRecords", "!CreateTopics", "!DeleteGroups")

	other := newBrowser(t, console)
	other.post("login", "user=cy&password=wrong").expect(http.StatusUnauthorized)
	other.post("login", "user=cy&password=c")
	other.get("audit").expect(http.StatusForbidden, "!DeleteTopics")
	for _, call := range []struct{ password, method, path string }{
		{"wrong", http.MethodDelete, "subjects/orders-value"}, {"c", http.MethodDelete, "subjects/t-value"}, {"c", http.MethodGet, "schemas/ids/1"},
	} {
		r := httptest.NewRequest(call.method, "http://localhost/"+call.path, strings.NewReader(""))
		r.SetBasicAuth("cy", call.password)
		s.ownRegistry().ServeHTTP(httptest.NewRecorder(), r)
	}
	b.submitAction("create-topic", "topic=u") // It waits for the disk, also with the failures before it.
	b.get("audit?user=cy").expectText("User:cy console LoginFailed", "User:cy registry LoginFailed", "User:cy registry AccessDenied topic t needs DELETE",
		"User:cy registry AccessDenied topic orders needs DESCRIBE")
}

func TestAuditPageHasOlderEntries(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		req := kmsg.NewPtrCreateTopicsRequest()
		for i := range rowsPerPage + 1 {
			req.Topics = append(req.Topics, kmsg.CreateTopicsRequestTopic{Topic: "t" + strings.Repeat("x", i), NumPartitions: 1, ReplicationFactor: 1})
		}
		_, err := c.Do(t.Context(), req)
		must(t, err)
		openConsole(t, c).get("audit").expectText("topic tx ", "!topic t ").click("Older").expectText("topic t ", "!topic tx ", "!Older")
	})
}
