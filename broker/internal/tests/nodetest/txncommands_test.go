package nodetest

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// txnCommands are the commands of a transaction script, by name. The option v=N sets the version of
// the request. The option as=NAME gives a name to the producer id and epoch in the response.
var txnCommands = map[string]func(*txnScript){
	"topic":    (*txnScript).createTopics,          // NAME...
	"find":     (*txnScript).findCoordinator,       // group|transaction KEY
	"init":     (*txnScript).init,                  // ID [timeout=MS] [was=PRODUCER]
	"settle":   (*txnScript).initProducerWithRetry, // ID
	"add":      (*txnScript).addPartitions,         // ID PRODUCER TOPIC...
	"verify":   (*txnScript).addPartitions,         // like add, for version 4 and later
	"offsets":  (*txnScript).addOffsets,            // ID PRODUCER GROUP
	"produce":  (*txnScript).produce,               // ID PRODUCER SEQUENCE plain|txn TOPIC
	"commit":   (*txnScript).commitOffset,          // ID PRODUCER GROUP TOPIC [gen=N] [member=ID] [metadata=SIZE]
	"end":      (*txnScript).endTxn,                // ID PRODUCER commit|abort
	"marker":   (*txnScript).writeMarkers,          // PRODUCER commit|abort [coordinator=EPOCH] [tv=VERSION] TOPIC...
	"describe": (*txnScript).describeTransactions,  // ID...
	"list":     (*txnScript).listTransactions,      // [states=A,B] [longer=MS] [like=REGEX]
	"wait":     func(s *txnScript) { d, _ := time.ParseDuration(s.nextArg()); time.Sleep(d) },
}

func (s *txnScript) createTopics() {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version, req.TimeoutMillis = 5, 10_000
	for len(s.words) > 0 {
		t := kmsg.NewCreateTopicsRequestTopic()
		t.Topic, t.NumPartitions, t.ReplicationFactor = s.nextPrefixedArg(), 1, 1
		req.Topics = append(req.Topics, t)
	}
	for _, t := range s.roundTrip(req).(*kmsg.CreateTopicsResponse).Topics {
		s.printLine("%s", errorCodeName(t.ErrorCode))
	}
	time.Sleep(500 * time.Millisecond) // Apache Kafka responds before the topic is ready.
}

func (s *txnScript) findCoordinator() {
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.Version = s.requestVersion()
	if s.nextArg() == "transaction" {
		req.CoordinatorType = 1
	}
	req.CoordinatorKey = s.nextPrefixedArg()
	req.CoordinatorKeys = []string{req.CoordinatorKey}
	code := func(r kmsg.Response) int16 {
		resp := r.(*kmsg.FindCoordinatorResponse)
		if req.Version >= 4 {
			return resp.Coordinators[0].ErrorCode
		}
		return resp.ErrorCode
	}
	s.printLine("%s", errorCodeName(code(s.roundTripWithRetry(req, code))))
}

func initProducerErrorCode(r kmsg.Response) int16 { return r.(*kmsg.InitProducerIDResponse).ErrorCode }

func (s *txnScript) initProducerRequest() *kmsg.InitProducerIDRequest {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version = s.requestVersion()
	if id := s.nextArg(); id != "null" {
		id = s.addPrefix(id)
		req.TransactionalID = &id
	}
	req.TransactionTimeoutMillis = int32(s.intOption("timeout", 60_000))
	was := scriptProducer{-1, -1}
	if w, ok := s.named["was"]; ok {
		was = s.parseProducer(w)
	}
	req.ProducerID, req.ProducerEpoch = was.id, was.epoch
	return req
}

func (s *txnScript) init() {
	r := s.roundTrip(s.initProducerRequest()).(*kmsg.InitProducerIDResponse)
	s.printLine("%s %s", errorCodeName(r.ErrorCode), s.saveAndFormatProducer(r.ProducerID, r.ProducerEpoch))
}

