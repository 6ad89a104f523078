package follow

import (
	"fmt"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// SourceReport is what a Moldau source says about the records that it no longer has. With any other source, the partition
// must infer that from its last batch and from the time that it has been behind.
type SourceReport struct {
	// Truncations lists the leaders that may have begun without some committed records.
	Truncations metadata.Truncations
	// DeletionsEnd is the offset after the last tombstone or transaction marker that compaction has removed, or 0.
	DeletionsEnd int64
}

// checkTruncations reports whether copying may resume, and stops the partition if the source has lost records that were copied.
//
// A truncation is a point at which a new leader of the source may have dropped records. It concerns only records that were copied
// before it happened, and the local log does not show which those are.
//
// For example, a truncation at offset 100 is harmless for a log that ends at 90. Once that log has grown to 120, the same truncation
// would look like a loss to the next leader. So copying resumes only after the coordinator has stored that the truncation was
// checked.
//
// A source that is itself a mirror copies its lost records again. So with such a source, copying also resumes once the local log's
// last batch is back there, and the partition then needs `moldau mirror verify`. records is the source's response to a fetch of
// that batch, or nil.
func (p *Partition) checkTruncations(log Log, records []byte) (bool, Effects) {
	switch {
	case p.report == nil || p.report.Truncations.NewestEpoch() < p.checkedBelow:
		return true, Effects{}
	case p.history == nil && (p.checkedBelow == 0 || p.conflict.reason == ""):
		return false, p.waitForHistory()
	case p.checkedBelow == 0: // No leader has copied from this source yet, so its earlier truncations do not concern this log.
		return true, Effects{}
	}
	lastEpoch := int32(mirrorstate.Unknown)
	if p.last.end == log.End {
		lastEpoch = p.last.leaderEpoch
	}
	for _, t := range p.report.Truncations {
		switch {
		case t.Epoch < p.checkedBelow || log.isEmpty():
		case t.Removes(lastEpoch, log.End):
			// If no history has arrived yet, the source may be a mirror. The wait below then asks for the history.
			if mayCopyAgain := p.isChained || p.historyAt.IsZero(); !mayCopyAgain || !beginsWith(records, log.Last) {
				return false, p.diverge(fmt.Sprintf("the source has lost records that were copied; its log ended at offset %d, and the mirror's ends at %d", t.End, log.End))
			}
			if !p.mustCompare {
				p.askForComparison()
			}
			if p.awaitsStoredComparison(log) {
				return false, p.waitForHistory()
			}
		case p.history != nil && p.history.Cleanup == mirrorstate.Compacted && t.End < p.history.GapsBelow:
			p.loseReplacements()
		}
	}
	p.wantsCheckedBelow = p.report.Truncations.NewestEpoch() + 1
	return false, p.waitForHistory()
}

// beginsWith reports whether the first batch in records is the batch ours, which may be nil. Compaction may have removed records
// from either of them.
func beginsWith(records []byte, ours batch.Batch) bool {
	theirs, _, err := parseBatch(records)
	switch {
	case err != nil || ours == nil:
		return false
	case isSameEmptiedBatch(ours, theirs):
		return true
	}
	at, err := findDifference(ours, theirs)
	return err == nil && at < 0 && shareARecord(ours, theirs)
}
