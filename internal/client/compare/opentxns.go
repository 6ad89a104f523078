package compare

import "github.com/moldau-broker/moldau/protocol/batch"

// openTxns tracks the open transactions of a mirror. If one is open at a difference, only one cluster may have committed it. So a
// finding must begin at its first record, because the operator saves the records from the first finding on.
type openTxns struct {
	first      map[int64]int64 // The first offset of each producer's open transaction.
	isReported bool
}

// step processes the next batch of the mirror.
func (o *openTxns) step(b batch.Batch) {
	if _, isOpen := o.first[b.ProducerID()]; b.IsControl() {
		delete(o.first, b.ProducerID())
	} else if b.IsTransactional() && b.RecordCount() > 0 && !isOpen {
		o.first[b.ProducerID()] = b.BaseOffset()
	}
}

// reportOpenTxns reports the transactions that are open at the first difference. Those of later differences cannot begin earlier.
func (c *comparison) reportOpenTxns(at int64) {
	from := at
	for _, first := range c.mirrorTxns.first {
		from = min(from, first)
	}
	if from < at && !c.mirrorTxns.isReported {
		c.report(Finding{From: from, To: at, Text: "a transaction is open from here to a difference, so only one cluster may have committed it"})
	}
	c.mirrorTxns.isReported = true
}

// splitTxns finds a transaction that a local producer began, and whose marker was lost and copied back from a former mirror. The
// marker then has a mirrored producer id, so the transaction stays open, and a later marker decides it.
type splitTxns struct {
	openTxns

	found *Finding // The first such transaction, or nil.
}

// step processes the next batch of a mirror, before its producer id is reset.
func (s *splitTxns) step(b batch.Batch) {
	if s.first == nil {
		s.first = map[int64]int64{}
	}
	if first, isOpen := s.first[b.ProducerID()-batch.MirrorProducerStep]; isOpen && b.IsControl() && s.found == nil {
		s.found = &Finding{From: first, To: b.NextOffset(), Text: "in the mirror, this transaction ends with another producer id than it begins with, so it can get another outcome"}
	}
	s.openTxns.step(b)
}
