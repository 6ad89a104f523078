package differential

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

var transactionActions = []action{
	{kmsg.EndTxn, 8, (*generator).transaction},
	{kmsg.InitProducerID, 3, (*generator).initProducerID},
	{kmsg.AddPartitionsToTxn, 2, (*generator).addPartitions},
	{kmsg.AddOffsetsToTxn, 2, (*generator).addOffsets},
	{kmsg.TxnOffsetCommit, 3, (*generator).txnOffsetCommit},
	{kmsg.EndTxn, 3, (*generator).endTxn},
	{kmsg.DescribeTransactions, 2, (*generator).describeTransactions},
	{kmsg.ListTransactions, 2, (*generator).listTransactions},
}

// transaction adds most of the requests of a valid transaction to the test case.
func (g *generator) transaction() {
	name := g.randomTransactionalProducer()
	for range 1 + g.IntN(2) {
		place := g.randomTopicPartition()
		if g.oneIn(2) {
			g.addPartitionsToTxn(name, []topicPartition{place}, 0)
		}
		g.produceTransactional(name, place)
	}
	if g.oneIn(4) {
		if g.oneIn(2) {
			g.addOffsetsToTxn(name, pick(g, groupNames...), 0)
		}
		g.addTxnOffsetCommitRequest(name, pick(g, groupNames...), 0)
	}
	if !g.oneIn(4) {
		g.addEndTxnRequest(name, g.oneIn(2), 0)
	}
}

// randomTransactionalProducer picks a random transactional producer, and adds an InitProducerId request if
// the producer is not initialized yet.
func (g *generator) randomTransactionalProducer() string {
	name := pick(g, transactionalNames...)
	if !g.began[name] {
		g.began[name] = true
		g.initProducer(name, name, 0)
	}
	return name
}

func (g *generator) produceTransactional(name string, place topicPartition) {
	b := g.randomBatch()
	if !g.oneIn(3) {
		b.fault = faultNone
	}
	b.producer, b.txn = name, !g.oneIn(15)
	if g.oneIn(12) {
		b.sequence = pick(g, int32(-1), 1, -int32(b.count))
	}
	if g.oneIn(15) {
		b.epoch = pick(g, int16(-1), 1)
	}
	id := name
	if g.oneIn(20) {
		id = pick(g, "x0", "x1", "x9")
	}
	txn := &id
	if g.oneIn(20) {
		txn = nil
	}
	g.produce(-1, txn, []topicPartition{place}, []batch{b}, advanceSequenceOnSuccess(b, place))
}

// initProducer adds an InitProducerId request to the test case. Sometimes the request includes
// the producer's current ID and epoch, possibly with a deliberate off-by-one error.
func (g *generator) initProducer(name, transactional string, timeout int32) {
	owns, off := transactional != "" && g.oneIn(4), int16(g.randomOffByOne())
	if timeout == 0 {
		timeout = 60000
	}
	g.addRequest(kmsg.InitProducerID, func(v *view, version int16) kmsg.Request {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = timeout, -1, -1
		if transactional != "" {
			id := v.resolveName(transactional)
			req.TransactionalID = &id
		}
		if p, ok := v.producers[name]; ok && owns && version >= 3 {
			req.ProducerID, req.ProducerEpoch = p.id, p.epoch+off
		}
		return req
	}, func(v *view, resp kmsg.Response) {
		if r := resp.(*kmsg.InitProducerIDResponse); r.ErrorCode == 0 {
			v.setProducer(name, r.ProducerID, r.ProducerEpoch)
		}
	})
}

func (g *generator) initProducerID() {
	if g.oneIn(10) {
		g.initProducer("x0", "!", 0)
		return
	}
	if g.oneIn(10) {
		g.initProducer("x0", "x0", pick(g, int32(-1), 1_000_000_000, 1))
		return
	}
	if g.oneIn(3) {
		name := pick(g, idempotentNames...)
		g.began[name] = true
		g.initProducer(name, "", 0)
		return
	}
	name := pick(g, transactionalNames...)
	g.began[name] = true
	g.initProducer(name, name, 0)
}

// randomEpochDelta returns a value to add to a producer epoch: usually 0, and occasionally 1 or -1 to
// make the epoch wrong.
func (g *generator) randomEpochDelta() int16 {
	if g.oneIn(6) {
		return pick(g, int16(-1), 1)
	}
	return 0
}

func (g *generator) addPartitions() {
	g.addPartitionsToTxn(g.randomTransactionalProducer(), g.randomTopicPartitions(3), g.randomEpochDelta())
}

