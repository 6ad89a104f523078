package cli

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

// newApplication returns a client that lives as long as the test.
func (c testCluster) newApplication(id string, opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Addrs()...), kgo.Dialer(c.Dial), kgo.ClientID(id), kgo.DisableClientMetrics())...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(cl.Close)
	return cl
}

// hintsCommand is the part of `moldau doctor` that needs no real network.
func hintsCommand(a *app) *cobra.Command {
	return &cobra.Command{RunE: a.withClient(func(ctx context.Context, cmd *cobra.Command, cl *client.Client, _ []string) error {
		printHintsForDoctor(ctx, cmd.OutOrStdout(), cl)
		return nil
	})}
}

func TestClientsTraceAndDoctor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testCluster{t: t, Cluster: brokertest.Start(t, brokertest.Nodes(3), brokertest.Topic("orders", 3), brokertest.Topic("table", 3, "cleanup.policy=compact"))}
		c.expect(hintsCommand, "", 0, `^clients: 0 problems`)
		const id = "shop\x1b[2J\n"
		shop := c.newApplication(id, kgo.RecordPartitioner(kgo.ManualPartitioner()))
		sendToAll := func(topic string) {
			for partition := range int32(3) {
				shop.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Partition: partition, Value: []byte("tea")})
			}
		}
		sendToAll("table")
		c.expect(clientsCommand, "", 0, `^CLIENT .*\nmoldau-cli .*\nshop\\x1b\[2J\\n +User:ANONYMOUS +127.0.0.1 +kgo .* ago: Produce topic "table".*INVALID_RECORD.*without a key\n$`)
		c.expect(clientsCommand, "--errors", 0, `^LAST .*\n(.*INVALID_RECORD.*\n){3}$`)
		c.expect(clientsCommand, "--format json", 0, `"Produce": 3\b`)
		c.expect(clientsCommand, "--internal", 0, `(?m)^2 +User:ANONYMOUS`)
		c.expect(clientsCommand, "moldau-cli", 0, `^CLIENT .*\nmoldau-cli .*\n$`)
		c.expect(clientsCommand, "nobody", ExitNotThere, `no broker knows a client with the id "nobody"`)

		traced := c.newApplication("traced", kgo.RecordPartitioner(kgo.ManualPartitioner()))
		time.AfterFunc(time.Second, func() {
			sendToAll("orders")
			for partition := range int32(3) {
				traced.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: partition})
			}
		})
		c.expect(traceCommand, "--client traced --for 5s", 0, `^(tracing client "traced" on broker \d\n){3}((.*(ApiVersions|Metadata.*|InitProducerID)\n)*.* ms  Produce topic "orders", \d+ B\n){3}(.*(ApiVersions|Metadata.*|InitProducerID)\n)*$`)
		c.expect(traceCommand, "", ExitUsage, "--client is required")

		for range 3 {
			worker := c.newApplication("worker", kgo.ConsumerGroup("g"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
			worker.PollFetches(t.Context())
			worker.Close()
		}
		c.newApplication("reader", kgo.ConsumeTopics("order"))
		billing := c.newApplication("billing", kgo.TransactionalID("tx"), kgo.TransactionTimeout(time.Minute))
		if err := errors.Join(billing.BeginTransaction(), billing.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr()); err != nil {
			t.Fatal(err)
		}
		c.wait(31 * time.Second)
		c.expect(groupsCommand, "describe g", 0, `\nnote: \d+s ago, rebalance of group "g": a member left.* \(client "worker" at 127.0.0.1\)`)
		c.expect(groupsCommand, "describe g --rebalances", 0, `^GROUP .*\n(g .* worker .* a new member joined.*\ng .* a member left.*\n){3}$`)
		c.expect(hintsCommand, "", 0, `(?s)^clients: 4 problems.*topic "table" rejected the records of 3 requests from client "shop\\x1b.*there is "orders".*"tx" has been open.*"worker" at 127.0.0.1 has joined and dropped out 3 times`)

		c.Pause(3)
		c.expect(clientsCommand, "", 0, `(?s)warning: what broker 3 has recorded is missing.*\nshop`)
		c.Resume(3)
	})
}

