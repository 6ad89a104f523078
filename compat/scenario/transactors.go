package scenario

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Transactor is a transactional producer.
type Transactor struct {
	T      *T
	Modern bool
	TxnID  string
	ID     int64
	Epoch  int16
	Next   map[int32]int32 // The next sequence number of each partition.
	Added  map[string]bool // Topics that are part of the open transaction.
}

// ByBoth returns a scenario function that calls run once for each transaction protocol version
// that the broker supports.
func ByBoth(run func(p *Transactor)) func(t *T) {
	return func(t *T) {
		for _, modern := range []bool{false, true} {
			t.Part("partitions added by the producer")
			if modern {
				t.Part("partitions added by the partition leaders")
				if !t.Has(kmsg.EndTxn, 5) || !t.Has(kmsg.Produce, 12) {
					continue
				}
			}
			p := &Transactor{T: t, Modern: modern, TxnID: t.TransactionalID()}
			p.Init()
			run(p)
		}
		t.Part("")
	}
}

// CoordinatorBusy reports whether an error code tells the client to retry, because the
// coordinator is still loading or is still completing the previous transaction.
func CoordinatorBusy(code int16) bool {
	return slices.Contains([]int16{kerr.CoordinatorLoadInProgress.Code, kerr.CoordinatorNotAvailable.Code, kerr.NotCoordinator.Code, kerr.ConcurrentTransactions.Code}, code)
}

// TransactionalID returns a new transactional id whose coordinator is available.
func (t *T) TransactionalID() string {
	id := t.Name("txn")
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.CoordinatorType, req.CoordinatorKey = 1, id
	version := t.Newest(kmsg.FindCoordinator, 3)
	t.Until("a coordinator of "+id, func() bool {
		resp := Ask[*kmsg.FindCoordinatorResponse](t, version, req)
		if resp.ErrorCode == kerr.CoordinatorNotAvailable.Code {
			return false
		}
		t.OK("FindCoordinator", resp.ErrorCode)
		return true
	})
	return id
}

// InitTransactions sends InitProducerId for a transactional id until the coordinator is ready.
func (t *T) InitTransactions(version int16, txnID string, timeoutMs int32) *kmsg.InitProducerIDResponse {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = &txnID, timeoutMs
	req.ProducerID, req.ProducerEpoch = -1, -1
	var resp *kmsg.InitProducerIDResponse
	t.Until("an answer of the coordinator", func() bool {
		resp = Ask[*kmsg.InitProducerIDResponse](t, version, req)
		return !CoordinatorBusy(resp.ErrorCode)
	})
	return resp
}

// Init gets a new epoch for the transactional id.
func (p *Transactor) Init() {
	resp := p.T.InitTransactions(p.T.Newest(kmsg.InitProducerID, 4), p.TxnID, 60000)
	p.T.OK("InitProducerId", resp.ErrorCode)
	p.ID, p.Epoch = resp.ProducerID, resp.ProducerEpoch
	p.Next, p.Added = map[int32]int32{}, map[string]bool{}
}

// AddPartitions adds partitions to the transaction. It does nothing in transaction protocol
// version 2, where Produce adds them implicitly.
func (p *Transactor) AddPartitions(topic string, partitions ...int32) {
	if p.Modern || p.Added[topic] {
		return
	}
	p.Added[topic] = true
	version := p.T.Newest(kmsg.AddPartitionsToTxn, 3)
	p.T.Until("adding "+topic, func() bool {
		resp := Ask[*kmsg.AddPartitionsToTxnResponse](p.T, version, p.AddPartitionsRequest(topic, partitions...))
		for _, rp := range One(p.T, "topics", resp.Topics).Partitions {
			if CoordinatorBusy(rp.ErrorCode) {
				return false
			}
			p.T.OK("add "+topic, rp.ErrorCode)
		}
		return true
	})
}

