package api

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/codec"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// produceOutcome is the error code and base offset of one partition in a Produce response.
type produceOutcome struct {
	Code int16
	Base int64
}

func askProduce(t *testing.T, n *testNode, req *kmsg.ProduceRequest) []produceOutcome {
	t.Helper()
	var all []produceOutcome
	for _, topic := range ask(t, n.HandlerEnv, req).(*kmsg.ProduceResponse).Topics {
		for _, p := range topic.Partitions {
			all = append(all, produceOutcome{p.ErrorCode, p.BaseOffset})
		}
	}
	return all
}

func TestProduceEveryVersion(t *testing.T) {
	n := newNode(t, 1)
	id := n.createTopic("t", 1, 2)
	for v := int16(3); v <= 13; v++ {
		base := int64(v-3) * 2
		req := produceOf(v, -1, "t", id, batchOf("a", "b"), batchOf("c", "d"))
		if diff := cmp.Diff([]produceOutcome{{0, base}, {0, base}}, askProduce(t, n, req)); diff != "" {
			t.Errorf("version %d: %s", v, diff)
		}
	}
}

func TestProduceFailsByPartition(t *testing.T) {
	n := newNode(t, 2)
	id := n.createTopic("t", 1, 6)
	n.createTopic("elsewhere", 2, 1, 2)
	n.createTopic(config.OffsetsTopic, 3, 1)
	n.config["compacted"] = func() replica.TopicConfig {
		c := n.topicConfig("")
		c.Rules.Compacted = true
		return c
	}()
	n.createTopic("compacted", 4, 1)
	corrupt := batchOf("x")
	corrupt[len(corrupt)-1] ^= 1
	control := batchOf("x")
	control[22] |= 1 << 5
	control.UpdateCRC()
	keyless := batch.NewBuilder(batch.DefaultHeaderFields(0, -1))
	keyless.Append(time.Now().UnixMilli(), nil, []byte("v"))
	large := batchWithHeader(batch.DefaultHeaderFields(0, -1), strings.Repeat("x", 2<<20))
	zstd := batch.DefaultHeaderFields(0, -1)
	zstd.Codec = codec.Zstd

	for name, tc := range map[string]struct {
		req  *kmsg.ProduceRequest
		want []produceOutcome
	}{
		"one of three is corrupt": {produceOf(9, -1, "t", id, batchOf("a"), corrupt, batchOf("b")), []produceOutcome{{0, 0}, {kerr.CorruptMessage.Code, -1}, {0, 0}}},
		"an unknown topic":        {produceOf(9, 1, "nope", id, batchOf("a")), []produceOutcome{{kerr.UnknownTopicOrPartition.Code, -1}}},
		"an unknown topic id":     {produceOf(13, 1, "", kafkaid.ID{9}, batchOf("a")), []produceOutcome{{kerr.UnknownTopicID.Code, -1}}},
		"another broker's":        {produceOf(9, 1, "elsewhere", id, batchOf("a")), []produceOutcome{{kerr.NotLeaderForPartition.Code, -1}}},
		"control batch":           {produceOf(9, 1, "t", id, control), []produceOutcome{{kerr.InvalidRecord.Code, -1}}},
		"no batch at all":         {produceOf(9, 1, "t", id, nil), []produceOutcome{{kerr.InvalidRecord.Code, -1}}},
		"two batches":             {produceOf(9, 1, "t", id, append(batchOf("a"), batchOf("b")...)), []produceOutcome{{kerr.InvalidRecord.Code, -1}}},
		"too large":               {produceOf(9, 1, "t", id, large), []produceOutcome{{kerr.MessageTooLarge.Code, -1}}},
		"acks of two":             {produceOf(9, 2, "t", id, batchOf("a")), []produceOutcome{{kerr.InvalidRequiredAcks.Code, -1}}},
		"an internal topic":       {produceOf(9, 1, config.OffsetsTopic, id, batchOf("a")), []produceOutcome{{kerr.InvalidTopicException.Code, -1}}},
		"no key where compacted":  {produceOf(9, 1, "compacted", id, keyless.Build()), []produceOutcome{{kerr.InvalidRecord.Code, -1}}},
		"zstd, and acks of two":   {produceOf(6, 2, "t", id, batchWithHeader(zstd, "a")), []produceOutcome{{kerr.UnsupportedCompressionType.Code, -1}}},
		"two, and acks of two":    {produceOf(9, 2, "t", id, append(batchOf("a"), batchOf("b")...), batchOf("a")), []produceOutcome{{kerr.InvalidRecord.Code, -1}, {kerr.InvalidRequiredAcks.Code, -1}}},
		"two, internal topic":     {produceOf(9, 1, config.OffsetsTopic, id, append(batchOf("a"), batchOf("b")...)), []produceOutcome{{kerr.InvalidRecord.Code, -1}}},
		"two, another broker's":   {produceOf(9, 1, "elsewhere", id, append(batchOf("a"), batchOf("b")...)), []produceOutcome{{kerr.InvalidRecord.Code, -1}}},
		"zstd before version 7":   {produceOf(6, 1, "t", id, batchWithHeader(zstd, "a")), []produceOutcome{{kerr.UnsupportedCompressionType.Code, -1}}},
	} {
		t.Run(name, func(t *testing.T) {
			n.t = t
			if diff := cmp.Diff(tc.want, askProduce(t, n, tc.req)); diff != "" {
				t.Error(diff)
			}
		})
	}
	t.Run("an unknown partition", func(t *testing.T) {
		req := produceOf(9, 1, "t", id, batchOf("a"))
		req.Topics[0].Partitions[0].Partition = 6
		if diff := cmp.Diff([]produceOutcome{{kerr.UnknownTopicOrPartition.Code, -1}}, askProduce(t, n, req)); diff != "" {
			t.Error(diff)
		}
	})
	t.Run("nothing at all", func(t *testing.T) {
		req := kmsg.NewPtrProduceRequest()
		req.Version, req.Acks = 9, -1
		if got := askProduce(t, n, req); got != nil {
			t.Errorf("%v", got)
		}
	})
}

