package audittest

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
	"github.com/moldau-broker/moldau/internal/testkit"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T, c *brokertest.Cluster, id string, opts ...kgo.Opt) *client.Client {
	cl, err := client.NewClient(10*time.Second, append(opts, kgo.SeedBrokers(c.Addrs()...), kgo.Dialer(c.Dial), kgo.ClientID(id))...)
	must(t, err)
	t.Cleanup(cl.Close)
	return cl
}

func as(user, password string) kgo.Opt {
	return kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha256Mechanism())
}

// expectEntries compares the entries of a query, the oldest first, with lines of the form "PRINCIPAL CLIENT ACTION
// RESOURCE | DETAILS". It leaves out the ids of topics.
func expectEntries(t *testing.T, cl *client.Client, q auditlog.Query, want ...string) {
	t.Helper()
	reply, err := cl.ReadAuditLog(t.Context(), q)
	must(t, err)
	var got []string
	for _, e := range slices.Backward(reply.Entries) {
		delete(e.Before, "id")
		delete(e.After, "id")
		got = append(got, fmt.Sprint(e.Principal, " ", e.Client, " ", e.Action, " ", e.Resource(), " | ", e.Details()))
		if e.Address == "" || e.Time.IsZero() {
			t.Errorf("the entry lacks its address or time: %+v", e)
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func setSetting(kind kmsg.ConfigResourceType, resource, name, value string) *kmsg.IncrementalAlterConfigsRequest {
	return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kind, ResourceName: resource, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}}
}

func TestWhoDeletedTheTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := new(testkit.LogBuffer)
		c := brokertest.Start(t, brokertest.Nodes(3), brokertest.MemoryNetwork(), brokertest.Users(map[string]string{"alice": "secret"}),
			brokertest.Logger(slog.New(slog.NewTextHandler(log, nil))))
		cl, executor := connect(t, c, "cleanup", as("alice", "secret")), c.Controller()
		for _, req := range []kmsg.Request{
			&kmsg.CreateTopicsRequest{ValidateOnly: true, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "orders", NumPartitions: 1, ReplicationFactor: 3}}},
			&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "orders", NumPartitions: 2, ReplicationFactor: 3}}},
			&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "orders", NumPartitions: 9, ReplicationFactor: 3}}},
			setSetting(kmsg.ConfigResourceTypeTopic, "orders", "retention.ms", "1000"),
			setSetting(kmsg.ConfigResourceTypeTopic, "orders", "retention.ms", "1000"),
			setSetting(kmsg.ConfigResourceTypeTopic, "orders", "retention.ms", "invalid"),
			setSetting(kmsg.ConfigResourceTypeTopic, "orders", "retention.ms", "7"),
			&kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new("orders")}}},
		} {
			synctest.Sleep(time.Millisecond)
			_, err := cl.Raw.Broker(executor%3+1).Request(t.Context(), req) // This broker must forward it.
			must(t, err)
		}
		want := []string{
			"User:alice cleanup CreateTopics topic orders | partitions: 2; replicas: 3",
			"User:alice cleanup IncrementalAlterConfigs topic orders | retention.ms: 1000",
			"User:alice cleanup IncrementalAlterConfigs topic orders | retention.ms: 1000 -> 7",
			"User:alice cleanup DeleteTopics topic orders | partitions: was 2; replicas: was 3; retention.ms: was 7",
		}
		expectEntries(t, cl, auditlog.Query{Topic: "orders"}, want...)
		if line := `action=DeleteTopics resource="topic orders" principal=User:alice`; strings.Count(log.String(), line) != 1 {
			t.Errorf("the nodes' logs must have one line with %s", line)
		}
		if topics := c.Topics(); len(topics) > 0 {
			t.Errorf("the cluster has the topics %v", topics)
		}

		c.Kill(1, 2, 3)
		c.Restart(1, 2, 3)
		c.Kill(executor)
		synctest.Sleep(time.Minute)
		cl = connect(t, c, "reader", as("alice", "secret"))
		expectEntries(t, cl, auditlog.Query{Principal: "alice"}, want...)
		expectEntries(t, cl, auditlog.Query{Limit: 1}, want[3])
		if reply, _ := cl.ReadAuditLog(t.Context(), auditlog.Query{}); len(reply.Unread) != 1 || reply.Unread[int32(executor)] == "" {
			t.Errorf("the reply must name node %d as unread: %v", executor, reply.Unread)
		}
	})
}

