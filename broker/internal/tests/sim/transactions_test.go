package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// transaction describes one transaction of a simulated producer. The transaction writes one batch to
// each data partition, and commits its own number as the offset of a group.
type transaction struct {
	id         string // The transactional ID, which is also the group ID.
	number     int64
	producerID int64
	epoch      int16

	commitSent, committed bool
	seen                  int // How many of its batches read_committed consumers have received.

	isOutcomeUnknown bool // See noteAbortsOfUnknownOutcomes.
}

func (t *transaction) String() string { return fmt.Sprintf("%s-%d", t.id, t.number) }

// txnProducer is a simulated transactional producer. It gets a new producer epoch for each
// transaction (KIP-890), unless simulation.sharesEpochs is set. It then works as librdkafka does.
type txnProducer struct {
	w          *simulation
	id         string
	ready      bool // It has a producer id and epoch.
	producerID int64
	epoch      int16
	sequence   int32 // Each transaction has one record in each partition.
	requests   int   // See send.
}

func (c *txnProducer) runTransaction(done func()) {
	if !c.ready {
		c.sequence = 0
		c.requestNextEpoch(&kmsg.InitProducerIDRequest{
			Version: 5, TransactionalID: &c.id, TransactionTimeoutMillis: 4000, ProducerID: -1, ProducerEpoch: -1,
		}, done)
		return
	}
	t := &transaction{id: c.id, number: int64(len(c.w.load.transactions)), producerID: c.producerID, epoch: c.epoch}
	c.w.load.transactions[t.String()] = t
	if !c.w.sharesEpochs {
		c.writePartitions(t, 0, done)
		return
	}
	add := txn.AddPartitionsRequest{}
	add.TransactionalID, add.ProducerID, add.ProducerEpoch = t.id, t.producerID, t.epoch
	for k := range offsetsPart + 1 {
		add.Topics = append(add.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: parts[k], Partitions: []int32{0}})
	}
	c.send(txnPart, func(at *process, reply func(requestOutcome)) {
		submitToShard(at, at.shards.txns, add, func(resp *kmsg.AddPartitionsToTxnResponseTransaction) { reply(outcomeOfAdd(resp)) })
	}, func(o requestOutcome) {
		if c.ready = o == success; c.ready {
			c.writePartitions(t, 0, done)
		} else {
			done()
		}
	})
}

// send is sendToLeader. With shared epochs, a request is dropped if it arrives after the producer has gone on. Nothing tells it from
// one of the next transaction, in Kafka neither; that is the reason for KIP-890.
func (c *txnProducer) send(k partitionIndex, serve func(at *process, reply func(requestOutcome)), done func(requestOutcome)) {
	isLate := c.nextRequest()
	c.w.sendToLeader(k, func(at *process, reply func(requestOutcome)) {
		if !isLate() {
			serve(at, reply)
		}
	}, done)
}

func (c *txnProducer) nextRequest() (isLate func() bool) {
	c.requests++
	number := c.requests
	return func() bool { return c.w.sharesEpochs && c.requests != number }
}

func outcomeOfAdd(resp *kmsg.AddPartitionsToTxnResponseTransaction) requestOutcome {
	if resp == nil {
		return retry
	}
	if code := resp.Topics[0].Partitions[0].ErrorCode; code != kerr.TransactionAbortable.Code {
		return outcomeOf(kerr.ErrorForCode(code))
	}
	return fenced
}

// writePartitions writes to partition k and the following ones, and then ends the transaction.
func (c *txnProducer) writePartitions(t *transaction, k partitionIndex, done func()) {
	b := newBatch(batch.HeaderFields{ProducerID: t.producerID, ProducerEpoch: t.epoch, BaseSequence: c.sequence, Transactional: true}, t.String(), 1)
	b = c.w.withKeys(k, b)
	c.send(k, func(at *process, reply func(requestOutcome)) {
		r := at.replica(k)
		at.addPartitionToTxn(t, r, c.sequence, reply, func(guard producer.VerificationGuard) {
			if k == offsetsPart {
				at.commitTxnOffset(t, guard, reply)
				return
			}
			at.produce(r, b, guard, reply)
		})
	}, func(o requestOutcome) {
		switch {
		case o != success:
			c.w.countCoverage(producerFenced)
			fallthrough
		case c.w.rand.IntN(30) == 0: // The application crashes.
			c.ready = false
			done()
		case k < offsetsPart:
			c.writePartitions(t, k+1, done)
		default:
			c.endTransaction(t, done)
		}
	})
}

func (c *txnProducer) endTransaction(t *transaction, done func()) {
	t.commitSent = c.w.rand.IntN(3) > 0
	version := int16(5)
	if c.w.sharesEpochs { // Only an epoch without an abort proves a commit.
		version, t.commitSent, c.sequence = 3, c.w.rand.IntN(15) > 0, c.sequence+1
	}
	c.requestNextEpoch(&kmsg.EndTxnRequest{
		Version: version, TransactionalID: t.id, ProducerID: t.producerID, ProducerEpoch: t.epoch, Commit: t.commitSent,
	}, func() {
		if t.committed = c.ready && t.commitSent; t.committed {
			c.w.countCoverage(txnCommitted)
		}
		done()
	})
}