// TestProduceSaysWhichRecords checks that the response names every invalid record of a batch, not
// only the first. If any record has an invalid timestamp, the error code is INVALID_TIMESTAMP. The
// test covers case P05 in docs/evidence/cases.md.
func TestProduceSaysWhichRecords(t *testing.T) {
	n := newNode(t, 1)
	cfg := n.topicConfig("")
	cfg.Rules.Compacted = true
	n.config["t"] = cfg
	n.createTopic("t", 1, 1)
	b := batch.NewBuilder(batch.DefaultHeaderFields(0, -1))
	now := time.Now().UnixMilli()
	b.Append(now, nil, []byte("0"))
	b.Append(now, []byte("k"), []byte("1"))
	b.Append(now, nil, []byte("2"))
	resp := ask(t, n.HandlerEnv, produceOf(8, -1, "t", kafkaid.ID{}, b.Build())).(*kmsg.ProduceResponse)
	p := resp.Topics[0].Partitions[0]
	if p.ErrorCode != kerr.InvalidRecord.Code || len(p.ErrorRecords) != 2 || p.ErrorRecords[0].RelativeOffset != 0 || p.ErrorRecords[1].RelativeOffset != 2 ||
		p.ErrorMessage == nil || p.LogStartOffset != 0 {
		t.Errorf("%+v", p)
	}

	b = batch.NewBuilder(batch.DefaultHeaderFields(0, -1))
	b.Append(now, nil, []byte("0"))
	b.Append(now+1000*cfg.Rules.AfterMaxMs, []byte("k"), []byte("1"))
	b.Append(now, nil, []byte("2"))
	resp = ask(t, n.HandlerEnv, produceOf(8, -1, "t", kafkaid.ID{}, b.Build())).(*kmsg.ProduceResponse)
	if p := resp.Topics[0].Partitions[0]; p.ErrorCode != kerr.InvalidTimestamp.Code || len(p.ErrorRecords) != 3 {
		t.Errorf("an invalid timestamp between two missing keys: %+v", p)
	}
}

func TestProduceTellsWhoLeads(t *testing.T) {
	n := newNode(t, 2)
	n.createTopic("t", 1, 2, 2)
	for version, want := range map[int16]int32{9: -1, 10: 2} {
		resp := ask(t, n.HandlerEnv, produceOf(version, 1, "t", kafkaid.ID{}, batchOf("a"), batchOf("b"))).(*kmsg.ProduceResponse)
		for _, p := range resp.Topics[0].Partitions {
			if p.ErrorCode != kerr.NotLeaderForPartition.Code || p.CurrentLeader.LeaderID != want {
				t.Errorf("version %d: %+v", version, p)
			}
		}
		if told := len(resp.Brokers) == 1 && resp.Brokers[0].Host == "host2"; told != (want == 2) {
			t.Errorf("version %d: brokers %+v", version, resp.Brokers)
		}
	}
}

