package controller

import (
	"cmp"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/protocol/tagged/logreport"
)

// This file decides which of several logs of a partition is the best one. recovery.go decides when to ask.

// reportedLog is the log of a replica that can lead.
type reportedLog struct {
	*logreport.Report

	broker int32
}

// lineage says up to when a log is known to have followed the partition's leaders. Of two logs that have diverged, the one
// with the later lineage has the committed records.
type lineage struct{ leaderEpoch, partitionEpoch int32 }

func (a lineage) compare(b lineage) int {
	return cmp.Or(cmp.Compare(a.leaderEpoch, b.leaderEpoch), cmp.Compare(a.partitionEpoch, b.partitionEpoch))
}

func (p *Partition) lineageOf(l reportedLog) lineage {
	// A record of an epoch proves more than a place in that epoch's ISR, which a replica keeps for a while without a fetch.
	byRecord := lineage{l.LastEpoch(), math.MaxInt32}
	d, departed := p.departureOf(l.broker)
	byISR := lineage{d.leaderEpoch, d.partitionEpoch}
	if p.isComplete(l.broker) {
		byISR, departed = lineage{p.LeaderEpoch, p.PartitionEpoch}, true
	}
	// The log of a lacking replica may be an older copy, and not the one that was in sync.
	if departed && !l.Lacking && byISR.compare(byRecord) > 0 {
		return byISR
	}
	return byRecord
}

// bestLog returns the log that has the most committed records. logs must not be empty. Among equal logs it prefers that of the
// last leader, because only that broker can know that nothing is lost. Another one would fence the transactional producers.
func (p *Partition) bestLog(logs []reportedLog, lastLeader int32) reportedLog {
	logs = slices.Clone(logs)
	slices.SortStableFunc(logs, func(a, b reportedLog) int { return p.lineageOf(b).compare(p.lineageOf(a)) })
	best := logs[0]
	for _, l := range logs[1:] {
		// The log with the latest lineage may have lost its end, and another one may still have that end.
		isBetter := l.End > best.End || !l.Damaged && (best.Damaged || l.broker == lastLeader && !l.Lacking)
		if isBetter && commonEnd(&best.Log, &l.Log) == best.End {
			best = l
		}
	}
	return best
}

// commonEnd returns the offset up to which two logs have the same records. Two records with the same offset and leader
// epoch are the same, and so are all records before them.
func commonEnd(a, b *logreport.Log) int64 {
	end := min(a.End, b.End)
	for x, y := a.Epochs, b.Epochs; len(x) > 0 && len(y) > 0; {
		switch {
		case x[0].Start >= end:
			x = x[1:]
		case y[0].Start >= end:
			y = y[1:]
		case x[0].Epoch == y[0].Epoch:
			return end
		default:
			end = max(x[0].Start, y[0].Start)
		}
	}
	return end // One log has deleted the records before end, or its report does not reach back that far.
}
