package brokertest_test

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

// The tests in this file use the public API of brokertest to do what franz-go's own tests do with
// kfake, franz-go's fake broker. docs/guide/brokertest.md has a table that compares the two APIs.

// TestKfakeObserve checks that a hook can count, by API, the requests of a client that produces and
// consumes.
func TestKfakeObserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("orders", 3))
		var mu sync.Mutex
		counts := map[string]int{}
		mb.On().Observe(func(r *brokertest.Request) {
			mu.Lock()
			defer mu.Unlock()
			counts[r.Key().Name()]++
		})
		cl := client(t, mb, kgo.ConsumeTopics("orders"))
		for range 10 {
			produce(t, cl, "orders", "x")
		}
		consume(t, cl, 10)
		mu.Lock()
		defer mu.Unlock()
		for _, api := range []string{"ApiVersions", "Metadata", "InitProducerID", "Produce", "ListOffsets", "Fetch"} {
			if counts[api] == 0 {
				t.Errorf("no %s among %v", api, counts)
			}
		}
		if counts["Produce"] != 10 {
			t.Errorf("%d Produce requests for 10 records, one at a time", counts["Produce"])
		}
	})
}

// TestKfakeSleep checks that a hook can block a Fetch request until a record is produced. Other
// connections must still be served meanwhile.
func TestKfakeSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("orders", 1))
		produced := make(chan struct{})
		arrived := make(chan struct{})
		mb.On(kmsg.Produce).Times(1).Handle(func(ctx context.Context, r *brokertest.Request) (kmsg.Response, error) {
			defer close(produced)
			return r.Serve(ctx)
		})
		held := mb.On(kmsg.Fetch).Times(1).Handle(func(ctx context.Context, _ *brokertest.Request) (kmsg.Response, error) {
			close(arrived)
			select {
			case <-produced:
			case <-ctx.Done():
			}
			return nil, nil
		})
		// With this short wait time, the broker would soon return an empty response if the hook did
		// not block the Fetch request.
		consumer := client(t, mb, kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(10*time.Millisecond))
		read := make(chan []string)
		go func() {
			var got []string
			consumer.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
			read <- got
		}()
		<-arrived
		produce(t, client(t, mb), "orders", "tea")
		if got := <-read; !slices.Equal(got, []string{"tea"}) || held.Count() != 1 {
			t.Errorf("read %q; %d fetches were held", got, held.Count())
		}
	})
}

// TestKfakePollTimeout checks that a poll of an empty topic ends exactly at the deadline of its
// context, on the fake clock of synctest, and that the next poll gets a new record at once.
func TestKfakePollTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("orders", 1))
		cl := client(t, mb, kgo.ConsumeTopics("orders"))
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		began := time.Now()
		fs := cl.PollFetches(ctx)
		if took := time.Since(began); fs.NumRecords() != 0 || !errors.Is(fs.Err0(), context.DeadlineExceeded) || took != 500*time.Millisecond {
			t.Errorf("%d records, %v after %v", fs.NumRecords(), fs.Err0(), took)
		}
		// A poll also times out if the broker refuses every Fetch.
		produce(t, cl, "orders", "tea")
		ctx, cancel = context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if fs := cl.PollFetches(ctx); fs.NumRecords() != 1 {
			t.Errorf("%d records after one was produced: %v", fs.NumRecords(), fs.Err0())
		}
	})
}

// TestKfakeMetadata changes the first Metadata responses so that the partitions have no leader and no
// leader epoch. It checks that the client retries until there is a leader.
func TestKfakeMetadata(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("orders", 2))
		early := mb.On(kmsg.Metadata).Times(3).Handle(func(ctx context.Context, r *brokertest.Request) (kmsg.Response, error) {
			resp, err := r.Serve(ctx)
			if err != nil {
				return nil, err
			}
			for _, topic := range resp.(*kmsg.MetadataResponse).Topics {
				for i := range topic.Partitions {
					p := &topic.Partitions[i]
					p.ErrorCode, p.Leader, p.LeaderEpoch = kerr.LeaderNotAvailable.Code, -1, -1
				}
			}
			return resp, nil
		})
		later := mb.On(kmsg.Metadata).Observe(func(*brokertest.Request) {})
		cl := client(t, mb)
		produce(t, cl, "orders", "tea")
		time.Sleep(10 * time.Second)
		produce(t, cl, "orders", "tea")
		// The first hook changes three responses. The fourth response is unchanged.
		if got := topicValues(mb, "orders"); got != "tea tea" || early.Count() != 3 || later.Count() != 4 {
			t.Errorf("topic orders holds %q after %d early answers of %d", got, early.Count(), later.Count())
		}
	})
}

