package txn

import (
	"slices"
)

// maxOutcomes bounds the history of one transactional id. One entry covers any number of commits in a row.
const maxOutcomes = 16

// history says which transactions of a transactional id were committed, oldest first. A partition that has lost a
// marker asks for that. Replay derives it from the records, so it reaches back only as far as compaction has left them.
// A history is never modified in place.
type history []outcome

// outcome describes the ended transactions whose records have the epochs first to last. With an epoch for each
// transaction (KIP-890), only commits are listed. With the older protocol, an entry has all transactions of one epoch.
type outcome struct {
	producerID  int64
	first, last int16

	sharedEpoch bool // The older protocol. Only then the other fields are set.
	hasAbort    bool
	lacksStart  bool              // Compaction has removed the first transactions of the epoch.
	lacksEnd    bool              // The log may have lost the last ones.
	committed   []TopicPartitions // The partitions of the commits.
}

// after returns the history after a record has changed the state of an id. from is nil for its first record.
func (h history) after(from *transactionalIDState, to *transaction) history {
	wasOngoing := from != nil && from.status == ongoing && from.producerID == to.producerID
	switch {
	case to.isCommittingOrCommitted() && to.clientVersion >= epochBump && to.prevProducerID == noID:
		h = h.withCommit(to.producerID, to.epoch-1)
	case wasOngoing && to.isPreparingCommitOrAbort() && (to.clientVersion < epochBump || h.find(from.producerID, from.epoch) >= 0):
		h = h.withSharedEpoch(from, to)
	}
	if to.isRetired() {
		return h.afterLoss()
	}
	return h
}

// afterLoss returns the history of a log that may have lost its newest records.
func (h history) afterLoss() history {
	h = slices.Clone(h)
	for i := range h {
		h[i].lacksEnd = h[i].sharedEpoch
	}
	return h
}

func (h history) withCommit(producerID int64, epoch int16) history {
	if n := len(h) - 1; n >= 0 && h[n].producerID == producerID && !h[n].sharedEpoch && (h[n].last == epoch || h[n].last == epoch-1) {
		run := h[n]
		run.last = epoch
		return h[:n].with(run)
	}
	return h.with(outcome{producerID: producerID, first: epoch, last: epoch})
}

func (h history) withSharedEpoch(open *transactionalIDState, ended *transaction) history {
	o := outcome{producerID: open.producerID, first: open.epoch, last: open.epoch, sharedEpoch: true, lacksStart: !open.sawInit}
	if i := h.find(open.producerID, open.epoch); i >= 0 {
		o, h = h[i], h[:i]
	}
	if ended.isCommittingOrCommitted() {
		o.committed = mergeTopicPartitions(o.committed, ended.topics)
	} else {
		o.hasAbort = true
	}
	return h.with(o)
}

func (h history) with(o outcome) history {
	return append(slices.Clip(h[max(0, len(h)+1-maxOutcomes):]), o)
}

func (h history) find(producerID int64, epoch int16) int {
	return slices.IndexFunc(h, func(o outcome) bool { return o.producerID == producerID && o.first <= epoch && epoch <= o.last })
}

// provesCommit reports whether an open transaction was committed for certain.
func (h history) provesCommit(t OpenTxn) bool {
	i := h.find(t.ProducerID, t.Epoch)
	if i < 0 {
		return false
	}
	o := h[i]
	if !o.sharedEpoch {
		return true
	}
	// The records may be of any transaction of the epoch, so all must be commits. The epoch's first transaction in the
	// partition cannot be later than one that the log has.
	return !o.hasAbort && !o.lacksStart && (!o.lacksEnd || t.BeginsEpoch) && containsPartition(o.committed, t.Topic, t.Partition)
}

// mayBeAborted reports whether the records of an open transaction may have the same epoch as an aborted one. sharedEpoch
// says whether the producer uses the older protocol. Compaction may then have removed the abort.
func (h history) mayBeAborted(t OpenTxn, sharedEpoch bool) bool {
	i := h.find(t.ProducerID, t.Epoch)
	if i < 0 {
		return sharedEpoch
	}
	return h[i].hasAbort || h[i].lacksStart
}