// requestNextEpoch sends req, an InitProducerId or EndTxn request. It retries until the producer gets its
// next epoch or is fenced.
func (c *txnProducer) requestNextEpoch(req kmsg.Request, done func()) {
	isLate := c.nextRequest()
	callNode(c.w.clients, c.w.findLeader(txnPart), requestTraffic, func(at *process, reply func(kmsg.Response)) {
		if !isLate() {
			submitToShard(at, at.shards.txns, txn.ClientRequest{Body: req}, reply)
		}
	}, func(resp kmsg.Response) {
		code := kerr.RequestTimedOut.Code
		switch r := resp.(type) {
		case *kmsg.InitProducerIDResponse:
			code, c.producerID, c.epoch = r.ErrorCode, r.ProducerID, r.ProducerEpoch
		case *kmsg.EndTxnResponse:
			if code = r.ErrorCode; !c.w.sharesEpochs {
				c.producerID, c.epoch = r.ProducerID, r.ProducerEpoch
			}
		}
		if outcomeOf(kerr.ErrorForCode(code)) == retry {
			c.w.clients.after(retryPause, func() { c.requestNextEpoch(req, done) })
			return
		}
		c.w.tracef("producer %s: %T has code %d and epoch %d", c.id, resp, code, c.epoch)
		c.ready = code == 0
		done()
	})
}

// addPartitionToTxn imitates how a partition leader adds its partition to a transaction before the first append.
// It calls then on success, and fail otherwise.
func (p *process) addPartitionToTxn(t *transaction, r *replica.Partition, sequence int32, fail func(requestOutcome), then func(producer.VerificationGuard)) {
	v := producer.TxnVerificationRequest{ProducerID: t.producerID, Epoch: t.epoch, FirstSequence: sequence, EpochBump: !p.w.sharesEpochs}
	if partitionIndexOf(r) == offsetsPart {
		v.FirstSequence = -1
	}
	guard, err := r.StartTxnVerification(time.Now(), v)
	if err != nil {
		fail(outcomeOf(err))
		return
	}
	if guard == producer.NoGuard {
		then(guard)
		return
	}
	add := txn.AddPartitionsRequest{ClientVersion: 2}
	add.TransactionalID, add.ProducerID, add.ProducerEpoch, add.VerifyOnly = t.id, t.producerID, t.epoch, p.w.sharesEpochs
	add.Topics = []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: r.Topic(), Partitions: []int32{0}}}
	callNode(p, p.leaderOf(txnPart), requestTraffic, func(at *process, reply func(*kmsg.AddPartitionsToTxnResponseTransaction)) {
		submitToShard(at, at.shards.txns, add, reply)
	}, func(resp *kmsg.AddPartitionsToTxnResponseTransaction) {
		if o := outcomeOfAdd(resp); o != success {
			fail(o)
		} else {
			then(guard)
		}
	})
}

// commitTxnOffset imitates the broker's TxnOffsetCommit handler.
func (p *process) commitTxnOffset(t *transaction, guard producer.VerificationGuard, reply func(requestOutcome)) {
	req := &kmsg.TxnOffsetCommitRequest{
		Version: 5, TransactionalID: t.id, Group: t.id, ProducerID: t.producerID, ProducerEpoch: t.epoch, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: parts[0], Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: t.number}}}},
	}
	submitToShard(p, p.shards.groups, group.ClientRequest{Body: req, Guard: uint64(guard)}, func(resp *kmsg.TxnOffsetCommitResponse) {
		if resp == nil {
			reply(retry)
			return
		}
		reply(outcomeOf(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)))
	})
}

func (w *simulation) transactionOf(b batch.Batch) *transaction {
	it := b.Records(1 << 20)
	defer it.Close()
	it.Next()
	return w.load.transactions[string(it.Record().Value)]
}

// checkConsumedTxnBatch counts a transactional batch that a read_committed consumer has received. The run
// fails if the producer has not asked to commit that transaction.
func (w *simulation) checkConsumedTxnBatch(b batch.Batch) {
	t := w.transactionOf(b)
	// An incomplete leader needs a second accepted loss before the replicas agree again, which is out of scope.
	if !t.commitSent && (!w.history.hasLoss || w.scope == acceptedLoss && !w.history.parts[tablePart].hadIncompleteLeader) {
		failInvariant("atomic transactions", "a consumer reads %s, which its producer has not committed", t)
	}
	t.seen++
}

// checkTransactions checks that consumers have read each transaction completely or not at all, and
// that they have read every committed one. Call it after the consumers have read everything. It also
// starts requests that check the groups' offsets, so the simulation must keep running afterwards.
func (w *simulation) checkTransactions() {
	if w.history.hasLoss {
		return
	}
	offsets := map[string]int64{}
	for _, t := range slices.SortedFunc(maps.Values(w.load.transactions), func(a, b *transaction) int { return int(a.number - b.number) }) {
		switch {
		case t.isOutcomeUnknown:
			delete(offsets, t.id) // Its offset may or may not count.
		case t.seen == dataParts:
			offsets[t.id] = max(offsets[t.id], t.number)
		case t.seen > 0 || t.committed:
			failInvariant("atomic transactions", "consumers have read %d of %d batches of %s in epoch %d", t.seen, dataParts, t, t.epoch)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(offsets)) {
		w.load.busy++
		w.expectOffset(id, offsets[id], w.history.assigned[offsetsPart].LeaderEpoch, func() { w.load.busy-- })
	}
}
