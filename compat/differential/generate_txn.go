package differential

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var transactionActions = []weightedFuzzAction{
	{kmsg.EndTxn, 8, (*requestGenerator).generateTransaction},
	{kmsg.InitProducerID, 3, (*requestGenerator).generateRandomInitProducerID},
	{kmsg.AddPartitionsToTxn, 2, (*requestGenerator).generateRandomAddPartitionsToTxn},
	{kmsg.AddOffsetsToTxn, 2, (*requestGenerator).generateRandomAddOffsetsToTxn},
	{kmsg.TxnOffsetCommit, 3, (*requestGenerator).generateRandomTxnOffsetCommit},
	{kmsg.EndTxn, 3, (*requestGenerator).generateRandomEndTxn},
	{kmsg.DescribeTransactions, 2, (*requestGenerator).generateDescribeTransactions},
	{kmsg.ListTransactions, 2, (*requestGenerator).generateListTransactions},
}

// generateTransaction adds the requests of one transaction to the test case. It randomly omits
// some of them.
func (g *requestGenerator) generateTransaction() {
	name := g.randomTransactionalProducer()
	for range 1 + g.IntN(2) {
		place := g.randomTopicPartition()
		if g.oneInNChance(2) {
			g.generateAddPartitionsToTxn(name, []topicPartition{place}, 0)
		}
		g.generateTransactionalProduce(name, place)
	}
	if g.oneInNChance(4) {
		if g.oneInNChance(2) {
			g.generateAddOffsetsToTxn(name, pickRandom(g, groupNames...), 0)
		}
		g.generateTxnOffsetCommit(name, pickRandom(g, groupNames...), 0)
	}
	if !g.oneInNChance(4) {
		g.generateEndTxn(name, g.oneInNChance(2), 0)
	}
}

// randomTransactionalProducer picks a random transactional producer, and adds an InitProducerId request if
// the producer is not initialized yet.
func (g *requestGenerator) randomTransactionalProducer() string {
	name := pickRandom(g, transactionalNames...)
	if !g.began[name] {
		g.began[name] = true
		g.generateInitProducerID(name, name, 0)
	}
	return name
}

func (g *requestGenerator) generateTransactionalProduce(name string, place topicPartition) {
	b := g.randomBatch()
	if !g.oneInNChance(3) {
		b.fault = faultNone
	}
	b.producer, b.txn = name, !g.oneInNChance(15)
	if g.oneInNChance(12) {
		b.sequence = pickRandom(g, int32(-1), 1, -int32(b.count))
	}
	if g.oneInNChance(15) {
		b.epoch = pickRandom(g, int16(-1), 1)
	}
	id := name
	if g.oneInNChance(20) {
		id = pickRandom(g, "x0", "x1", "x9")
	}
	txn := &id
	if g.oneInNChance(20) {
		txn = nil
	}
	g.generateProduce(-1, txn, []topicPartition{place}, []batchSpec{b}, newProducerSequenceUpdater(b, place))
}

// generateInitProducerID adds an InitProducerId request to the test case. Sometimes the request includes
// the producer's current ID and epoch, possibly with a deliberate off-by-one error.
func (g *requestGenerator) generateInitProducerID(name, transactional string, timeout int32) {
	owns, off := transactional != "" && g.oneInNChance(4), int16(g.randomOffByOneError())
	timeout = cmp.Or(timeout, 60000)
	g.appendRequestStep(kmsg.InitProducerID, func(v *brokerState, version int16) kmsg.Request {
		req := &kmsg.InitProducerIDRequest{TransactionTimeoutMillis: timeout, ProducerID: -1, ProducerEpoch: -1}
		if transactional != "" {
			req.TransactionalID = new(v.addTestCasePrefix(transactional))
		}
		if p, ok := v.producers[name]; ok && owns && version >= 3 {
			req.ProducerID, req.ProducerEpoch = p.id, p.epoch+off
		}
		return req
	}, func(v *brokerState, resp kmsg.Response) {
		if r := resp.(*kmsg.InitProducerIDResponse); r.ErrorCode == 0 {
			v.setProducer(name, r.ProducerID, r.ProducerEpoch)
		}
	})
}