// TestKfakeSoftwareName checks that the first request on every connection is an ApiVersions request
// with the client's software name.
func TestKfakeSoftwareName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("orders", 1))
		var mu sync.Mutex
		first := map[string]string{}
		mb.On().Observe(func(r *brokertest.Request) {
			mu.Lock()
			defer mu.Unlock()
			if _, ok := first[r.Peer.String()]; ok {
				return
			}
			first[r.Peer.String()] = r.Key().Name()
			if v, ok := r.Body.(*kmsg.ApiVersionsRequest); ok {
				first[r.Peer.String()] = v.ClientSoftwareName
			}
		})
		cl := client(t, mb, kgo.ConsumeTopics("orders"), kgo.SoftwareNameAndVersion("waiter", "1"))
		produce(t, cl, "orders", "tea")
		consume(t, cl, 1)
		mu.Lock()
		defer mu.Unlock()
		names := slices.Compact(slices.Sorted(maps.Values(first)))
		if len(first) < 2 || !slices.Equal(names, []string{"waiter"}) {
			t.Errorf("%d connections began with %q", len(first), names)
		}
	})
}

// TestKfakeApiVersionsDowngrade checks that the client gives up after a few attempts if the broker
// rejects every version of ApiVersions.
func TestKfakeApiVersionsDowngrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t)
		refused := mb.On(kmsg.ApiVersions).Fail(kerr.UnsupportedVersion.Code)
		cl := client(t, mb)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := cl.Ping(ctx)
		if n := refused.Count(); err == nil || n == 0 || n > 20 {
			t.Errorf("%v after %d refusals", err, n)
		}
	})
}

// TestKfakeHostileAnswers checks that the client still reads all records after an invalid response,
// such as a negative batch length, a duplicate partition or an impossible offset.
func TestKfakeHostileAnswers(t *testing.T) {
	fetched := func(f func(*kmsg.FetchResponse)) brokertest.Handler {
		return func(ctx context.Context, r *brokertest.Request) (kmsg.Response, error) {
			resp, err := r.Serve(ctx)
			if err == nil {
				f(resp.(*kmsg.FetchResponse))
			}
			return resp, err
		}
	}
	for name, tc := range map[string]struct {
		key kmsg.Key
		h   brokertest.Handler
	}{
		"a negative batch length": {kmsg.Fetch, fetched(func(r *kmsg.FetchResponse) {
			bad := slices.Clone(r.Topics[0].Partitions[0].RecordBatches)
			binary.BigEndian.PutUint32(bad[8:], 0x80000000)
			r.Topics[0].Partitions[0].RecordBatches = bad
		})},
		"a broken checksum": {kmsg.Fetch, fetched(func(r *kmsg.FetchResponse) {
			bad := slices.Clone(r.Topics[0].Partitions[0].RecordBatches)
			bad[len(bad)-1] ^= 1
			r.Topics[0].Partitions[0].RecordBatches = bad
		})},
		"no partition at all": {kmsg.Fetch, fetched(func(r *kmsg.FetchResponse) { r.Topics = nil })},
		"a partition twice": {kmsg.Fetch, fetched(func(r *kmsg.FetchResponse) {
			t := &r.Topics[0]
			t.Partitions = append(t.Partitions, t.Partitions[0])
		})},
		"an offset that cannot be": {kmsg.ListOffsets, func(ctx context.Context, r *brokertest.Request) (kmsg.Response, error) {
			resp, err := r.Serve(ctx)
			if err == nil {
				resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].Offset = -7
			}
			return resp, err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mb := brokertest.Start(t, brokertest.Records("orders",
					brokertest.Record{Value: []byte("a")}, brokertest.Record{Value: []byte("b")}))
				hostile := mb.On(tc.key).Times(1).Handle(tc.h)
				cl := client(t, mb, kgo.ConsumeTopics("orders"))
				var got []string
				for len(got) < 2 {
					cl.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
				}
				if strings.Join(got, "") != "ab" || hostile.Count() != 1 {
					t.Errorf("read %q", got)
				}
			})
		})
	}
}

