package follow

import "time"

// Before Kafka 3.1, a fetch names a topic without its id. This file detects that the source has recreated the topic between two fetches.

// timeToReplace returns a lower bound of the time that the source needs to recreate the topic and fill it up to the local log end.
// Within that time, a fetch from a recreated topic would fail as out of range, and so reveal it.
func timeToReplace(log Log) time.Duration {
	const perRecord = time.Second / 5_000_000
	const twoElections = 5 * time.Second // Without leader epochs, two elections can replace just the tail in this time.
	return min(time.Duration(log.End), twoElections/perRecord) * perRecord
}

// batchHead is the start of a batch. It includes the offset, the size and the checksum in every message format.
type batchHead [21]byte

// noteNext remembers the first bytes of records as the batch expected next. A response usually ends with a truncated piece of that batch.
func (p *Partition) noteNext(records []byte) {
	if len(records) >= len(p.next) {
		p.next = batchHead(records)
	}
}

// acceptRecords reports whether fetched records surely continue the log copied so far, and do not come from a topic that the source
// has recreated. If it returns false, the partition compares its last batch with the source's before it copies again.
func (p *Partition) acceptRecords(log Log, records []byte) bool {
	switch {
	case len(records) < len(p.next):
	// Accept the records in three cases: the source has had no time to replace its log, they begin with the batch that was expected
	// next, or the source's log starts at the local log end, so that there is no earlier batch to compare.
	case p.unobserved <= timeToReplace(log), batchHead(records) == p.next, p.sourceStart == log.End:
		p.unobserved = 0
	default:
		// Remember this batch, so that it is accepted once the log's last batch has matched, even if that response does not include it.
		p.noteNext(records)
		p.beginAnchor()
		return false
	}
	return true
}

// hasStartFallen reports whether the source's log start has moved back. If the local log is empty, nothing else reveals a recreated topic.
func (p *Partition) hasStartFallen(log Log, start int64) bool {
	return p.continues(log) && log.isEmpty() && p.unobserved > 0 && 0 <= start && start < p.sourceStart
}

// Recheck makes an idle partition compare its last batch with the source's again, if the source has had time to replace its log by one
// with the same end offset. unobserved is as in Response. It reports whether the partition will compare.
func (p *Partition) Recheck(log Log, unobserved time.Duration) bool {
	isDue := p.IsIdle(log) && !log.isEmpty() && max(p.unobserved, unobserved) > timeToReplace(log)
	if isDue {
		p.beginAnchor()
	}
	return isDue
}

// RecheckAtRest makes an idle partition compare its last batch with the source's again before a planned promotion. If compaction has
// removed that batch, the partition simply continues, because otherwise each attempt to promote would require a new `moldau mirror verify`.
func (p *Partition) RecheckAtRest(log Log) bool {
	if !p.IsIdle(log) || log.isEmpty() {
		return false
	}
	p.beginAnchor()
	p.isAtRest = true
	return true
}
