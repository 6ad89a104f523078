package api_test

import (
	"context"
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// blockingCoordinator is a group and transaction coordinator that never answers. It counts the callers that are
// blocked in it.
type blockingCoordinator struct {
	api.GroupCoordinator
	waiting *atomic.Int32
}

func (a blockingCoordinator) wait(ctx context.Context) error {
	a.waiting.Add(1)
	defer a.waiting.Add(-1)
	<-ctx.Done()
	return context.Cause(ctx)
}

func (a blockingCoordinator) CallShard(ctx context.Context, _ string, _ any) (any, error) {
	return nil, a.wait(ctx)
}

func (a blockingCoordinator) CallAllShards(ctx context.Context, _ func() any) ([]any, error) {
	return nil, a.wait(ctx)
}

func (a blockingCoordinator) FindCoordinator(ctx context.Context, _ string) (int32, error) {
	return 0, a.wait(ctx)
}

func (a blockingCoordinator) WriteTxnMarker(ctx context.Context, _ int32, _ coordinator.TxnMarker) error {
	return a.wait(ctx)
}
func (a blockingCoordinator) OffsetsTopicPartition(string) int32 { return 0 }

// countWaiters counts the fetch watches and offset waiters of a node's partitions. It reads private
// fields, because package replica does not export these numbers.
func countWaiters(t *testing.T, env *api.HandlerEnv) (watches, offsets int) {
	t.Helper()
	for p := range env.Replicas.Partitions() {
		v := reflect.ValueOf(p).Elem()
		for w := v.FieldByName("watches").FieldByName("first"); !w.IsNil(); w = w.Elem().FieldByName("next") {
			watches++
		}
		offsets += v.FieldByName("owner").FieldByName("waits").FieldByName("results").Len()
	}
	return watches, offsets
}

// stalledNode is a node on which no wait ever ends. Its follower never fetches, and its coordinators and
// its controller never answer.
type stalledNode struct {
	*api.HandlerEnv
	id    kafkaid.ID // The id of topic t.
	asked atomic.Int32
}

func newStalledNode(t *testing.T) *stalledNode {
	n := &stalledNode{}
	n.HandlerEnv, n.id = api.NewNodeWithStalledFollower(t)
	a := blockingCoordinator{waiting: &n.asked}
	n.Groups, n.Transactions = a, a
	n.Fake().OnCallAndApply = func(ctx context.Context, _ controller.ClientRequest) (kmsg.Response, error) { return nil, a.wait(ctx) }
	n.Fake().OnAutoCreate = func(ctx context.Context, _ string, _ api.ControllerSender) error { return a.wait(ctx) }
	n.Fake().OnFeatures = func() api.Features {
		return api.Features{Finalized: map[string]int16{"group.version": 1, "streams.version": 1}}
	}
	n.Fake().OnNextID = func(ctx context.Context) (int64, error) { return 0, a.wait(ctx) }
	return n
}

// countBlocked returns the numbers of fetch watches, of offset waiters, and of blocked calls to a
// coordinator or the controller.
func (n *stalledNode) countBlocked(t *testing.T) [3]int {
	watches, offsets := countWaiters(t, n.HandlerEnv)
	return [3]int{watches, offsets, int(n.asked.Load())}
}

// fetchOf returns a Fetch request for all partitions of topic t, with a maximum wait of one hour.
func fetchOf(version int16, id kafkaid.ID, sessionID, epoch int32) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MaxWaitMillis, req.MinBytes, req.MaxBytes = version, 3_600_000, 1, 1<<20
	req.SessionID, req.SessionEpoch = sessionID, epoch
	rt := kmsg.NewFetchRequestTopic()
	rt.Topic, rt.TopicID = "t", id
	for n := range int32(3) {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.PartitionMaxBytes, p.CurrentLeaderEpoch = n, 1<<20, -1
		rt.Partitions = append(rt.Partitions, p)
	}
	req.Topics = append(req.Topics, rt)
	return req
}

// withHourTimeout sets the timeout of a Produce request to one hour.
func withHourTimeout(req *kmsg.ProduceRequest) *kmsg.ProduceRequest {
	req.TimeoutMillis = 3_600_000
	return req
}

