package scenario

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TxnProducer is a transactional producer.
type TxnProducer struct {
	T      *T
	Modern bool
	TxnID  string
	ID     int64
	Epoch  int16
	Next   map[int32]int32 // The next sequence number of each partition.
	Added  map[string]bool // Topics that are part of the open transaction.
}

// ForEachTxnProtocol returns a scenario function that calls run once for each transaction protocol version
// that the broker supports.
func ForEachTxnProtocol(run func(p *TxnProducer)) func(t *T) {
	return func(t *T) {
		for _, modern := range []bool{false, true} {
			t.SetFailurePrefix("partitions added by the producer")
			if modern {
				t.SetFailurePrefix("partitions added by the partition leaders")
				if !t.HasAPIVersion(kmsg.EndTxn, 5) || !t.HasAPIVersion(kmsg.Produce, 12) {
					continue
				}
			}
			p := &TxnProducer{T: t, Modern: modern, TxnID: t.NewTransactionalID()}
			p.InitProducerID()
			run(p)
		}
		t.SetFailurePrefix("")
	}
}

// IsCoordinatorBusy reports whether an error code tells the client to retry, because the
// coordinator is still loading or is still completing the previous transaction.
func IsCoordinatorBusy(code int16) bool {
	return slices.Contains([]int16{kerr.CoordinatorLoadInProgress.Code, kerr.CoordinatorNotAvailable.Code, kerr.NotCoordinator.Code, kerr.ConcurrentTransactions.Code}, code)
}

// NewTransactionalID returns a new transactional id whose coordinator is available.
func (t *T) NewTransactionalID() string {
	t.RequireAPIs(kmsg.InitProducerID, kmsg.AddPartitionsToTxn, kmsg.EndTxn)
	id := t.UniqueName("txn")
	req := &kmsg.FindCoordinatorRequest{CoordinatorType: 1, CoordinatorKey: id}
	version := t.NewestAPIVersion(kmsg.FindCoordinator, 3)
	t.WaitUntil("a coordinator of "+id, func() bool {
		resp := RoundTrip[*kmsg.FindCoordinatorResponse](t, version, req)
		if resp.ErrorCode == kerr.CoordinatorNotAvailable.Code {
			return false
		}
		t.RequireNoErrorCode("FindCoordinator", resp.ErrorCode)
		return true
	})
	return id
}

// InitTransactions sends InitProducerId for a transactional id and returns the response. It repeats
// the request while the coordinator is busy (see IsCoordinatorBusy).
func (t *T) InitTransactions(version int16, txnID string, timeoutMs int32) *kmsg.InitProducerIDResponse {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = &txnID, timeoutMs
	req.ProducerID, req.ProducerEpoch = -1, -1
	var resp *kmsg.InitProducerIDResponse
	t.WaitUntil("an answer of the coordinator", func() bool {
		resp = RoundTrip[*kmsg.InitProducerIDResponse](t, version, req)
		return !IsCoordinatorBusy(resp.ErrorCode)
	})
	return resp
}

// InitProducerID gets a new epoch for the transactional id.
func (p *TxnProducer) InitProducerID() {
	timeout := time.Minute
	if p.T.restarts != nil {
		timeout = RestartLimit // A slow restart must not abort the open transaction.
	}
	resp := p.T.InitTransactions(p.T.NewestAPIVersion(kmsg.InitProducerID, 4), p.TxnID, int32(timeout.Milliseconds()))
	p.T.RequireNoErrorCode("InitProducerId", resp.ErrorCode)
	p.ID, p.Epoch = resp.ProducerID, resp.ProducerEpoch
	p.Next, p.Added = map[int32]int32{}, map[string]bool{}
}

// AddPartitions adds partitions to the transaction. It does nothing in transaction protocol
// version 2, where Produce adds them implicitly.
func (p *TxnProducer) AddPartitions(topic string, partitions ...int32) {
	if p.Modern || p.Added[topic] {
		return
	}
	p.Added[topic] = true
	version := p.T.NewestAPIVersion(kmsg.AddPartitionsToTxn, 3)
	p.T.WaitUntil("adding "+topic, func() bool {
		resp := RoundTrip[*kmsg.AddPartitionsToTxnResponse](p.T, version, p.NewAddPartitionsRequest(topic, partitions...))
		for _, rp := range RequireOneElement(p.T, "topics", resp.Topics).Partitions {
			if IsCoordinatorBusy(rp.ErrorCode) {
				return false
			}
			p.T.RequireNoErrorCode("add "+topic, rp.ErrorCode)
		}
		return true
	})
}

