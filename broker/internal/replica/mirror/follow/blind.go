package follow

import "time"

// Before Kafka 3.1 a fetch has only the name of a topic. The source may delete the topic and make it again between two fetches.

// timeToReplace is less than a source needs to fill a new log up to our end. A fetch from a shorter log fails.
func timeToReplace(log Log) time.Duration {
	const perRecord = time.Second / 5_000_000
	const twoElections = 5 * time.Second // Without leader epochs, those may replace only the end.
	return min(time.Duration(log.End), twoElections/perRecord) * perRecord
}

// batchHead has the offset, the size and the checksum of a batch, in each format.
type batchHead [21]byte

// noteNext takes the records that follow the log. A broker cuts its answer at any byte, so they mostly have a head.
func (p *Partition) noteNext(records []byte) {
	if len(records) >= len(p.next) {
		p.next = batchHead(records)
	}
}

// acceptRecords reports whether records that come without an anchor are of the same log. If not, the partition anchors.
func (p *Partition) acceptRecords(log Log, records []byte) bool {
	switch {
	case len(records) < len(p.next):
	case p.blind <= timeToReplace(log), batchHead(records) == p.next, p.sourceStart == log.End: // The last has no anchor.
		p.blind = 0
	default:
		// The anchor may come alone, as at the end of a segment. It then shows that this batch was of the same log.
		p.noteNext(records)
		p.beginAnchor()
		return false
	}
	return true
}

// hasStartFallen is the only sign of a new log if ours is empty. The start of one leader's log never falls.
func (p *Partition) hasStartFallen(log Log, start int64) bool {
	return p.continues(log) && log.isEmpty() && p.blind > 0 && 0 <= start && start < p.sourceStart
}

// Recheck makes an idle partition anchor if the source has had the time to replace its log by one with the same end.
// blind is as in Response. It reports whether the partition anchors.
func (p *Partition) Recheck(log Log, blind time.Duration) bool {
	isDue := p.IsIdle(log) && !log.isEmpty() && max(p.blind, blind) > timeToReplace(log)
	if isDue {
		p.beginAnchor()
	}
	return isDue
}

// RecheckAtRest makes an idle partition anchor before a planned promotion. If compaction has left nothing to compare, it goes on.
// Otherwise each run of the command would ask for another comparison.
func (p *Partition) RecheckAtRest(log Log) bool {
	if !p.IsIdle(log) || log.isEmpty() {
		return false
	}
	p.beginAnchor()
	p.isAtRest = true
	return true
}
