package api

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// topicBatch is the topic and the batch for one partition of a Produce request.
type topicBatch struct {
	topic string
	batch batch.Batch
}

// withLength overwrites the length field of b, and returns b.
func withLength(b batch.Batch, length int32) batch.Batch {
	binary.BigEndian.PutUint32(b[8:], uint32(length))
	return b
}

func withMagic(b batch.Batch, magic int8) batch.Batch {
	b[16] = byte(magic)
	return b
}

// txnBatch returns a transactional batch of the given producer, with sequence number 0.
func txnBatch(producerID int64) batch.Batch {
	m := batch.DefaultHeaderFields(0, -1)
	m.ProducerID, m.ProducerEpoch, m.BaseSequence, m.Transactional = producerID, 3, 0, true
	return batchWithHeader(m, "x")
}

// truncateBatch returns b without its last three bytes.
func truncateBatch(b batch.Batch) batch.Batch { return b[:len(b)-3] }
func twoBatches(b batch.Batch) batch.Batch    { return append(b, b...) }

// produceBatchesRequest returns a Produce request that sends all[i] to partition i of its topic. id is the
// transactional id, or empty for none.
func produceBatchesRequest(version, acks int16, id string, all ...topicBatch) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis = version, acks, 1000
	if id != "" {
		req.TransactionID = &id
	}
	for i, s := range all {
		p := kmsg.NewProduceRequestTopicPartition()
		p.Partition, p.Records = int32(i), s.batch
		req.Topics = append(req.Topics, kmsg.ProduceRequestTopic{Topic: s.topic, Partitions: []kmsg.ProduceRequestTopicPartition{p}})
	}
	return req
}

