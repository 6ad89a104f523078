package brokertest_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

// pollFor consumes for a while, and ignores what it gets.
func pollFor(t *testing.T, cl *kgo.Client, d time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	for ctx.Err() == nil {
		cl.PollFetches(ctx)
	}
}

// TestStoryExplainsCommonMistakes runs one broken application for each mistake. The story must name the mistake.
func TestStoryExplainsCommonMistakes(t *testing.T) {
	send := func(t *testing.T, cl *kgo.Client, topic string, bytes int) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: make([]byte, bytes)})
		synctest.Wait() // With acks=0, the producer does not wait for the broker.
	}
	app, login := kgo.ClientID("app"), func(password string) kgo.Opt { return kgo.SASL(plain.Auth{User: "ann", Pass: password}.AsMechanism()) }
	secured := []brokertest.Option{brokertest.Users(map[string]string{"ann": "secret"}), brokertest.ACLs()}
	for name, tc := range map[string]struct {
		options []brokertest.Option
		run     func(*testing.T, *brokertest.Cluster)
		want    string
	}{
		"the application uses another address": {nil, func(*testing.T, *brokertest.Cluster) {}, "No client has sent a request"},
		"a record is too large": {
			[]brokertest.Option{brokertest.Topic("small", 1, "max.message.bytes=200")},
			func(t *testing.T, mb *brokertest.Cluster) {
				send(t, client(t, mb, app, kgo.ProducerBatchCompression(kgo.NoCompression())), "small", 600)
			},
			`Hint: topic "small" rejected the records of 1 request from client "app" at 127.0.0.1: MESSAGE_TOO_LARGE: record batch of 670 bytes`,
		},
		"a record has no key, and the producer waits for no response": {
			[]brokertest.Option{brokertest.Topic("table", 1, "cleanup.policy=compact")},
			func(t *testing.T, mb *brokertest.Cluster) {
				send(t, client(t, mb, app, kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.NoAck())), "table", 1)
			},
			"no record without a key. Remove the cause, and send the records again. The producer was not told",
		},
		"a consumer misspells its topic": {
			nil,
			func(t *testing.T, mb *brokertest.Cluster) {
				pollFor(t, groupClient(t, mb, "g", "order", app), time.Second)
			},
			`topic "order", which does not exist; there is "orders"`,
		},
		"a producer creates a misspelt topic": {
			nil,
			func(t *testing.T, mb *brokertest.Cluster) {
				send(t, client(t, mb, app, kgo.AllowAutoTopicCreation()), "Orders", 1)
			},
			`topic "Orders", which was then created automatically; there is also "orders"`,
		},
		"a consumer begins at the end": {
			[]brokertest.Option{brokertest.Records("orders", brokertest.Record{})},
			func(t *testing.T, mb *brokertest.Cluster) {
				pollFor(t, groupClient(t, mb, "g", "orders", app, kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd())), 10*time.Second)
			},
			"set auto.offset.reset=earliest",
		},
		"a transaction is not committed": {
			nil,
			func(t *testing.T, mb *brokertest.Cluster) {
				cl := client(t, mb, app, kgo.TransactionalID("billing"))
				failOnError(t, cl.BeginTransaction())
				produce(t, cl, "orders", "tea")
			},
			`Hint: the transaction of "billing" has been open`,
		},
		"a consumer is created for each task": {
			nil,
			func(t *testing.T, mb *brokertest.Cluster) {
				for range 3 {
					cl := groupClient(t, mb, "g", "orders", app)
					pollFor(t, cl, 5*time.Second)
					cl.Close()
				}
				synctest.Wait()
			},
			`Hint: group "g" rebalances again and again, because client "app"`,
		},
		"only one side has the prefix of the environment": {
			nil,
			func(t *testing.T, mb *brokertest.Cluster) {
				pollFor(t, groupClient(t, mb, "g", "dev.orders", app), time.Second)
			},
			`topic "dev.orders", which does not exist; there is "orders"`,
		},
		"a producer is not flushed": {
			nil,
			func(t *testing.T, mb *brokertest.Cluster) {
				cl := client(t, mb, app, kgo.ManualFlushing())
				cl.Produce(t.Context(), &kgo.Record{Topic: "orders"}, nil)
				time.Sleep(time.Second)
				cl.Close()
			},
			"closed without a flush",
		},
		"a consumer reads one of the partitions": {
			[]brokertest.Option{brokertest.Topic("clicks", 4), brokertest.Records("clicks", brokertest.Record{}, brokertest.Record{Partition: 1}, brokertest.Record{Partition: 2})},
			func(t *testing.T, mb *brokertest.Cluster) {
				start := kgo.NewOffset().AtStart()
				pollFor(t, client(t, mb, app, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"clicks": {0: start, 2: start}})), time.Minute)
			},
			`Records went to client "app", but none of those in partition 1. A consumer without a group`,
		},
		"related records have no key": {
			[]brokertest.Option{brokertest.Topic("steps", 2)},
			func(t *testing.T, mb *brokertest.Cluster) {
				cl := client(t, mb, app, kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
				produce(t, cl, "steps", "paid")
				produce(t, cl, "steps", "sent")
			},
			"2 records have no key, and are spread over 2 partitions",
		},
		"two services share a group": {
			nil,
			func(t *testing.T, mb *brokertest.Cluster) {
				groupClient(t, mb, "g", "orders", kgo.ClientID("billing"))
				groupClient(t, mb, "g", "orders", kgo.ClientID("shipping"))
				mb.WaitForStableGroup("g", 2)
			},
			`Group "g" had 2 members at once ("billing", "shipping")`,
		},
		"a consumer commits the offset of its record": {
			[]brokertest.Option{brokertest.Records("orders", brokertest.Record{}, brokertest.Record{})},
			func(t *testing.T, mb *brokertest.Cluster) {
				cl := groupClient(t, mb, "g", "orders", app)
				last := cl.PollFetches(t.Context()).Records()[1]
				last.Offset-- // The client adds one.
				failOnError(t, cl.CommitRecords(t.Context(), last))
			},
			`Group "g" has committed 1 of 2 records. It will get the last record of each partition again`,
		},
		"a consumer commits after its session": {
			[]brokertest.Option{brokertest.Records("orders", brokertest.Record{})},
			func(t *testing.T, mb *brokertest.Cluster) {
				// The coordinator gets no heartbeats, as if the application sent none.
				mb.On(kmsg.Heartbeat).Handle(func(_ context.Context, r *brokertest.Request) (kmsg.Response, error) {
					return r.Body.ResponseKind(), nil
				})
				cl := groupClient(t, mb, "g", "orders", app)
				records := cl.PollFetches(t.Context()).Records()
				time.Sleep(time.Minute)
				cl.CommitRecords(t.Context(), records...)
			},
			`Hint: client "app" at 127.0.0.1 dropped out of group "g" before it had committed its work (a member's session expired)`,
		},
		"the password is wrong": {
			secured,
			func(t *testing.T, mb *brokertest.Cluster) { client(t, mb, app, login("hunter2")).Ping(t.Context()) },
			"Check the client's user name, password and sasl.mechanism",
		},
		"the client does not log in": {
			secured, func(t *testing.T, mb *brokertest.Cluster) { send(t, client(t, mb, app), "orders", 1) }, "is the client's security.protocol PLAINTEXT? Set the client's security.protocol",
		},
		"an ACL is missing": {
			secured,
			func(t *testing.T, mb *brokertest.Cluster) { send(t, client(t, mb, app, login("secret")), "orders", 1) },
			`Hint: User:ann, with client "app" at 127.0.0.1, was denied Metadata topic "orders": TOPIC_AUTHORIZATION_FAILED: the ACLs do not allow DESCRIBE on the topic`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mb := brokertest.Start(t, append([]brokertest.Option{brokertest.Topic("orders", 1)}, tc.options...)...)
				tc.run(t, mb)
				if story := mb.Story(); !strings.Contains(story, tc.want) || strings.Contains(story, "hunter2") {
					t.Errorf("the story lacks %s, or has the password", tc.want)
				}
			})
		})
	}
}

