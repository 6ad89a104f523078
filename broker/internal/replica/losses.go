package replica

import (
	"math"
	"slices"

	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/logstore"
)

// StoredLosses are ranges of offsets that leaders have given up, as the metadata has them.
type StoredLosses []logreport.Loss

// reachBeyond reports whether records were given up behind an offset.
func (s StoredLosses) reachBeyond(offset int64) bool {
	return slices.ContainsFunc(s, func(l logreport.Loss) bool { return l.To > offset })
}

func (s StoredLosses) contain(offset int64) bool {
	return slices.ContainsFunc(s, func(l logreport.Loss) bool { return l.From <= offset && offset < l.To })
}

// StoredLosses returns what any leader of the partition has given up, unless the log start offset has passed it.
func (p *Partition) StoredLosses() StoredLosses {
	all := (*p.opt.salvager.stored.Load())[p.partitionID()]
	return slices.DeleteFunc(slices.Clone(all), func(l logreport.Loss) bool { return l.To <= p.LogStartOffset() })
}

// Losses returns the ranges in which compaction does not explain an offset without a batch. Without compaction that is
// everywhere, because a repair of the metadata can take a stored loss.
func (p *Partition) Losses() (gaps []logstore.Hole) {
	for _, l := range p.StoredLosses() {
		gaps = append(gaps, logstore.Hole{From: l.From, To: l.To})
	}
	if !p.log.MayBeCompacted() {
		gaps = append(gaps, logstore.Hole{To: math.MaxInt64})
	}
	return gaps
}