// TestIdempotentProduce checks that a retry of one of the last five batches gets its original offset.
// An older batch, a gap in the sequence numbers and an old producer epoch must be rejected. An unknown
// producer may begin at any sequence number. The test covers cases P07 and P09 in
// docs/evidence/cases.md.
func TestIdempotentProduce(t *testing.T) {
	n := newNode(t, 1)
	n.createTopic("t", 1, 1)
	producerID := int64(77)
	send := func(epoch int16, sequence int32) produceOutcome {
		m := batch.DefaultHeaderFields(0, -1)
		m.ProducerID, m.ProducerEpoch, m.BaseSequence = producerID, epoch, sequence
		return askProduce(t, n, produceOf(9, -1, "t", kafkaid.ID{}, batchWithHeader(m, "x")))[0]
	}
	for i := range int32(7) {
		if got := send(0, i); got != (produceOutcome{0, int64(i)}) {
			t.Fatalf("sequence %d: %+v", i, got)
		}
	}
	for name, tc := range map[string]struct {
		sequence int32
		want     produceOutcome
	}{
		"the last again":       {6, produceOutcome{0, 6}},
		"the fifth last again": {2, produceOutcome{0, 2}},
		"the sixth last again": {1, produceOutcome{kerr.OutOfOrderSequenceNumber.Code, -1}},
		"a gap":                {9, produceOutcome{kerr.OutOfOrderSequenceNumber.Code, -1}},
	} {
		if got := send(0, tc.sequence); got != tc.want {
			t.Errorf("%s: %+v, want %+v", name, got, tc.want)
		}
	}
	if end := n.partition("t", 0).Log().EndOffset(); end != 7 {
		t.Errorf("log ends at %d", end)
	}
	if got := send(3, 0); got != (produceOutcome{0, 7}) {
		t.Errorf("a new epoch: %+v", got)
	}
	if got := send(0, 7); got.Code != kerr.InvalidProducerEpoch.Code {
		t.Errorf("the old epoch: %+v", got)
	}
	producerID = 78
	if got := send(0, 42); got != (produceOutcome{0, 8}) {
		t.Errorf("an unknown producer that begins at sequence 42: %+v", got)
	}
}

func TestTransactionalProduceNeedsAnId(t *testing.T) {
	n := newNode(t, 1)
	n.createTopic("t", 1, 2)
	for name, tc := range map[string]struct {
		id      *string
		second  batch.Batch
		want    int16
		wantTwo int16
	}{
		"without one":         {nil, batchOf("plain"), kerr.TransactionalIDAuthorizationFailed.Code, kerr.TransactionalIDAuthorizationFailed.Code},
		"two producers":       {kmsg.StringPtr("txn"), txnBatchOf(8, 0, 0, "x"), kerr.InvalidProducerIDMapping.Code, kerr.InvalidProducerIDMapping.Code},
		"no such transaction": {kmsg.StringPtr("txn"), batchOf("plain"), kerr.InvalidProducerIDMapping.Code, 0},
	} {
		t.Run(name, func(t *testing.T) {
			req := produceOf(9, -1, "t", kafkaid.ID{}, txnBatchOf(7, 0, 0, "x"), tc.second)
			req.TransactionID = tc.id
			got := askProduce(t, n, req)
			if got[0].Code != tc.want || got[1].Code != tc.wantTwo {
				t.Errorf("%+v", got)
			}
		})
	}
}

// TestCutTransactionalBatchNeedsNoId checks that a truncated batch fails only its own partition. The
// broker does not check whether such a batch is transactional.
func TestCutTransactionalBatchNeedsNoId(t *testing.T) {
	n := newNode(t, 1)
	n.createTopic("t", 1, 2)
	whole := txnBatchOf(7, 0, 0, "x")
	for _, id := range []*string{nil, kmsg.StringPtr("txn")} {
		req := produceOf(9, -1, "t", kafkaid.ID{}, whole[:len(whole)-3], batchOf("plain"))
		req.TransactionID = id
		if got := askProduce(t, n, req); got[0].Code != kerr.InvalidRecord.Code || got[1].Code != 0 {
			t.Errorf("%+v", got)
		}
	}
}