// initProducerWithRetry sends InitProducerId, and repeats it until the previous transaction has ended.
func (s *txnScript) initProducerWithRetry() {
	r := s.roundTripWithRetry(s.initProducerRequest(), initProducerErrorCode).(*kmsg.InitProducerIDResponse)
	s.printLine("%s %s", errorCodeName(r.ErrorCode), s.saveAndFormatProducer(r.ProducerID, r.ProducerEpoch))
}

func (s *txnScript) addPartitions() {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.Version = s.requestVersion()
	id, p := s.nextPrefixedArg(), s.parseProducer(s.nextArg())
	req.TransactionalID, req.ProducerID, req.ProducerEpoch = id, p.id, p.epoch
	tx := kmsg.NewAddPartitionsToTxnRequestTransaction()
	tx.TransactionalID, tx.ProducerID, tx.ProducerEpoch = id, p.id, p.epoch
	tx.VerifyOnly = s.intOption("only", 0) == 1
	for len(s.words) > 0 {
		topic := s.nextPrefixedArg()
		req.Topics = append(req.Topics, kmsg.AddPartitionsToTxnRequestTopic{Topic: topic, Partitions: []int32{0}})
		tx.Topics = append(tx.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: topic, Partitions: []int32{0}})
	}
	req.Transactions = append(req.Transactions, tx)
	resp := s.roundTrip(req).(*kmsg.AddPartitionsToTxnResponse)
	codes := map[string]string{}
	for _, t := range resp.Topics {
		codes[t.Topic] = errorCodeName(t.Partitions[0].ErrorCode)
	}
	for _, tx := range resp.Transactions {
		for _, t := range tx.Topics {
			codes[t.Topic] = errorCodeName(t.Partitions[0].ErrorCode)
		}
	}
	line := errorCodeName(resp.ErrorCode)
	for _, t := range req.Topics { // Apache Kafka returns the topics in any order.
		line += " " + codes[t.Topic]
	}
	s.printLine("%s", line)
}

func (s *txnScript) addOffsets() {
	req := kmsg.NewPtrAddOffsetsToTxnRequest()
	req.Version, req.TransactionalID = s.requestVersion(), s.nextPrefixedArg()
	p := s.parseProducer(s.nextArg())
	req.ProducerID, req.ProducerEpoch, req.Group = p.id, p.epoch, s.nextPrefixedArg()
	s.printLine("%s", errorCodeName(s.roundTrip(req).(*kmsg.AddOffsetsToTxnResponse).ErrorCode))
}

func (s *txnScript) produce() {
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis = s.requestVersion(), -1, 5000
	if id := s.nextPrefixedArg(); id != "" {
		req.TransactionID = &id
	}
	p := s.parseProducer(s.nextArg())
	var seq int32
	if _, err := fmt.Sscan(s.nextArg(), &seq); err != nil {
		s.t.Fatal(err)
	}
	part := kmsg.NewProduceRequestTopicPartition()
	part.Records = singleRecordBatch(p, seq, s.nextArg() == "txn")
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: s.nextPrefixedArg(), Partitions: []kmsg.ProduceRequestTopicPartition{part}}}
	r := s.roundTrip(req).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	line := errorCodeName(r.ErrorCode)
	if r.ErrorCode == 0 {
		line += fmt.Sprintf(" offset=%d", r.BaseOffset)
	} else {
		line += fmt.Sprintf(" start=%d message=%v", r.LogStartOffset, r.ErrorMessage != nil)
	}
	s.printLine("%s", line)
}

func (s *txnScript) commitOffset() {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.Version, req.TransactionalID = s.requestVersion(), s.nextPrefixedArg()
	p := s.parseProducer(s.nextArg())
	req.ProducerID, req.ProducerEpoch, req.Group = p.id, p.epoch, s.nextPrefixedArg()
	req.Generation, req.MemberID = int32(s.intOption("gen", -1)), s.named["member"]
	part := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	part.Offset = 1
	metadata := strings.Repeat("m", int(s.intOption("metadata", 0)))
	part.Metadata = &metadata
	req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: s.nextPrefixedArg(), Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{part}}}
	s.printLine("%s", errorCodeName(s.roundTrip(req).(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode))
}

