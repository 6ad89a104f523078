package api

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

// produceAbortable is the first Produce version that supports TRANSACTION_ABORTABLE. produceAdd is
// the first version in which the partition leader adds partitions to the transaction.
const (
	produceAbortable = 11
	produceAdd       = 12
)

// ensurePartitionsInTxn asks the transaction coordinator to add the partitions of a Produce request
// to the transaction, or to verify that they are in it. The only error it returns is ctx.Err().
//
// Adding fails while the coordinator is still completing the previous transaction. The broker then
// retries for a while, which is faster than making the client send the records again. The first waits are
// short, because the markers usually need only a few syncs.
func (p *produceOperation) ensurePartitionsInTxn(ctx context.Context, body inMemoryRequestBody) error {
	verify, parts := p.findTransactionalBatches(body)
	if len(parts) == 0 {
		return nil
	}
	mode := txnVerificationModeForVersion(p.q.version, produceAbortable, produceAdd)
	var until time.Time
	var backoff func(attempts int) time.Duration
	for attempts := 1; ; attempts++ {
		if err := p.env.ensurePartitionsInTxn(ctx, *p.q.txnID, verify, mode, parts); err != nil {
			return err
		}
		if mode != addPartitions || !hasConcurrentTransactionsError(parts) {
			break
		}
		if until.IsZero() {
			s := p.env.brokerSettings()
			until = time.Now().Add(s.DurationFromMillis("add.partitions.to.txn.retry.backoff.max.ms"))
			backoff = retry.Doubling(time.Millisecond, s.DurationFromMillis("add.partitions.to.txn.retry.backoff.ms"))
		}
		if !time.Now().Before(until) {
			break
		}
		if err := retry.Sleep(ctx, backoff(attempts)); err != nil {
			return err
		}
	}
	p.txnPartitions = make(map[topicPartition]*txnPartitionToVerify, len(parts))
	for i := range parts {
		p.txnPartitions[topicPartition{parts[i].topic, parts[i].n}] = &parts[i]
	}
	return nil
}

// catchUpTimeout is how long a retried batch waits for the controller. The producer then retries again.
const catchUpTimeout = 5 * time.Second

// mayTrustDuplicate reports whether this broker may acknowledge a transactional batch that its log seems to have already.
//
// Without KIP-890, the epoch stays the same after an abort, and librdkafka can give the sequence numbers of an aborted
// batch to new records. Only the abort marker tells the two apart, and a leader that has been replaced may lack it. Such a
// leader cannot commit a new batch, but a duplicate needs no follower. So the broker first catches up with the controller.
// If that ends its leadership, the wait for the commit fails.
func (p *produceOperation) mayTrustDuplicate(ctx context.Context) bool {
	if p.q.version >= produceAdd {
		return true
	}
	if p.caughtUp == nil {
		controller := p.env.Controller
		p.caughtUp = sync.OnceValue(func() error {
			ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
			defer cancel()
			return controller.CatchUp(ctx)
		})
	}
	err := p.caughtUp()
	// Only a controller of Apache Kafka denies a node that request, and CatchUp logs it. Rejecting the batch would
	// reject each retry forever, so the broker responds as Kafka does.
	return err == nil || errors.Is(err, kerr.ClusterAuthorizationFailed)
}

func hasConcurrentTransactionsError(parts []txnPartitionToVerify) bool {
	for i := range parts {
		if parts[i].code == kerr.ConcurrentTransactions.Code {
			return true
		}
	}
	return false
}

// findTransactionalBatches scans the request for valid transactional batches. It returns the producer
// id and epoch of these batches, and those of their partitions that have a replica on this broker. It
// rejects the whole request if the batches have different producer ids or epochs.
func (p *produceOperation) findTransactionalBatches(body inMemoryRequestBody) (verify producer.TxnVerificationRequest, parts []txnPartitionToVerify) {
	r := newProduceRequestReader(&body, p.call.Version)
	var q produceRequest
	first := true
	for topics := r.readHeader(&q); topics > 0 && r.err == nil; topics-- {
		t := r.readTopic()
		topic, refusal := p.lookupTopic(&t)
		use := func(index int32, records []byte) {
			if refusal != 0 || index < 0 || int(index) >= len(topic.Partitions) || p.q.checkRecords(records) != nil {
				return
			}
			b, _, _ := batch.ParseFirstBatch(records) // checkRecords has already validated the batch.
			if !b.IsTransactional() || b.ProducerID() < 0 {
				return
			}
			if first {
				verify.ProducerID, verify.Epoch, first = b.ProducerID(), b.ProducerEpoch(), false
			}
			if verify.ProducerID != b.ProducerID() || verify.Epoch != b.ProducerEpoch() {
				p.rejectRemainingPartitions(kerr.InvalidProducerIDMapping.Code, "the request has transactional batches of more than one producer or epoch")
			}
			if r, err := p.localReplica(topic, index); err == nil && !config.IsCoordinatorTopic(topic.Name) {
				parts = append(parts, txnPartitionToVerify{topic: topic.Name, n: index, replica: r, seq: b.BaseSequence()})
			}
		}
		for i := 0; i < t.parts && r.err == nil; i++ {
			r.readPartition(use)
		}
		r.skipTaggedFields()
	}
	if p.refusal != 0 {
		return verify, nil
	}
	return verify, parts
}