func (g *requestGenerator) generateRandomInitProducerID() {
	if g.oneInNChance(10) {
		g.generateInitProducerID("x0", "!", 0)
		return
	}
	switch {
	case g.oneInNChance(10):
		g.generateInitProducerID("x0", "x0", pickRandom(g, int32(-1), 1_000_000_000, 1))
	case g.oneInNChance(3):
		name := pickRandom(g, idempotentNames...)
		g.began[name] = true
		g.generateInitProducerID(name, "", 0)
	default:
		name := pickRandom(g, transactionalNames...)
		g.began[name] = true
		g.generateInitProducerID(name, name, 0)
	}
}

// randomEpochDelta returns a value to add to a producer epoch: usually 0, and occasionally 1 or -1 to
// make the epoch wrong.
func (g *requestGenerator) randomEpochDelta() int16 {
	if g.oneInNChance(6) {
		return pickRandom(g, int16(-1), 1)
	}
	return 0
}

func (g *requestGenerator) generateRandomAddPartitionsToTxn() {
	g.generateAddPartitionsToTxn(g.randomTransactionalProducer(), g.randomTopicPartitions(3), g.randomEpochDelta())
}

func (g *requestGenerator) generateAddPartitionsToTxn(name string, places []topicPartition, off int16) {
	verify, stranger := g.oneInNChance(6), g.oneInNChance(30)
	g.appendRequestStep(kmsg.AddPartitionsToTxn, func(v *brokerState, version int16) kmsg.Request {
		p := v.producerByName(name)
		if stranger {
			p.id = strangerProducer
		}
		req := kmsg.NewPtrAddPartitionsToTxnRequest()
		if version < 4 {
			req.TransactionalID, req.ProducerID, req.ProducerEpoch = v.addTestCasePrefix(name), p.id, p.epoch+off
			for _, topic := range distinctTopics(places) {
				t := kmsg.AddPartitionsToTxnRequestTopic{Topic: v.addTestCasePrefix(topic), Partitions: partitionsOfTopic(places, topic)}
				req.Topics = append(req.Topics, t)
			}
			return req
		}
		txn := kmsg.AddPartitionsToTxnRequestTransaction{TransactionalID: v.addTestCasePrefix(name), ProducerID: p.id, ProducerEpoch: p.epoch + off, VerifyOnly: verify}
		for _, topic := range distinctTopics(places) {
			t := kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: v.addTestCasePrefix(topic), Partitions: partitionsOfTopic(places, topic)}
			txn.Topics = append(txn.Topics, t)
		}
		req.Transactions = append(req.Transactions, txn)
		return req
	}, nil)
}

func (g *requestGenerator) generateRandomAddOffsetsToTxn() {
	g.generateAddOffsetsToTxn(g.randomTransactionalProducer(), pickRandom(g, groupNames...), g.randomEpochDelta())
}

func (g *requestGenerator) generateAddOffsetsToTxn(name, group string, off int16) {
	g.appendRequestStep(kmsg.AddOffsetsToTxn, func(v *brokerState, _ int16) kmsg.Request {
		p := v.producerByName(name)
		return &kmsg.AddOffsetsToTxnRequest{TransactionalID: v.addTestCasePrefix(name), ProducerID: p.id, ProducerEpoch: p.epoch + off, Group: v.addTestCasePrefix(group)}
	}, nil)
}

func (g *requestGenerator) generateRandomTxnOffsetCommit() {
	g.generateTxnOffsetCommit(g.randomTransactionalProducer(), pickRandom(g, groupNames...), g.randomEpochDelta())
}

