package controller

import (
	"cmp"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/internal/tagged/logreport"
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
	// No record has the epoch without a leader. No checksum covers the epoch of a batch, so only the epoch before it counts.
	if len(l.Epochs) > 0 && l.LastEpoch() >= p.LeaderEpoch {
		byRecord = lineage{(&logreport.Log{Epochs: l.Epochs[1:]}).LastEpoch(), -1}
	}
	if byISR, isKnown := p.lastInSync(l); isKnown && byISR.compare(byRecord) > 0 {
		return byISR
	}
	return byRecord
}

// lastInSync returns when a log has left the ISR and the ELR, or the present epochs.
func (p *Partition) lastInSync(l reportedLog) (_ lineage, isKnown bool) {
	if l.Lacking { // Its log may be an older copy, and not the one that was in sync.
		return lineage{}, false
	}
	if p.isComplete(l.broker) {
		return lineage{p.LeaderEpoch, p.PartitionEpoch}, true
	}
	d, departed := p.departureOf(l.broker)
	return lineage{d.leaderEpoch, d.partitionEpoch}, departed
}

// bestLog returns the log that has the most committed records. logs must not be empty. Among equal logs it prefers that of the
// last leader, because that broker knows by itself whether anything is lost; see isLossless. Next it prefers the highest
// log start offset, because a replica with all records may still have missed a deletion.
func (p *Partition) bestLog(logs []reportedLog, lastLeader int32) reportedLog {
	logs = slices.Clone(logs)
	slices.SortStableFunc(logs, func(a, b reportedLog) int { return p.lineageOf(b).compare(p.lineageOf(a)) })
	best := logs[0]
	hasLed := func(l reportedLog) bool { return l.broker == lastLeader && !l.Lacking }
	// A log that lacks an epoch of the first choice may still agree with the second, so each choice is compared with all logs.
	for {
		i := slices.IndexFunc(logs, func(l reportedLog) bool {
			// The log with the latest lineage may have lost its end, and another one may still have that end.
			isBetter := l.End > best.End || !l.Corrupt && (best.Corrupt || hasLed(l) || !hasLed(best) && l.Start > best.Start)
			return l != best && isBetter && p.covers(l, best)
		})
		if i < 0 {
			return best
		}
		best = logs[i]
	}
}

// covers reports whether a log has all committed records of another one.
func (p *Partition) covers(l, other reportedLog) bool {
	// The epochs may differ although the logs have not diverged. A replica that has copied across a gap, of compaction or of records
	// that were given up, has never seen the epochs in it.
	hasCommittedAll := l.HighWatermark >= other.End && l.LastEpoch() >= p.LastUncleanEpoch()
	return hasCommittedAll || commonEnd(&other.Log, &l.Log) == other.End && !p.mayBeOverruled(l, other)
}

// mayBeOverruled reports whether the end offset of an empty log may stem from before an unclean election, and the
// other log has later records. An empty log has no leader epoch that could show it.
func (p *Partition) mayBeOverruled(l, other reportedLog) bool {
	return len(l.Epochs) == 0 && max(p.lineageOf(l).leaderEpoch, 0) < min(p.LastUncleanEpoch(), other.LastEpoch())
}

// commonEnd returns the offset up to which two logs have the same records. Two records with the same offset and leader
// epoch are the same, and so are all records before them.
func commonEnd(a, b *logreport.Log) int64 {
	end := min(a.End, b.End)
	// One log may have deleted the records before end, or its report does not reach back that far. They were not newer than
	// those that it has.
	for _, pair := range [][2][]logreport.Epoch{{a.Epochs, b.Epochs}, {b.Epochs, a.Epochs}} {
		if x := pair[0]; len(x) > 0 {
			oldest := x[len(x)-1]
			for _, e := range pair[1] {
				if e.Epoch > oldest.Epoch && e.Start < oldest.Start {
					end = min(end, e.Start)
				}
			}
		}
	}
	for x, y := withUnseenEpochs(a.Epochs, b.Epochs), withUnseenEpochs(b.Epochs, a.Epochs); len(x) > 0 && len(y) > 0; {
		switch {
		case x[0].Epoch == y[0].Epoch: // First, because a corrupt range or a gap of compaction makes an epoch seem to begin later.
			return end
		case x[0].Start >= end && (y[0].Start < end || x[0].Epoch > y[0].Epoch):
			x = x[1:]
		case y[0].Start >= end:
			y = y[1:]
		default:
			end = max(x[0].Start, y[0].Start)
		}
	}
	return end
}

// withUnseenEpochs returns the epochs of a log, and those of another one that begin where the log has no batch to contradict them.
func withUnseenEpochs(own, other []logreport.Epoch) (all []logreport.Epoch) {
	for i, e := range own {
		for _, o := range other {
			if i > 0 && e.Epoch < o.Epoch && o.Epoch < own[i-1].Epoch && own[i-1].Start-e.Unseen <= o.Start && o.Start < own[i-1].Start {
				all = append(all, o)
			}
		}
		all = append(all, e)
	}
	return all
}