// TestKfakeSilentMember checks that a member whose heartbeats are dropped is removed when its session
// expires, and that another member gets its partition. The first member must report the partition as
// lost.
func TestKfakeSilentMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("orders", 1))
		var lost, gained atomic.Int32
		first := groupClient(t, mb, "g", "orders", kgo.ClientID("first"), kgo.SessionTimeout(10*time.Second),
			kgo.OnPartitionsLost(func(_ context.Context, _ *kgo.Client, p map[string][]int32) { lost.Add(int32(len(p["orders"]))) }))
		mb.Produce("orders", brokertest.Record{Value: []byte("a")})
		consume(t, first, 1)
		// Drop only the group requests of the first member. Its other requests still reach the
		// broker.
		mb.On(kmsg.Heartbeat, kmsg.JoinGroup, kmsg.LeaveGroup).Client("first").Drop()
		second := groupClient(t, mb, "g", "orders", kgo.ClientID("second"),
			kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, p map[string][]int32) { gained.Add(int32(len(p["orders"]))) }))
		began := time.Now()
		if got := consume(t, second, 1); got[0] != "a" || gained.Load() != 1 {
			t.Errorf("the second read %q, with %d partitions", got, gained.Load())
		}
		if took := time.Since(began); took > time.Minute {
			t.Errorf("that took %v", took)
		}
		time.Sleep(time.Minute) // The first member retries its heartbeat before it gives up.
		if got := lost.Load(); got != 1 {
			t.Errorf("the first member lost %d partitions, want 1", got)
		}
		first.Close()
	})
}

// TestKfakeCoordinatorMoves checks that the client looks up the coordinator again after its group
// requests fail with NOT_COORDINATOR.
func TestKfakeCoordinatorMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Records("orders", brokertest.Record{Value: []byte("a")}))
		moved := mb.On(kmsg.JoinGroup, kmsg.SyncGroup, kmsg.OffsetFetch).Times(3).Fail(kerr.NotCoordinator.Code)
		looked := mb.On(kmsg.FindCoordinator).Observe(func(*brokertest.Request) {})
		if got := consume(t, groupClient(t, mb, "g", "orders"), 1); got[0] != "a" || moved.Count() != 3 || looked.Count() < 2 {
			t.Errorf("read %q; %d refusals, %d looks for the coordinator", got, moved.Count(), looked.Count())
		}
	})
}

// TestKfakeServeMore checks that one hook can serve an API that the broker lacks while another hook
// advertises it. A test of a client may need an API before the broker has it.
func TestKfakeServeMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t)
		// The broker will never serve StopReplica, because only clusters with ZooKeeper use it.
		const key = kmsg.StopReplica
		req := kmsg.NewPtrStopReplicaRequest()
		anyAPI := kgo.MaxVersions(nil) // Let the client send APIs that Kafka 4 has removed.
		if _, _, err := timedRequest(t, mb, req, anyAPI); err == nil {
			t.Fatal("the broker serves StopReplica without a hook")
		}
		mb.On(kmsg.ApiVersions).Handle(func(ctx context.Context, r *brokertest.Request) (kmsg.Response, error) {
			resp, err := r.Serve(ctx)
			if v, ok := resp.(*kmsg.ApiVersionsResponse); ok {
				k := kmsg.NewApiVersionsResponseApiKey()
				k.ApiKey, k.MaxVersion = int16(key), 1
				v.ApiKeys = append(v.ApiKeys, k)
			}
			return resp, err
		})
		mb.On(key).Handle(func(_ context.Context, r *brokertest.Request) (kmsg.Response, error) {
			resp := r.Body.ResponseKind().(*kmsg.StopReplicaResponse)
			resp.ErrorCode = 42
			return resp, nil
		})
		resp, _, err := timedRequest(t, mb, req, anyAPI)
		if err != nil || resp.(*kmsg.StopReplicaResponse).ErrorCode != 42 {
			t.Errorf("%v, %v", resp, err)
		}
	})
}

