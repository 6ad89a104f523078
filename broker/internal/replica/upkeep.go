package replica

import (
	"context"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
)

// refreshEvery is how often Run checks whether retention has advanced a log start offset. The check
// is needed only so that fetch sessions report the new offset.
const refreshEvery = 5 * time.Second

// Run performs the Manager's periodic tasks until ctx ends. It runs log store maintenance every
// second, and checks for lagging followers at intervals of replica.lag.time.max.ms / 2. Each directory has
// its own goroutine, so a disk that hangs delays no other. That goroutine also calls onTick each second
// while its directory works.
func (m *Manager) Run(ctx context.Context, onTick func(time.Time, *logdir.Dir)) {
	var others sync.WaitGroup
	if m.dirs.Metadata.Store.SyncMode() != logstore.SyncAssumed {
		others.Go(func() { m.watchSyncs(ctx) })
	}
	for _, d := range m.dirs.All[1:] {
		others.Go(func() { m.keepUp(ctx, d, onTick) })
	}
	m.keepUp(ctx, m.dirs.Metadata, onTick)
	others.Wait()
}

func (m *Manager) keepUp(ctx context.Context, d *logdir.Dir, onTick func(time.Time, *logdir.Dir)) {
	every := time.NewTicker(time.Second)
	defer every.Stop()
	var refreshed, ticked, cutOff time.Time
	failing := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.Failed():
			m.TakeReplicasOffline(d)
			return
		case now := <-every.C:
			d.Measure(now)
			if m.opt.IsCutOff != nil && m.opt.IsCutOff() {
				cutOff = now
			}
			m.holdRetention(d, now.Sub(cutOff) < catchUpTime && !d.Usage().Full)
			failing = d.RunMaintenance(now, failing)
			if m.opt.caretakers[d] != nil && d.Err() == nil {
				onTick(now, d)
			}
			if now.Sub(refreshed) >= refreshEvery {
				refreshed = now
				m.Refresh(now, d)
				if d == m.dirs.Metadata {
					m.sampleTraffic(now)
				}
			}
			if now.Sub(ticked) >= m.opt.Timing.LagTime/2 && !d.IsStalled() { // A stalled leader must not blame its followers.
				ticked = now
				m.checkISRs(now, d)
			}
		}
	}
}

// catchUpTime is how long a broker that was cut off from the controller gets to fetch the metadata.
const catchUpTime = 10 * time.Second

// holdRetention is for a broker whose settings may be outdated. What it deleted by them, the other replicas would delete
// as soon as it leads.
func (m *Manager) holdRetention(d *logdir.Dir, hold bool) {
	if d.Err() == nil && !d.Store.HoldRetention(hold) && hold {
		m.logger.Warn("retention and compaction are paused until the controller responds again or the disk is full", slog.String("dir", d.Path))
	}
}

// maxRefreshes limits the replicas that one Refresh looks at, so that idle replicas cost the same at any number.
const maxRefreshes = 10_000

// Refresh tells the replicas of a directory what has happened to it and to their logs in the background. Run
// calls it periodically. If there are many replicas, they take turns, unless one has met a full disk or an unreadable file.
// Calls for one directory must not overlap.
func (m *Manager) Refresh(now time.Time, d *logdir.Dir) {
	full := d.Usage().Full
	if full { // A shorter retention must not wait for log.retention.check.interval.ms.
		_ = d.Store.ApplyRetention(now) // The regular run reports errors.
	}
	if m.opt.caretakers[d] != nil {
		for _, p := range m.takeReplicasToRefresh(d) {
			m.refresh(now, p, d, full)
		}
	}
	m.forgetPowerCutIfSettled(d)
}

func (m *Manager) takeReplicasToRefresh(d *logdir.Dir) (turn []*Partition) {
	c := m.opt.caretakers[d]
	isUrgent := c.needsRefresh.Swap(false)
	if isUrgent || len(c.unrefreshed) == 0 {
		c.unrefreshed = slices.AppendSeq(make([]*Partition, 0, d.Store.LogCount()), m.PartitionsIn(d))
	}
	if isUrgent || len(c.unrefreshed) <= maxRefreshes {
		turn, c.unrefreshed = c.unrefreshed, nil
		return turn
	}
	turn, c.unrefreshed = c.unrefreshed[:maxRefreshes], c.unrefreshed[maxRefreshes:]
	return turn
}