func TestProduceNeedsTheRight(t *testing.T) {
	n := newNode(t, 1)
	id := n.createTopic("t", 1, 1)
	n.Authorizer = authorizeFunc(func(_ *rpc.Conn, op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) bool {
		return !(op == kmsg.ACLOperationWrite && kind == kmsg.ACLResourceTypeTopic && (name == "t" || name == "nope"))
	})
	for name, req := range map[string]*kmsg.ProduceRequest{
		"by name":             produceOf(9, -1, "t", id, batchOf("a")),
		"by id":               produceOf(13, -1, "", id, batchOf("a")),
		"and it is not there": produceOf(9, -1, "nope", id, batchOf("a")),
	} {
		if got := askProduce(t, n, req); got[0].Code != kerr.TopicAuthorizationFailed.Code {
			t.Errorf("%s: %+v", name, got)
		}
	}
	if end := n.partition("t", 0).Log().EndOffset(); end != 0 {
		t.Errorf("%d records were written", end)
	}
}

// TestProduceWithoutAcks checks that with acks=0 the broker appends the record and sends no response,
// and that it closes the connection on an error. It covers case P01 in docs/evidence/cases.md.
func TestProduceWithoutAcks(t *testing.T) {
	n := newNode(t, 1)
	id := n.createTopic("t", 1, 1)
	answer, err := n.Serve(t.Context(), rawRequestOf(produceOf(9, 0, "t", id, batchOf("a"))))
	if err != nil || !answer.None || answer.Close || len(answer.Parts) != 0 {
		t.Errorf("%+v, %v", answer, err)
	}
	if end := n.partition("t", 0).Log().EndOffset(); end != 1 {
		t.Errorf("log ends at %d", end)
	}
	answer, err = n.Serve(t.Context(), rawRequestOf(produceOf(9, 0, "nope", id, batchOf("a"))))
	if err != nil || !answer.None || !answer.Close {
		t.Errorf("an error: %+v, %v", answer, err)
	}
}

// TestProduceWaitsForReplicas uses an in-sync follower that does not fetch. It checks that acks=1
// does not wait, and that acks=all times out but leaves its records in the log.
func TestProduceWaitsForReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2)
		id := n.createTopic("t", 1, 2, 1, 2)
		began := time.Now()
		if got := askProduce(t, n, produceOf(9, 1, "t", id, batchOf("a"))); got[0] != (produceOutcome{0, 0}) || time.Since(began) != 0 {
			t.Errorf("acks=1: %+v after %v", got, time.Since(began))
		}
		got := askProduce(t, n, produceOf(9, -1, "t", id, batchOf("b"), batchOf("c")))
		want := []produceOutcome{{kerr.RequestTimedOut.Code, 1}, {kerr.RequestTimedOut.Code, 0}}
		if diff := cmp.Diff(want, got); diff != "" || time.Since(began) != time.Second {
			t.Errorf("acks=all after %v: %s", time.Since(began), diff)
		}
		if end := n.partition("t", 0).Log().EndOffset(); end != 2 {
			t.Errorf("log ends at %d", end)
		}
	})
}

func TestProduceRefusesMalformedRequests(t *testing.T) {
	n := newNode(t, 1)
	id := n.createTopic("t", 1, 1)
	call := rawRequestOf(produceOf(9, -1, "t", id, batchOf("a")))
	for i := range call.Body {
		cut := *call
		cut.Body = call.Body[:i]
		if _, err := n.Serve(t.Context(), &cut); !isErrorOfType[*decodeError](err) {
			t.Fatalf("%d of %d bytes: %v", i, len(call.Body), err)
		}
	}
	if end := n.partition("t", 0).Log().EndOffset(); end != 0 {
		t.Errorf("%d records of malformed requests were written", end)
	}
}

func TestProduceReservesForManyPartitions(t *testing.T) {
	n := newNode(t, 1)
	n.createTopic("t", 1, 1)
	refused := errors.New("no memory")
	for parts, want := range map[int]error{100: nil, 5000: refused} {
		req := produceOf(9, -1, "nope", kafkaid.ID{}, make([]batch.Batch, parts)...)
		call := rawRequestOf(req)
		call.Reserve = func(int64) error { return refused }
		if _, err := n.Serve(t.Context(), call); !errors.Is(err, want) {
			t.Errorf("%d partitions: %v", parts, err)
		}
	}
}