func txnProduceOfSize(size int) *kmsg.ProduceRequest {
	b := batch.NewBuilder(batch.HeaderFields{ProducerID: 7, Transactional: true})
	b.Append(0, nil, make([]byte, size))
	req := withHourTimeout(produceOf(-1, ""))
	req.TransactionID, req.Topics[0].Partitions[0].Records = kmsg.StringPtr("id"), b.Build()
	return req
}

// waitingRequests are requests that block. Each entry has the expected numbers of fetch watches, of
// offset waiters, and of blocked calls to a coordinator or the controller.
var waitingRequests = map[string]struct {
	req   func(n *stalledNode) kmsg.Request
	waits [3]int
}{
	"a fetch before there were sessions": {func(n *stalledNode) kmsg.Request { return fetchOf(6, n.id, 0, 0) }, [3]int{3, 0, 0}},
	"a fetch without a session":          {func(n *stalledNode) kmsg.Request { return fetchOf(12, n.id, 0, -1) }, [3]int{3, 0, 0}},
	"a fetch by id without a session":    {func(n *stalledNode) kmsg.Request { return fetchOf(13, n.id, 0, -1) }, [3]int{3, 0, 0}},
	"the first fetch of a session":       {func(n *stalledNode) kmsg.Request { return fetchOf(13, n.id, 0, 0) }, [3]int{3, 0, 0}},
	"a fetch of what is committed": {func(n *stalledNode) kmsg.Request {
		req := fetchOf(12, n.id, 0, -1)
		req.IsolationLevel = 1
		return req
	}, [3]int{3, 0, 0}},
	"a follower's fetch": {func(n *stalledNode) kmsg.Request {
		req := fetchOf(17, n.id, 0, -1)
		req.ReplicaState.ID, req.ReplicaState.Epoch = 2, 11
		return req
	}, [3]int{3, 0, 0}},
	"a produce":               {func(*stalledNode) kmsg.Request { return withHourTimeout(produceOf(-1, "x")) }, [3]int{0, 1, 0}},
	"a large produce":         {func(*stalledNode) kmsg.Request { return withHourTimeout(produceOf(-1, string(make([]byte, 600_000)))) }, [3]int{0, 1, 0}},
	"a transactional produce": {func(*stalledNode) kmsg.Request { return txnProduceOfSize(1000) }, [3]int{0, 0, 1}},
	// The broker reads a large transactional request completely before it appends anything.
	"a large transactional produce": {func(*stalledNode) kmsg.Request { return txnProduceOfSize(600_000) }, [3]int{0, 0, 1}},
	"DeleteRecords": {func(*stalledNode) kmsg.Request {
		req := kmsg.NewPtrDeleteRecordsRequest()
		req.Version, req.TimeoutMillis = 2, 3_600_000
		req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: 1, Offset: -1}}}}
		return req
	}, [3]int{0, 1, 0}},
	"WriteTxnMarkers": {func(*stalledNode) kmsg.Request {
		req := kmsg.NewPtrWriteTxnMarkersRequest()
		req.Version = 1
		req.Markers = []kmsg.WriteTxnMarkersRequestMarker{{ProducerID: 7, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{2}}}}}
		return req
	}, [3]int{0, 1, 0}},
	"JoinGroup": {func(*stalledNode) kmsg.Request {
		req := kmsg.NewPtrJoinGroupRequest()
		req.Version, req.Group, req.SessionTimeoutMillis, req.RebalanceTimeoutMillis, req.ProtocolType = 5, "g", 10_000, 10_000, "consumer"
		req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range"}}
		return req
	}, [3]int{0, 0, 1}},
	"SyncGroup": {func(*stalledNode) kmsg.Request {
		req := kmsg.NewPtrSyncGroupRequest()
		req.Version, req.Group, req.Generation, req.MemberID = 3, "g", 1, "m"
		return req
	}, [3]int{0, 0, 1}},
	"ConsumerGroupHeartbeat": {func(*stalledNode) kmsg.Request {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Version, req.Group, req.MemberID, req.MemberEpoch = 1, "g", "m", 1
		return req
	}, [3]int{0, 0, 1}},
	"InitProducerId": {func(*stalledNode) kmsg.Request {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.Version, req.ProducerID, req.ProducerEpoch = 4, -1, -1
		return req
	}, [3]int{0, 0, 1}},
	"InitProducerId of a transactional id": {func(*stalledNode) kmsg.Request {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.Version, req.ProducerID, req.ProducerEpoch, req.TransactionalID, req.TransactionTimeoutMillis = 4, -1, -1, kmsg.StringPtr("id"), 1000
		return req
	}, [3]int{0, 0, 1}},
	"CreateTopics": {func(*stalledNode) kmsg.Request {
		req := kmsg.NewPtrCreateTopicsRequest()
		req.Version, req.TimeoutMillis = 7, 3_600_000
		req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "new", NumPartitions: 1, ReplicationFactor: 1}}
		return req
	}, [3]int{0, 0, 1}},
	"Metadata that makes a topic": {func(*stalledNode) kmsg.Request {
		req := kmsg.NewPtrMetadataRequest()
		req.Version, req.AllowAutoTopicCreation = 12, true
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("new")}}
		return req
	}, [3]int{0, 0, 1}},
}

