package sim

import (
	"bytes"
	"slices"

	"github.com/moldau-broker/moldau/logstore/aside"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// This file has the rule for truncations: what a replica cuts off of the records that were ever committed is kept aside.

var keptAside = newCoveragePoint("a replica keeps committed records aside")

// forgottenBatches returns the batches of a replica that were committed, and that a later leader has lacked.
func (p *process) forgottenBatches(k partitionIndex) (found []batch.Batch) {
	log, ok := p.log(k)
	var forgotten []batch.Batch
	for _, lost := range p.w.history.parts[k].losses {
		forgotten = append(forgotten, lost.batches...)
	}
	for _, want := range forgotten {
		if !ok || want.BaseOffset() < log.LocalStartOffset() {
			continue
		}
		for b, err := range log.Batches(want.BaseOffset(), want.NextOffset()) {
			if err == nil && bytes.Equal(b, want) {
				found = append(found, want)
			}
		}
	}
	return found
}

// checkKeptAside gets what forgottenBatches has returned before a truncation.
func (p *process) checkKeptAside(k partitionIndex, had []batch.Batch) {
	log, ok := p.log(k)
	if !ok || len(had) == 0 || p.hasOfflineDisk() || p.w.now() < p.fullUntil[log.Store().Dir()] {
		return
	}
	var kept []byte
	shelf := log.Store().Aside()
	for _, tail := range shelf.Tails() {
		for c, err := (aside.Chunk{}), error(nil); !c.IsLast; kept = append(kept, c.Batches...) {
			c, err = shelf.Read(tail.ID, c.Next, 1<<20)
			must(err)
		}
	}
	cut := slices.DeleteFunc(had, func(b batch.Batch) bool { return b.NextOffset() <= log.EndOffset() })
	for _, b := range cut {
		if !bytes.Contains(kept, b) {
			failInvariant("kept aside", "node %d has cut off the committed offset %d of %s, and has not kept it", p.id, b.BaseOffset(), parts[k])
		}
	}
	if len(cut) > 0 {
		p.w.countCoverage(keptAside)
	}
}