func (m *Manager) refresh(now time.Time, p *Partition, d *logdir.Dir, full bool) {
	if current, _ := m.Partition(p.topic, p.number); current != p || p.Dir() != d { // The round may have begun long ago.
		return
	}
	p.handleBackgroundLogChanges(now)
	if p.log.TakeUnreadable() {
		p.unreadable.Store(true)
	}
	if p.unreadable.Swap(false) && !m.opt.Scrub(p) {
		p.unreadable.Store(true)
	}
	if !full && p.Condition().IsDiskFull {
		p.owner.Lock()
		p.setFullLocked(now, false)
		p.owner.Unlock()
	}
	if p.Condition().IsDiskFull || p.unreadable.Load() {
		p.requestRefresh()
	}
}

// handleBackgroundLogChanges checks for two changes that happen to the log in the background. If the
// log has failed, for example in a background sync, it takes the replica offline. If retention has
// advanced the log start offset, it tells the replication state machine.
func (p *Partition) handleBackgroundLogChanges(now time.Time) {
	if err := p.log.Err(); err != nil && p.offline.Load() == nil {
		_ = p.HandleLogError(err)
	}
	p.ReportCorruption(now) // The cleaner may have found a corrupt range, or retention removed one.
	p.RequestRepair()
	if m := p.mirror.Load(); m != nil && (m.hasOpenTxns.Load() || m.startsBelowRestart()) {
		p.owner.Lock()
		_ = m.restartLocked(now) // The log reports a failed write.
		_ = m.abortTxnsLocked(now)
		p.owner.Unlock()
	}
	if start := p.log.StartOffset(); start != p.started.Load() {
		p.started.Store(start)
		p.stepStateMachine(now, state.LogStartAdvanced{Start: start})
	}
}

// ShrinkISRsIfLagging asks the controller to remove followers from the ISR if they have lagged
// for too long. Manager.Run does this periodically.
func (m *Manager) ShrinkISRsIfLagging(now time.Time) {
	for _, d := range m.dirs.Dirs {
		m.checkISRs(now, d)
	}
}

func (m *Manager) checkISRs(now time.Time, d *logdir.Dir) {
	c := m.opt.caretakers[d]
	if c == nil { // The directory has only the metadata log.
		return
	}
	for _, p := range c.isrChecks.take() {
		p.owner.Lock()
		if p.owner.checkedIn == d && !p.owner.closed {
			p.owner.checkedIn = nil
			p.stepStateMachineLocked(now, state.ISRCheckTick{})
		}
		p.owner.Unlock()
	}
}

// forgetPowerCutIfSettled runs periodically. It forgets the power cut of a directory at the second run in which all replicas
// have dealt with it. Between the two runs, the coordinators store what they have done about it.
func (m *Manager) forgetPowerCutIfSettled(d *logdir.Dir) {
	if !d.MayHaveLostCommits() || !m.start.isOver.Load() {
		return
	}
	for p := range m.Partitions() { // A replica may have moved to another directory.
		if p.Condition().MustRememberPowerCut(p.txns.listOpen) {
			return
		}
	}
	if m.opt.caretakers[d].wasSettled.Swap(true) {
		d.ForgetPowerCut()
	}
}

// BrokerTraffic returns the counters of the whole broker.
func (m *Manager) BrokerTraffic() *TrafficCounters { return m.opt.traffic }

// TrafficByTopic lists the counters of the topics that have a replica here, in any order.
func (m *Manager) TrafficByTopic() iter.Seq2[string, *TrafficCounters] {
	return func(yield func(string, *TrafficCounters) bool) {
		m.table.Range(func(topic, h any) bool { return yield(topic.(string), h.(*topicReplicas).traffic) })
	}
}

const maxTrafficSamples = int(10 * time.Minute / refreshEvery)

// TrafficHistory returns the samples of the last ten minutes, oldest first. The caller must not
// change them.
func (m *Manager) TrafficHistory() []TrafficSample {
	if samples := m.history.Load(); samples != nil {
		return *samples
	}
	return nil
}

// sampleTraffic appends the current traffic counters to the samples that TrafficHistory returns. It
// never overwrites existing samples, so readers need no lock.
func (m *Manager) sampleTraffic(now time.Time) {
	t := m.opt.traffic
	samples := append(m.TrafficHistory(), TrafficSample{At: now, BytesIn: t[BytesIn].Load(), RecordsIn: t[RecordsIn].Load(), BytesOut: t[BytesOut].Load()})
	samples = samples[max(len(samples)-maxTrafficSamples, 0):]
	m.history.Store(&samples)
}
