package tablestest

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/config"
)

const catalog = "http://127.0.0.1:8181/v1/"

// runWithUsers has these users besides admin: reader may read and delete the topic "open", manager may do all but read, and
// wide has all rights on all topics. The methods of testcluster.Cluster act as the user self.
func runWithUsers(t *testing.T, self string, play func(*cluster)) {
	runWith(t, testcluster.Config{
		Nodes: 1, Settings: parse("moldau.tables.listener=127.0.0.1:8181 moldau.registry.listener=127.0.0.1:8081"), ACLs: true, SuperUsers: []string{"admin"},
		Principal: "User:" + self, Users: parse("admin=admin reader=reader manager=manager wide=wide"),
	}, func(c *cluster) {
		allow := func(user string) *kadm.ACLBuilder {
			return kadm.NewACLs().Allow("User:" + user).ResourcePatternType(kadm.ACLPatternLiteral)
		}
		for _, b := range []*kadm.ACLBuilder{
			allow("reader").Topics("open").Operations(kadm.OpRead, kadm.OpDelete),
			allow("manager").Topics("*").Operations(kadm.OpCreate, kadm.OpDelete, kadm.OpAlterConfigs, kadm.OpWrite),
			allow("manager").Groups("*").Operations(kadm.OpRead),
			allow("wide").Topics("*").Operations(kadm.OpAll),
			allow("wide").Clusters().Operations(kadm.OpCreate, kadm.OpDelete),
		} {
			_, err := c.admin.CreateACLs(c.ctx(), b)
			c.must(err)
		}
		play(c)
	})
}

func TestToTurnATableOnNeedsRead(t *testing.T) {
	runWithUsers(t, "manager", func(c *cluster) {
		c.createTopic("t", 1, "moldau.table=off")
		for user, want := range map[string]error{"manager": kerr.TopicAuthorizationFailed, "wide": nil} {
			cl, raw := c.clientOf(user), new(" raw")
			_, created := cl.CreateTopic(c.ctx(), 1, 1, map[string]*string{config.Table: raw}, "by-"+user)
			replaced, err := cl.AlterTopicConfigsState(c.ctx(), []kadm.AlterConfig{{Name: config.Table, Value: raw}}, "t")
			c.must(err)
			for request, got := range map[string]error{
				"CreateTopics": created, "AlterConfigs": replaced[0].Err, "IncrementalAlterConfigs": set(c.ctx(), cl, "t", "moldau.table=raw"),
			} {
				if !errors.Is(got, want) {
					t.Errorf("%s by %s gives %v, want %v", request, user, got, want)
				}
			}
			if got := set(c.ctx(), cl, "t", "moldau.table.retention.ms=3600000"); !errors.Is(got, want) {
				t.Errorf("a retention by %s gives %v, want %v", user, got, want)
			}
			c.must(set(c.ctx(), cl, "t", "moldau.table=off"))
			c.set("t", "moldau.table.schema.context=.staging")
			if emptied, err := cl.AlterTopicConfigsState(c.ctx(), nil, "t"); err != nil || !errors.Is(emptied[0].Err, want) {
				t.Errorf("to remove the context by %s gives %v, %v, want %v", user, emptied, err, want)
			}
			c.set("t", "moldau.table.schema.context=")
		}

		req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
		req.Group, req.MemberID, req.RebalanceTimeoutMillis, req.ProcessID = "app", "m", 1000, new("p")
		req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
		req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{
			SubtopologyID: "0", SourceTopics: []string{"t"},
			StateChangelogTopics: []kmsg.TopicInfo{{Topic: "changelog", Configs: []kmsg.TopicInfoConfig{{Key: config.Table, Value: "raw"}}}},
		}}}
		c.await(func() error {
			c.SendToAnyNode(c.ctx(), &kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{"app"}}) // It creates the coordinator.
			answer, err := c.SendToAnyNode(c.ctx(), req)
			c.must(err)
			resp := answer.(*kmsg.StreamsGroupHeartbeatResponse)
			if resp.ErrorMessage == nil || !strings.Contains(*resp.ErrorMessage, "requires READ permission") { // The group must not keep that topology.
				return cmp.Or(kerr.ErrorForCode(resp.ErrorCode), errors.New("the group has taken the topology"))
			}
			return nil
		})
	})
}