// partlyUnreadable are Produce requests with some corrupt or unauthorized batches, and the error
// codes that Apache Kafka 4.2 returns for their partitions. The client may use the transactional id
// "id", and every topic except "deny".
var partlyUnreadable = map[string]struct {
	id   string
	sent []topicBatch
	want string
}{
	// Kafka reads the first batch of each partition until it finds a transactional batch. If it meets
	// a corrupt batch during this search, it rejects the whole request.
	"a length too small":                    {"", []topicBatch{{"t", batchOf("a")}, {"t", withLength(batchOf("b"), 3)}}, "all CORRUPT_MESSAGE"},
	"a negative length":                     {"", []topicBatch{{"t", batchOf("a")}, {"t", withLength(batchOf("b"), -3)}}, "all CORRUPT_MESSAGE"},
	"a magic of tomorrow":                   {"", []topicBatch{{"t", withMagic(batchOf("a"), 5)}, {"t", batchOf("b")}}, "all CORRUPT_MESSAGE"},
	"a negative magic":                      {"", []topicBatch{{"t", batchOf("a")}, {"t", withMagic(batchOf("b"), -2)}}, "all CORRUPT_MESSAGE"},
	"of a topic that may not be written to": {"", []topicBatch{{"deny", withMagic(batchOf("a"), 5)}, {"t", batchOf("b")}}, "all CORRUPT_MESSAGE"},
	"of a topic that there is not":          {"", []topicBatch{{"t", batchOf("a")}, {"none", withMagic(batchOf("b"), 5)}}, "all CORRUPT_MESSAGE"},
	"before a transactional one":            {"id", []topicBatch{{"t", withMagic(txnBatch(7), 5)}, {"t", txnBatch(7)}}, "all CORRUPT_MESSAGE"},
	"before one without the right":          {"other", []topicBatch{{"t", withLength(txnBatch(7), 3)}, {"t", txnBatch(7)}}, "all CORRUPT_MESSAGE"},
	"before one without an id":              {"", []topicBatch{{"t", withMagic(txnBatch(7), 5)}, {"t", txnBatch(7)}}, "all CORRUPT_MESSAGE"},
	"no transactional one":                  {"other", []topicBatch{{"t", batchOf("a")}, {"t", withMagic(batchOf("b"), 5)}}, "all CORRUPT_MESSAGE"},

	// After the first transactional batch, Kafka stops reading and authorizes the transactional id.
	"behind a transactional one":  {"id", []topicBatch{{"t", txnBatch(7)}, {"t", withMagic(txnBatch(7), 5)}, {"t", withLength(txnBatch(7), 3)}}, ", CORRUPT_MESSAGE, CORRUPT_MESSAGE"},
	"behind one without a right":  {"other", []topicBatch{{"t", txnBatch(7)}, {"t", withMagic(txnBatch(7), 5)}}, "all TRANSACTIONAL_ID_AUTHORIZATION_FAILED"},
	"behind one without an id":    {"", []topicBatch{{"t", txnBatch(7)}, {"t", withMagic(txnBatch(7), 5)}}, "all TRANSACTIONAL_ID_AUTHORIZATION_FAILED"},
	"a short one is a batch":      {"other", []topicBatch{{"t", batchOf("a")}, {"t", withLength(txnBatch(7), 20)}}, "all TRANSACTIONAL_ID_AUTHORIZATION_FAILED"},
	"a right that nobody asks of": {"other", []topicBatch{{"t", batchOf("a")}, {"t", batchOf("b")}}, ", "},

	// Other defects of a batch fail only its own partition. Two producer ids fail the whole request.
	"a length too large":     {"", []topicBatch{{"t", batchOf("a")}, {"t", withLength(batchOf("b"), 3000)}}, ", INVALID_RECORD"},
	"shorter than a header":  {"", []topicBatch{{"t", batchOf("a")}, {"t", withLength(batchOf("b"), 20)}}, ", CORRUPT_MESSAGE"},
	"a magic of yesterday":   {"", []topicBatch{{"t", batchOf("a")}, {"t", withMagic(batchOf("b"), 1)}}, ", INVALID_RECORD"},
	"cut":                    {"", []topicBatch{{"t", batchOf("a")}, {"t", truncateBatch(batchOf("b"))}}, ", INVALID_RECORD"},
	"nothing":                {"", []topicBatch{{"t", batchOf("a")}, {"t", batch.Batch{}}}, ", INVALID_RECORD"},
	"the second batch":       {"", []topicBatch{{"t", batchOf("a")}, {"t", append(batchOf("b"), withMagic(batchOf("c"), 5)...)}}, ", CORRUPT_MESSAGE"},
	"cut, transactional":     {"id", []topicBatch{{"t", truncateBatch(txnBatch(7))}, {"t", txnBatch(7)}}, "INVALID_RECORD, "},
	"a second, in a txn":     {"id", []topicBatch{{"t", txnBatch(7)}, {"t", append(txnBatch(7), withMagic(txnBatch(7), 5)...)}}, ", CORRUPT_MESSAGE"},
	"two batches, in a txn":  {"id", []topicBatch{{"t", txnBatch(7)}, {"t", twoBatches(txnBatch(7))}}, ", INVALID_RECORD"},
	"two producers":          {"id", []topicBatch{{"t", txnBatch(7)}, {"t", txnBatch(8)}}, "all INVALID_PRODUCER_ID_MAPPING"},
	"two, without the right": {"other", []topicBatch{{"t", txnBatch(7)}, {"t", txnBatch(8)}}, "all TRANSACTIONAL_ID_AUTHORIZATION_FAILED"},

	// Batches that cannot be appended do not count in the check for a second producer id.
	"another of a topic that there is not":          {"id", []topicBatch{{"t", txnBatch(7)}, {"none", txnBatch(8)}}, ", UNKNOWN_TOPIC_OR_PARTITION"},
	"another of a topic that may not be written to": {"id", []topicBatch{{"t", txnBatch(7)}, {"deny", txnBatch(8)}}, ", TOPIC_AUTHORIZATION_FAILED"},
	"another of a partition that there is not":      {"id", []topicBatch{{"t", txnBatch(7)}, {"u", txnBatch(8)}}, ", UNKNOWN_TOPIC_OR_PARTITION"},
	"another that is no single batch":               {"id", []topicBatch{{"t", txnBatch(7)}, {"t", twoBatches(txnBatch(8))}}, ", INVALID_RECORD"},
	"two producers of another broker's partitions":  {"id", []topicBatch{{"r", txnBatch(7)}, {"elsewhere", txnBatch(8)}}, "all INVALID_PRODUCER_ID_MAPPING"},
}

// TestPartlyUnreadableProduce checks which partitions of a request fail because of a corrupt batch.
// If the whole request fails, no record may be written.
func TestPartlyUnreadableProduce(t *testing.T) {
	for name, tc := range partlyUnreadable {
		for _, version := range []int16{7, 9, 12} {
			t.Run(fmt.Sprint(name, " in version ", version), func(t *testing.T) {
				n, logs := nodeWithTxn(t)
				resp := ask(t, n.HandlerEnv, produceBatchesRequest(version, -1, tc.id, tc.sent...)).(*kmsg.ProduceResponse)
				checkProduceErrors(t, tc.want, resp)
				if written := logs(); strings.HasPrefix(tc.want, "all ") && written != 0 {
					t.Errorf("%d records were written", written)
				}
			})
		}
	}
}