// TestKfakeTransactions checks that a read_committed consumer sees committed records and no aborted
// ones. The test injects CONCURRENT_TRANSACTIONS errors and kills the broker during a transaction.
func TestKfakeTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("orders", 1))
		busy := mb.On(kmsg.EndTxn, kmsg.AddPartitionsToTxn).Times(3).Fail(kerr.ConcurrentTransactions.Code)
		cl := client(t, mb, kgo.TransactionalID("waiter"), kgo.DefaultProduceTopic("orders"))
		for _, tc := range []struct {
			value string
			end   kgo.TransactionEndTry
			kill  bool
		}{
			{"a", kgo.TryCommit, false}, {"b", kgo.TryAbort, false}, {"c", kgo.TryCommit, true}, {"d", kgo.TryCommit, false},
		} {
			failOnError(t, cl.BeginTransaction())
			produce(t, cl, "orders", tc.value)
			if tc.kill {
				mb.Kill()
				mb.Restart()
			}
			if err := cl.EndTransaction(t.Context(), tc.end); err != nil {
				t.Fatalf("the end of %s: %v", tc.value, err)
			}
		}
		if busy.Count() != 3 {
			t.Errorf("%d requests met a busy coordinator", busy.Count())
		}
		reader := client(t, mb, kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		if got := consume(t, reader, 3); strings.Join(got, "") != "acd" {
			t.Errorf("read %q", got)
		}
		if got := topicValues(mb, "orders"); got != "a b c d" {
			t.Errorf("topic orders holds %q", got)
		}
	})
}

// TestKfakeDuplicate checks that a batch that is sent twice, as after a lost response, gets its
// original offset and is stored only once.
func TestKfakeDuplicate(t *testing.T) {
	mb := brokertest.Start(t, brokertest.Topic("orders", 1))
	cl := client(t, mb)
	// Capture the client's Produce request in order to send it again unchanged.
	seen := make(chan kmsg.Request, 1)
	mb.On(kmsg.Produce).Times(1).Observe(func(r *brokertest.Request) { seen <- r.Body })
	first := produce(t, cl, "orders", "tea")
	cl.Close()
	resp, err := mb.Do(t.Context(), <-seen)
	failOnError(t, err)
	p := resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	if p.ErrorCode != 0 || p.BaseOffset != first.Offset || len(mb.Records("orders")) != 1 {
		t.Errorf("the answer to a duplicate of offset %d: %+v", first.Offset, p)
	}
}

// TestKfakeBatchRecords checks that a hook can decode the compressed records of a Produce request
// with BatchRecords.
func TestKfakeBatchRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("orders", 1))
		seen := make(chan []brokertest.Record, 1)
		mb.On(kmsg.Produce).Observe(func(r *brokertest.Request) {
			partition := r.Body.(*kmsg.ProduceRequest).Topics[0].Partitions[0]
			records, err := brokertest.BatchRecords(partition.Records)
			if err != nil {
				t.Error(err)
			}
			seen <- records
		})
		cl := client(t, mb, kgo.ProducerBatchCompression(kgo.ZstdCompression()))
		produce(t, cl, "orders", strings.Repeat("tea", 1000))
		if got := <-seen; len(got) != 1 || len(got[0].Value) != 3000 {
			t.Errorf("the hook saw %v", got)
		}
		if _, err := brokertest.BatchRecords([]byte("tea")); err == nil {
			t.Error("three letters were taken for a batch")
		}
	})
}

// TestKfakePartitionInfo checks that Metadata and Fetch requests provide the information that kfake
// offers with TopicInfo and PartitionInfo.
func TestKfakePartitionInfo(t *testing.T) {
	mb := brokertest.Start(t, brokertest.Topic("orders", 1), brokertest.Records("orders",
		brokertest.Record{Value: []byte("a")}, brokertest.Record{Value: []byte("b")}))
	resp, err := mb.Do(t.Context(), newMetadataRequest("orders"))
	failOnError(t, err)
	topic := resp.(*kmsg.MetadataResponse).Topics[0]
	if topic.TopicID == [16]byte{} || topic.Partitions[0].Leader != 1 {
		t.Errorf("metadata: %+v", topic)
	}
	req := kmsg.NewPtrFetchRequest()
	req.SessionEpoch = -1
	rt := kmsg.NewFetchRequestTopic()
	rt.Topic, rt.TopicID = "orders", topic.TopicID
	rp := kmsg.NewFetchRequestTopicPartition()
	rp.PartitionMaxBytes = 1
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	if resp, err = mb.Do(t.Context(), req); err != nil {
		t.Fatal(err)
	}
	p := resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
	if p.HighWatermark != 2 || p.LastStableOffset != 2 || p.LogStartOffset != 0 {
		t.Errorf("partition: %+v", p)
	}
}
