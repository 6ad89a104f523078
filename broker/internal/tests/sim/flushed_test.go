package sim

import (
	"strings"

	"github.com/moldau-broker/moldau/protocol/batch"
)

var flushedCommit = newCoveragePoint("a coordinator syncs for a flushed topic")

// isFlushed reports whether a topic has flush.messages=1 as its own setting.
func (w *simulation) isFlushed(topic string) bool {
	return w.seed%7 == 4 && w.backup == nil && !isTiered(w.seed) && !strings.HasPrefix(topic, "__")
}

// checkSynced is called for a batch that has just been committed. If the topics are flushed, no power cut may take their
// records, or those of the coordinators.
func (w *simulation) checkSynced(k partitionIndex, b batch.Batch) {
	if !w.isFlushed(parts[0]) {
		return
	}
	for _, id := range w.history.assigned[k].ISR {
		// A process that is starting does not know yet what the one before it has synced.
		if p := w.nodes[id-1].running; p.replica(k) != nil && p.confirmed {
			if log, ok := p.log(k); ok && log.FlushedOffset() < min(b.NextOffset(), log.EndOffset()) {
				failInvariant("flushed topics", "offset %d of %s is committed, but node %d has not synced it", b.BaseOffset(), parts[k], id)
			}
		}
	}
	if k == offsetsPart || k == txnPart {
		w.countCoverage(flushedCommit)
	}
}