func (g *requestGenerator) generateTxnOffsetCommit(name, group string, off int16) {
	places, offset := g.randomTopicPartitions(2), g.Int64N(20)
	as, generation := "", g.randomOffByOneError()
	if g.oneInNChance(3) {
		as = pickRandom(g, memberNames...)
	}
	g.appendRequestStep(kmsg.TxnOffsetCommit, func(v *brokerState, version int16) kmsg.Request {
		p := v.producerByName(name)
		req := kmsg.NewPtrTxnOffsetCommitRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = v.addTestCasePrefix(name), p.id, p.epoch+off, v.addTestCasePrefix(group)
		req.Generation = -1
		if as != "" && version >= 3 {
			m := v.groupMemberByName(group, as)
			req.MemberID, req.Generation = m.id, m.generation+generation
		}
		for _, topic := range distinctTopics(places) {
			t := kmsg.NewTxnOffsetCommitRequestTopic()
			t.Topic, t.TopicID = v.topicNameOrID(topic, version >= 6)
			for _, n := range partitionsOfTopic(places, topic) {
				tp := kmsg.TxnOffsetCommitRequestTopicPartition{Partition: n, Offset: offset, LeaderEpoch: -1}
				t.Partitions = append(t.Partitions, tp)
			}
			req.Topics = append(req.Topics, t)
		}
		return req
	}, nil)
}

func (g *requestGenerator) generateRandomEndTxn() {
	g.generateEndTxn(g.randomTransactionalProducer(), g.oneInNChance(2), g.randomEpochDelta())
}

func (g *requestGenerator) generateEndTxn(name string, commit bool, off int16) {
	again := g.oneInNChance(10)
	version := g.randomAPIVersion(kmsg.EndTxn)
	build := func(v *brokerState, _ int16) kmsg.Request {
		p := v.producerByName(name)
		return &kmsg.EndTxnRequest{TransactionalID: v.addTestCasePrefix(name), ProducerID: p.id, ProducerEpoch: p.epoch + off, Commit: commit}
	}
	learn := func(v *brokerState, resp kmsg.Response) {
		if r := resp.(*kmsg.EndTxnResponse); r.ErrorCode == 0 && version >= 5 {
			v.setProducer(name, r.ProducerID, r.ProducerEpoch)
		}
	}
	g.appendRequestStepAtVersion(kmsg.EndTxn, version, build, learn)
	if again {
		g.appendRequestStepAtVersion(kmsg.EndTxn, version, build, learn)
	}
}

func (g *requestGenerator) generateDescribeTransactions() {
	names := removeDuplicates(randomList(g, 2, func() string { return pickRandom(g, "x0", "x1", "x0", "x9") }))
	if g.oneInNChance(15) {
		names = append(names, "!")
	}
	g.appendRequestStep(kmsg.DescribeTransactions, func(v *brokerState, _ int16) kmsg.Request {
		return &kmsg.DescribeTransactionsRequest{TransactionalIDs: v.addTestCasePrefixes(names)}
	}, nil)
}

func (g *requestGenerator) generateListTransactions() {
	var states []string
	if g.oneInNChance(3) {
		states = randomList(g, 2, func() string {
			return pickRandom(g, "Ongoing", "CompleteCommit", "CompleteAbort", "Empty", "PrepareCommit", "ongoing", "Odd")
		})
	}
	var of string
	if g.oneInNChance(4) {
		of = pickRandom(g, transactionalNames...)
	}
	duration := pickRandom(g, int64(-1), -1, 0, 1_000_000)
	pattern := pickRandom(g, "", "", ".*x0", "[", "none")
	g.appendRequestStep(kmsg.ListTransactions, func(v *brokerState, version int16) kmsg.Request {
		req := &kmsg.ListTransactionsRequest{StateFilters: states, DurationFilterMillis: -1}
		if of != "" {
			req.ProducerIDFilters = []int64{v.producerByName(of).id}
		}
		if version >= 1 {
			req.DurationFilterMillis = duration
		}
		if version >= 2 && pattern != "" {
			req.TransactionalIDPattern = &pattern
		}
		return req
	}, nil)
}