// newTxnVerificationErrorResult returns the result for a batch whose partition could not be added to the
// transaction. For retriable failures, it picks an error code that makes the client retry
// without refreshing its metadata.
func newTxnVerificationErrorResult(c int16, mode txnVerificationMode) produceResult {
	say := func(code int16, text string) produceResult {
		res := newProduceErrorResult(code)
		res.message = &text
		return res
	}
	again := func() produceResult {
		return say(kerr.NotEnoughReplicas.Code, "the coordinator of the transaction did not confirm the partition: "+kerr.TypedErrorForCode(c).Message)
	}
	switch c {
	case kerr.NetworkException.Code, kerr.CoordinatorLoadInProgress.Code, kerr.CoordinatorNotAvailable.Code, kerr.NotCoordinator.Code:
		return again()
	case kerr.ConcurrentTransactions.Code:
		if mode != addPartitions {
			return again()
		}
	case kerr.InvalidTxnState.Code:
		return say(c, "the partition is not in the transaction")
	}
	return newProduceErrorResult(c)
}

// txnVerificationMode says whether the broker adds partitions to a transaction or only verifies that the
// producer has added them (KIP-890). The request version determines the mode.
type txnVerificationMode int8

const (
	// verifyPlain only verifies that the producer has added the partitions to the transaction.
	// It is for producers that do not support TRANSACTION_ABORTABLE.
	verifyPlain txnVerificationMode = iota
	// verifyAbortable only verifies that the producer has added the partitions to the transaction. It
	// is for producers that support TRANSACTION_ABORTABLE.
	verifyAbortable
	// addPartitions makes the partition leaders add the partitions to the transaction.
	addPartitions
)

// txnVerificationModeForVersion returns the txnVerificationMode for a request version. The parameter
// abortable is the API's first version that supports TRANSACTION_ABORTABLE. The parameter add is the
// first version in which the broker, not the producer, adds partitions to the transaction.
func txnVerificationModeForVersion(version, abortable, add int16) txnVerificationMode {
	switch {
	case version >= add:
		return addPartitions
	case version >= abortable:
		return verifyAbortable
	}
	return verifyPlain
}

// txnPartitionToVerify is a partition that must be part of a transaction before the broker appends to it.
type txnPartitionToVerify struct {
	topic   string
	n       int32
	replica *replica.Partition
	seq     int32 // The sequence of the first batch, or -1.

	// guard and code hold the result of the check with the transaction coordinator. If code is 0,
	// guard is the token that permits the append (KIP-890). Otherwise code is the Kafka error code.
	guard producer.VerificationGuard
	code  int16
}

// ensurePartitionsInTxn asks the transaction coordinator to add partitions to a transaction, or to
// verify that they are in it. It skips partitions in which the transaction is already open. It stores
// the result for each partition in parts. The only possible error is ctx.Err().
func (e *HandlerEnv) ensurePartitionsInTxn(ctx context.Context, id string, verify producer.TxnVerificationRequest, mode txnVerificationMode, parts []txnPartitionToVerify) error {
	if mode != addPartitions && !e.brokerSettings().Bool("transaction.partition.verification.enable") {
		for i := range parts {
			parts[i].guard = producer.Trusted
		}
		return nil
	}
	verify.EpochBump = mode == addPartitions
	in := kmsg.NewAddPartitionsToTxnRequestTransaction()
	in.TransactionalID, in.ProducerID, in.ProducerEpoch = id, verify.ProducerID, verify.Epoch
	in.VerifyOnly = mode != addPartitions
	now := time.Now()
	byTopic := make(map[string]int)
	for i := range parts {
		p := &parts[i]
		verify.FirstSequence = p.seq
		var err error
		p.guard, err = p.replica.StartTxnVerification(now, verify)
		if p.code = errorCodeOf(err); p.code != 0 || p.guard == producer.NoGuard {
			continue
		}
		t, ok := byTopic[p.topic]
		if !ok {
			t = len(in.Topics)
			byTopic[p.topic] = t
			in.Topics = append(in.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: p.topic})
		}
		in.Topics[t].Partitions = append(in.Topics[t].Partitions, p.n)
	}
	if len(in.Topics) == 0 {
		return nil // The transaction is open in all partitions already.
	}
	out, err := e.addTxnPartitionsAtCoordinator(ctx, txn.AddPartitionsRequest{AddPartitionsToTxnRequestTransaction: in, ClientVersion: 2})
	if err != nil {
		return err
	}
	codes := make(map[topicPartition]int16)
	for _, t := range out.Topics {
		for _, p := range t.Partitions {
			codes[topicPartition{t.Topic, p.Partition}] = p.ErrorCode
		}
	}
	for i := range parts {
		p := &parts[i]
		if p.code == 0 && p.guard != producer.NoGuard {
			p.code = txnErrorCodeForProducer(codes[topicPartition{p.topic, p.n}], mode)
		}
	}
	return nil
}

// txnErrorCodeForProducer converts the coordinator's error code to the code sent to the producer.
// PRODUCER_FENCED becomes INVALID_PRODUCER_EPOCH, from which the producer can recover. Codes
// that the request version does not support are replaced.
func txnErrorCodeForProducer(c int16, mode txnVerificationMode) int16 {
	switch {
	case c == kerr.ProducerFenced.Code:
		return kerr.InvalidProducerEpoch.Code
	case c == kerr.TransactionAbortable.Code && mode == verifyPlain:
		return kerr.InvalidTxnState.Code
	}
	return c
}
