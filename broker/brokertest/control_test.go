package brokertest_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/host"
)

// forEachClusterSize runs a test in a synctest bubble, once with one node and once with three. The
// cluster has the topic "orders".
func forEachClusterSize(t *testing.T, test func(*testing.T, *brokertest.Cluster)) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				test(t, brokertest.Start(t, brokertest.Nodes(nodes), brokertest.Topic("orders", 1)))
			})
		})
	}
}

func wantValues(t *testing.T, mb *brokertest.Cluster, topic, want string) {
	t.Helper()
	if got := topicValues(mb, topic); got != want {
		t.Errorf("topic %s has %q, want %q", topic, got, want)
	}
}

func TestSnapshotsAndForksAreIndependent(t *testing.T) {
	forEachClusterSize(t, func(t *testing.T, mb *brokertest.Cluster) {
		mb.Produce("orders", brokertest.Record{Value: []byte("tea")})
		saved := mb.Snapshot()
		fork := brokertest.Fork(t, saved)
		fork.Produce("orders", brokertest.Record{Value: []byte("milk")})
		mb.DeleteTopic("orders")
		mb.Restore(saved)

		wantValues(t, mb, "orders", "tea")
		wantValues(t, fork, "orders", "tea milk")
		fork.Restore(saved)
		wantValues(t, fork, "orders", "tea")
	})
}

// TestProducerIDsAreNotReusedAfterResetOrRestore checks that a new producer does not get the id of a
// producer from before Reset or Restore. Otherwise the broker would drop its record as a duplicate.
func TestProducerIDsAreNotReusedAfterResetOrRestore(t *testing.T) {
	forEachClusterSize(t, func(t *testing.T, mb *brokertest.Cluster) {
		saved := mb.Snapshot()
		for _, reset := range []func(){mb.Reset, func() { mb.Restore(saved) }} {
			reset()
			old := client(t, mb)
			_, _, err := old.ProducerID(t.Context())
			failOnError(t, err)
			reset()
			produce(t, old, "orders", "tea")
			produce(t, client(t, mb), "orders", "milk")
			wantValues(t, mb, "orders", "tea milk")
		}
	})
}

func TestCrashDoesNotWaitForAnotherController(t *testing.T) {
	forEachClusterSize(t, func(t *testing.T, mb *brokertest.Cluster) {
		began := time.Now()
		if mb.Crash(); time.Since(began) > 0 {
			t.Errorf("the crash took %v of the bubble's time", time.Since(began))
		}
	})
}

func TestAdvanceAgesOnlyEarlierRecords(t *testing.T) {
	forEachClusterSize(t, func(t *testing.T, mb *brokertest.Cluster) {
		for range 2 {
			mb.Produce("orders", brokertest.Record{Value: []byte("tea")})
			mb.Advance(6 * 24 * time.Hour)
			wantValues(t, mb, "orders", "tea")
			mb.Advance(2 * 24 * time.Hour)
			wantValues(t, mb, "orders", "")
		}
	})
}

func TestAdvanceCompacts(t *testing.T) {
	mb := brokertest.Start(t, brokertest.Topic("prices", 1, "cleanup.policy=compact", "segment.ms=3600000"))
	key := []byte("tea")
	mb.Produce("prices", brokertest.Record{Key: key, Value: []byte("1")}, brokertest.Record{Key: key, Value: []byte("2")})
	mb.Advance(2 * time.Hour)
	mb.Produce("prices", brokertest.Record{Key: key, Value: []byte("3")})
	mb.Advance(0)
	wantValues(t, mb, "prices", "2 3")
}

// TestAdvanceDoesNotRollSegmentsForOldTimestamps checks that records with old timestamps stay in one
// segment after Advance. If each record began a new segment, compaction would remove a record.
func TestAdvanceDoesNotRollSegmentsForOldTimestamps(t *testing.T) {
	mb := brokertest.Start(t, brokertest.Topic("prices", 1, "cleanup.policy=compact", "segment.ms=3600000"))
	mb.Advance(2 * time.Hour)
	for _, price := range []string{"1", "2", "3"} {
		mb.Produce("prices", brokertest.Record{Key: []byte("tea"), Value: []byte(price), Time: time.UnixMilli(1)})
	}
	mb.Advance(0)
	wantValues(t, mb, "prices", "1 2 3")
}

func TestAdvanceExpiresMembers(t *testing.T) {
	forEachClusterSize(t, func(t *testing.T, mb *brokertest.Cluster) {
		cl := groupClient(t, mb, "kitchen", "orders")
		mb.WaitForStableGroup("kitchen", 1)
		mb.Produce("orders", brokertest.Record{})
		consume(t, cl, 1)
		failOnError(t, cl.CommitUncommittedOffsets(t.Context()))
		mb.Isolate()
		saved := mb.Snapshot()
		mb.Advance(30 * time.Second)
		mb.Within(0).WaitForStableGroup("kitchen", 1)
		mb.Advance(30 * time.Second)
		mb.Within(0).WaitForStableGroup("kitchen", 0)
		mb.Within(0).WaitForGroupOffset("kitchen", "orders", 0, 1)

		fork := brokertest.Fork(t, saved)
		fork.WaitForStableGroup("kitchen", 1)
		fork.Advance(8 * 24 * time.Hour)
		fork.Within(0).WaitForStableGroup("kitchen", 0)
		fork.Within(0).WaitForGroupOffset("kitchen", "orders", 0, 1)
		mb.Heal()
	})
}