// TestRestartedVoterCatchesUpAtOnce guards against losing the log when the disks of all voters are replaced in turn.
func TestRestartedVoterCatchesUpAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		c := brokertest.Start(t, brokertest.Nodes(3), brokertest.MemoryNetwork(), brokertest.Topic("orders", 1))
		absent := c.Controller()%3 + 1
		c.Stop(absent)
		c.DeleteTopic("orders")
		synctest.Sleep(32*time.Second - time.Since(began)) // The other nodes have just tried it, and do so every 10 s.
		c.Restart(absent)
		synctest.Sleep(time.Second)
		req := kmsg.NewPtrDescribeClusterRequest()
		auditlog.Ask.Put(&req.UnknownTags, auditlog.Query{Kind: auditlog.Deletion})
		resp, err := c.DoAt(t.Context(), absent, req)
		must(t, err)
		if reply, _ := auditlog.Answer.Get(&resp.(*kmsg.DescribeClusterResponse).UnknownTags); len(reply.Entries) != 1 {
			t.Errorf("after %v, node %d has the deletions %+v", time.Since(began), absent, reply)
		}
	})
}

func TestAppendToADefaultShowsTheWholeList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokertest.Start(t, brokertest.MemoryNetwork(), brokertest.Topic("orders", 1))
		synctest.Sleep(time.Second)
		cl, since := connect(t, c, "tool"), auditlog.Query{Since: time.Now()}
		req := setSetting(kmsg.ConfigResourceTypeTopic, "orders", "cleanup.policy", "compact")
		req.Resources[0].Configs[0].Op = kmsg.IncrementalAlterConfigOpAppend
		_, err := req.RequestWith(t.Context(), cl.Raw)
		must(t, err)
		expectEntries(t, cl, since, "User:ANONYMOUS tool IncrementalAlterConfigs topic orders | cleanup.policy: delete,compact")
	})
}

func TestFailuresAndSecrets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokertest.Start(t, brokertest.MemoryNetwork(), brokertest.Users(map[string]string{"root": "secret", "bob": "secret"}), brokertest.ACLs("root"))
		root, bob := connect(t, c, "tool", as("root", "secret")), connect(t, c, "app", as("bob", "secret"))
		for _, login := range []kgo.Opt{as("bob", "guess"), as("secret", "bob")} { // The second has swapped name and password.
			connect(t, c, "guesser", login).Raw.Ping(t.Context())
			synctest.Sleep(time.Second)
		}
		if _, err := bob.ReadAuditLog(t.Context(), auditlog.Query{}); !errors.Is(err, kerr.ClusterAuthorizationFailed) {
			t.Errorf("a user without permissions has read the log: %v", err)
		}
		synctest.Sleep(time.Second)
		const invalid = "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256: "
		expectEntries(t, root, auditlog.Query{Kind: auditlog.Failure},
			`User:bob guesser LoginFailed listener PLAINTEXT | `+invalid+`the password of "bob" is wrong`,
			` guesser LoginFailed listener PLAINTEXT | `+invalid+`the user does not exist`,
			"User:bob app AccessDenied cluster kafka-cluster | needs ALTER")

		forged := kmsg.NewPtrDescribeClusterRequest()
		auditlog.Send.Put(&forged.UnknownTags, auditlog.Copy{Entries: []json.RawMessage{[]byte(`{"stream":"s","seq":1,"kind":"change"}`)}})
		for _, req := range []kmsg.Request{forged, setSetting(kmsg.ConfigResourceTypeBroker, "", "some.password", "secret")} {
			_, err := root.Raw.Request(t.Context(), req)
			must(t, err)
		}
		expectEntries(t, root, auditlog.Query{Kind: auditlog.Change}, "User:root tool IncrementalAlterConfigs broker all | some.password: [hidden]")
	})
}

// An empty name and the partition -1 must not pass for "the whole request" and "the whole topic".
func TestOddNamesNeitherForgeNorHideAnEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokertest.Start(t, brokertest.MemoryNetwork(), brokertest.Topic("t", 1), brokertest.Records("t", brokertest.Record{}),
			brokertest.Users(map[string]string{"root": "secret", "bob": "secret"}), brokertest.ACLs("root"))
		root, bob := connect(t, c, "tool", as("root", "secret")), connect(t, c, "app", as("bob", "secret"))
		node := c.Controller()
		_, err := bob.Raw.Broker(node).Request(t.Context(), &kmsg.DeleteGroupsRequest{Groups: []string{""}})
		must(t, err)
		_, err = root.Raw.Broker(node).Request(t.Context(), &kmsg.DeleteRecordsRequest{TimeoutMillis: 1000, Topics: []kmsg.DeleteRecordsRequestTopic{
			{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: 0, Offset: 1}, {Partition: -1}}},
		}})
		must(t, err)
		expectEntries(t, root, auditlog.Query{Kind: auditlog.Deletion}, "User:root tool DeleteRecords topic t | start of partition 0: 0 -> 1")
	})
}

func TestDailyWorkLeavesNoEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokertest.Start(t, brokertest.Nodes(3), brokertest.MemoryNetwork(), brokertest.Topic("t", 3))
		// A commit that meets the creation of the offsets topic is refused once, and gets an entry with an unknown outcome.
		_, err := kadm.NewClient(connect(t, c, "early").Raw).FetchOffsets(t.Context(), "g")
		must(t, err)
		synctest.Sleep(time.Second)
		since := auditlog.Query{Since: time.Now()}
		app := connect(t, c, "app", kgo.TransactionalID("x"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
			must(t, app.Raw.BeginTransaction())
			for p := range int32(3) {
				must(t, app.Raw.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Partition: p}).FirstErr())
			}
			must(t, app.Raw.EndTransaction(t.Context(), end))
		}
		commit := func(cl *client.Client, offset int64) {
			synctest.Sleep(time.Second)
			must(t, kadm.NewClient(cl.Raw).CommitAllOffsets(t.Context(), "g", kadm.Offsets{"t": {0: {Topic: "t", At: offset}}}))
		}
		tool := connect(t, c, "adminclient-1")
		commit(tool, 0)
		consumer := connect(t, c, "admin-portal")
		for offset := range int64(4) { // Like a consumer that assigns its own partitions.
			commit(consumer, offset+1)
		}
		commit(consumer, 3)
		commit(tool, 2)
		synctest.Sleep(time.Second)
		_, err = kadm.NewClient(tool.Raw).DeleteRecords(t.Context(), kadm.Offsets{"t": {1: {Topic: "t", Partition: 1, At: 2}}})
		must(t, err)
		expectEntries(t, tool, since,
			"User:ANONYMOUS adminclient-1 OffsetCommit group g, topic t | partition 0: 0",
			"User:ANONYMOUS admin-portal OffsetCommit group g, topic t | partition 0: 0 -> 1",
			"User:ANONYMOUS admin-portal OffsetCommit group g, topic t | partition 0: 4 -> 3",
			"User:ANONYMOUS adminclient-1 OffsetCommit group g, topic t | partition 0: 3 -> 2",
			"User:ANONYMOUS adminclient-1 DeleteRecords topic t | start of partition 1: 0 -> 2")
	})
}

func TestRemovedMemberIsRecordedWhateverTheToolIsCalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokertest.Start(t, brokertest.MemoryNetwork(), brokertest.Topic("t", 3))
		member := func(id string, opts ...kgo.Opt) *kgo.Client {
			return connect(t, c, id, append(opts, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"))...).Raw
		}
		leaving, dynamic := member("admin-portal"), member("app")
		member("app", kgo.InstanceID("static"))
		synctest.Sleep(10 * time.Second)
		since := auditlog.Query{Since: time.Now()}
		must(t, leaving.LeaveGroupContext(t.Context()))
		tool := connect(t, c, "script")
		id, _ := dynamic.GroupMetadata()
		for _, m := range []kmsg.LeaveGroupRequestMember{{MemberID: id}, {InstanceID: new("static")}} {
			synctest.Sleep(time.Millisecond)
			_, err := (&kmsg.LeaveGroupRequest{Group: "g", Members: []kmsg.LeaveGroupRequestMember{m}}).RequestWith(t.Context(), tool.Raw)
			must(t, err)
		}
		expectEntries(t, tool, since,
			"User:ANONYMOUS script LeaveGroup group g | member 1: was "+id,
			"User:ANONYMOUS script LeaveGroup group g | member 1: was static")
	})
}

func TestAutomaticCreationNamesTheClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokertest.Start(t, brokertest.MemoryNetwork())
		cl := connect(t, c, "app", kgo.AllowAutoTopicCreation())
		must(t, cl.Raw.ProduceSync(t.Context(), &kgo.Record{Topic: "typo"}).FirstErr())
		expectEntries(t, cl, auditlog.Query{}, "User:ANONYMOUS app CreateTopics topic typo | partitions: 1; replicas: 1")
	})
}

func TestLogThatIsOffSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokertest.Start(t, brokertest.MemoryNetwork(), brokertest.Config("moldau.audit.bytes=0"), brokertest.Topic("t", 1))
		if _, err := connect(t, c, "app").ReadAuditLog(t.Context(), auditlog.Query{}); err == nil || !strings.Contains(err.Error(), "turned off") {
			t.Errorf("got %v", err)
		}
	})
}