// NewAddPartitionsRequest returns an AddPartitionsToTxn request for one topic.
func (p *TxnProducer) NewAddPartitionsRequest(topic string, partitions ...int32) *kmsg.AddPartitionsToTxnRequest {
	req := &kmsg.AddPartitionsToTxnRequest{TransactionalID: p.TxnID, ProducerID: p.ID, ProducerEpoch: p.Epoch}
	req.Topics = append(req.Topics, kmsg.AddPartitionsToTxnRequestTopic{Topic: topic, Partitions: partitions})
	return req
}

// NextBatch returns a transactional batch of n records that starts at the partition's next sequence
// number. It does not advance the sequence number.
func (p *TxnProducer) NextBatch(partition int32, n int) Batch {
	b := NewIdempotentBatch(p.ID, p.Epoch, p.Next[partition], n)
	b.Attrs |= AttrTransactional
	return b
}

func (p *TxnProducer) produceVersion() int16 {
	if p.Modern {
		return 12
	}
	return p.T.NewestAPIVersion(kmsg.Produce, 9)
}

// Produce produces one batch of n records to each partition, within the transaction.
func (p *TxnProducer) Produce(topic string, n int, partitions ...int32) {
	p.AddPartitions(topic, partitions...)
	var portions []PartitionToProduce
	for _, i := range partitions {
		portions = append(portions, PartitionToProduce{i, p.NextBatch(i, n).Bytes()})
	}
	req := p.T.NewProduceRequest(p.produceVersion(), -1, topic, portions...)
	req.TransactionID = &p.TxnID
	p.T.WaitUntil("producing to "+topic, func() bool {
		resp := RoundTrip[*kmsg.ProduceResponse](p.T, p.produceVersion(), req)
		for _, rp := range RequireOneElement(p.T, "topics", resp.Topics).Partitions {
			if IsCoordinatorBusy(rp.ErrorCode) { // The previous transaction is not complete yet.
				return false
			}
			p.T.RequireNoErrorCode("produce to "+topic, rp.ErrorCode)
		}
		return true
	})
	for _, i := range partitions {
		p.Next[i] += int32(n)
	}
}

// EndTransaction commits or aborts the transaction. It then waits until partition 0 of each given
// topic has no open transaction.
func (p *TxnProducer) EndTransaction(commit bool, topics ...string) {
	req := &kmsg.EndTxnRequest{TransactionalID: p.TxnID, ProducerID: p.ID, ProducerEpoch: p.Epoch, Commit: commit}
	version := p.T.NewestAPIVersion(kmsg.EndTxn, 3)
	if p.Modern {
		version = 5
	}
	var resp *kmsg.EndTxnResponse
	p.T.WaitUntil("the coordinator", func() bool {
		resp = RoundTrip[*kmsg.EndTxnResponse](p.T, version, req)
		return !IsCoordinatorBusy(resp.ErrorCode)
	})
	p.T.RequireNoErrorCode("EndTxn", resp.ErrorCode)
	clear(p.Added)
	if p.Modern {
		p.ID, p.Epoch = resp.ProducerID, resp.ProducerEpoch
		clear(p.Next) // The epoch has changed.
	}
	for _, topic := range topics {
		p.T.WaitUntil("the end of the transaction in "+topic, func() bool {
			got := p.T.Fetch(11, topic, 0)
			return got.LastStableOffset == got.HighWatermark
		})
	}
}

// FetchReadCommitted fetches partition 0 with isolation level read_committed.
func (t *T) FetchReadCommitted(topic string, offset int64) kmsg.FetchResponseTopicPartition {
	req := t.NewFetchRequest(11, topic, PartitionToFetch{Offset: offset})
	req.IsolationLevel = 1
	got := RequireOneElement(t, "partitions", RequireOneElement(t, "topics", RoundTrip[*kmsg.FetchResponse](t, 11, req).Topics).Partitions)
	t.RequireNoErrorCode("fetch", got.ErrorCode)
	return got
}

// NewTxnV1Producer returns a producer that uses transaction protocol version 1. In that version, the
// producer itself adds partitions to a transaction with AddPartitionsToTxn.
func (t *T) NewTxnV1Producer() *TxnProducer {
	p := &TxnProducer{T: t, TxnID: t.NewTransactionalID()}
	p.InitProducerID()
	return p
}

// RetryWhileCoordinatorBusy repeats a request while an error code in the response says that the
// coordinator is busy (see IsCoordinatorBusy).
func RetryWhileCoordinatorBusy[R kmsg.Response](t *T, version int16, req kmsg.Request, codes func(R) []int16) R {
	var resp R
	t.WaitUntil("an answer of the coordinator", func() bool {
		resp = RoundTrip[R](t, version, req)
		return !slices.ContainsFunc(codes(resp), IsCoordinatorBusy)
	})
	return resp
}