// AddPartitionsRequest returns an AddPartitionsToTxn request for one topic.
func (p *Transactor) AddPartitionsRequest(topic string, partitions ...int32) *kmsg.AddPartitionsToTxnRequest {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch = p.TxnID, p.ID, p.Epoch
	rt := kmsg.NewAddPartitionsToTxnRequestTopic()
	rt.Topic, rt.Partitions = topic, partitions
	req.Topics = append(req.Topics, rt)
	return req
}

// Batch returns the next batch for a partition.
func (p *Transactor) Batch(partition int32, n int) Batch {
	b := NumberedBatch(p.ID, p.Epoch, p.Next[partition], n)
	b.Attrs |= AttrTransactional
	return b
}

func (p *Transactor) produceVersion() int16 {
	if p.Modern {
		return 12
	}
	return p.T.Newest(kmsg.Produce, 9)
}

// Write produces one batch of n records to each partition, within the transaction.
func (p *Transactor) Write(topic string, n int, partitions ...int32) {
	p.AddPartitions(topic, partitions...)
	var portions []Portion
	for _, i := range partitions {
		portions = append(portions, Portion{i, p.Batch(i, n).Bytes()})
	}
	req := p.T.ProduceRequest(p.produceVersion(), -1, topic, portions...)
	req.TransactionID = &p.TxnID
	p.T.Until("producing to "+topic, func() bool {
		resp := Ask[*kmsg.ProduceResponse](p.T, p.produceVersion(), req)
		for _, rp := range One(p.T, "topics", resp.Topics).Partitions {
			if CoordinatorBusy(rp.ErrorCode) { // The last transaction is not complete yet.
				return false
			}
			p.T.OK("produce to "+topic, rp.ErrorCode)
		}
		return true
	})
	for _, i := range partitions {
		p.Next[i] += int32(n)
	}
}

// End commits or aborts the transaction and waits until the partitions have the marker.
func (p *Transactor) End(commit bool, topics ...string) {
	req := kmsg.NewPtrEndTxnRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = p.TxnID, p.ID, p.Epoch, commit
	version := p.T.Newest(kmsg.EndTxn, 3)
	if p.Modern {
		version = 5
	}
	var resp *kmsg.EndTxnResponse
	p.T.Until("the coordinator", func() bool {
		resp = Ask[*kmsg.EndTxnResponse](p.T, version, req)
		return !CoordinatorBusy(resp.ErrorCode)
	})
	p.T.OK("EndTxn", resp.ErrorCode)
	clear(p.Added)
	if p.Modern {
		p.ID, p.Epoch = resp.ProducerID, resp.ProducerEpoch
		clear(p.Next) // The epoch has changed.
	}
	for _, topic := range topics {
		p.T.Until("the end of the transaction in "+topic, func() bool {
			got := p.T.Fetch(11, topic, 0)
			return got.LastStableOffset == got.HighWatermark
		})
	}
}

// FetchCommitted fetches partition 0 with isolation level read_committed.
func (t *T) FetchCommitted(topic string, offset int64) kmsg.FetchResponseTopicPartition {
	req := t.FetchRequest(11, topic, Fetching{Offset: offset})
	req.IsolationLevel = 1
	got := One(t, "partitions", One(t, "topics", Ask[*kmsg.FetchResponse](t, 11, req).Topics).Partitions)
	t.OK("fetch", got.ErrorCode)
	return got
}

// OlderTransactor returns a producer that adds partitions with AddPartitionsToTxn.
func (t *T) OlderTransactor() *Transactor {
	p := &Transactor{T: t, TxnID: t.TransactionalID()}
	p.Init()
	return p
}

// RetryBusy repeats a request while the response contains an error code for which
// CoordinatorBusy is true.
func RetryBusy[R kmsg.Response](t *T, version int16, req kmsg.Request, codes func(R) []int16) R {
	var resp R
	t.Until("an answer of the coordinator", func() bool {
		resp = Ask[R](t, version, req)
		return !slices.ContainsFunc(codes(resp), CoordinatorBusy)
	})
	return resp
}