func TestOldACLsOpenNoTable(t *testing.T) {
	runWithUsers(t, "admin", func(c *cluster) {
		c.createTopic("open", 1)
		c.wantRows("open", "")
		c.isStale.Store(true)
		c.isBehind.Store(true)
		for _, when := range []string{"without contact", "before it has caught up"} {
			_, _, err := status(c.ctx(), c.clientOf("reader"), "open")
			if code, _ := c.call("reader", "GET", catalog+"namespaces/kafka/tables/open", ""); code != http.StatusServiceUnavailable || err == nil {
				t.Errorf("%s, the catalog answers %d, and the command %v", when, code, err)
			}
			// The login must not be judged before the broker has caught up, because it may have been deleted or added.
			if code, _ := c.call("unknown", "GET", catalog+"namespaces/kafka/tables/open", ""); code != http.StatusServiceUnavailable {
				t.Errorf("%s, the catalog answers %d to a user that it does not know", when, code)
			}
			c.isStale.Store(false)
		}
		c.isBehind.Store(false)
		_, _, err := status(c.ctx(), c.clientOf("reader"), "open")
		c.must(err)
	})
}

func TestOnlyReadersLearnOfATable(t *testing.T) {
	runWithUsers(t, "admin", func(c *cluster) {
		if code, body := c.call("admin", http.MethodPost, c.RegistryURLs()[0]+"/subjects/secret-value/versions", `{"schema":"\"int\""}`); code != http.StatusOK {
			t.Fatal(body)
		}
		c.createTopic("open", 1)
		c.createTopic("secret", 1, "moldau.table=schema")
		c.produce("secret", 0, framed(1, 2))
		c.wantRows("secret", "0:0") // The node needs no login at its registry.
		c.wantRows("open", "")
		const tables = "namespaces/kafka/tables"
		for _, want := range []struct {
			user, method, path string
			code               int
			text               string
		}{
			{"", "GET", "config", 401, "NotAuthorizedException"},
			{"", "GET", tables + "/open", 401, "NotAuthorizedException"},
			{"reader", "GET", "config", 200, `"GET /v1/{prefix}/namespaces"`},
			{"reader", "GET", "namespaces", 200, `[["kafka"]]`},
			{"reader", "GET", "namespaces?parent=kafka", 200, `[]`},
			{"reader", "GET", "namespaces/other", 404, "NoSuchNamespaceException"},
			{"reader", "GET", "namespaces/kafka%1Fopen/tables/files", 404, "NoSuchTableException"},
			{"reader", "GET", tables, 200, `[{"namespace":["kafka"],"name":"open"}]`},
			{"manager", "GET", tables, 200, `[]`},
			{"reader", "GET", tables + "/open", 200, `"format-version":2`},
			{"reader", "HEAD", tables + "/open", 204, ""},
			{"reader", "GET", tables + "/secret", 404, `There is no table \"secret\", or User:reader lacks`},
			{"reader", "GET", tables + "/absent", 404, `There is no table \"absent\", or User:reader lacks`},
			{"reader", "HEAD", tables + "/secret", 404, ""},
			{"reader", "POST", tables + "/open/metrics", 204, ""},
			{"admin", "POST", tables + "/open", 403, "read-only"},
			{"admin", "DELETE", tables + "/open", 403, "read-only"},
		} {
			if code, body := c.call(want.user, want.method, catalog+want.path, ""); code != want.code || !strings.Contains(body, want.text) {
				t.Errorf("%+v: got %d %.200s", want, code, body)
			}
		}

		reader, secret, open := c.clientOf("reader"), c.head("secret"), c.head("open")
		if r, err := reader.AskTables(c.ctx(), 1, tablestate.Request{Action: tablestate.Status}); err != nil || len(r.Tables) != 1 || r.Tables[0].Name != "open" {
			t.Errorf("the status has %+v, %v", r.Tables, err)
		}
		c.set("secret", "moldau.table=off")
		c.set("open", "moldau.table=off")
		for _, q := range []tablestate.Request{
			{Action: tablestate.Status, Topic: "secret"},
			{Action: tablestate.Flush, Topic: "secret"},
			{Action: tablestate.Preview, Topic: "secret", Mode: "raw"},
			{Action: tablestate.Preview, Topic: "open", Mode: "raw"},
			{Action: tablestate.Drop, Topic: "open", TableID: open.ID},
			{Action: tablestate.Resume, Topic: "open", TableID: open.ID},
		} {
			if _, err := reader.AskTables(c.ctx(), 1, q); err == nil || !strings.Contains(err.Error(), " permission on ") {
				t.Errorf("%+v gives %v", q, err)
			}
		}
		if _, err := c.admin.AskTables(c.ctx(), 1, tablestate.Request{Action: tablestate.Drop, Topic: "open", TableID: secret.ID}); err == nil {
			t.Error("the right on one topic drops the table of another")
		}
	})
}

