package replica

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
)

// A mirror begins again behind the records that its source has deleted before they were copied. Its leader asks the controller
// to store that, and changes its log only when the metadata has it. The invariant: no leader appends to a log that ends below
// the stored restart, also after a promotion. A leader with a longer log deletes its records below the restart. The followers
// take the step with their next fetch.

// restartRequests has the restarts that the leaders of a broker wait for.
type restartRequests struct {
	mu struct {
		sync.Mutex

		all map[MirrorLog]logreport.Restart
	}
}

// RequestRestart asks to remove all records if the log ends at the offset end. The log then begins at start, which must be higher.
// That happens later, and only unless m is out of date before the controller has stored it.
func (m MirrorLog) RequestRestart(now time.Time, end, start int64) error {
	p := m.Partition
	return m.change(func() error {
		if err := cmp.Or(m.checkMayAppendLocked(now, end, 0), p.CheckNotCorrupt()); err != nil {
			return err
		}
		r := p.opt.restarts
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.mu.all == nil {
			r.mu.all = map[MirrorLog]logreport.Restart{}
		}
		r.mu.all[m] = logreport.Restart{From: end, To: start, MirrorSinceMs: m.Link.SinceMs, LeaderEpoch: m.Epoch}
		if p.opt.ReportLosses != nil {
			p.opt.ReportLosses()
		}
		return nil
	})
}

// UnstoredRestarts returns the requests that the metadata does not show yet. The caller repeats them to the controller until there is none.
func (m *Manager) UnstoredRestarts() (requests []logreport.RestartRequest) {
	r := m.opt.restarts
	r.mu.Lock()
	defer r.mu.Unlock()
	for log, want := range r.mu.all {
		p := log.Partition
		// An empty log may have taken an earlier request. One with new records has found that the source still has them.
		end := p.log.EndOffset()
		hasGoneOn := end >= want.To || end != want.From && end > p.log.StartOffset()
		if current, leads := p.AsMirror(); !leads || current != log || p.useMirror().storedRestart().Covers(want) || hasGoneOn {
			delete(r.mu.all, log)
		} else {
			requests = append(requests, logreport.RestartRequest{PartitionID: p.ID(), Restart: want})
		}
	}
	if len(requests) == 0 {
		r.mu.all = nil // A first copy can have made it large.
	}
	return requests
}

// TakeRestart empties the log if the metadata has a restart above its end.
func (m MirrorLog) TakeRestart(now time.Time) error {
	if !m.Partition.useMirror().isBelowRestart() {
		return nil
	}
	return m.change(func() error { return m.Partition.useMirror().restartLocked(now) })
}

// Missed returns the last offsets [from, to) that the source has deleted before this link has copied them, or zeros. The log may not
// have passed them yet.
func (m MirrorLog) Missed() (from, to int64) {
	p, requests := m.Partition, m.Partition.opt.restarts
	requests.mu.Lock()
	r, isRequested := requests.mu.all[m]
	requests.mu.Unlock()
	if !isRequested {
		if r = p.useMirror().storedRestart(); !p.useMirror().startsBelowRestart() && p.log.StartOffset() < r.To {
			return 0, 0 // Later records have these offsets.
		}
	}
	if r.From == 0 || r.MirrorSinceMs != m.Link.SinceMs {
		return 0, 0
	}
	return r.From, r.To
}

func (s *mirrorState) storedRestart() (r logreport.Restart) {
	if s != nil && s.restart.Load() != nil {
		r = *s.restart.Load()
	}
	return r
}

// startsBelowRestart reports whether the replica must raise its log start to the stored restart if it leads.
func (s *mirrorState) startsBelowRestart() bool {
	p, r := s.replica, s.storedRestart()
	// The cluster may have gone back to Apache Kafka for a while, and have lost the log there. Its new records must stay.
	return p.log.StartOffset() < r.To && p.log.EpochForOffset(min(p.log.EndOffset(), r.To)-1) <= r.LeaderEpoch
}

// isBelowRestart reports whether the whole log lies below a restart that it must take.
func (s *mirrorState) isBelowRestart() bool {
	return s.replica.log.EndOffset() < s.storedRestart().To && s.startsBelowRestart()
}

// updateRestart must come before a new role or a new link of the same image. It leaves the work on the disk to the fetchers of
// mirrors and to the upkeep, because a first copy restarts all its partitions at once.
func (a *metadataImageApplier) updateRestart(p *Partition) {
	if r := a.im.Restart(p.ID()); r != p.mirror.Load().storedRestart() {
		p.useMirror().restart.Store(new(r))
	}
}

// restartLocked lets the log of a leader begin at the stored restart or later. It must succeed before each append.
func (s *mirrorState) restartLocked(now time.Time) error {
	p := s.replica
	if p.view.Load().Role != state.Leader || p.owner.closed {
		return nil
	}
	end, start := p.log.EndOffset(), s.storedRestart().To
	switch {
	case !s.startsBelowRestart():
		return nil
	case start <= end: // It has copied more than the leader that asked, or a crash has come before the checkpoint of its start.
		return p.advanceLeaderStartLocked(now, min(start, p.log.HighWatermark()))
	}
	if corrupt := p.log.CorruptionFrom(end - 1); corrupt != nil { // It may have taken later records, and an empty log would not show that.
		return corrupt
	}
	if err := p.Err(); err != nil {
		return err
	}
	defer p.tiered.ForgetManifest()
	if err := p.log.TruncateFully(start); err != nil {
		return p.handleLogErrorLocked(err)
	}
	p.reportLeaderRestartLocked(now)
	if end > 0 {
		p.opt.Logger.LogAttrs(context.Background(), slog.LevelError, "the source has deleted records before they were copied; the mirror begins again after them",
			p.LogAttrs(slog.Int64("from", end), slog.Int64("to", start), runbook.MirrorStopped.Attr())...)
	}
	return nil
}

// reportLeaderRestartLocked runs after a leader has emptied its disk, and has moved the end of its log up.
func (p *Partition) reportLeaderRestartLocked(now time.Time) {
	p.log.AssignEpoch(p.view.Load().LeaderEpoch)
	p.started.Store(p.log.StartOffset())
	p.stepStateMachineLocked(now, state.LeaderLogRestarted{Start: p.log.StartOffset(), End: p.log.EndOffset()})
	if p.Condition().IsCorrupt {
		p.stepStateMachineLocked(now, state.CorruptionChanged{})
	}
}
