package transactions

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// initScenarios test InitProducerId and the use of uninitialized transactional ids.
var initScenarios = []scenario.Scenario{
	{ID: "transactions.timeout", Level: scenario.Core, Rule: "InitProducerId returns INVALID_TRANSACTION_TIMEOUT for a timeout of 0 or less, or above transaction.max.timeout.ms.", Sources: []string{"KIP-98"}, Run: testInvalidTransactionTimeout},
	{ID: "transactions.unknown-id", Level: scenario.Core, Rule: "Requests with a transactional id that was never initialized return INVALID_PRODUCER_ID_MAPPING.", Sources: []string{"KIP-98"}, Run: testUnknownTransactionalID},
	{ID: "transactions.init.all-fields", Level: scenario.Detail, Rule: "InitProducerId returns a producer id and an epoch, and fences a producer with a wrong id or epoch.", Sources: []string{"KIP-98", "KIP-360", "KIP-588"}, Run: testInitProducerIDResponseFields},
}

func testInvalidTransactionTimeout(t *scenario.T) {
	limit := int64(900000)
	t.RequireBrokerConfig("transaction.max.timeout.ms", "900000")
	txnID := t.NewTransactionalID()
	t.ForEachAPIVersion(kmsg.InitProducerID, 0, 4, func(v int16) {
		for _, ms := range []int32{3600000, int32(limit) + 1, 0, -1} {
			resp := t.InitTransactions(v, txnID, ms)
			t.RequireErrorCode("a timeout of "+scenario.FormatValue(ms), resp.ErrorCode, kerr.InvalidTransactionTimeout)
			scenario.CheckDetail(t, "producer id", resp.ProducerID, -1)
		}
		t.RequireNoErrorCode("the longest timeout", t.InitTransactions(v, txnID, int32(limit)).ErrorCode)
	})
}

func testUnknownTransactionalID(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	id, epoch := t.NewProducerID()
	p := &scenario.TxnProducer{T: t, TxnID: t.NewTransactionalID(), ID: id, Epoch: epoch}
	t.ForEachAPIVersion(kmsg.AddPartitionsToTxn, 0, 3, func(v int16) {
		var code int16
		t.WaitUntil("an answer of the coordinator", func() bool {
			resp := scenario.RoundTrip[*kmsg.AddPartitionsToTxnResponse](t, v, p.NewAddPartitionsRequest(topic, 0))
			code = scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", resp.Topics).Partitions).ErrorCode
			return !scenario.IsCoordinatorBusy(code)
		})
		t.RequireErrorCode("AddPartitionsToTxn", code, kerr.InvalidProducerIDMapping)
	})
	t.ForEachAPIVersion(kmsg.EndTxn, 0, 5, func(v int16) {
		req := &kmsg.EndTxnRequest{TransactionalID: p.TxnID, ProducerID: id, ProducerEpoch: epoch, Commit: true}
		t.RequireErrorCode("EndTxn", scenario.RoundTrip[*kmsg.EndTxnResponse](t, v, req).ErrorCode, kerr.InvalidProducerIDMapping)
	})
}

// producerFencedErrorCode returns the error code that a fenced producer gets in the given API
// version. The code is PRODUCER_FENCED if version >= since, and INVALID_PRODUCER_EPOCH otherwise.
func producerFencedErrorCode(version, since int16) int16 {
	if version < since {
		return kerr.InvalidProducerEpoch.Code
	}
	return kerr.ProducerFenced.Code
}

func testInitProducerIDResponseFields(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.InitProducerID, 0, 5, func(v int16) {
		initialize := func(what string, id *string, producer int64, epoch int16, want kmsg.InitProducerIDResponse) *kmsg.InitProducerIDResponse {
			req := kmsg.NewPtrInitProducerIDRequest()
			req.TransactionalID, req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = id, 60000, producer, epoch
			got := scenario.RetryWhileCoordinatorBusy(t, v, req, func(r *kmsg.InitProducerIDResponse) []int16 { return []int16{r.ErrorCode} })
			if want.ErrorCode == 0 && want.ProducerID == 0 {
				if got.ProducerID < 0 {
					t.Fatalf("%s: producer id %d", what, got.ProducerID)
				}
				want.ProducerID = got.ProducerID
			}
			scenario.RequireEqualFields(t, what, got, &want)
			return got
		}
		refused := func(code int16) kmsg.InitProducerIDResponse {
			return kmsg.InitProducerIDResponse{ErrorCode: code, ProducerID: -1, ProducerEpoch: -1}
		}
		plainID := initialize("no transactional id", nil, -1, -1, kmsg.InitProducerIDResponse{}).ProducerID
		scenario.RequireEqual(t, "another producer has another id", initialize("again", nil, -1, -1, kmsg.InitProducerIDResponse{}).ProducerID != plainID, true)
		initialize("an empty transactional id", new(""), -1, -1, refused(kerr.InvalidRequest.Code))
		txnID := t.NewTransactionalID()
		first := initialize("a new transactional id", &txnID, -1, -1, kmsg.InitProducerIDResponse{})
		id := first.ProducerID
		initialize("the same request again", &txnID, -1, -1, kmsg.InitProducerIDResponse{ProducerID: id, ProducerEpoch: 1})
		if v < 3 {
			return
		}
		for _, name := range []*string{nil, &txnID} {
			initialize("an id without an epoch", name, id, -1, refused(kerr.InvalidRequest.Code))
			initialize("an epoch without an id", name, -1, 1, refused(kerr.InvalidRequest.Code))
		}
		initialize("the current id and epoch", &txnID, id, 1, kmsg.InitProducerIDResponse{ProducerID: id, ProducerEpoch: 2})
		initialize("the current id and epoch, repeated", &txnID, id, 1, kmsg.InitProducerIDResponse{ProducerID: id, ProducerEpoch: 2})
		initialize("the previous epoch", &txnID, id, 0, refused(producerFencedErrorCode(v, 4)))
		initialize("a future epoch", &txnID, id, 3, refused(producerFencedErrorCode(v, 4)))
		initialize("the id of another producer", &txnID, plainID, 2, refused(producerFencedErrorCode(v, 4)))
	})
}
