package replica

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/logstore"
)

// This file describes the logs of partitions without a leader, so that the controller can elect the best one.

// noteLeader keeps Manager.leaderless up to date. Call it after the replica has adopted the metadata of p.
func (a *metadataImageApplier) noteLeader(t *controller.Topic, p *controller.Partition) {
	l, key := &a.m.leaderless, logstore.PartitionDir{Topic: t.Name, Partition: p.ID}
	isListed := p.Leader < 0 && slices.Contains(p.Replicas, a.m.opt.NodeID)
	if isListed && len(p.Replicas) == 1 {
		replica, err := a.m.Partition(t.Name, p.ID)
		isListed = err == nil && replica.Condition().LacksRecords()
	}
	l.Lock()
	defer l.Unlock()
	if !isListed {
		delete(l.byName, key)
		return
	}
	if was, ok := l.byName[key]; !ok || was.TopicID != t.ID || was.LeaderEpoch != p.LeaderEpoch {
		l.byName[key], a.hasNewReports = logreport.Report{TopicID: t.ID, Partition: p.ID, LeaderEpoch: p.LeaderEpoch}, true
	}
}

// forgetTopic is for a deleted topic.
func (l *leaderlessReplicas) forgetTopic(topic string) {
	l.Lock()
	defer l.Unlock()
	maps.DeleteFunc(l.byName, func(key logstore.PartitionDir, _ logreport.Report) bool { return key.Topic == topic })
}

// LogReports describes this broker's logs of the partitions that have no leader. The caller repeats them to the
// controller while isNeeded is true.
func (m *Manager) LogReports() (reports []logreport.Report, isNeeded bool) {
	m.leaderless.Lock()
	all := maps.Clone(m.leaderless.byName)
	m.leaderless.Unlock()
	for key, r := range all {
		p, err := m.Partition(key.Topic, key.Partition)
		if r.Unreadable = err != nil || p.Err() != nil; r.Unreadable || p.describeLog(&r) {
			reports = append(reports, r)
		}
	}
	slices.SortFunc(reports, func(a, b logreport.Report) int {
		return cmp.Or(bytes.Compare(a.TopicID[:], b.TopicID[:]), cmp.Compare(a.Partition, b.Partition))
	})
	return reports, len(all) > 0
}

// describeLog completes r. It returns false if the replica is no longer the one that r names, or if its disk does not answer.
func (p *Partition) describeLog(r *logreport.Report) bool {
	if !p.lockOwnerOrGiveUp() {
		return false
	}
	defer p.owner.Unlock()
	if p.owner.closed || p.id != r.TopicID || p.view.Load().LeaderEpoch != r.LeaderEpoch {
		return false
	}
	c := p.Condition()
	r.Dir, r.Kept, r.Whole, r.Start = p.Dir().ID, p.keptAtStart, c.IsWhole(), p.log.StartOffset()
	// Compaction sees only committed records, and its horizon is synced before the log has a gap. The high watermark is stored later.
	compacted := min(p.log.Horizon().Values, p.log.EndOffset())
	isUnverified := c.IsUnverifiedAt(p.log.EndOffset())
	r.Log = logreport.Log{
		End: p.log.EndOffset(), HighWatermark: max(p.log.HighWatermark(), compacted),
		Corrupt: c.IsCorrupt || p.owner.state.IsIncomplete() || isUnverified, Unverified: isUnverified,
		MayLackSegments: c.IsUnverified && p.log.MayBeCompacted(),
		Lacking:         c.LacksRecords(), Purged: p.log.StartOffset() == p.log.EndOffset() && p.log.Size() > 0,
	}
	ranges := append(p.log.CorruptRanges(), p.opt.losses.recentFrom(p.ID(), p.log.StartOffset())...)
	// Not LastEpoch, because a leader's epoch is in the log before it has a record.
	for end := r.End; end > 0 && len(r.Epochs) < logreport.MaxEpochs; {
		epoch := p.log.EpochForOffset(end - 1)
		if epoch < 0 {
			break
		}
		_, start := p.log.EndOffsetForEpoch(epoch - 1)
		start = max(min(start, end-1), 0)
		r.Epochs = append(r.Epochs, logreport.Epoch{Epoch: epoch, Start: start, Unseen: end - p.log.EndOfSeenBatches(start, end, ranges)})
		end = start
	}
	return true
}
