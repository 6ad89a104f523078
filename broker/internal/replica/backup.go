package replica

import (
	"cmp"
	"time"

	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Log returns the replica's log. The caller must only read it.
func (p *Partition) Log() *logstore.Log { return p.log }

// CommittedEnd returns the high watermark if this replica is the leader in the given epoch. It fails until the high
// watermark has reached the start of that epoch, because the previous leader may have committed more.
func (p *Partition) CommittedEnd(epoch int32) (int64, error) {
	hw := p.HighWatermark() // Read it first, so that the check below detects a leader change in between.
	if err := p.checkReadable(epoch, false); err != nil {
		return 0, err
	}
	if start := p.view.Load().EpochStart; hw < start {
		return 0, &OffsetNotAvailableError{HighWatermark: hw, EpochStart: start}
	}
	return hw, nil
}

// ForEachCommittedBatch calls visit for the checked batches from one offset up to an earlier result of CommittedEnd,
// until visit returns false. A batch is valid until visit returns. If ok is false, the replica has lost its
// leadership, so that the log may have been truncated and the batches must not be used.
func (p *Partition) ForEachCommittedBatch(epoch int32, from, to int64, visit func(batch.Batch) bool) (ok bool, err error) {
	for b, failed := range p.log.StoredBatches(from, to) {
		if err = failed; err != nil || !visit(b) {
			break
		}
	}
	p.handleDamage(time.Now(), err) // Corruption starts a repair, so that a later read can succeed.
	lost := p.checkReadable(epoch, false)
	return lost == nil, cmp.Or(lost, err)
}
