package script

import "slices"

// testTransactions tests committing and aborting transactions, committing offsets within a
// transaction, and fencing a producer.
func testTransactions(c Client, r *TestRun) {
	r.RequireNoError(c.CheckFeatureSupport("transactions"))
	source, topic, name := r.UniqueName("txn-in"), r.UniqueName("txn-out"), r.UniqueName("txn")
	r.RequireNoError(c.CreateTopic(source, 1, nil))
	r.RequireNoError(c.CreateTopic(topic, 1, nil))
	produce(r, c, source, makeNumberedRecords(10, "in", 1), ProducerOptions{})

	p, err := c.NewProducer(ProducerOptions{TransactionalID: name})
	r.RequireNoError(err)
	send := func(p Producer, records []Record) {
		r.RequireNoError(p.BeginTransaction())
		_, err := p.Send(topic, records)
		r.RequireNoError(err)
	}
	r.SetWaitReason("a first transaction")
	send(p, makeNumberedRecords(10, "committed", 1))
	r.RequireNoError(p.Commit())
	r.SetWaitReason("an aborted transaction")
	send(p, makeNumberedRecords(10, "aborted", 1))
	r.RequireNoError(p.Abort())

	committed := recordValues(makeNumberedRecords(10, "committed", 1))
	everything := append(slices.Clone(committed), recordValues(makeNumberedRecords(10, "aborted", 1))...)
	out := checkTxnOffsetCommit(c, r, p, send, source, name)
	committed = append(committed, out...)
	everything = append(append(everything, out...), "aborted-too-0")
	r.RequireEqual("read committed", recordValues(readTopic(r, c, topic, len(committed), 1, true)), committed)
	r.RequireEqual("read uncommitted", recordValues(readTopic(r, c, topic, len(everything), 1, false)), everything)

	r.SetWaitReason("a second producer with the same id")
	second, err := c.NewProducer(ProducerOptions{TransactionalID: name})
	r.RequireNoError(err)
	r.SetWaitReason("the first producer to be fenced")
	outcome := "not fenced"
	err = p.BeginTransaction()
	if err == nil {
		_, err = p.Send(topic, makeNumberedRecords(1, "fenced", 1))
	}
	if err == nil {
		err = p.Commit()
	}
	if err != nil {
		outcome = err.Error()
		if c.IsFencedError(err) {
			outcome = "fenced"
		}
	}
	r.RequireEqual("the first producer", outcome, "fenced")
	send(second, makeNumberedRecords(1, "second", 1))
	r.RequireNoError(second.Commit())
	r.RequireNoError(second.Close())
	_ = p.Close() // Close may return the fencing error again.
	committed = append(committed, "second-0")
	r.RequireEqual("read committed at last", recordValues(readTopic(r, c, topic, len(committed), 1, true)), committed)
}

// checkTxnOffsetCommit checks that a transaction can commit a consumer group's offsets. It
// commits one transaction and aborts a second one. It returns the values of the records that the
// committed transaction produced.
func checkTxnOffsetCommit(c Client, r *TestRun, p Producer, send func(Producer, []Record), source, name string) []string {
	at := func() int64 {
		offset, err := c.CommittedOffset(name, source, 0)
		r.RequireNoError(err)
		return offset
	}
	m, err := c.NewGroupConsumer(name, []string{source}, "classic")
	r.RequireNoError(err)
	got := pollRecords(r, m, 10, source)
	out := make([]Record, len(got))
	for i, record := range got {
		out[i] = Record{Value: append([]byte("out-"), record.Value...)}
	}
	r.SetWaitReason("a transaction with offsets")
	send(p, out)
	r.RequireNoError(p.SendOffsetToTransaction(m, name, source, 0, 7))
	r.RequireNoError(p.Commit())
	r.RequireNoError(m.Close())
	r.RequireEqual("offset committed in the transaction", at(), int64(7))

	r.SetWaitReason("an aborted transaction with offsets")
	m, err = c.NewGroupConsumer(name, []string{source}, "classic")
	r.RequireNoError(err)
	r.RequireEqual("where the group went on", recordOffsets(pollRecords(r, m, 3, source)), consecutiveOffsets(7, 10))
	send(p, makeNumberedRecords(1, "aborted-too", 1))
	r.RequireNoError(p.SendOffsetToTransaction(m, name, source, 0, 10))
	r.RequireNoError(p.Abort())
	r.RequireNoError(m.Close())
	r.RequireEqual("offset after the abort", at(), int64(7))
	return recordValues(out)
}