func TestWaitsUnderstandTransactions(t *testing.T) {
	forEachClusterSize(t, func(t *testing.T, mb *brokertest.Cluster) {
		writer := client(t, mb, kgo.TransactionalID("till"))
		for _, commit := range []bool{false, true} {
			failOnError(t, writer.BeginTransaction())
			produce(t, writer, "orders", fmt.Sprint(commit))
			failOnError(t, writer.EndTransaction(t.Context(), kgo.TransactionEndTry(commit)))
			if got := mb.WaitForTransactionEnd("till"); got != commit {
				t.Errorf("committed is %v, want %v", got, commit)
			}
		}
		failOnError(t, writer.BeginTransaction())
		produce(t, writer, "orders", "abandoned")
		if got := mb.CommittedRecords("orders"); len(got) != 1 || string(got[0].Value) != "true" {
			t.Errorf("the committed records are %v", got)
		}
		mb.Advance(time.Minute)
		if mb.Within(time.Second).WaitForTransactionEnd("till") {
			t.Error("the expired transaction was committed")
		}

		reader := groupClient(t, mb, "kitchen", "orders", kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		time.AfterFunc(time.Second, func() {
			if err := reader.CommitRecords(t.Context(), reader.PollFetches(t.Context()).Records()...); err != nil {
				t.Error(err)
			}
		})
		if at := mb.WaitForGroupAtEnd("kitchen", "orders").Offset("orders", 0); at != 3 {
			t.Errorf("the group is at offset %d, want 3", at)
		}
		synctest.Wait()
	})
}

func TestWaitSaysWhatItSaw(t *testing.T) {
	r := runWithFakeTB(t, func(t testing.TB) {
		brokertest.Start(t, brokertest.Records("orders", brokertest.Record{})).Within(0).WaitForRecords("orders", 2)
	})
	if want := "topic orders has 1 of 2 records"; !strings.Contains(r.output(), want) {
		t.Errorf("got %q, want %q", r.output(), want)
	}
}

// TestWaitNamesOnlyItsOwnTimeout checks the error message of nested waits: WaitForRecords also waits
// for the leader, but must report only its own timeout.
func TestWaitNamesOnlyItsOwnTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := runWithFakeTB(t, func(t testing.TB) {
			mb := brokertest.Start(t, brokertest.Nodes(3), brokertest.Topic("orders", 1), brokertest.Config("default.replication.factor=1"))
			mb.Crash(mb.Leader("orders", 0))
			mb.Within(time.Second).WaitForRecords("orders", 1)
		})
		if want := "gave up waiting after 1s: topic orders: partition 0: LEADER_NOT_AVAILABLE"; !strings.Contains(r.output(), want) {
			t.Errorf("got %q, want %q", r.said, want)
		}
	})
}

func TestIsolateDoesNotBlockNodesThatStart(t *testing.T) {
	for name, start := range map[string]func(*brokertest.Cluster){
		"restart": func(mb *brokertest.Cluster) { mb.Restart() },
		"restore": func(mb *brokertest.Cluster) { mb.Restore(mb.Snapshot()) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mb := brokertest.Start(t, brokertest.Nodes(3))
				mb.Kill()
				var cut sync.WaitGroup
				defer cut.Wait()
				cut.Go(func() {
					time.Sleep(time.Second) // The nodes still wait until their old sessions expire.
					mb.Isolate(1)
					mb.Isolate(2)
				})
				start(mb) // This fails the test if a node does not become ready.
			})
		})
	}
}

// TestTransactionsWorkWithOlderVersions checks that transactions work with MaxVersions, and that
// transaction.version is hidden for releases before 4.0. A client that sees transaction.version 2
// relies on Produce version 12 to add partitions to a transaction.
func TestTransactionsWorkWithOlderVersions(t *testing.T) {
	for release, wantFeature := range map[string]bool{"2.8": false, "3.9": false, "4.0": true} {
		t.Run(release, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mb := brokertest.Start(t, brokertest.Topic("orders", 1), brokertest.MaxVersions(kversion.FromString(release).LookupMaxKeyVersion))
				writer := client(t, mb, kgo.TransactionalID("till"))
				failOnError(t, writer.BeginTransaction())
				produce(t, writer, "orders", "tea")
				failOnError(t, writer.EndTransaction(t.Context(), kgo.TryCommit))
				mb.WaitForTransactionEnd("till")
				if got := mb.CommittedRecords("orders"); len(got) != 1 {
					t.Errorf("the committed records are %v", got)
				}
				resp, err := mb.Do(t.Context(), &kmsg.ApiVersionsRequest{ClientSoftwareName: "test", ClientSoftwareVersion: "1"})
				failOnError(t, err)
				if features := fmt.Sprint(resp.(*kmsg.ApiVersionsResponse).FinalizedFeatures); strings.Contains(features, "transaction.version") != wantFeature {
					t.Errorf("the features are %s", features)
				}
			})
		})
	}
}