func TestStoryOfAWorkingApplicationHasNoHint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Nodes(3), brokertest.Topic("orders", 3))
		produce(t, client(t, mb, kgo.ClientID("shop")), "orders", "tea")
		consume(t, groupClient(t, mb, "g", "orders", kgo.ClientID("billing")), 1)
		if story := mb.Story(); strings.Contains(story, "Hint") || strings.Contains(story, "tea") {
			t.Errorf("the story has a hint, or the contents of a record")
		}
		if i := slices.IndexFunc(mb.Events(), func(e brokertest.Event) bool { return e.ClientID != "shop" && e.ClientID != "billing" }); i >= 0 {
			t.Errorf("the cluster's own requests appear: %+v", mb.Events()[i])
		}
		for _, want := range []brokertest.Event{
			{Kind: "request", ClientID: "shop", Principal: "User:ANONYMOUS", API: "Produce", Topic: "orders", Count: 1},
			{Kind: "member-joined", ClientID: "billing", Group: "g", Count: 1},
		} {
			if !slices.ContainsFunc(mb.Events(), func(e brokertest.Event) bool { e.Reason = ""; return e == want }) {
				t.Errorf("no event is %+v", want)
			}
		}
	})
}

func TestMemberThatTheTestRemovesGetsNoHint(t *testing.T) {
	evict := func(mb *brokertest.Cluster) { mb.Evict("g", "app") }
	for name, tc := range map[string]struct {
		options []kgo.Opt
		remove  func(*brokertest.Cluster)
	}{
		"an eviction from a classic group":  {nil, evict},
		"an eviction from a consumer group": {[]kgo.Opt{kgo.ServerSideBalancer()}, evict},
		"a skip in time":                    {nil, func(mb *brokertest.Cluster) { mb.Advance(time.Minute) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mb := brokertest.Start(t, brokertest.Topic("orders", 1), brokertest.Records("orders", brokertest.Record{}))
				cl := groupClient(t, mb, "g", "orders", append(tc.options, kgo.ClientID("app"))...)
				records := cl.PollFetches(t.Context()).Records()
				tc.remove(mb)
				cl.CommitRecords(t.Context(), records...)
				if story := mb.Story(); !strings.Contains(story, "UNKNOWN_MEMBER_ID") || strings.Contains(story, "Hint") {
					t.Errorf("the commit was not refused, or the story has a hint")
				}
			})
		})
	}
}

func TestEventsShowFaultsAndOutlastRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("orders", 1))
		mb.On(kmsg.Produce).Times(2).Fail(kerr.NotEnoughReplicas.Code)
		mb.On(kmsg.Produce).Times(1).Handle(func(context.Context, *brokertest.Request) (kmsg.Response, error) { return nil, errors.New("no") })
		mb.On(kmsg.Produce).Times(1).LoseResponse()
		cl := client(t, mb, kgo.ClientID("app"))
		produce(t, cl, "orders", "tea")
		cl.Close()
		mb.Restart()
		event := func(topic, errorName string, count int) brokertest.Event {
			return brokertest.Event{
				Kind: "request", ClientID: "app", Principal: "User:ANONYMOUS", API: "Produce", Topic: topic, Error: errorName, Injected: errorName != "", Count: count,
			}
		}
		var got []brokertest.Event
		for _, e := range mb.Events() {
			if e.Reason = ""; e.API == "Produce" {
				got = append(got, e)
			}
		}
		want := []brokertest.Event{
			event("orders", "NOT_ENOUGH_REPLICAS", 2), event("", "CONNECTION_CLOSED", 1),
			event("orders", "", 1), event("orders", "CONNECTION_CLOSED", 1), event("orders", "", 1),
		}
		if diff := cmp.Diff(want, got); diff != "" || strings.Contains(mb.Story(), "Hint") {
			t.Errorf("a fault gets a hint, or the events differ (-want +got):\n%s", diff)
		}
		if mb.Reset(); len(mb.Events()) > 0 {
			t.Errorf("a reset has left %+v", mb.Events())
		}
	})
}

func TestOnlyAFailedTestPrintsTheStory(t *testing.T) {
	for count, want := range map[int]bool{1: false, 2: true} {
		synctest.Test(t, func(t *testing.T) {
			r := runWithFakeTB(t, func(tb testing.TB) {
				mb := brokertest.Start(tb, brokertest.Topic("orders", 1))
				produce(t, client(t, mb), "orders", "tea")
				mb.Within(time.Second).WaitForRecords("orders", count)
			})
			if got := strings.Contains(r.output(), `Produce topic "orders"`); got != want {
				t.Errorf("a wait for %d records prints:\n%s", count, r.output())
			}
		})
	}
}
