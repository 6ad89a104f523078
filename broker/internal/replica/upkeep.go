package replica

import (
	"context"
	"iter"
	"log/slog"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/protocol/tagged/scrubstate"
)

// refreshEvery is how often Run checks whether retention has advanced a log start offset. The check
// is needed only so that fetch sessions report the new offset.
const refreshEvery = 5 * time.Second

// Run performs the Manager's periodic tasks until ctx ends. It runs log store maintenance every
// second, and checks for lagging followers at intervals of replica.lag.time.max.ms / 2. Each directory has
// its own goroutine, so a disk that hangs delays no other.
func (m *Manager) Run(ctx context.Context) {
	var others sync.WaitGroup
	for _, d := range m.dirs.All[1:] {
		others.Go(func() { m.keepUp(ctx, d) })
	}
	if m.opt.AskReplica != nil {
		others.Go(func() { m.opt.comparer.run(ctx) })
	}
	m.keepUp(ctx, m.dirs.Metadata)
	others.Wait()
}

func (m *Manager) keepUp(ctx context.Context, d *logdir.Dir) {
	every := time.NewTicker(time.Second)
	defer every.Stop()
	var refreshed, ticked, cutOff time.Time
	failing := false
	var care sync.WaitGroup
	defer care.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.Failed():
			m.TakeReplicasOffline(d)
			m.updateGauges()
			return
		case now := <-every.C:
			d.Measure(now)
			if m.opt.IsCutOff != nil && m.opt.IsCutOff() {
				cutOff = now
			}
			m.holdRetention(d, now.Sub(cutOff) < catchUpTime && !d.Usage().Full)
			failing = d.RunMaintenance(now, failing)
			if c := m.opt.caretakers[d]; c != nil && d.Err() == nil {
				c.startWork(ctx, now, &care)
			}
			if now.Sub(refreshed) >= refreshEvery {
				refreshed = now
				m.Refresh(now, d)
				if d == m.dirs.Metadata {
					m.updateGauges()
					m.sampleTraffic(now)
				}
			}
			if now.Sub(ticked) >= m.opt.Timing.LagTime/2 && !d.IsStalled() { // A stalled leader must not blame its followers.
				ticked = now
				shrinkISRsIfLagging(now, m.partitionsIn(d))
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
		m.logger.Warn("retention waits until the controller answers again, or the disk is full", slog.String("dir", d.Path))
	}
}

func (m *Manager) partitionsIn(d *logdir.Dir) iter.Seq[*Partition] {
	return func(yield func(*Partition) bool) {
		for p := range m.Partitions() {
			if p.Dir() == d && !yield(p) {
				return
			}
		}
	}
}

// Refresh tells the replicas of a directory what has happened to it and to their logs in the background. Run
// calls it periodically.
func (m *Manager) Refresh(now time.Time, d *logdir.Dir) {
	full := d.Usage().Full
	if full { // A shorter retention must not wait for log.retention.check.interval.ms.
		_ = d.Store.ApplyRetention(now) // The regular run reports errors.
	}
	for p := range m.partitionsIn(d) {
		p.handleBackgroundLogChanges(now)
		m.opt.caretakers[d].scrubIfUnreadable(p)
		if !full && p.full.Load() {
			p.owner.Lock()
			p.setFullLocked(now, false)
			p.owner.Unlock()
		}
	}
	m.forgetPowerCutIfSettled(d)
}

func (m *Manager) updateGauges() {
	leaders, offline, damaged, lost := 0, 0, 0, []scrubstate.Damage(nil)
	for p := range m.Partitions() {
		if p.LeaderAndISR().Role == state.Leader {
			leaders++
		}
		if p.Err() != nil {
			offline++
		}
		if p.damaged.Load() {
			damaged++
		}
		lost = p.appendDamage(lost, p.log.Lost(), true)
	}
	m.table.Range(func(_, h any) bool { offline += len(h.(*topicReplicas).broken); return true })
	m.opt.Metrics.Leaders.Set(float64(leaders))
	m.opt.Metrics.Damaged.Set(float64(damaged))
	m.opt.Metrics.lost.Store(&lost)
	m.opt.Metrics.Offline.Set(float64(offline))
}

// ShrinkISRsIfLagging asks the controller to remove followers from the ISR if they have lagged
// for too long. Manager.Run does this periodically.
func (m *Manager) ShrinkISRsIfLagging(now time.Time) { shrinkISRsIfLagging(now, m.Partitions()) }

func shrinkISRsIfLagging(now time.Time, partitions iter.Seq[*Partition]) {
	for p := range partitions {
		if v := p.LeaderAndISR(); v.Role == state.Leader && len(v.Replicas) > 1 {
			p.stepStateMachine(now, state.ISRCheckTick{})
		}
	}
}
