package replica

import (
	"context"
	"log/slog"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore"
)

// NeedsRepair reports whether the log has a corrupt range or a wrong index.
func (p *Partition) NeedsRepair() bool {
	return p.Err() == nil && (p.Condition().IsCorrupt || p.log.NeedsRewrite())
}

// readForRepair serves the repair of another replica. It also works in a follower and beside a corrupt range, and reads
// up to the log end, because the high watermark stands still while too few replicas are in sync.
func (p *Partition) readForRepair(q ReadRequest) (ReadResult, error) {
	if err := p.Err(); err != nil {
		return ReadResult{}, err
	}
	log := p.log.View()
	defer log.Release()
	r := ReadResult{HighWatermark: p.HighWatermark(), Stable: p.LastStableOffset(), LogStart: p.LogStartOffset(), End: p.LogEndOffset()}
	span, err := log.Read(logstore.ReadRequest{From: q.Offset, UpTo: logstore.ToEnd, MaxBytes: q.MaxBytes, MinOne: q.MinOne, Check: true})
	if err == nil {
		if err = span.Load(); err != nil {
			span.Release()
		}
	}
	if err != nil {
		return ReadResult{}, p.HandleLogError(err)
	}
	r.Span = span
	return r, nil
}

// BeginRepair reports whether a repair may begin, and returns the view that FinishRepair needs.
func (p *Partition) BeginRepair() (view *state.LeaderAndISR, ok bool) {
	p.owner.Lock()
	defer p.owner.Unlock()
	return p.view.Load(), !p.owner.closed && p.owner.state.MayRepair()
}

// FinishRepair tells the replication state the result, and returns state.Effects.OfferSalvage.
func (p *Partition) FinishRepair(view *state.LeaderAndISR, holes []logstore.Hole, result repair.Result) (offerSalvage bool) {
	now := time.Now()
	p.owner.Lock()
	defer p.owner.Unlock()
	if p.owner.closed {
		return false
	}
	p.stepStateMachineLocked(now, state.DamageChanged{Damaged: p.log.Damage() != nil})
	if result.Filled > 0 {
		p.abortSourceTxnsLocked(now) // One may have come back.
	}
	return p.stepStateMachineLocked(now, state.RepairAttempted{
		LeaderEpoch: view.LeaderEpoch, Replicas: view.Replicas, Hole: state.OffsetRange{From: holes[0].From, To: holes[0].To}, Result: result,
	}).OfferSalvage
}

// InstallSalvage installs a prepared salvage if the replica still leads in the epoch, and returns the ranges that are
// lost now. The metadata must already have them.
func (p *Partition) InstallSalvage(epoch int32, job *logstore.Salvage) ([]logstore.Hole, error) {
	p.owner.Lock()
	defer p.owner.Unlock()
	if v := p.view.Load(); p.owner.closed || v.Role != state.Leader || v.LeaderEpoch != epoch {
		return nil, logstore.ErrStale
	}
	wasOpen := p.txns.listOpen()
	lost, err := job.Install()
	if len(lost) == 0 {
		return nil, err
	}
	for _, h := range lost {
		p.opt.Logger.LogAttrs(context.Background(), slog.LevelError,
			"records lost: no replica could repair them, and readers now skip them; moldau cluster quarantine has their bytes",
			p.LogAttrs(slog.Int64("first_offset", h.From), slog.Int64("last_offset", h.To-1), runbook.RecordsDamaged.Attr())...)
	}
	p.opt.losses.addRecent(p.ID(), lost)
	now := time.Now()
	p.txns.doubtSalvagedLocked(wasOpen, lost[len(lost)-1].To)
	if p.internal { // Its coordinator never sees the lost records.
		p.stepStateMachineLocked(now, state.LossNoticed{End: p.LogEndOffset()})
	}
	p.stepStateMachineLocked(now, state.DamageChanged{Damaged: p.log.Damage() != nil})
	p.abortSourceTxnsLocked(now)
	return lost, err
}