// TestWhatIsToldOfARefusedBatch checks details of Produce errors that were observed with Apache Kafka
// 4.2. An error has the log start offset only if the log's own validation rejected the batch. It has
// a message only if individual records are invalid.
func TestWhatIsToldOfARefusedBatch(t *testing.T) {
	n := newNode(t, 1)
	n.createTopic("t", 1, 1)
	control := batchOf("x")
	control[22] |= 1 << 5
	control.UpdateCRC()
	m := batch.DefaultHeaderFields(0, -1)
	m.ProducerID, m.ProducerEpoch, m.BaseSequence = 7, 0, -1
	future := batch.NewBuilder(batch.DefaultHeaderFields(0, -1))
	future.Append(time.Now().Add(100*time.Hour).UnixMilli(), nil, []byte("x"))
	for name, tc := range map[string]struct {
		batch    batch.Batch
		code     int16
		logStart int64
		message  bool
	}{
		"two batches":       {append(batchOf("a"), batchOf("b")...), kerr.InvalidRecord.Code, -1, false},
		"half a batch":      {batchOf("a")[:40], kerr.InvalidRecord.Code, -1, false},
		"a control batch":   {control, kerr.InvalidRecord.Code, 0, false},
		"a negative number": {batchWithHeader(m, "x"), kerr.InvalidRecord.Code, 0, false},
		"a record to come":  {future.Build(), kerr.InvalidTimestamp.Code, 0, true},
		"bytes behind it":   {append(batchOf("a"), 1, 2, 3), 0, 0, false},
	} {
		p := ask(t, n.HandlerEnv, produceOf(9, 1, "t", kafkaid.ID{}, tc.batch)).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		if p.ErrorCode != tc.code || p.LogStartOffset != tc.logStart || (p.ErrorMessage != nil) != tc.message {
			t.Errorf("%s: %+v", name, p)
		}
	}
}

// askStreamedProduce serves a Produce request whose body is streamed to the handler, and returns the results
// of the first topic.
func askStreamedProduce(t *testing.T, n *testNode, req *kmsg.ProduceRequest, body []byte) ([]produceOutcome, error) {
	t.Helper()
	call := rawRequestOf(req)
	call.Body, call.Stream = nil, streamBody(body)
	answer, err := n.Serve(t.Context(), call)
	if err != nil {
		return nil, err
	}
	resp := req.ResponseKind().(*kmsg.ProduceResponse)
	decodeResponse(t, answer, resp)
	checkServerErrors(t, req, resp)
	var all []produceOutcome
	for _, p := range resp.Topics[0].Partitions {
		all = append(all, produceOutcome{p.ErrorCode, p.BaseOffset})
	}
	return all, nil
}

func TestProduceWhileItArrives(t *testing.T) {
	n := newNode(t, 1)
	id := n.createTopic("t", 1, 3)
	ends := func() (ends [3]int64) {
		for i := range ends {
			ends[i] = n.partition("t", int32(i)).Log().EndOffset()
		}
		return ends
	}
	txn := txnBatchOf(7, 0, 0, "x")
	none := kerr.TransactionalIDAuthorizationFailed.Code
	for _, tc := range []struct {
		name string
		req  *kmsg.ProduceRequest
		cut  int // The number of bytes missing from the end of the request.
		want []produceOutcome
		fail bool
		ends [3]int64
	}{
		{"all of it", produceOf(9, -1, "t", id, batchOf("a"), batchOf("b"), batchOf("c")), 0, []produceOutcome{{0, 0}, {0, 0}, {0, 0}}, false, [3]int64{1, 1, 1}},
		{"by id", produceOf(13, -1, "", id, batchOf("a"), nil, batchOf("c")), 0, []produceOutcome{{0, 1}, {87, -1}, {0, 1}}, false, [3]int64{2, 1, 2}},
		{"before version 9", produceOf(8, -1, "t", id, batchOf("a"), batchOf("b")), 0, []produceOutcome{{0, 2}, {0, 1}}, false, [3]int64{3, 2, 2}},
		{"the last is cut", produceOf(9, -1, "t", id, batchOf("a"), batchOf("b"), batchOf("c")), 10, nil, true, [3]int64{4, 3, 2}},
		{"transactional without an id", produceOf(9, -1, "t", id, batchOf("a"), txn, batchOf("c")), 0, []produceOutcome{{0, 4}, {none, -1}, {none, -1}}, false, [3]int64{5, 3, 2}},
		{"transactional, no such id", withTxnID(produceOf(9, -1, "t", id, txn, batchOf("b"), txn)), 0, []produceOutcome{{49, -1}, {0, 3}, {49, -1}}, false, [3]int64{5, 4, 2}},
		{"transactional, and it is cut", withTxnID(produceOf(8, -1, "t", id, batchOf("a"), batchOf("b"), txn)), 10, nil, true, [3]int64{5, 4, 2}},
	} {
		body := tc.req.AppendTo(nil)
		got, err := askStreamedProduce(t, n, tc.req, body[:len(body)-tc.cut])
		if diff := cmp.Diff(tc.want, got); diff != "" || (err != nil) != tc.fail {
			t.Errorf("%s: %v %s", tc.name, err, diff)
		}
		if got := ends(); got != tc.ends {
			t.Errorf("%s: logs end at %v, want %v", tc.name, got, tc.ends)
		}
	}
}