func TestTheNextOwnerOfANameGetsNoEarlierTable(t *testing.T) {
	runWithUsers(t, "admin", func(c *cluster) {
		c.createTopic("t", 1)
		c.produce("t", 0, "secret")
		c.wantRows("t", "0:0")
		wide, old := c.clientOf("wide"), c.head("t")
		wantSeen := func(when string, want bool) {
			t.Helper()
			code, _ := c.call("wide", http.MethodGet, catalog+"namespaces/kafka/tables/t", "")
			_, list := c.call("wide", http.MethodGet, catalog+"namespaces/kafka/tables", "")
			_, dropErr := wide.AskTables(c.ctx(), 1, tablestate.Request{Action: tablestate.Drop, Topic: "t", TableID: old.ID, OnlyCheck: true})
			ways := map[string]bool{"the catalog": code == http.StatusOK, "its list": strings.Contains(list, `"t"`), "drop": dropErr == nil}
			for _, topic := range []string{"", "t"} {
				r, err := wide.AskTables(c.ctx(), 1, tablestate.Request{Action: tablestate.Status, Topic: topic})
				c.must(err)
				ways["the status of "+cmp.Or(topic, "all")] = strings.Contains(fmt.Sprint(r), old.Folder())
			}
			for way, got := range ways {
				if got != want {
					t.Errorf("%s, %s has the table: %v", when, way, got)
				}
			}
		}
		wantSeen("with its topic", true)
		c.must(c.DeleteTopic(c.ctx(), "t"))
		wantSeen("without a topic", false)
		c.createTopic("t", 1)
		wantSeen("with another topic", false)
		_, err := c.admin.CreateACLs(c.ctx(), kadm.NewACLs().Allow("User:wide").ResourcePatternType(kadm.ACLPatternLiteral).Clusters().Operations(kadm.OpAlter))
		c.must(err)
		pass(time.Second)
		wantSeen("for an operator", true)
	})
}

func TestOnlyNodesUseTheJournal(t *testing.T) {
	runWithUsers(t, "admin", func(c *cluster) {
		wide, denied := c.clientOf("wide", kgo.AllowAutoTopicCreation(), kgo.UnknownTopicRetries(1)), kerr.TopicAuthorizationFailed
		want := func(what string, got, want error) {
			t.Helper()
			if !errors.Is(got, want) {
				t.Errorf("%s gives %v, want %v", what, got, want)
			}
		}
		produce := func(cl *kgo.Client) error {
			return cl.ProduceSync(c.ctx(), &kgo.Record{Topic: config.TablesTopic, Value: []byte("x")}).FirstErr()
		}
		_, err := wide.CreateTopic(c.ctx(), 2, 1, nil, config.TablesTopic)
		want("its creation", err, denied)
		want("its creation by a producer", produce(wide.Raw), kerr.UnknownTopicOrPartition)

		c.createTopic("t", 1)
		c.wantRows("t", "")
		wide = c.clientOf("wide")
		want("a write", produce(wide.Raw), denied)
		want("a change of its settings", set(c.ctx(), wide, config.TablesTopic, "flush.messages=5"), denied)
		_, err = wide.DeleteTopic(c.ctx(), config.TablesTopic)
		want("its deletion", err, denied)
		consumer := c.clientOf("wide", kgo.ConsumeTopics(config.TablesTopic))
		want("a read", consumer.Raw.PollFetches(c.ctx()).Err(), denied)

		_, err = c.admin.CreateACLs(c.ctx(), kadm.NewACLs().Allow("User:wide").ResourcePatternType(kadm.ACLPatternLiteral).Clusters().Operations(kadm.OpAlter))
		c.must(err)
		want("a throttle by an operator", set(c.ctx(), wide, config.TablesTopic, "leader.replication.throttled.replicas=*"), nil)

		// A superuser is protected from mistakes.
		want("a write without a condition", produce(c.admin.Raw), kerr.InvalidTopicException)
		want("a retention", set(c.ctx(), c.admin, config.TablesTopic, "cleanup.policy=delete"), kerr.PolicyViolation)
		want("a table of it", set(c.ctx(), c.admin, config.TablesTopic, "moldau.table=raw"), kerr.InvalidConfig)
		_, err = c.admin.DeleteTopic(c.ctx(), config.TablesTopic)
		want("its deletion by a superuser", err, kerr.PolicyViolation)
	})
}