func TestDoctorNamesTheRecordThatAGroupFailsOn(t *testing.T) {
	for name, tc := range map[string]struct {
		finished int
		want     string
	}{
		"the group is stuck":     {1, `3 times \(last: .*\); it has not got past offset 1 of orders-0, .*\n.*poison pill`},
		"the group has finished": {3, `3 times \(last: .*\)\n +Check whether`},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := testCluster{t: t, Cluster: brokertest.Start(t, brokertest.Topic("orders", 1), brokertest.Records("orders", make([]brokertest.Record, 3)...))}
				c.wait(time.Second)
				for run := range 3 {
					worker := c.newApplication("worker", kgo.ConsumerGroup("g"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
					c.Produce("orders", brokertest.Record{}) // A record that is newer than the first attempt proves nothing.
					if records := worker.PollFetches(t.Context()).Records(); run == 0 {
						worker.CommitRecords(t.Context(), records[:tc.finished]...)
					}
					worker.Close()
				}
				c.expect(hintsCommand, "", 0, tc.want)
			})
		})
	}
}

func TestDescribeNotesIdleMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testCluster{t: t, Cluster: brokertest.Start(t, brokertest.Topic("orders", 2))}
		for i, want := range []string{`\d\nnote: [^\n]*rebalance[^\n]*\n$`, `\d\nnote: [^\n]*rebalance[^\n]*\n$`, `no records to 1 of its 3 members.* only 2 partitions`} {
			c.newApplication("worker", kgo.ConsumerGroup("g"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(), kgo.Balancers(kgo.RangeBalancer()))
			c.WaitForStableGroup("g", i+1)
			c.expect(groupsCommand, "describe g", 0, want)
		}
		c.expect(hintsCommand, "", 0, `^clients: 0 problems`)
	})
}

func TestActivityObeysTheACLs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testCluster{t: t, Cluster: brokertest.Start(t, brokertest.Users(map[string]string{"admin": "p", "ops": "p", "app": "p"}), brokertest.ACLs("admin"),
			brokertest.Topic("public", 1), brokertest.Topic("private", 1))}
		login := func(user string) kgo.Opt { return kgo.SASL(plain.Auth{User: user, Pass: "p"}.AsMechanism()) }
		admin := kadm.NewClient(c.newApplication("admin", login("admin")))
		for _, acls := range []*kadm.ACLBuilder{kadm.NewACLs().Allow("User:ops").Clusters().Topics("public"), kadm.NewACLs().Allow("User:app").Groups("own")} {
			if _, err := admin.CreateACLs(t.Context(), acls.Operations(kadm.OpDescribe).ResourcePatternType(kadm.ACLPatternLiteral)); err != nil {
				t.Fatal(err)
			}
		}
		(&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("private")}, {Topic: new("public")}}}).RequestWith(t.Context(), c.newApplication("app", login("app")))
		member := c.newApplication("member", login("admin"), kgo.ConsumerGroup("own"), kgo.ConsumeTopics("public"), kgo.DisableAutoCommit())
		c.WaitForStableGroup("own", 1)
		defer member.Close()

		all := activity.Query{Clients: true, Errors: true, Rebalances: true}
		for name, tc := range map[string]struct {
			user    string
			query   activity.Query
			want    string
			wantErr error
		}{
			"a super user sees all":                   {"admin", all, "private public own", nil},
			"an operator sees the permitted topics":   {"ops", all, "public", nil},
			"an application sees its own group":       {"app", activity.Query{Group: new("own")}, "own", nil},
			"another group needs a permission":        {"ops", activity.Query{Group: new("own")}, "", kerr.GroupAuthorizationFailed},
			"a group is no way to the other clients":  {"app", activity.Query{Group: new("own"), Clients: true}, "", kerr.ClusterAuthorizationFailed},
			"a trace needs the permission of cluster": {"app", activity.Query{Trace: &activity.Trace{ClientID: "member"}}, "", kerr.ClusterAuthorizationFailed},
		} {
			cl, _ := client.NewClient(time.Minute, kgo.SeedBrokers(c.Addr()), kgo.Dialer(c.Dial), login(tc.user))
			found, err := cl.ReadActivity(t.Context(), tc.query)
			cl.Close()
			var names []string
			for _, e := range found.Events {
				if e.ClientID == "app" || e.IsRebalance() {
					names = append(names, e.Topic+e.Group)
				}
			}
			if diff := cmp.Diff(tc.want, strings.Join(names, " ")); diff != "" || !errors.Is(err, tc.wantErr) {
				t.Errorf("%s: error %v, want %v; events (-want +got):\n%s", name, err, tc.wantErr, diff)
			}
		}
	})
}