func (s *txnScript) endTxn() {
	req := kmsg.NewPtrEndTxnRequest()
	req.Version, req.TransactionalID = s.requestVersion(), s.nextPrefixedArg()
	p := s.parseProducer(s.nextArg())
	req.ProducerID, req.ProducerEpoch, req.Commit = p.id, p.epoch, s.nextArg() == "commit"
	r := s.roundTripWithRetry(req, func(r kmsg.Response) int16 { return r.(*kmsg.EndTxnResponse).ErrorCode }).(*kmsg.EndTxnResponse)
	line := errorCodeName(r.ErrorCode)
	if req.Version >= 5 {
		line += " " + s.saveAndFormatProducer(r.ProducerID, r.ProducerEpoch)
	}
	s.printLine("%s", line)
}

func (s *txnScript) writeMarkers() {
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.Version = s.requestVersion()
	p := s.parseProducer(s.nextArg())
	m := kmsg.NewWriteTxnMarkersRequestMarker()
	m.ProducerID, m.ProducerEpoch, m.Committed = p.id, p.epoch, s.nextArg() == "commit"
	m.CoordinatorEpoch, m.TransactionVersion = int32(s.intOption("coordinator", -1)), int8(s.intOption("tv", 0))
	for len(s.words) > 0 {
		m.Topics = append(m.Topics, kmsg.WriteTxnMarkersRequestMarkerTopic{Topic: s.nextPrefixedArg(), Partitions: []int32{0}})
	}
	req.Markers = []kmsg.WriteTxnMarkersRequestMarker{m}
	codes := map[string]string{}
	for _, t := range s.roundTrip(req).(*kmsg.WriteTxnMarkersResponse).Markers[0].Topics {
		codes[t.Topic] = errorCodeName(t.Partitions[0].ErrorCode)
	}
	var line []string
	for _, t := range m.Topics {
		line = append(line, codes[t.Topic])
	}
	s.printLine("%s", strings.Join(line, " "))
}

func (s *txnScript) describeTransactions() {
	req := kmsg.NewPtrDescribeTransactionsRequest()
	for len(s.words) > 0 {
		req.TransactionalIDs = append(req.TransactionalIDs, s.nextPrefixedArg())
	}
	for _, st := range s.roundTrip(req).(*kmsg.DescribeTransactionsResponse).TransactionStates {
		if st.ErrorCode != 0 {
			s.printLine("%s %q", errorCodeName(st.ErrorCode), st.State)
			continue
		}
		s.printLine("%s %q %s timeout=%d started=%v topics=%d", errorCodeName(st.ErrorCode), st.State,
			s.saveAndFormatProducer(st.ProducerID, st.ProducerEpoch), st.TimeoutMillis, st.StartTimestamp > 0, len(st.Topics))
	}
}

// listTransactions sends ListTransactions and prints how many of this script's transactional ids it returns.
func (s *txnScript) listTransactions() {
	req := kmsg.NewPtrListTransactionsRequest()
	req.Version, req.DurationFilterMillis = s.requestVersion(), s.intOption("longer", -1)
	if states := s.named["states"]; states != "" {
		req.StateFilters = strings.Split(states, ",")
	}
	if like, ok := s.named["like"]; ok {
		like = s.prefix + like
		req.TransactionalIDPattern = &like
	}
	r := s.roundTrip(req).(*kmsg.ListTransactionsResponse)
	n := 0
	for _, st := range r.TransactionStates {
		if strings.HasPrefix(st.TransactionalID, s.prefix) {
			n++
		}
	}
	s.printLine("%s unknown=%v listed=%d", errorCodeName(r.ErrorCode), r.UnknownStateFilters, n)
}