func TestNoTopicTakesThePlaceOfTheJournal(t *testing.T) {
	run(t, 1, "auto.create.topics.enable=true", func(c *cluster) {
		cl := c.clientOf("", kgo.AllowAutoTopicCreation())
		for _, name := range []string{"__moldau.tables", "._moldau_mirrors", "__transaction.state"} {
			if err := cl.Raw.ProduceSync(c.ctx(), &kgo.Record{Topic: name}).FirstErr(); !errors.Is(err, kerr.InvalidTopicException) {
				t.Errorf("a record for %s gives %v", name, err)
			}
			if _, err := cl.CreateTopic(c.ctx(), 1, 1, nil, name); !errors.Is(err, kerr.InvalidTopicException) {
				t.Errorf("the creation of %s gives %v", name, err)
			}
		}
		c.createTopic("t", 1)
		c.wantRows("t", "")
	})
}

func (c *cluster) throttleAllClients() {
	_, err := c.admin.AlterClientQuotas(c.ctx(), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "user"}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "consumer_byte_rate", Value: 1}, {Key: "producer_byte_rate", Value: 1}},
	}})
	c.must(err)
	pass(time.Second)
}

func TestQuotasOfClientsStopNoTable(t *testing.T) {
	run(t, 3, "", func(c *cluster) {
		c.createTopic("t", 3)
		for p := range int32(3) {
			c.produce("t", p, "a")
		}
		c.throttleAllClients()
		c.set("t", "moldau.table=raw")
		c.awaitRowCount(3)
	})
}

func TestOnlyNodesHaveNoQuota(t *testing.T) {
	runWithUsers(t, "admin", func(c *cluster) {
		c.createTopic("open", 1)
		c.produce("open", 0, "a")
		c.throttleAllClients()
		for user, want := range map[string]bool{"admin": false, "reader": true} {
			req := kmsg.NewPtrFetchRequest()
			req.Topics = []kmsg.FetchRequestTopic{{Topic: "open", Partitions: []kmsg.FetchRequestTopicPartition{{CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, PartitionMaxBytes: 1000}}}}
			resp, err := req.RequestWith(c.ctx(), c.clientOf(user, kgo.ClientID(protocol.NodeClientPrefix+"1"), kgo.MaxVersions(kversion.V2_8_0())).Raw)
			if c.must(err); resp.ThrottleMillis > 0 != want {
				t.Errorf("%s must wait for %d ms", user, resp.ThrottleMillis)
			}
		}
	})
}

func TestStalledClientsOfTheRegistryStopNoTable(t *testing.T) {
	slow.Test(t)
	runWithUsers(t, "admin", func(c *cluster) {
		url := c.RegistryURLs()[0]
		c.call("admin", http.MethodPost, url+"/subjects/t-value/versions", fmt.Sprintf(`{"schema":%q}`, `{"type":"int","x":"`+strings.Repeat("x", 400_000)+`"}`))
		for _, user := range slices.Repeat([]string{"admin", "wide"}, 100) {
			conn, err := c.Dial(c.ctx(), "tcp", strings.TrimPrefix(url, "http://"))
			c.must(err)
			c.t.Cleanup(func() { conn.Close() })
			fmt.Fprintf(conn, "GET /schemas/ids/1 HTTP/1.1\r\nHost: a\r\nAuthorization: Basic %s\r\n\r\n", base64.StdEncoding.EncodeToString([]byte(user+":"+user)))
		}
		pass(time.Second)
		began := time.Now()
		c.createTopic("t", 1, "moldau.table=schema")
		c.produce("t", 0, framed(1, 2))
		if c.wantRows("t", "0:0"); time.Since(began) > 10*time.Second {
			t.Errorf("the row has taken %v", time.Since(began))
		}
	})
}

func TestRefusedClientsDelayNoOthers(t *testing.T) {
	runWithUsers(t, "admin", func(c *cluster) {
		c.t.Cleanup(func() { pass(time.Second) }) // net/http lingers before it closes a connection with an unread body.
		for _, user := range slices.Repeat([]string{"reader", "manager"}, 16) {
			conn, err := c.web.Dial(c.ctx(), "tcp", "127.0.0.1:8181")
			c.must(err)
			c.t.Cleanup(func() { conn.Close() })
			fmt.Fprintf(conn, "GET /v1/namespaces/kafka/tables/%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\nAuthorization: Basic %s\r\n\r\n",
				strings.Repeat("%F3%A0%80%81", 250), base64.StdEncoding.EncodeToString([]byte(user+":"+user)))
			pass(10 * time.Millisecond)
		}
		began := time.Now()
		if c.call("admin", http.MethodGet, catalog+"namespaces", ""); time.Since(began) > time.Second {
			t.Errorf("the answer has taken %v", time.Since(began))
		}
	})
}