func (g *generator) addPartitionsToTxn(name string, places []topicPartition, off int16) {
	verify, stranger := g.oneIn(6), g.oneIn(30)
	g.addRequest(kmsg.AddPartitionsToTxn, func(v *view, version int16) kmsg.Request {
		p := v.producer(name)
		if stranger {
			p.id = strangerProducer
		}
		req := kmsg.NewPtrAddPartitionsToTxnRequest()
		if version < 4 {
			req.TransactionalID, req.ProducerID, req.ProducerEpoch = v.resolveName(name), p.id, p.epoch+off
			for _, topic := range distinctTopics(places) {
				t := kmsg.NewAddPartitionsToTxnRequestTopic()
				t.Topic, t.Partitions = v.resolveName(topic), partitionsOfTopic(places, topic)
				req.Topics = append(req.Topics, t)
			}
			return req
		}
		txn := kmsg.NewAddPartitionsToTxnRequestTransaction()
		txn.TransactionalID, txn.ProducerID, txn.ProducerEpoch, txn.VerifyOnly = v.resolveName(name), p.id, p.epoch+off, verify
		for _, topic := range distinctTopics(places) {
			t := kmsg.NewAddPartitionsToTxnRequestTransactionTopic()
			t.Topic, t.Partitions = v.resolveName(topic), partitionsOfTopic(places, topic)
			txn.Topics = append(txn.Topics, t)
		}
		req.Transactions = append(req.Transactions, txn)
		return req
	}, nil)
}

func (g *generator) addOffsets() {
	g.addOffsetsToTxn(g.randomTransactionalProducer(), pick(g, groupNames...), g.randomEpochDelta())
}

func (g *generator) addOffsetsToTxn(name, group string, off int16) {
	g.addRequest(kmsg.AddOffsetsToTxn, func(v *view, _ int16) kmsg.Request {
		p := v.producer(name)
		req := kmsg.NewPtrAddOffsetsToTxnRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = v.resolveName(name), p.id, p.epoch+off, v.resolveName(group)
		return req
	}, nil)
}

func (g *generator) txnOffsetCommit() {
	g.addTxnOffsetCommitRequest(g.randomTransactionalProducer(), pick(g, groupNames...), g.randomEpochDelta())
}

func (g *generator) addTxnOffsetCommitRequest(name, group string, off int16) {
	places, offset := g.randomTopicPartitions(2), g.Int64N(20)
	as, generation := "", g.randomOffByOne()
	if g.oneIn(3) {
		as = pick(g, memberNames...)
	}
	g.addRequest(kmsg.TxnOffsetCommit, func(v *view, version int16) kmsg.Request {
		p := v.producer(name)
		req := kmsg.NewPtrTxnOffsetCommitRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = v.resolveName(name), p.id, p.epoch+off, v.resolveName(group)
		req.Generation = -1
		if as != "" && version >= 3 {
			m := v.member(group, as)
			req.MemberID, req.Generation = m.id, m.generation+generation
		}
		for _, topic := range distinctTopics(places) {
			t := kmsg.NewTxnOffsetCommitRequestTopic()
			t.Topic = v.resolveName(topic)
			for _, n := range partitionsOfTopic(places, topic) {
				tp := kmsg.NewTxnOffsetCommitRequestTopicPartition()
				tp.Partition, tp.Offset, tp.LeaderEpoch = n, offset, -1
				t.Partitions = append(t.Partitions, tp)
			}
			req.Topics = append(req.Topics, t)
		}
		return req
	}, nil)
}

func (g *generator) endTxn() {
	g.addEndTxnRequest(g.randomTransactionalProducer(), g.oneIn(2), g.randomEpochDelta())
}

func (g *generator) addEndTxnRequest(name string, commit bool, off int16) {
	again := g.oneIn(10)
	version := g.randomVersion(kmsg.EndTxn)
	build := func(v *view, _ int16) kmsg.Request {
		p := v.producer(name)
		req := kmsg.NewPtrEndTxnRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = v.resolveName(name), p.id, p.epoch+off, commit
		return req
	}
	learn := func(v *view, resp kmsg.Response) {
		if r := resp.(*kmsg.EndTxnResponse); r.ErrorCode == 0 && version >= 5 {
			v.setProducer(name, r.ProducerID, r.ProducerEpoch)
		}
	}
	g.addRequestWithVersion(kmsg.EndTxn, version, build, learn)
	if again {
		g.addRequestWithVersion(kmsg.EndTxn, version, build, learn)
	}
}

func (g *generator) describeTransactions() {
	names := unique(randomList(g, 2, func() string { return pick(g, "x0", "x1", "x0", "x9") }))
	if g.oneIn(15) {
		names = append(names, "!")
	}
	g.addRequest(kmsg.DescribeTransactions, func(v *view, _ int16) kmsg.Request {
		req := kmsg.NewPtrDescribeTransactionsRequest()
		for _, n := range names {
			req.TransactionalIDs = append(req.TransactionalIDs, v.resolveName(n))
		}
		return req
	}, nil)
}

func (g *generator) listTransactions() {
	var states []string
	if g.oneIn(3) {
		states = randomList(g, 2, func() string {
			return pick(g, "Ongoing", "CompleteCommit", "CompleteAbort", "Empty", "PrepareCommit", "ongoing", "Odd")
		})
	}
	var of string
	if g.oneIn(4) {
		of = pick(g, transactionalNames...)
	}
	duration := pick(g, int64(-1), -1, 0, 1_000_000)
	pattern := pick(g, "", "", ".*x0", "[", "none")
	g.addRequest(kmsg.ListTransactions, func(v *view, version int16) kmsg.Request {
		req := kmsg.NewPtrListTransactionsRequest()
		req.StateFilters, req.DurationFilterMillis = states, -1
		if of != "" {
			req.ProducerIDFilters = []int64{v.producer(of).id}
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