// nodeWithTxn returns a node whose client may use only the transactional id "id", and a function that
// counts the records in all its logs.
func nodeWithTxn(t *testing.T) (n *testNode, logs func() int64) {
	n = newNode(t, 2)
	n.createTopic("t", 1, 3)
	n.createTopic("u", 2, 1)
	n.createTopic("deny", 3, 3)
	n.createTopic("elsewhere", 4, 3, 2)
	n.createTopic("r", 5, 3)
	n.Transactions = &busyTxns{}
	n.Authorizer = authorizeFunc(func(_ *rpc.Conn, _ kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) bool {
		return name != "deny" && (kind != kmsg.ACLResourceTypeTransactionalId || name == "id")
	})
	return n, func() (sum int64) {
		for p := range n.manager.Partitions() {
			sum += p.Log().EndOffset()
		}
		return sum
	}
}

// checkProduceErrors compares the error codes of all partitions with want. If one partition's defect fails
// the whole request, it also requires an error message from version 8 on.
func checkProduceErrors(t *testing.T, want string, resp *kmsg.ProduceResponse) {
	t.Helper()
	explained := want == "all CORRUPT_MESSAGE" || want == "all INVALID_PRODUCER_ID_MAPPING"
	var codes []string
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			codes = append(codes, strings.TrimSpace(errorSuffix(p.ErrorCode)))
			if told := p.ErrorMessage != nil; told != (explained && resp.Version >= 8) {
				t.Errorf("%s has a message: %t", codes[len(codes)-1], told)
			}
		}
	}
	if one, all := strings.CutPrefix(want, "all "); all {
		want = strings.Join([]string{one, one, one}[:len(codes)], ", ")
	}
	if diff := cmp.Diff(want, strings.Join(codes, ", ")); diff != "" {
		t.Error(diff)
	}
}

// TestCutShortBatchNeedsNoRight checks that a truncated batch whose length is less than a batch
// header does not count as transactional, so its transactional id is not authorized. The partition
// gets CORRUPT_MESSAGE, because Moldau checks the length field before it looks for the batch's end.
// This differs from Apache Kafka, which finds no whole batch and returns INVALID_RECORD (see Kafka's
// ByteBufferLogInputStream.nextBatch and ProduceRequest.validateRecords).
func TestCutShortBatchNeedsNoRight(t *testing.T) {
	n, _ := nodeWithTxn(t)
	req := produceBatchesRequest(9, -1, "other", topicBatch{"t", batchOf("a")}, topicBatch{"t", withLength(txnBatch(7), 48)[:50]})
	checkProduceErrors(t, ", CORRUPT_MESSAGE", ask(t, n.HandlerEnv, req).(*kmsg.ProduceResponse))
}

// TestUnreadableProduceWithoutAcks checks that with acks=0, a corrupt batch makes the broker close
// the connection and write nothing.
func TestUnreadableProduceWithoutAcks(t *testing.T) {
	n, logs := nodeWithTxn(t)
	req := produceBatchesRequest(9, 0, "", topicBatch{"t", batchOf("a")}, topicBatch{"t", withMagic(batchOf("b"), 5)})
	answer, err := n.Serve(t.Context(), rawRequestOf(req))
	if err != nil || !answer.None || !answer.Close || logs() != 0 {
		t.Errorf("%+v, %v; %d records were written", answer, err, logs())
	}
}

// TestUnreadableProduceWhileItArrives checks that in a streamed request, the batches before a corrupt
// batch are written, and the batches after it fail.
func TestUnreadableProduceWhileItArrives(t *testing.T) {
	n, _ := nodeWithTxn(t)
	req := produceOf(9, -1, "t", kafkaid.ID{}, batchOf("a"), withMagic(batchOf("b"), 5), batchOf("c"))
	got, err := askStreamedProduce(t, n, req, req.AppendTo(nil))
	corrupt := produceOutcome{kerr.CorruptMessage.Code, -1}
	if diff := cmp.Diff([]produceOutcome{{0, 0}, corrupt, corrupt}, got); diff != "" || err != nil {
		t.Errorf("%v %s", err, diff)
	}
}