// TestNothingWaitsForWhoHasLeft checks that a blocked request ends when its client closes the
// connection. No fetch watch, offset waiter or blocked call may remain.
func TestNothingWaitsForWhoHasLeft(t *testing.T) {
	for name, tc := range waitingRequests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newStalledNode(t)
				nc := connectToServer(t, n.HandlerEnv)
				go nc.Write(testkit.EncodeRequest(tc.req(n), 1))
				synctest.Wait()
				if got := n.countBlocked(t); got != tc.waits {
					t.Fatalf("%v watches, waits for offsets and questions, want %v", got, tc.waits)
				}
				nc.Close()
				synctest.Wait()
				if got := n.countBlocked(t); got != [3]int{} {
					t.Errorf("the client has left, and there are %v watches, waits for offsets and questions", got)
				}
			})
		})
	}
}

// sessionFetcher sends the requests of a fetch session. It opens a new connection for each request.
type sessionFetcher struct {
	t *testing.T
	n *stalledNode
	*memnet.Network
}

// fetch fetches all partitions of topic t. If wait is false, it expects an immediate response. If
// wait is true, it expects the request to block, and aborts it by closing the connection.
func (f *sessionFetcher) fetch(wait bool, id, epoch int32) *kmsg.FetchResponse {
	f.t.Helper()
	nc, err := f.Dial(f.t.Context(), "tcp", addr)
	if err != nil {
		f.t.Fatal(err)
	}
	req := fetchOf(13, f.n.id, id, epoch)
	if !wait {
		req.MaxWaitMillis = 0
	}
	resp := req.ResponseKind().(*kmsg.FetchResponse)
	answered := make(chan error, 1)
	go func() {
		nc.Write(testkit.EncodeRequest(req, 1))
		b, err := testkit.ReadFrame(nc)
		if err == nil {
			err = resp.ReadFrom(b[5:]) // Skip the response header.
		}
		answered <- err
	}()
	synctest.Wait()
	if got := len(answered) == 1; got == wait {
		f.t.Errorf("session %d, epoch %d: answered %t", id, epoch, got)
	}
	nc.Close()
	if err := <-answered; (err != nil) != wait {
		f.t.Error(err)
	}
	synctest.Wait()
	return resp
}

// TestSessionOutlivesABrokenFetch checks that a fetch session keeps its watches when a connection
// closes during a fetch, so that the client can continue on another connection. The watches must be
// removed when the session ends, even if the fetch that ends it is aborted too.
func TestSessionOutlivesABrokenFetch(t *testing.T) {
	for name, end := range map[string]func(f *sessionFetcher, id int32){
		"closed":   func(f *sessionFetcher, id int32) { f.fetch(false, id, -1) },
		"replaced": func(f *sessionFetcher, id int32) { f.fetch(true, id, 0) },
	} {
		synctest.Test(t, func(t *testing.T) {
			n := newStalledNode(t)
			f := &sessionFetcher{t, n, startServer(t, n.HandlerEnv)}
			id := f.fetch(false, 0, 0).SessionID
			for epoch := range int32(3) {
				f.fetch(true, id, 1+epoch)
				if got := n.countBlocked(t); id == 0 || got != [3]int{3, 0, 0} {
					t.Errorf("session %d, broken off: %v watches, waits for offsets and questions", id, got)
				}
			}
			end(f, id)
			if got := n.countBlocked(t); got != [3]int{} {
				t.Errorf("%s: %v watches, waits for offsets and questions", name, got)
			}
		})
	}
}
