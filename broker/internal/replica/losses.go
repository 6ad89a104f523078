package replica

import (
	"math"
	"slices"

	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/logstore"
)

// StoredLosses returns what any leader of the partition has given up, unless the log start offset has passed it.
func (p *Partition) StoredLosses() StoredLosses {
	all := (*p.opt.losses.stored.Load())[p.ID()]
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

// LostSinceStartup returns the ranges that the replica has given up in this process, unless the log start offset has passed them.
func (m *Manager) LostSinceStartup(p *Partition) []logstore.Hole {
	return m.opt.losses.recentFrom(p.ID(), p.LogStartOffset())
}