func withTxnID(req *kmsg.ProduceRequest) *kmsg.ProduceRequest {
	req.TransactionID = kmsg.StringPtr("txn")
	return req
}

// TestRefusedBatch checks the Produce result for each append error. Only errors from validation, the
// producer state and the ISR check before the append include the log start offset. Only errors of
// individual records include a message and record errors.
func TestRefusedBatch(t *testing.T) {
	n := newNode(t, 1)
	n.createTopic("t", 1, 1)
	n.appendValues("t", 0, "a", "b", "c")
	p := n.partition("t", 0)
	if _, err := p.DeleteRecords(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	faults := []batch.RecordError{{Index: 4, Message: "no key"}}
	for _, tc := range []struct {
		err      error
		code     *kerr.Error
		logStart int64
		message  string
		faults   int
	}{
		{&producer.StaleEpochError{}, kerr.InvalidProducerEpoch, 2, "", 0},
		{&producer.OutOfOrderSequenceError{}, kerr.OutOfOrderSequenceNumber, 2, "", 0},
		{&producer.InvalidTxnStateError{}, kerr.InvalidTxnState, 2, "", 0},
		{&producer.UnverifiedTxnError{}, kerr.InvalidTxnState, 2, "", 0},
		{&replica.NotEnoughReplicasError{}, kerr.NotEnoughReplicas, 2, "", 0},
		{&replica.NotEnoughReplicasError{Appended: true}, kerr.NotEnoughReplicasAfterAppend, -1, "", 0},
		{&replica.NotLeaderError{}, kerr.NotLeaderForPartition, -1, "", 0},
		{&batch.TooLargeError{}, kerr.MessageTooLarge, -1, "", 0},
		{&logstore.BatchTooLargeError{}, kerr.RecordListTooLarge, -1, "", 0},
		{&logstore.StorageError{Err: errors.New("no disk")}, kerr.KafkaStorageError, -1, "", 0},
		{&batch.InvalidRecordsError{}, kerr.InvalidRecord, 2, "", 0},
		{&batch.InvalidRecordsError{Message: "bad", Records: faults}, kerr.InvalidRecord, 2, "bad", 1},
		{&batch.InvalidRecordsError{Message: "late", Timestamp: true, Records: faults}, kerr.InvalidTimestamp, 2, "late", 1},
	} {
		got := newRejectedBatchProduceResult(tc.err, p)
		message := ""
		if got.message != nil {
			message = *got.message
		}
		if got.code != tc.code.Code || got.logStart != tc.logStart || message != tc.message || len(got.recordErrors) != tc.faults || got.baseOffset != -1 || got.appendTimeMs != -1 {
			t.Errorf("%T: %+v, message %q", tc.err, got, message)
		}
	}
}

// TestProduceTellsWhereItIs checks that a successful Produce returns the base offset, the log append
// time and the log start offset.
func TestProduceTellsWhereItIs(t *testing.T) {
	n := newNode(t, 1)
	cfg := n.topicConfig("t")
	cfg.Rules.LogAppendTime = true
	n.config["t"] = cfg
	n.createTopic("t", 1, 1)
	n.appendValues("t", 0, "a", "b")
	if _, err := n.partition("t", 0).DeleteRecords(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	before := time.Now().UnixMilli()
	resp := produceOneRecord(t, n, 9)
	if resp.BaseOffset != 2 || resp.LogStartOffset != 1 || resp.LogAppendTime < before || resp.LogAppendTime > time.Now().UnixMilli() {
		t.Errorf("%+v", resp)
	}
	if old := produceOneRecord(t, n, 4); old.LogStartOffset != -1 || old.BaseOffset != 3 {
		t.Errorf("version 4 has no start of the log: %+v", old)
	}
}

func produceOneRecord(t *testing.T, n *testNode, version int16) kmsg.ProduceResponseTopicPartition {
	t.Helper()
	return ask(t, n.HandlerEnv, produceOf(version, 1, "t", kafkaid.ID{}, batchOf("x"))).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
}
