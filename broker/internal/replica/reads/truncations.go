package reads

import (
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Truncations returns where the partition may have lost committed records. The replica must lead. The list includes the
// replica's own truncation even before the controller has stored it.
func Truncations(p *replica.Partition) metadata.Truncations {
	c := p.Condition()
	var list metadata.Truncations
	if c.StoredTruncations != nil {
		list = *c.StoredTruncations
	}
	// The metadata can know the epoch of a loss without its offsets: the leader of that epoch failed before it reported them,
	// or ran Moldau 0.3.0. The log's leader epochs then still tell where that epoch began.
	if lost := c.StoredLossEpoch; lost > max(list.NewestEpoch(), 0) && (c.Truncation == nil || c.Truncation.Epoch != lost) {
		if last, end := p.Log().EndOffsetForEpoch(lost - 1); end >= 0 {
			list = list.With(metadata.Truncation{Epoch: lost, LastEpoch: last, End: end, FirstOpen: end})
		}
	}
	if c.Truncation != nil {
		list = list.With(*c.Truncation)
	}
	return list
}