func TestPauseHoldsRequestsUntilResume(t *testing.T) {
	forEachClusterSize(t, func(t *testing.T, mb *brokertest.Cluster) {
		cl, leader := client(t, mb), mb.Leader("orders", 0)
		produce(t, cl, "orders", "tea")
		requests := mb.On(kmsg.Produce).Observe(func(*brokertest.Request) {})
		mb.Pause(leader)
		began := time.Now()
		time.AfterFunc(time.Second, func() { mb.Resume(leader) })
		produce(t, cl, "orders", "milk")
		if took := time.Since(began); took < time.Second || requests.Count() != 1 {
			t.Errorf("the record took %v and %d requests", took, requests.Count())
		}
		if mb.Pause(leader); len(mb.Addrs()) > 1 && mb.Leader("orders", 0) == leader {
			t.Error("the paused node still leads")
		}
		mb.Reset()
		produce(t, client(t, mb), "orders", "tea")
	})
}

func TestFailForOneTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("orders", 1), brokertest.Topic("bills", 1))
		cl := client(t, mb, kgo.ConsumeTopics("orders", "bills"), kgo.ManualFlushing())
		time.Sleep(time.Minute) // By now the requests of the fetch session name no topics.
		denied := kerr.TopicAuthorizationFailed
		mb.On(kmsg.Produce, kmsg.Fetch).Topic("bills").Fail(denied.Code)
		if errs := cl.PollFetches(t.Context()).Errors(); len(errs) != 1 || errs[0].Topic != "bills" || !errors.Is(errs[0].Err, denied) {
			t.Errorf("the consumer got %v", errs)
		}
		for topic, want := range map[string]error{"orders": nil, "bills": denied} {
			cl.Produce(t.Context(), &kgo.Record{Topic: topic, Value: []byte("tea")}, func(_ *kgo.Record, err error) {
				if !errors.Is(err, want) {
					t.Errorf("the producer of %s got %v, want %v", topic, err, want)
				}
			})
		}
		failOnError(t, cl.Flush(t.Context()))
		wantValues(t, mb, "orders", "tea")
		wantValues(t, mb, "bills", "")
	})
}

func TestThrottleTheThirdRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t)
		cl := client(t, mb)
		mb.On(kmsg.ListGroups).Skip(2).Times(1).Throttle(3 * time.Second)
		for i, want := range []int32{0, 0, 3000, 0} {
			resp, err := kmsg.NewPtrListGroupsRequest().RequestWith(t.Context(), cl)
			if failOnError(t, err); resp.ThrottleMillis != want {
				t.Errorf("response %d has the throttle time %d, want %d", i+1, resp.ThrottleMillis, want)
			}
		}
	})
}

func TestSeedDeterminesIDs(t *testing.T) {
	ids := func(seed uint64) string {
		resp, err := brokertest.Start(t, brokertest.Seed(seed), brokertest.Topic("orders", 1)).Do(t.Context(), kmsg.NewPtrMetadataRequest())
		failOnError(t, err)
		metadata := resp.(*kmsg.MetadataResponse)
		return fmt.Sprint(*metadata.ClusterID, metadata.Topics[0].TopicID)
	}
	if first, again, other := ids(1), ids(1), ids(2); first != again || first == other {
		t.Errorf("the seeds 1, 1 and 2 gave\n%s\n%s\n%s", first, again, other)
	}
}

func TestHooksIgnoreConsoleAndHealthCheckUnlessNamed(t *testing.T) {
	mb := brokertest.Start(t)
	general := mb.On().Observe(func(*brokertest.Request) {})
	for _, id := range []string{host.ConsoleClientID, host.HealthCheckClientID} {
		named := mb.On().Client(id).Observe(func(*brokertest.Request) {})
		failOnError(t, client(t, mb, kgo.ClientID(id)).Ping(t.Context()))
		if general.Count() != 0 || named.Count() == 0 {
			t.Errorf("%s: the hook for all clients got %d requests, and the hook for this id %d", id, general.Count(), named.Count())
		}
	}
}

func TestDeletedTopicIsGoneOnAllNodes(t *testing.T) {
	forEachClusterSize(t, func(t *testing.T, mb *brokertest.Cluster) {
		mb.DeleteTopic("orders")
		for i := range mb.Addrs() {
			resp, err := mb.DoAt(t.Context(), i+1, kmsg.NewPtrMetadataRequest())
			if failOnError(t, err); len(resp.(*kmsg.MetadataResponse).Topics) > 0 {
				t.Errorf("node %d still has the topic", i+1)
			}
		}
	})
}
