package txn

import (
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/tagged"
)

// OpenTxn is a transaction that is open in a partition, as the partition's leader sees it.
type OpenTxn struct {
	Topic       string `json:"topic"`
	Partition   int32  `json:"partition"`
	LeaderEpoch int32  `json:"leader_epoch"`
	ProducerID  int64  `json:"producer_id"`
	Epoch       int16  `json:"epoch"`
	// BeginsEpoch is true if no earlier transaction of the epoch has written to the partition.
	BeginsEpoch bool `json:"begins_epoch,omitempty"`
	// OutcomeUnknown is true if the partition may have lost records or the marker of the transaction.
	OutcomeUnknown bool `json:"doubted,omitempty"`
	// Superseded is true if the producer has gone on to a later transaction.
	Superseded bool `json:"superseded,omitempty"`
}

// Inquiry asks a shard whether open transactions hang, and how they must end. A partition does not know the
// transactional id of a producer, so its leader asks all shards. The reply is a []Verdict, one for each transaction.
type Inquiry struct {
	Txns []OpenTxn `json:"txns"`
	// Binding makes the shard write a record before it replies, so a replaced coordinator cannot reply. The shard also
	// makes sure that it never commits a transaction for which it replies Abort. Only binding verdicts may end a transaction.
	Binding bool `json:"binding,omitempty"`
}

// Verdict says what becomes of an open transaction. Other brokers get its number.
type Verdict int8

// The verdicts of a shard. If shards disagree, the highest counts.
const (
	NotMine  Verdict = iota // The shard does not know the producer id.
	Abort                   // No marker will come, and nothing proves a commit.
	Commit                  // No marker will come, and the transaction was committed.
	Leave                   // The coordinator will write the marker.
	AskAgain                // There is no verdict yet.
)

// answerInquiry handles an Inquiry.
func (s *Shard) answerInquiry(t coordinator.RequestID, in Inquiry) {
	owners := make(map[int64]string, len(in.Txns))
	for _, open := range in.Txns {
		owners[open.ProducerID] = ""
	}
	claim := func(producerID int64, id string) {
		if _, asked := owners[producerID]; asked {
			owners[producerID] = id
		}
	}
	for id, e := range s.ids {
		claim(e.producerID, id)
		for _, o := range e.history {
			claim(o.producerID, id)
		}
	}
	verdicts := make([]Verdict, len(in.Txns))
	var retiring []string
	for i, open := range in.Txns {
		switch id := owners[open.ProducerID]; {
		case open.LeaderEpoch < s.cfg.LeaderEpoch(open.Topic, open.Partition):
			verdicts[i] = AskAgain // The marker may have gone to the new leader.
		case id != "":
			e, mustRetire := *s.ids[id], false
			if _, isDistrusted := s.distrusted[id]; isDistrusted { // The record of its retirement may wait for this verdict.
				e.history = e.history.afterLoss()
			}
			if verdicts[i], mustRetire = e.judge(open); mustRetire && in.Binding {
				retiring = append(retiring, id)
			}
		}
	}
	for _, id := range retiring { // Last, because a staged state has the history from before its record.
		s.retire(s.lookupTxnState(id))
	}
	if in.Binding {
		s.confirmLeadership()
	}
	s.reply(t, verdicts)
}

// confirmLeadership makes the replies of this step wait for the commit of a record, which a coordinator that has been
// replaced cannot get.
func (s *Shard) confirmLeadership() {
	if len(s.eff.Records) == 0 {
		s.appendRecord(coordinator.Record{Key: txnStateRecordKey("")}) // Deletes an id that cannot exist.
	}
}

// judge returns the verdict on a transaction of one of e's producer ids. mustRetire says that the producer could
// otherwise go on, and commit the rest of the transaction.
func (e *transactionalIDState) judge(t OpenTxn) (_ Verdict, mustRetire bool) {
	isCurrent := e.producerID == t.ProducerID
	listed := isCurrent && e.containsPartition(t.Topic, t.Partition)
	switch {
	case listed && e.status == ongoing && e.epoch == t.Epoch:
		if !t.OutcomeUnknown {
			return Leave, false
		}
		// The transaction may lack records, or the open records may be of an earlier one with the same epoch.
	case listed && e.status == prepareCommit && e.epochOfRecords() == t.Epoch:
		if t.OutcomeUnknown && e.history.mayBeAborted(t, e.clientVersion < epochBump) {
			return Abort, false // The marker would commit both transactions.
		}
		return Leave, false
	case e.history.provesCommit(t):
		return Commit, false
	case listed && e.status == prepareAbort && e.epoch >= t.Epoch:
		return Leave, false
	}
	return Abort, isCurrent && e.epoch <= t.Epoch
}

// epochOfRecords returns the epoch with which the producer has written a transaction that is being committed.
func (t *transaction) epochOfRecords() int16 {
	if t.clientVersion >= epochBump {
		return t.epoch - 1
	}
	return t.epoch
}

// ShardAnswer is what became of an Inquiry at one partition of __transaction_state.
type ShardAnswer struct {
	Verdicts []Verdict `json:"verdicts"` // Nil if there was no reply.
	// Foreign is true if the partition's leader answers no inquiries, because it is Apache Kafka.
	Foreign bool `json:"-"`
}

// Conclude returns the verdict on each transaction, which is never NotMine. answers must have an entry for every
// partition of __transaction_state.
func (in Inquiry) Conclude(answers []ShardAnswer) []Verdict {
	verdicts := make([]Verdict, len(in.Txns))
	var foreign, silent bool
	for _, a := range answers {
		switch {
		case a.Foreign:
			foreign = true
		case len(a.Verdicts) != len(verdicts):
			silent = true
		default:
			for i, v := range a.Verdicts {
				verdicts[i] = max(verdicts[i], v)
			}
		}
	}
	for i, t := range in.Txns {
		switch {
		case verdicts[i] != NotMine:
		case silent:
			verdicts[i] = AskAgain
		case foreign && !t.Superseded:
			verdicts[i] = Leave
		default:
			verdicts[i] = Abort
		}
	}
	return verdicts
}

// BrokerInquiry is an Inquiry for the shards that one broker leads. The answer is a []ShardAnswer in the same order.
type BrokerInquiry struct {
	Inquiry

	Shards []int32 `json:"shards"`
}

// InquiryField and AnswersField are the tagged fields of ListTransactions that carry a BrokerInquiry and its answer.
const (
	InquiryField tagged.Field[BrokerInquiry] = tagged.TxnInquiry
	AnswersField tagged.Field[[]ShardAnswer] = tagged.TxnInquiry
)
