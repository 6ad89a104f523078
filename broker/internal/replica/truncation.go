package replica

import "github.com/moldau-broker/moldau/protocol/metadata"

// describeTruncation describes the log of a leader that begins the given epoch and may lack committed records. The caller
// must call it before the first append of the epoch.
func (p *Partition) describeTruncation(epoch int32) *metadata.Truncation {
	end := p.log.EndOffset()
	t := &metadata.Truncation{Epoch: epoch, LastEpoch: -1, End: end, FirstOpen: end}
	if end > p.log.StartOffset() {
		t.LastEpoch = min(p.log.EpochForOffset(end-1), epoch-1)
	}
	for _, open := range p.log.OpenTransactions() {
		t.FirstOpen = min(t.FirstOpen, max(open.TxnFirst, 0))
	}
	return t
}
